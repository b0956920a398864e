/**
 * Covers what a refresh leaves out, such as data that a component has fetched once.
 *
 *     a component fetches /api/tasks when it mounts
 *     a write changes a task         the refresh does not repeat that read, so we do
 *     the response differs           the page is out of date, until it reads that endpoint again
 *     nobody has used the page       it is reloaded; otherwise a notice offers that
 *
 * The page's texts are compared only where that rule cannot decide: to find whether a read is still
 * shown, a component that ignores a refresh, or more than the reader's own change.
 */

import { RENDER_MS, SIGNAL_LAG_MS } from "../refetch/delays.js";
import { selectAll, visibleText } from "../refetch/dom.js";
import { headersFor } from "../refetch/headers.js";
import { isReaderWriting, msSinceOwnWrite } from "../refetch/own-writes.js";
import { stateOf } from "../refetch/reader/controls.js";
import { currentRoute } from "../refetch/reader/use.js";
import { isData, repeat, type SentRequest } from "../refetch/requests.js";
import type { Reason } from "../refetch/scheduler.js";
import { type Hazard, hazard } from "../refetch/status/hazard.js";
import { finishReload } from "../refetch/status/reload.js";
import { Reloader } from "../refetch/status/reloader.js";
import { allLoops } from "../refetch/status/status.js";
import { type Reply, replyOf, verdictOf } from "../refetch/verdict.js";
import { WRITE_WAIT_MS } from "../refetch/write-guard.js";
import { watchCopies } from "../texts/copies.js";
import { hasLastingChange } from "../texts/members.js";
import { shownReads } from "../texts/shown-reads.js";
import {
  allOf,
  normalize,
  shownAdditions,
  showsNewer,
  showsOlder,
  textsOf,
} from "../texts/texts.js";
import { isIdle, type Read, type Reads } from "./followed.js";
import type { ConnectOptions } from "./options.js";

/** What the fallback uses of the class in `connection.ts`. */
interface Connection {
  readonly options: ConnectOptions;
  readonly reads: Reads;
  readonly due: Set<Read>;
  readonly refetcher: { reason: Reason; isRefetching: boolean };
  readonly hasRefresh: boolean;
  readonly isSettled: boolean;
  checkOmitted(): void;
  follow(read: Read, reason?: Reason, previous?: Read): void;
  signal(read: Read, reason: Reason): void;
}

/** Replaces members of the hazard for an outdated read. */
export type HazardOverrides = Partial<Hazard> | undefined;

