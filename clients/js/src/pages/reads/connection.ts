/** One call of `connectPage`: subscribes to the page's reads, and runs its refreshes. */

import { FOLLOW_UP_MS, RENDER_MS } from "../refetch/delays.js";
import { visibleText } from "../refetch/dom.js";
import { type PageRequest, waitsForDrafts } from "../refetch/options.js";
import { isQuiet, noteActivity, QUIET_MAX_MS, waitForQuiet } from "../refetch/quiet.js";
import { currentRoute } from "../refetch/reader/use.js";
import { Refetcher } from "../refetch/refetcher.js";
import type { Reason } from "../refetch/scheduler.js";
import { withoutNotice } from "../refetch/status/hazard.js";
import { report } from "../refetch/status/status.js";
import { Subscription } from "../refetch/subscription.js";
import { warnInDevelopment, warnNotLive } from "../refetch/warnings.js";
import { shownReads } from "../texts/shown-reads.js";
import { Fallback, type HazardOverrides, outdatedHazard } from "./fallback.js";
import {
  addRead,
  findDue,
  isIdle,
  mayBeShownAt,
  type Read,
  type Reads,
  retireOmitted,
  unseenRead,
} from "./followed.js";
import type { ConnectOptions } from "./options.js";

export interface Refresh {
  /** Those of its reads. */
  keys: unknown[];
  startedAt: number;
  hasSentRequest: boolean;
  /** True if a read has got a 4xx response that a repetition would get too. */
  hasClientError?: boolean;
}

export class Connection {
  readonly options: ConnectOptions;
  readonly reads: Reads = new Set();
  readonly refetcher: Refetcher;
  readonly fallback: Fallback | undefined;
  readonly hasRefresh: boolean;
  /** The latest request for each target that waits to be repeated. */
  readonly held = new Map<string, PageRequest>();
  /** The reads that the running refresh is expected to repeat. */
  due = new Set<Read>();
  /** The running refresh. Unset once the reader can have caused requests. */
  refresh: Refresh | undefined;
  /** True if the page has sent a read of its own since the last click, Back or pause. */
  hasRead = false;
  /** Counts the clicks and history steps, each of which can lead to another route. */
  departures = 0;
  /** Includes those of earlier reads, until `#stopUnused` ends them. */
  readonly #open = new Set<Subscription>();
  readonly #listening = new AbortController();
  /** Where the page was last quiet. */
  #route = "";
  #href = "";
  /** The route a moment ago. `popstate` comes after it has changed. */
  #lastRoute = "";
  #batch = 0;
  /** The refresh whose response the page has last received, unless the reader has acted since. */
  #answered: { refresh: Refresh; at: number } | undefined;
  #isSettling = false;
  #running: object | undefined;
  /** True if a response has differed from its predecessor since the last refresh began. */
  #isChanged = false;

  constructor(options: ConnectOptions, hasMissedRequest: boolean, overrides?: HazardOverrides) {
    this.options = options;
    this.hasRefresh = Boolean(options.refresh);
    this.refetcher = new Refetcher(options.url, {
      kind: () => (waitsForDrafts(options) ? "protected" : "refresh"),
      refetch: () => this.#refetch(),
      subscriptions: () => this.#subscriptions(),
      unrecordedCounts: () =>
        [...this.reads].map((read) => (read.signal && read.fault && read.unrecordedCount) || 0),
      isNeeded: () => [...this.reads].some((read) => read.signal),
      isBusy: (waitedMs) => options.isBusy?.() || !isQuiet(waitedMs) || this.#isStarting(waitedMs),
    });
    this.refetcher.resume();
    // An application's tests can mock a document without elements.
    if (document.documentElement && (waitsForDrafts(options) || !this.hasRefresh))
      this.fallback = new Fallback(this, overrides);
    this.#watchNavigation();

    const id = document.querySelector<HTMLMetaElement>("[name=tidings-recording]")?.content;
    const followContent = () => (hasMissedRequest || hasContent()) && this.#followUnseen("unsure");
    this.hasRead = Boolean(id);
    if (id) this.follow(unseenRead(id));
    else if (document.readyState !== "loading") followContent();
    else document.addEventListener("readystatechange", followContent, { once: true });
  }

  get isClosed(): boolean {
    return this.#listening.signal.aborted;
  }

