/**
 * The refetch loop of every front end. It keeps one thing live, such as a query or a page, and
 * reports its part of the page's status. `loop.ts` decides; this has the timers and the page.
 *
 *     follow(["a"])    subscribes to a
 *     a is `changed`   the reader has a draft, so the page is stale
 *     it is saved      `refetch` is called, once the scheduler allows it and the tab is visible
 *     follow(["b"])    the refetch is over, and the page is live; a is held until b is acknowledged
 *
 * `follow` drops the signals of earlier recordings. None is lost: a write either precedes the start
 * of b, so that its response includes it, or the server signals it for b.
 */

import { CONSEQUENCES_MS, FOLLOW_UP_MS, RENDER_MS } from "./delays.js";
import { Follower } from "./follower.js";
import { UNAVAILABLE } from "./headers.js";
import {
  type Activity,
  decide,
  findObstacle,
  isDeclining,
  type Kind,
  type LoopState,
  type Obstacle,
  POLL_MS,
  statusOf,
  type WaitCause,
} from "./loop.js";
import { msSinceOwnWrite, watchOwnWrites, watchRefreshWrites } from "./own-writes.js";
import { guardRefresh, isAiming, suspendRefreshGuards, watchPointer } from "./pointer/guard.js";
import { sleep } from "./quiet.js";
import { DIALOGS } from "./reader/controls.js";
import type { Draft } from "./reader/draft.js";
import { keepFocus } from "./reader/focus.js";
import {
  findDraft,
  findDraftOrDialog,
  findPendingDraft,
  isActing,
  watchForLoss,
} from "./reader/input.js";
import { currentRoute, forgetIdleActions, type Snapshot, takeSnapshot } from "./reader/use.js";
import { type Outcome, type Reason, Scheduler } from "./scheduler.js";
import { type Mode, sharedSocket } from "./socket.js";
import { DIALOG_RECIPE, DIRTY_RECIPE, type Hazard, hazard } from "./status/hazard.js";
import { showIgnored } from "./status/notice.js";
import { DISMISSED } from "./status/notice-input.js";
import {
  noteRefetching,
  offerTexts,
  report,
  restoreNotice,
  watchConnection,
} from "./status/status.js";
import { commonMode, type Report, type Subscription } from "./subscription.js";
import { takeTurn } from "./turns.js";
import { type Reply, retryAfterMs, verdictOf } from "./verdict.js";
import { WRITE_WAIT_MS } from "./write-guard.js";

/** A refetch that has not ended after this time has failed. */
export const REFETCH_TIMEOUT_MS = 60_000;
/** After this many successes without a recording, in about 15 s, the recorder has been removed. */
const UNRECORDED_MAX = 5;

const OBSTACLES: Record<Obstacle, string> = {
  notify: "is not refetched, by recordings.allow_writes or recordings.routes",
  unrecorded: "is no longer recorded, so it has stopped refetching",
  cache: "has come from a cache again",
};

export interface FrontEnd {
  kind(): Kind;
  /** Starts a refetch, which ends with `follow`, `finish` or `fail`, or if this rejects. */
  refetch(reason: Reason): Promise<void>;
  /** Postpones a refetch that has been due for this long. */
  isBusy?(waitedMs: number): boolean;
  /** False if the page's own requests have replaced all that was signalled. */
  isNeeded?(): boolean;
  /** Those of the requests that a refetch would repeat, if `follow` does not get them. */
  subscriptions?(): Subscription[];
  /** Likewise, how often in a row each has succeeded without a recording. */
  unrecordedCounts?(): number[];
  /** True if the application has started the refetch by itself. */
  delegate?(reason: Reason): boolean;
}

export class Refetcher {
  /** The reason for the last refetch. */
  reason: Reason = "unsure";
  /** The page before the running refresh, if another user has caused that. */
  pageBefore: Snapshot | undefined;
  readonly #url: string;
  readonly #frontEnd: FrontEnd;
  readonly #scheduler = new Scheduler(Math.random);
  readonly #follower: Follower;
  readonly #activity: Activity;
  #isStopped = true;
  #isAwaitingTurn = false;
  #isForced = false;
  /** Set while a refetch runs. */
  #end: (() => void) | undefined;
  #hasFailed = false;
  /** The refetches in a row that have had no recording, and that have had the signalled one. */
  #unrecordedCount = 0;
  #cachedCount = 0;
  /** The requests that are being repeated unseen, each with the end of its `Retry-After`. */
  readonly #retries = new Map<object, number>();
  /** Why a change is withheld, until it is shown. */
  #hazard: Hazard | undefined;
  #busySince: number | undefined;
  #signalledAt = 0;
  #timer = 0;

