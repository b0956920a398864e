/** One call of `connectPage`: subscribes to the page's reads, and decides when to refresh. */

import { REFETCH_TIMEOUT_MS } from "../refetch/limits.js";
import { noteActivity, waitForRest } from "../refetch/quiet.js";
import { type Outcome, type Reason, Scheduler } from "../refetch/scheduler.js";
import { sharedSocket } from "../refetch/socket.js";
import { warnNotLive } from "../refetch/verdict.js";
import {
  addRead,
  endRefresh,
  mayBeShownAt,
  type Read,
  type Reads,
  startRefresh,
} from "./followed.js";
import { ACK_MAX_MS, FOLLOW_UP_MS, NAVIGATION_MS } from "./limits.js";
import type { PageOptions, PageRequest } from "./options.js";

/** Those that are connected. */
export const connections = new Set<Connection>();

export class Connection {
  readonly options: PageOptions;
  readonly reads: Reads = new Set();
  /** The latest request for each target that waits to be repeated. */
  readonly held = new Map<string, PageRequest>();
  /** The keys that the running refresh has read. Unset once the reader can have caused requests. */
  keys: unknown[] | undefined;
  /** True if the page has sent a read of its own since the last click, Back or rest. */
  hasRead = false;
  /** Aborted to disconnect. */
  readonly signal: AbortSignal;
  readonly #scheduler = new Scheduler(Math.random);
  /** Where the page last came to rest. */
  #path = "";
  #href = "";
  #isRunning = false;
  #timer = 0;

  constructor(options: PageOptions, signal: AbortSignal) {
    this.options = options;
    this.signal = signal;
    const onNavigation = () => {
      noteActivity(this, NAVIGATION_MS);
      this.#step();
    };
    const onInput = ({ type }: Event) => {
      if (type === "popstate") this.#path = "";
      this.keys = undefined;
      this.hasRead = false;
      onNavigation();
    };
    const listening = { signal, capture: true };
    addEventListener("click", onInput, listening);
    addEventListener("popstate", onInput, listening);
    globalThis.navigation?.addEventListener("currententrychange", onNavigation, listening);
    document.addEventListener("visibilitychange", this.#step, listening);
    onNavigation();
  }

  /** With a `reason`, the read also needs a refresh. */
  follow(read: Read, reason?: Reason): void {
    addRead(this.reads, read);
    if (read.id) {
      const unsubscribe = sharedSocket(this.options.url).subscribe(read.id, (event) => {
        if (event !== "ack" && this.reads.has(read) && !read.idle) this.#signal(read, event);
      });
      // Its results stay followed until the recording that replaces it is acknowledged.
      read.stop = () => setTimeout(unsubscribe, ACK_MAX_MS);
    }
    if (reason) this.#signal(read, reason);
    this.#step();
  }

  #signal(read: Read, reason: Reason): void {
    read.isSignalled = true;
    this.#scheduler.signal(reason, performance.now());
    this.#step();
  }

  /** Waits until the page is at rest, and then starts a refresh that is due, or sets its timer. */
  readonly #step = async (): Promise<void> => {
    if (this.#isRunning) return;
    clearTimeout(this.#timer);
    this.#isRunning = true;
    await waitForRest(() => !this.signal.aborted && this.options.isBusy?.());
    this.#noteLocation();
    this.#isRunning = false;
    const delayMs = (this.#scheduler.dueAt ?? 0) - performance.now();
    // The page's own reads can have replaced those that were signalled.
    if (![...this.reads].some((read) => read.isSignalled)) this.#scheduler.cancel();
    else if (delayMs > 0) this.#timer = setTimeout(this.#step, delayMs);
    else if (!document.hidden && !this.signal.aborted) this.#refresh();
  };

  /** After a navigation, signals what a cache may have shown without a request. */
  #noteLocation(): void {
    const { pathname, href } = location;
    const isOtherPage = pathname !== this.#path;
    const isAllCached = (isOtherPage || href !== this.#href) && !this.hasRead;
    for (const read of this.reads) {
      read.path ??= pathname;
      const isCached = isAllCached || (isOtherPage && mayBeShownAt(read, pathname));
      if (read.idle && isCached) this.#signal(read, "changed");
    }
    // The history can hold an older response than the one that is followed.
    if (isOtherPage && isAllCached && !this.#hasKeys()) this.follow({ target: "" }, "changed");
    this.#path = pathname;
    this.#href = href;
    this.hasRead = false;
  }

  /** False if there is no key to offer, so that a refresh must reload everything. */
  #hasKeys(): unknown {
    return this.options.key && this.reads.size;
  }

  /** A refresh lasts until its promise has settled, and its reads have ended or are held. */
  async #refresh(): Promise<void> {
    const { options, reads } = this;
    const dueKeys = startRefresh(reads, options.key);
    const sentKeys: unknown[] = [];
    const deadline = performance.now() + REFETCH_TIMEOUT_MS;
    let outcome: Outcome | undefined;
    const call = async () => {
      try {
        await options.refresh((options.key && dueKeys) as string[]);
        outcome = "changed";
      } catch (error) {
        console.warn("Tidings:", error);
        outcome = "failed";
      }
    };
    this.keys = sentKeys;
    this.#isRunning = true;
    this.#scheduler.start();
    // A reload that returns nothing can send its requests a moment later.
    noteActivity(sentKeys, FOLLOW_UP_MS);
    call();
    await waitForRest(() => !outcome && !this.held.size && performance.now() < deadline);
    endRefresh(reads, sentKeys, outcome === "failed");
    if (!sentKeys.length && !this.#hasKeys()) {
      warnNotLive("page", this.#path, "refresh sent no read");
      // A router ignores a refresh until it has hydrated the page.
      if (!reads.size) this.follow({ target: "" }, "expired");
    }
    this.#scheduler.finish(outcome ?? "changed", performance.now());
    this.keys = undefined;
    this.#isRunning = false;
    this.#step();
  }
}