  /** False while the page may not yet have rendered the responses that it has received. */
  get isSettled(): boolean {
    return this.isClosed || !(this.#isSettling || this.#running || this.held.size);
  }

  close(): void {
    this.#listening.abort();
    this.refetcher.stop();
    this.reads.clear();
    this.#stopUnused();
    this.checkOmitted();
  }

  /** Call when the page receives a response to `refresh`. */
  noteResponse(refresh: Refresh): void {
    if (waitsForDrafts(this.options)) this.#answered = { refresh, at: performance.now() };
  }

  /**
   * The refresh that is sending a read. A click does not stop a loader that awaits one response and
   * then repeats the `previous` read. It does that only once, unlike a long poll.
   */
  refreshOf(previous: Read | undefined): Refresh | undefined {
    if (this.refresh || !this.#answered) return this.refresh;
    const { refresh, at } = this.#answered;
    const isRepetition = (previous?.sentAt ?? Infinity) < refresh.startedAt;
    return isRepetition && performance.now() - at < FOLLOW_UP_MS ? refresh : undefined;
  }

  /** Puts `read` in the place of `previous`. With a `reason`, it also needs a refresh. */
  follow(read: Read, reason?: Reason, previous?: Read): void {
    if (this.isClosed) return;
    const isSame = Boolean(read.body) && read.body === previous?.body;
    this.#isChanged ||= !isSame;
    if (read.body && previous?.body && previous.signal && previous.id)
      this.refetcher.reportComparison(previous.id, !isSame);
    this.#lastRoute = currentRoute();
    if (previous && !read.id && read.fault === "new") {
      // It is polled, until the mode of its last recording forbids that.
      read.subscription = previous.subscription;
      read.subscription?.report("failed");
    }
    if (read.id) {
      read.subscription = new Subscription(this.options.url, read.id, (event) => {
        this.#stopUnused();
        if (event === "ack") this.refetcher.step();
        else if (this.reads.has(read) && !isIdle(read)) this.signal(read, event);
      });
      this.#open.add(read.subscription);
    }
    addRead(this.reads, read, this.due);
    if (reason) this.signal(read, reason);
    this.#settle();
  }

  signal(read: Read, reason: Reason): void {
    this.fallback?.noteSignal(read, reason);
    if (read.request && read.subscription?.mode === "notify") {
      const cause = "its mode is notify, which stops this page's refreshes";
      warnNotLive(read.request.method, read.request.url, cause);
    }
    // Nothing would repeat it, so it is no reason for the notice.
    if (!this.hasRefresh && this.refetcher.draft && !this.fallback?.shown().includes(read)) {
      read.state = "unused";
      return;
    }
    if (read.signal !== "changed") read.signal = reason;
    this.refetcher.signal(reason);
  }

  /** An earlier subscription keeps its results followed until the later ones are acknowledged. */
  #stopUnused(): void {
    // A request that is being retried needs its mode.
    const inUse = [...this.reads].filter((read) => !isIdle(read) || read.isLoading);
    const used = new Set(inUse.map((read) => read.subscription));
    const isAwaiting = [...used].some((subscription) => subscription?.isAcknowledged === false);
    for (const subscription of this.#open) {
      if (used.has(subscription) || (isAwaiting && subscription.isAcknowledged)) continue;
      subscription.stop();
      this.#open.delete(subscription);
    }
  }

  /** Those that a refresh can repeat: the reads of this route, and the signalled ones if it has keys. */
  #subscriptions(): Subscription[] {
    const route = currentRoute();
    const reads = [...this.reads].filter((read) => !isIdle(read) || read.isLoading);
    const signalled = reads.filter((read) => read.signal || isIdle(read));
    const isSelective = signalled.length > 0 && this.#isSelective();
    const repeated = isSelective
      ? signalled
      : reads.filter((read) => read.signal || (read.route ?? route) === route);
    return repeated.flatMap((read) => read.subscription ?? []);
  }