export class Fallback {
  readonly #connection: Connection;
  readonly #overrides: HazardOverrides;
  readonly #reloader = new Reloader({
    recheck: () => this.#check(),
    refetch: () => this.#outdated && this.#connection.signal(this.#outdated, "unsure"),
    isBusy: () =>
      isReaderWriting() ||
      !this.shown().every(mayRepeat) ||
      Boolean(this.#connection.options.isBusy?.()),
  });
  #outdated: Read | undefined;
  #linesBeforeClick: string[] = [];
  #lastClick = { route: "", time: 0 };
  #timer = 0;

  constructor(connection: Connection, overrides: HazardOverrides) {
    this.#overrides = overrides;
    this.#connection = connection;
    watchCopies();
  }

  noteSignal(read: Read, reason: Reason): void {
    // Any other reason can come from a write just before the read.
    const isLaterChange = reason === "changed" && msSinceOwnWrite(read.sentAt) > 0;
    const lagMs = isLaterChange ? Infinity : msSinceOwnWrite();
    const wasChanged = read.signal === "changed" || isIdle(read);
    read.signalLagMs = wasChanged ? Math.max(lagMs, read.signalLagMs ?? 0) : lagMs;
  }

  /** Call before each click, and when the page is quiet. */
  noteText(isClick: boolean): void {
    if (!isClick && !this.#linesBeforeClick.length) return;
    const lines = new Set(visibleText().split("\n"));
    const removed = this.#linesBeforeClick.filter((line) => !lines.has(line));
    const closedText = normalize(removed.join(" "));
    const hasClickWritten = msSinceOwnWrite(this.#lastClick.time) <= 0;
    for (const read of closedText ? this.#connection.reads : []) {
      // A list is still shown after the reader has deleted its last row.
      if (read.route !== currentRoute() || (hasClickWritten && read.isInitial)) continue;
      read.isClosed ||= allOf(textsOf(read.shownBody)).some((text) => closedText.includes(text));
    }
    this.#linesBeforeClick = isClick ? [...lines] : [];
    if (isClick) this.#noteClick();
  }

  #noteClick(): void {
    const route = currentRoute();
    if (route !== this.#lastClick.route) {
      for (const read of this.#connection.reads) read.isInitial = true;
    }
    this.#lastClick = { route, time: performance.now() };
  }

  shown(text = shownText()): Read[] {
    return shownReads(this.#connection.reads, currentRoute(), text);
  }

  /** Repeats the signalled reads that the refresh has not. Returns the temporary failures. */
  async repeatOmitted(): Promise<Reply[]> {
    const { due, refetcher } = this.#connection;
    const omitted = this.shown().filter(
      (read) => !read.isLoading && (due.has(read) || isIdle(read)),
    );
    // Those that are still current stay followed.
    for (const read of omitted) due.delete(read);
    const signalled = omitted.filter((read) => (read.signal || isIdle(read)) && mayRepeat(read));
    const replies = await Promise.all(signalled.map((read) => this.#repeat(read)));
    const failures = replies.filter((reply) => verdictOf(reply) === "retried");
    if (!failures.length) this.#reloader.noteRefetch(refetcher.reason);
    this.#check();
    return failures;
  }

  async #repeat(read: Read): Promise<Reply> {
    const { body: before = "", signalLagMs = 0, signal } = read;
    const sentAt = performance.now();
    const [reply, body] = await send(read);
    if (verdictOf(reply) === "retried") return reply;
    const hasOthersChange = !isOwnChange(signalLagMs, before, body);
    let { isOutdated = false } = read;
    if (hasOthersChange && !isOutdated && before && hasLastingChange(before, body)) {
      const [, again] = await send({ ...read, id: undefined });
      isOutdated = hasLastingChange(before, body, again || body);
    }
    // Only data is kept for a comparison.
    isOutdated ||= hasOthersChange && !before && signal === "changed";
    // Further responses could not be shown, and a request alone can mark a message as read.
    // After a verification, only a later change can reload the page or show the notice.
    const id = isOutdated && signal !== "verify" ? undefined : reply.id;
    const unsignalled = { subscription: undefined, signal: undefined, signalLagMs: 0 };
    const next: Read = { ...read, ...unsignalled, state: "followed", id, body, sentAt, isOutdated };
    if (this.#connection.reads.has(read)) this.#connection.follow(next, undefined, read);
    return reply;
  }

  scheduleCheck(): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => {
      this.#timer = 0;
      this.#check();
    }, RENDER_MS);
  }

  #check(): void {
    if (!this.#reloader.isLeaving) finishReload();
    const { hasRefresh, refetcher } = this.#connection;
    const others = allLoops().filter((loop) => !hasRefresh && loop !== refetcher);
    if (others.length) this.#excuseShownElsewhere();
    this.#outdated = this.#findOutdated();
    const reason = this.#outdated && { ...outdatedHazard(this.#outdated), ...this.#overrides };
    if (reason && others.some((loop) => loop.isRefetching)) {
      Object.assign(reason, { isManual: true, notice: "none" });
      this.scheduleCheck();
    }
    this.#reloader.consider(reason ? [reason] : []);
  }

  /** Another front end can have put a change into the page. That read is then followed again. */
  #excuseShownElsewhere(): void {
    for (const read of this.#connection.reads) {
      if (!read.isOutdated || !showsNewer(shownText(), textsOf(read.shownBody), textsOf(read.body)))
        continue;
      Object.assign(read, { isOutdated: false, isOmitted: true, shownBody: read.body });
      this.#connection.signal(read, "unsure");
      this.#connection.checkOmitted();
    }
  }

  /** Also notes which responses the page has caught up with. */
  #findOutdated(): Read | undefined {
    const { reads } = this.#connection;
    const hasRendered = this.#connection.isSettled && !this.#timer && !isReaderWriting();
    const wasOutdated = ({ target }: Read) => target === this.#outdated?.target;
    const mayBeOutdated = (read: Read) =>
      read.isOutdated || (read.body !== read.shownBody && (hasRendered || wasOutdated(read)));
    if (![...reads].some(mayBeOutdated)) return undefined;
    const text = shownText();
    const shown = this.shown(text);
    const current = shown.flatMap((read) => allOf(textsOf(read.body)));
    for (const read of shown.filter(mayBeOutdated)) {
      if (read.isOutdated) return read;
      const before = textsOf(read.shownBody);
      if (showsOlder(text, before, textsOf(read.body), current)) return read;
      // The page can show a later change, and still have the text that it has missed.
      if (wasOutdated(read) && showsOlder(text, before, new Map(), current)) return read;
      read.shownBody = read.body;
    }
    return undefined;
  }
}

/** A late signal is taken for the page's own write only if the page has the new text already. */
function isOwnChange(signalLagMs: number, before: string, after: string): boolean {
  if (signalLagMs <= SIGNAL_LAG_MS) return true;
  if (signalLagMs > WRITE_WAIT_MS) return false;
  return shownAdditions(shownText(), textsOf(before), textsOf(after)).length > 0;
}

function mayRepeat({ subscription }: Read): boolean {
  return !subscription || subscription.mode === "live";
}

export function outdatedHazard({ request }: Read): Hazard {
  const finding = `shows an old response from ${request?.url.split("?")[0]}`;
  return hazard("copy", document.body, finding);
}

/** The body is empty unless the request has succeeded with data. */
async function send({ request, id }: Read): Promise<[reply: Reply, body: string]> {
  try {
    const added = headersFor(true, request?.method === "GET" ? id : undefined);
    const response = await repeat(request as SentRequest, added);
    const reply = replyOf(response);
    if (response.ok && isData(reply)) return [reply, await response.text()];
    await response.body?.cancel();
    return [reply, ""];
  } catch {
    return [{ status: 0 }, ""];
  }
}

function shownText(): string {
  const values = selectAll(document, "input:not([type=hidden]), textarea").map(stateOf);
  return normalize([visibleText(), ...values].join(" "));
}
