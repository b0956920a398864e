/**
 * The refetch loop of every front end. It keeps one thing live, such as a query or a page, and
 * reports its part of the page's status. `loop.ts` decides; this has the timers and the page.
 *
 *     resume()            the page is live
 *     signal("changed")   the reader has a draft, so the page is stale
 *     it is saved         `refetch` is called, once the scheduler allows it and the tab is visible
 *     finish("changed")   the refetch is over, and the page is live
 */

import { CONSEQUENCES_MS, FOLLOW_UP_MS, RENDER_MS } from "./delays.js";
import { STOPPED } from "./headers.js";
import {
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
import { msSinceOwnWrite, watchOwnWrites } from "./own-writes.js";
import { guardRefresh, isAiming, suspendRefreshGuards, watchPointer } from "./pointer/guard.js";
import { sleep } from "./quiet.js";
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
import { refreshWriteListeners, savesOnRefresh, watchRefreshWrites } from "./refresh-writes.js";
import { type Outcome, type Reason, Scheduler } from "./scheduler.js";
import { type Mode, sharedSocket } from "./socket.js";
import { type Hazard, hazard, withoutNotice } from "./status/hazard.js";
import { showIgnored } from "./status/notice.js";
import { DISMISSED } from "./status/notice-input.js";
import { offerTexts, report, restoreNotice, watchConnection } from "./status/status.js";
import { commonMode, type Report, type Subscription } from "./subscription.js";
import { takeTurn } from "./turns.js";
import { type Reply, retryAfterMs } from "./verdict.js";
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
const UNVERIFIED = "is not verified, by recordings.refetch_budget";

export interface FrontEnd {
  kind(): Kind;
  /** Starts a refetch, which ends with `resume`, `finish` or `fail`, or if this rejects. */
  refetch(reason: Reason): Promise<void>;
  /** Postpones a refetch that has been due for this long. */
  isBusy: (waitedMs: number) => boolean;
  /** False if the page's own requests have replaced all that was signalled. */
  isNeeded?(): boolean;
  /** Those of the requests that a refetch would repeat. */
  subscriptions(): Subscription[];
  /** How often in a row each of those has succeeded without a recording. */
  unrecordedCounts?(): number[];
  /** How often in a row a refetch has returned the signalled recording. */
  cachedCount?(): number;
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
  #isStopped = true;
  #isAwaitingTurn = false;
  #isForced = false;
  /** Set while a refetch runs. */
  #end: (() => void) | undefined;
  #hasFailed = false;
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
  }

  get mode(): Mode {
    return savesOnRefresh() ? "notify" : commonMode(this.#frontEnd.subscriptions());
  }

  protected get isRunning(): boolean {
    return this.#end !== undefined;
  }

  /** Also true while a refetch waits only for the pointer or the application. Other bundles read it. */
  get isRefetching(): boolean {
    return this.isRunning || this.#isAwaitingTurn || this.#busySince !== undefined;
  }

  /** True if the running refetch, or else the next one, is only a verification. */
  get isVerifying(): boolean {
    return this.#scheduler.reason === "verify";
  }

  get isFailing(): boolean {
    return this.#hasFailed || this.#retries.size > 0;
  }

  /** The draft for which a refresh has to wait, if there is one. */
  get draft(): Draft | undefined {
    const isProtected = !this.#isStopped && this.#frontEnd.kind() === "protected";
    return isProtected ? findDraftOrDialog() : undefined;
  }

  /** Call when the page shows current data. It forgets the signals so far, and ends any refetch. */
  resume(outcome: Outcome = "changed"): void {
    document.addEventListener("visibilitychange", this.step);
    document.addEventListener(DISMISSED, this.#watchLaterChanges);
    refreshWriteListeners.add(this.step);
    watchConnection(this.#url);
    watchPointer(showIgnored);
    if (this.#frontEnd.kind() !== "morph") watchOwnWrites();
    this.#isStopped = false;
    this.#cancel();
    this.finish(outcome);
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
    if (this.#end) this.#reportOutcome("failed", replies);
    this.finish("failed", Math.max(0, ...replies.map(retryAfterMs)));
  }

  /** Asks for a refetch, as the server does. */
  signal(reason: Reason): void {
    if (reason === "changed") this.#noteLaterChange();
    this.#signalledAt = performance.now();
    this.#scheduler.signal(reason, this.#signalledAt);
    if (this.#end) this.reason = this.#scheduler.reason;
    this.step();
  }

  /** Asks for a refetch although nothing is signalled, to see whether the application responds. */
  force(): void {
    this.#isForced = true;
    this.signal("unsure");
  }

  /** Stops refetching, until the next `resume`. */
  stop(): void {
    document.removeEventListener("visibilitychange", this.step);
    document.removeEventListener(DISMISSED, this.#watchLaterChanges);
    refreshWriteListeners.delete(this.step);
    this.#isStopped = true;
    this.#reportOutcome("declined");
    this.finish("cancelled");
  }

  /**
   * Lets the server find needless refetches, and the changes that it has not signalled. `id` is the
   * replaced recording.
   */
  reportComparison(id: string, isChanged: boolean): void {
    // After a signal, another part of the same recording can have changed.
    if (!this.isVerifying && (isChanged || id.includes("/"))) return;
    const scope = `${isChanged ? "different" : "unchanged"}/${id}`;
    // Unlike a request, a subscription needs no further origin in a CSP.
    const unsubscribe = sharedSocket(this.#url).subscribe(scope, () => unsubscribe());
  }

  /**
   * Waits before a request is repeated whose failure the framework must not see: from 1 to 15 s, or
   * as `reply` asks. The page is offline until `endRetries`.
   */
  async backOff(request: object, failures: number, reply: Reply): Promise<void> {
    this.#retries.set(request, performance.now() + retryAfterMs(reply));
    this.#report();
    const jitteredMs = Math.min(1000 * 2 ** failures, 15_000) * (1 - Math.random() / 4);
    this.#reportOutcome("failed", [reply]);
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

  #reportOutcome(outcome: Report, replies?: Reply[]): void {
    const stoppedId = replies?.map(({ header }) => header?.(STOPPED)).find(Boolean);
    for (const subscription of this.#frontEnd.subscriptions())
      subscription.report(outcome, stoppedId);
  }

  #state(): LoopState {
    const unrecordedCounts = this.#frontEnd.unrecordedCounts?.() ?? [];
    return {
      kind: this.#frontEnd.kind(),
      mode: this.mode,
      isHidden: document.hidden,
      dueAt: this.#isStopped ? undefined : this.#scheduler.dueAt,
      retryAt: Math.max(...this.#retries.values()),
      busySince: this.#busySince,
      hasLostRecorder: unrecordedCounts.some((count) => count >= UNRECORDED_MAX),
      cachedCount: this.#frontEnd.cachedCount?.() ?? 0,
      isFailing: this.isFailing,
    };
  }

  /** A subscription ends with its signal, and only a refetch would bring the next one. */
  readonly #watchLaterChanges = (): void => {
    if (!this.#endangersDraft()) return;
    for (const subscription of this.#frontEnd.subscriptions())
      subscription.watchLaterChange(this.#noteLaterChange);
  };

  readonly #noteLaterChange = (): void => {
    if (this.#endangersDraft()) restoreNotice();
  };

  /** True while a change waits, and saving a form could undo it. */
  #endangersDraft(): boolean {
    const isWaiting = this.#hazard ?? findObstacle(this.#state());
    return Boolean(isWaiting && (this.draft ?? findDraft()));
  }

  #describe(obstacle: Obstacle, { cachedCount }: LoopState): Hazard {
    // A page cache lets the next attempt pass.
    const cacheNotice = cachedCount > 1 ? "unsure" : "none";
    const notice = obstacle === "cache" ? cacheNotice : noticeFor(this.#scheduler.reason);
    return { ...hazard(obstacle, document.body, OBSTACLES[obstacle]), notice, isUnfetched: true };
  }

  #noteDraft(draft: Draft, reason = this.#scheduler.reason): Hazard | undefined {
    const { form, hasInput, isSending } = draft;
    if (draft === findPendingDraft()) return this.#hazard;
    // The signal of the reader's own write can precede its response, and the closing of its dialog.
    if (isSending || msSinceOwnWrite() < CONSEQUENCES_MS) return this.#hazard;
    const notice = noticeFor(reason);
    const finding = `${hasInput ? "has unsaved input" : "is in use"}, so the refresh waits`;
    this.#hazard = { ...hazard("draft", form, finding), notice };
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
    const isOverdue = this.#frontEnd.subscriptions().some((own) => own.isOverdue);
    let cause = obstacle ? this.#describe(obstacle, state) : this.#hazard;
    if (cause && this.isVerifying) cause = withoutNotice(cause);
    if (isOverdue) cause ??= withoutNotice(hazard("unverified", document.body, UNVERIFIED));
    const status = statusOf(state, cause !== undefined);
    report(this, status, status === "stale" ? cause : undefined);
  }

  /** Starts a refetch if one is due, and reports the state. */
  readonly step = (): void => {
    // The mode can change while a request is being repeated.
    if (this.#retries.size) this.#report();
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
    const hasDraft = () => this.draft !== undefined;
    const decision = decide(
      this.#state(),
      { hasDraft, isActing, isAiming, isBusy: this.#frontEnd.isBusy },
      now,
    );
    clearTimeout(this.#timer);
    if (decision.action === "wait") {
      this.#noteWait(decision.cause, now);
      if (decision.delayMs) this.#timer = setTimeout(this.step, decision.delayMs);
    }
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
    const afterRender = protectsForms ? [keepFocus()] : [];
    if (kind !== "morph") afterRender.push(watchRefreshWrites());
    if (takeLostTexts) afterRender.push(() => offerTexts(takeLostTexts()));
    this.#busySince = undefined;
    this.#timer = setTimeout(() => this.fail(), REFETCH_TIMEOUT_MS);
    this.#end = () => {
      endTurn?.();
      this.pageBefore = undefined;
      if (endGuard) setTimeout(endGuard, FOLLOW_UP_MS);
      for (const end of afterRender) setTimeout(end, RENDER_MS);
    };
    const isOthersChange = msSinceOwnWrite(this.#signalledAt) > WRITE_WAIT_MS;
    this.pageBefore = protectsForms && isOthersChange ? takeSnapshot() : undefined;
    this.#isForced = false;
    this.reason = this.#scheduler.start();
    return this.reason;
  }
}

function noticeFor(reason: Reason): "changed" | "unsure" | "none" {
  if (reason === "verify") return "none";
  return reason === "changed" ? reason : "unsure";
}