  /** For data whose request was not seen. Only a refresh can give it a recording. */
  #followUnseen(reason: Reason): void {
    if (this.hasRefresh) this.follow(unseenRead(), reason);
  }

  /** A refresh would take the first requests of an application for its own. */
  #isStarting(waitedMs: number): boolean {
    const isBlank = () => document.readyState !== "complete" || !visibleText().trim();
    const hasResponse = [...this.reads].some((read) => read.target);
    return Boolean(document.readyState) && waitedMs < QUIET_MAX_MS && !hasResponse && isBlank();
  }

  #watchNavigation(): void {
    const onNavigation = () => {
      noteActivity(this, RENDER_MS);
      this.#settle();
    };
    const onInput = ({ type }: Pick<Event, "type">) => {
      this.refresh = undefined;
      this.#answered = undefined;
      if (type === "input") return;
      if (type === "popstate") this.#route = "";
      this.#endBatch(type === "popstate" ? this.#lastRoute : currentRoute());
      this.fallback?.noteText(type === "click");
      this.departures++;
      this.hasRead = false;
      onNavigation();
    };
    const options = { signal: this.#listening.signal, capture: true };
    for (const type of ["click", "popstate", "input"]) addEventListener(type, onInput, options);
    // After Back, this can precede `popstate`.
    const onEntryChange = ({ navigationType }: NavigationCurrentEntryChangeEvent) =>
      navigationType === "traverse" ? onInput({ type: "popstate" }) : onNavigation();
    globalThis.navigation?.addEventListener("currententrychange", onEntryChange, options);
    onNavigation();
  }

  async #settle(): Promise<void> {
    if (this.#isSettling) return;
    this.#isSettling = true;
    await waitForQuiet(() => {
      this.#lastRoute = currentRoute();
      return !this.isClosed && (this.#running || this.options.isBusy?.());
    });
    this.#noteLocation();
    this.#isSettling = false;
    this.#stopUnused();
    this.refetcher.step();
    this.checkOmitted();
  }

  /** An omitted change makes the page stale. Only the fallback reloads it, or shows the notice. */
  checkOmitted(): void {
    this.fallback?.scheduleCheck();
    const omitted = shownReads(this.reads, currentRoute(), "").find((read) => read.isOmitted);
    report(this, omitted && "stale", omitted && withoutNotice(outdatedHazard(omitted)));
  }

  #endBatch(route: string): void {
    this.#batch++;
    for (const read of this.reads) {
      read.route ??= route;
      read.batch ??= this.#batch;
    }
  }

  /** After a navigation, signals what a cache may have shown without a request. */
  #noteLocation(): void {
    const route = currentRoute();
    const isOtherPage = route !== this.#route;
    const isAllCached = (isOtherPage || location.href !== this.#href) && !this.hasRead;
    this.#route = route;
    this.#href = location.href;
    this.hasRead = false;
    this.#endBatch(route);
    this.fallback?.noteText(false);
    for (const read of this.reads) {
      const isCached = isAllCached || (isOtherPage && mayBeShownAt(read, route));
      if (isIdle(read) && isCached) this.signal(read, "changed");
    }
    // The history can hold an older response than the one that is followed.
    if (isOtherPage && isAllCached && !this.#hasKeys()) this.#followUnseen("changed");
  }

  /** True if a refresh repeats only the signalled reads. */
  #isSelective(): boolean {
    return this.options.key !== undefined || !this.hasRefresh;
  }

  /** False if there is no key to offer, so that a refresh must load everything. */
  #hasKeys(): boolean {
    return this.options.key !== undefined && this.reads.size > 0;
  }

  async #refetch(): Promise<void> {
    const { options, reads } = this;
    this.#noteLocation();
    const due = findDue(reads, this.#isSelective());
    const dueKeys = [...new Set([...due].flatMap((read) => read.key ?? []))];
    this.due = due;
    const refresh = { keys: [], startedAt: performance.now(), hasSentRequest: false };
    this.#running = refresh;
    this.#isChanged = false;
    const hasWorked =
      !this.hasRefresh || (await this.#callRefresh(refresh, options.key && dueKeys));
    const failures = (hasWorked && (await this.fallback?.repeatOmitted())) || [];
    // It has timed out, and another has begun.
    if (this.#running !== refresh) return;
    const hasFailed = !hasWorked || failures.length > 0;
    if (!hasFailed) retireOmitted(reads, due, refresh.keys, !this.fallback);
    due.clear();
    // `<Live />` follows the server components, so beside it a route needs no read of its own.
    const isFollowing =
      Object(globalThis)[Symbol.for("tidings.next")] ||
      (this.fallback && [...reads].some((read) => read.target));
    if (
      this.hasRefresh &&
      hasWorked &&
      !refresh.hasSentRequest &&
      !this.#hasKeys() &&
      !isFollowing
    ) {
      warnInDevelopment("page", this.#route, "refresh sent no read");
      // A router ignores a refresh until it has hydrated the page.
      if (!reads.size) this.#followUnseen("expired");
    }
    this.#running = undefined;
    if (hasFailed) this.refetcher.fail(...failures);
    else this.refetcher.finish(this.#isChanged ? "changed" : "unchanged");
    this.#settle();
  }

  /** Lasts until its promise has settled, and its reads have ended or are held. False if it failed. */
  async #callRefresh(refresh: Refresh, keys: string[] | undefined): Promise<boolean> {
    let hasWorked: boolean | undefined;
    const call = async () => {
      try {
        await this.options.refresh?.(keys as string[]);
        hasWorked = true;
      } catch (error) {
        console.warn("Tidings:", error);
        // HTTP clients throw for a 404. The fallback covers any reads that this has prevented.
        hasWorked = Boolean(this.fallback && refresh.hasClientError);
        if (!hasWorked) this.refresh = undefined;
      }
    };
    this.refresh = refresh;
    // A refresh that returns nothing can send its requests a moment later.
    noteActivity(refresh, FOLLOW_UP_MS);
    call();
    const isAwaited = () => this.#running === refresh && !this.held.size && !this.isClosed;
    await waitForQuiet(() => hasWorked === undefined && isAwaited());
    if (this.refresh === refresh) this.refresh = undefined;
    return hasWorked ?? true;
  }
}

/** False for the empty document of a single-page application, which has no text and no JSON. */
function hasContent(): boolean {
  const mayHaveJson =
    document.querySelector("script:not([src])") || document.body?.innerHTML.includes("{");
  return Boolean(mayHaveJson || visibleText().trim());
}
