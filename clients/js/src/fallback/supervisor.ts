/** Completes each refresh, and then reloads the page or shows the notice if it is out of date. */

import { changedElements, watchInput } from "../page/reader/input.js";
import { Reader } from "../page/reader/state.js";
import { type Connection, connections } from "../reads/connection.js";
import type { PageOptions } from "../reads/options.js";
import { onEvents } from "../refetch/dom.js";
import { waitForRest } from "../refetch/quiet.js";
import { hazard } from "../refetch/status/hazard.js";
import { Status } from "../refetch/status/notice.js";
import { finishReload } from "../refetch/status/reload.js";
import { Reloader } from "../refetch/status/reloader.js";
import { activity, hasPendingWrite, listeners, probe, repeat, responses } from "./responses.js";
import { currentRoute, findOutdated, type Outdated, readShown, usedResponses } from "./view.js";

/** The time for a framework to show a response, with its transitions. */
const RENDER_MS = 500;
const RETRY_MS = 5000;

/** A single-page application can carry input from one step of a form to the next, in memory. */
class AppReader extends Reader {
  /** The reader can type into the server's HTML before any script has loaded. */
  #enteredAt = changedElements().length ? 0 : -Infinity;

  override start(): void {
    super.start();
    onEvents(["input"], ({ isTrusted }) => {
      if (isTrusted) this.#enteredAt = performance.now();
    });
  }

  override get hasState(): boolean {
    return this.#enteredAt > activity.wroteAt || super.hasState;
  }
}

export class Supervisor {
  readonly #options: PageOptions;
  readonly #reload: PageOptions["refresh"] | undefined;
  readonly #reader = new AppReader();
  readonly #status = new Status(this.#reader);
  readonly #reloader = new Reloader(this.#reader, {
    recheck: () => this.#check(),
    refetch: () => this.#confirm(),
  });
  #outdated: Outdated | undefined;
  /** Where the page last came to rest. */
  #route = "";
  #timer = 0;

  constructor(options: PageOptions, reload: PageOptions["refresh"] | undefined) {
    this.#options = options;
    this.#reload = reload;
    const schedule = () => this.#scheduleCheck();
    watchInput();
    this.#reader.start();
    listeners.add(schedule).add(noteRoutes);
    onEvents(["click", "popstate", "visibilitychange"], schedule);
    schedule();
  }

  /** Runs the page's own reload, and then repeats the changed reads that it has left out. */
  async refresh(keys: string[]): Promise<void> {
    const connection = this.#connection();
    activity.isRefreshing = true;
    try {
      await this.#reload?.(keys);
      await waitForRest(() => false);
    } finally {
      activity.isRefreshing = false;
    }
    if (!connection) return;
    const used = usedResponses(connection.reads, readShown(), Boolean(this.#reload));
    // A page with a reload of its own sends reads that it does not show, as for a preloaded link.
    const isAnyChangeShown = !this.#reload;
    const repeats = [];
    for (const { loaded, read } of used) {
      if (!read?.isDue || loaded.sender) continue;
      if (read.isSignalled || read.idle) repeats.push(repeat(loaded, isAnyChangeShown));
      else read.isDue = false;
    }
    // Without this, `connectPage` would report that the refresh has sent no read.
    if (used.length && !this.#reload) connection.keys?.push("");
    await Promise.all(repeats).finally(() => this.#scheduleCheck());
  }

  #connection(): Connection | undefined {
    return [...connections].find(({ options }) => options === this.#options);
  }

  #scheduleCheck(delayMs = RENDER_MS): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(async () => {
      await waitForRest(() => false);
      this.#check();
    }, delayMs);
  }

  #check(): void {
    if (!this.#route) finishReload();
    // After Back, the application fills its fields as it does on any other visit.
    if (this.#route !== currentRoute()) this.#reader.reset(false);
    this.#route = currentRoute();
    this.#reader.addPresets();
    if (hasPendingWrite()) {
      // The page can show its own write only once it has the response.
      this.#scheduleCheck(RETRY_MS);
      return;
    }

    const connection = this.#connection();
    const found = connection && findOutdated(connection.reads, Boolean(this.#reload));
    this.#outdated = found;
    const finding = `shows an old response from ${found?.loaded.url.pathname}`;
    const hazards = found ? [hazard("copy", document.body, finding)] : [];
    if (found && this.#options.isBusy?.()) this.#scheduleCheck();
    else this.#reloader.consider(hazards);
    const isAboutToReload = this.#reloader.isLeaving || found?.loaded.sender;
    if (!isAboutToReload) this.#status.set(found && "stale", hazards[0]);
  }

  /** A reload must not end in an error page, so the application has to respond just before it. */
  async #confirm(): Promise<void> {
    if (!this.#outdated) return;
    const { loaded, isEvident } = this.#outdated;
    try {
      await probe(loaded);
      this.#reloader.noteRefetch(isEvident ? "changed" : "unsure");
      this.#check();
    } catch {
      this.#status.set("offline");
      this.#scheduleCheck(RETRY_MS);
    }
  }
}

async function noteRoutes(): Promise<void> {
  await waitForRest(() => false);
  for (const loaded of responses.values()) loaded.route ??= currentRoute();
}