  /** `url` is that of Tidings. */
  constructor(url: string, frontEnd: FrontEnd) {
    this.#url = url;
    this.#frontEnd = frontEnd;
    this.#follower = new Follower(url, (reason) => this.signal(reason), this.step);
    this.#activity = {
      isHidden: () => document.hidden,
      hasDraft: () => this.draft !== undefined,
      isActing,
      isAiming,
      isBusy: (waitedMs) => frontEnd.isBusy?.(waitedMs) ?? false,
    };
  }

  /** The followed recordings that the server has signalled. */
  get signalled(): string[] {
    return this.#follower.signalled;
  }

  get mode(): Mode {
    return commonMode(this.#subscriptions());
  }

  /** True once the server has had the chance to forbid a refetch, and has not done so. */
  get isConfirmedLive(): boolean {
    return this.mode === "live" && this.#subscriptions().every((own) => own.isAcknowledged);
  }

  get isFailing(): boolean {
    return this.#hasFailed || this.#retries.size > 0;
  }

  /** The draft for which a refresh has to wait, if there is one. */
  get draft(): Draft | undefined {
    const isProtected = !this.#isStopped && this.#frontEnd.kind() === "protected";
    return isProtected ? findDraftOrDialog() : undefined;
  }

  /**
   * Takes the recordings of what is now shown, whether or not `refetch` has loaded it. Call it for
   * each response, even if its ID repeats, as `unavailable` does.
   * @param isChanged False if the content is the same as before, which slows sustained refetching.
   */
  follow(ids: string[], isChanged = true): void {
    document.addEventListener("visibilitychange", this.step);
    document.addEventListener(DISMISSED, this.#watchLaterChanges);
    watchConnection(this.#url);
    watchPointer(showIgnored);
    if (this.#frontEnd.kind() !== "morph") watchOwnWrites();
    this.#isStopped = false;
    this.#unrecordedCount = this.#end && !ids.length ? this.#unrecordedCount + 1 : 0;
    this.#noteCached(ids);
    if (!isChanged && !this.#cachedCount) for (const id of this.signalled) this.reportUnchanged(id);
    this.#follower.follow(ids);
    this.#cancel();
    this.finish(isChanged ? "changed" : "unchanged");
  }

  /** Ends the refetch in flight, if there is one. Signals that have come since its start remain. */
  finish(outcome: Outcome, delayMs = 0): void {
    if (this.#end) {
      this.#end();
      this.#end = undefined;
      this.#scheduler.finish(outcome, performance.now(), delayMs);
      this.#hasFailed = outcome === "failed";
      if (!this.draft) this.#hazard = undefined;
    }
    this.step();
  }

  /** Ends the refetch in flight, and repeats it after a delay, which the `replies` can extend. */
  fail(...replies: Reply[]): void {
    if (this.#end) this.#reportOutcome("failed");
    const isUnrecorded = (reply: Reply) => verdictOf(reply) === "unrecorded";
    if (replies.length && replies.every(isUnrecorded)) this.#unrecordedCount++;
    this.finish("failed", Math.max(0, ...replies.map(retryAfterMs)));
  }

  /** Asks for a refetch, as the server does. */
  signal(reason: Reason): void {
    if (reason === "changed") this.#noteLaterChange();
    this.#signalledAt = performance.now();
    this.#scheduler.signal(reason, this.#signalledAt);
    this.step();
  }

  /** Asks for a refetch although nothing is signalled, to see whether the application responds. */
  force(): void {
    this.#isForced = true;
    this.signal("unsure");
  }

  /** Unsubscribes and stops refetching, until the next `follow`. */
  stop(): void {
    document.removeEventListener("visibilitychange", this.step);
    document.removeEventListener(DISMISSED, this.#watchLaterChanges);
    this.#isStopped = true;
    this.#reportOutcome("declined");
    this.#follower.follow([]);
    this.finish("cancelled");
  }

  /** Lets the console name the causes of needless refetches. `id` is the signalled recording. */
  reportUnchanged(id: string): void {
    // Another part of the same recording can have changed.
    if (id.includes("/")) return;
    // Any server acknowledges this subscription, and it needs no further origin in a CSP.
    const unsubscribe = sharedSocket(this.#url).subscribe(`unchanged/${id}`, () => unsubscribe());
  }

  /**
   * Waits before a request is repeated whose failure the framework must not see: from 1 to 15 s, or
   * as `reply` asks. The page is offline until `endRetries`.
   */
  async backOff(request: object, failures: number, reply: Reply): Promise<void> {
    this.#retries.set(request, performance.now() + retryAfterMs(reply));
    this.#report();
    const jitteredMs = Math.min(1000 * 2 ** failures, 15_000) * (1 - Math.random() / 4);
    this.#reportOutcome("failed");
    await sleep(Math.max(jitteredMs, retryAfterMs(reply)));
    while (this.mode !== "live" && this.#retries.has(request)) await sleep(POLL_MS);
  }

  endRetries(request: object): void {
    if (this.#retries.delete(request)) this.#report();
  }

  /** Call if a draft has begun while a refetch was in flight, and repeat the request afterwards. */
  async waitForDraft(find = () => this.draft): Promise<void> {
    if (find()) suspendRefreshGuards();
    for (let draft = find(); draft; draft = find()) {
      report(find, "stale", this.#noteDraft(draft, this.reason));
      await sleep(POLL_MS);
    }
    report(find, undefined);
    this.step();
  }

  /**
   * Call before the application gets a response to a read of its own, as after a rejected save.
   * That can bring the change that waits for a draft, so the notice offers any text that it removes.
   */
  noteOwnRead(): void {
    if (this.#hazard?.cause !== "draft") return;
    const route = currentRoute();
    const takeLostTexts = watchForLoss();
    setTimeout(() => {
      const texts = takeLostTexts?.() ?? [];
      if (route === currentRoute()) offerTexts(texts);
    }, RENDER_MS);
  }

  #subscriptions(): Subscription[] {
    return this.#frontEnd.subscriptions?.() ?? this.#follower.current;
  }

  #hasLostRecorder(): boolean {
    const counts = this.#frontEnd.unrecordedCounts?.() ?? [this.#unrecordedCount];
    return counts.some((count) => count >= UNRECORDED_MAX);
  }

  #reportOutcome(outcome: Report): void {
    for (const subscription of this.#subscriptions()) subscription.report(outcome);
  }

  /** Each render has a new recording, so only a cache returns one that has ended. */
  #noteCached(ids: string[]): void {
    const isRepeated = ({ id, signal }: Subscription) =>
      signal && signal !== "unsure" && !id.startsWith(UNAVAILABLE) && ids.includes(id);
    const repeated = this.#end ? this.#follower.current.filter(isRepeated) : [];
    this.#cachedCount = repeated.length ? this.#cachedCount + 1 : 0;
    for (const subscription of repeated) subscription.report("cached");
  }

  #state(): LoopState {
    return {
      kind: this.#frontEnd.kind(),
      mode: this.mode,
      dueAt: this.#isStopped ? undefined : this.#scheduler.dueAt,
      retryAt: Math.max(...this.#retries.values()),
      busySince: this.#busySince,
      hasLostRecorder: this.#hasLostRecorder(),
      cachedCount: this.#cachedCount,
      isFailing: this.isFailing,
    };
  }

  /** True while a change waits, and saving a form could undo it. */
  #endangersDraft(): boolean {
    if (this.#isStopped || !(this.#hazard || findObstacle(this.#state()))) return false;
    return (this.draft ?? findDraft()) !== undefined;
  }

  /** A subscription ends with its signal, and only a refetch would bring the next one. */
  readonly #watchLaterChanges = (): void => {
    if (!this.#endangersDraft()) return;
    for (const subscription of this.#subscriptions()) {
      subscription.watchLaterChange(() => this.#noteLaterChange());
    }
  };

  #noteLaterChange(): void {
    if (this.#endangersDraft()) restoreNotice();
  }

  /** The reader gets no notice for a doubt that no write has caused. */
  #noticeFor(reason: Reason): "changed" | "unsure" | "none" {
    if (reason === "changed") return "changed";
    const signalled = this.#subscriptions().filter((subscription) => subscription.signal);
    const isUnconfirmed = signalled.every((subscription) => subscription.isUnconfirmed);
    return signalled.length > 0 && isUnconfirmed ? "none" : "unsure";
  }

  #describe(obstacle: Obstacle): Hazard {
    // A page cache lets the next attempt pass.
    const cacheNotice = this.#cachedCount > 1 ? "unsure" : "none";
    const notice = obstacle === "cache" ? cacheNotice : this.#noticeFor(this.#scheduler.reason);
    return { ...hazard(obstacle, document.body, OBSTACLES[obstacle]), notice, isUnfetched: true };
  }

  #noteDraft(draft: Draft, reason = this.#scheduler.reason): Hazard | undefined {
    const { form, hasInput, isSending } = draft;
    if (draft === findPendingDraft()) return this.#hazard;
    // The signal of the reader's own write can precede its response, and the closing of its dialog.
    if (isSending || msSinceOwnWrite() < CONSEQUENCES_MS) return this.#hazard;
    const notice = this.#noticeFor(reason);
    const finding = `${hasInput ? "has unsaved input" : "is in use"}, so the refresh waits`;
    this.#hazard = { ...hazard("draft", form, finding), notice, recipe: recipeFor(draft) };
    return this.#hazard;
  }

  #cancel(): void {
    this.#scheduler.cancel();
    this.#hasFailed = false;
    this.#hazard = undefined;
    this.#busySince = undefined;
  }

  #report(): void {
    if (this.#isStopped) {
      report(this, undefined);
      return;
    }
    const state = this.#state();
    const obstacle = findObstacle(state);
    const status = statusOf(state, this.#hazard !== undefined);
    const cause = obstacle ? this.#describe(obstacle) : this.#hazard;
    report(this, status, status === "stale" ? cause : undefined);
  }

  /** Starts a refetch if one is due, and reports the state. */
  readonly step = (): void => {
    if (this.#end || this.#isAwaitingTurn || !this.#mayStart()) return;
    if (this.#frontEnd.delegate?.(this.#scheduler.reason)) return void this.#begin();
    this.#isAwaitingTurn = true;
    takeTurn(async (endTurn) => {
      this.#isAwaitingTurn = false;
      if (!this.#mayStart()) return endTurn();
      try {
        await this.#frontEnd.refetch(this.#begin(endTurn));
      } catch (error) {
        if (Object(error).name !== "AbortError")
          console.warn("Tidings: the refetch failed:", error);
        this.fail();
      }
    });
  };

  /** Also reports the state, and sets the timer for the next step. */
  #mayStart(): boolean {
    if (!this.#isForced && this.#frontEnd.isNeeded?.() === false) this.#cancel();
    // A morph runs during a draft, to find a conflict before the form is saved.
    if (this.#frontEnd.kind() === "morph" && findDraft()) this.#scheduler.endSlowdown();
    if (this.#scheduler.dueAt === undefined && !this.draft) this.#hazard = undefined;
    const now = performance.now();
    const decision = decide(this.#state(), this.#activity, now);
    clearTimeout(this.#timer);
    if (decision.action === "wait") {
      this.#noteWait(decision.cause, now);
      if (decision.delayMs) this.#timer = setTimeout(this.step, decision.delayMs);
    }
    const isImminent = decision.action === "wait" && ["pointer", "busy"].includes(decision.cause);
    noteRefetching(this, decision.action === "start" || isImminent);
    this.#report();
    return decision.action === "start";
  }

  #noteWait(cause: WaitCause, now: number): void {
    if (isDeclining(cause)) this.#reportOutcome("declined");
    if (cause === "pointer" || cause === "busy") this.#busySince ??= now;
    const draft = cause === "draft" && this.draft;
    if (draft) {
      this.#noteDraft(draft);
      this.#busySince = undefined;
    }
    const kind = this.#frontEnd.kind();
    // The page's script reports its own waits.
    if (cause !== "overdue" || kind === "morph" || this.isFailing) return;
    this.#hazard ??= {
      cause: "busy",
      element: document.body,
      message: "The application is busy, so the refresh waits.",
      notice: kind === "protected" ? "unsure" : "none",
    };
  }

  /** A refetch that the application has started by itself has no turn to end. */
  #begin(endTurn?: () => void): Reason {
    const kind = this.#frontEnd.kind();
    const takeLostTexts = kind === "morph" ? undefined : watchForLoss();
    if (takeLostTexts) forgetIdleActions();
    // The page's script guards its own updates, whose moment it knows.
    const endGuard = kind === "morph" && endTurn ? undefined : guardRefresh();
    // An application's tests can mock a document without elements.
    const protectsForms = kind === "protected" && document.documentElement;
    const releaseFocus = protectsForms ? keepFocus() : undefined;
    const endWriteWatch = protectsForms ? watchRefreshWrites() : undefined;
    this.#busySince = undefined;
    this.#timer = setTimeout(() => this.fail(), REFETCH_TIMEOUT_MS);
    this.#end = () => {
      endTurn?.();
      this.pageBefore = undefined;
      if (endGuard) setTimeout(endGuard, FOLLOW_UP_MS);
      if (releaseFocus) setTimeout(releaseFocus, RENDER_MS);
      if (endWriteWatch) setTimeout(endWriteWatch, RENDER_MS);
      if (takeLostTexts) setTimeout(() => offerTexts(takeLostTexts()), RENDER_MS);
    };
    const isOthersChange = msSinceOwnWrite(this.#signalledAt) > WRITE_WAIT_MS;
    this.pageBefore = protectsForms && isOthersChange ? takeSnapshot() : undefined;
    this.#isForced = false;
    this.reason = this.#scheduler.start();
    return this.reason;
  }
}

function recipeFor({ form, hasInput }: Draft): string | undefined {
  if (hasInput) return form.hasAttribute("data-tidings-dirty") ? undefined : DIRTY_RECIPE;
  return form.matches(DIALOGS) ? DIALOG_RECIPE : undefined;
}
