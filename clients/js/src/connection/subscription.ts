/**
 * One scope as the server is asked for it, shared by all who follow it here.
 *
 * Promises to each follower: every change after its own position once it is live, in order, each
 * once; or a gap. A frame is handed over whole or, if the follower has no room, not at all, and
 * then its position has not moved. What a follower has seen is known by its position, so frames
 * that come twice and replays asked for by another follower are skipped. The one exception: who
 * joins with a position that has not reached this client yet may get the changes up to it again.
 *
 * A position that belongs to another epoch than the feed's is told as a gap here, because the
 * server was asked with somebody else's.
 *
 * A follower with `last` and no position waits for a request with its `last` and without `since`,
 * whose acknowledgement gives it a position. The other followers skip what that request repeats.
 */

import { delayAfter, directedDelay, type Random } from "./backoff.js";
import { epochOf, isBefore, isCovered, type Cursor } from "./cursor.js";
import { TidingsError } from "./errors.js";
import type {
  ErrorFrame,
  GapFrame,
  PresenceKind,
  RowsFrame,
  ServerFrame,
  SubscribeFrame,
} from "./frames.js";
import { known, malformedGap, OWN_STREAM } from "./frames.js";
import type { ChangeNotice, EventNotice, GapNotice } from "./notice.js";
import type { Notice, StateNotice, WatchState } from "./notice.js";
import type { Roster, RosterChange } from "./channels/roster.js";
import { isQuery } from "./scope.js";

/** Set by `connect()` and by a store's code for channels, so that other pages do not load it. */
export const lazy = {} as { Roster: typeof Roster };

/** One consumer of one scope. */
export interface Follower {
  readonly scope: string;
  /** What it has been handed last; moved by the subscription. */
  cursor: Cursor | undefined;
  /** The least time between two deliveries it asks for; 0 for every change. */
  readonly minGapMs: number;
  /** What it says about itself to the other members of a channel, as JSON text. */
  readonly meta?: string | undefined;
  /** The number of a channel's retained events to start with, if it has no cursor. */
  readonly last?: number | undefined;
  /** True if it does not need to be a member of the channel. */
  readonly observe?: boolean | undefined;
  /** True if it asks a relay for the bodies of small documents. */
  readonly inline?: boolean | undefined;
  /** Takes all of `notices`, or none and returns false: it is then no follower any more. */
  take(notices: readonly Notice[]): boolean;
  /** Receives database rows. Without a cursor, such a follower first gets a snapshot or a gap. */
  takeRows?(frame: RowsFrame): void;
}

type BatchFrame = Extract<ServerFrame, { t: "changes" | "events" }>;
type ScopeFrame = BatchFrame | GapFrame | RowsFrame | Extract<ServerFrame, { t: "presence" }>;

/** Where the subscription stands with the server. */
type Phase = "waiting" | "asked" | "live" | "refused";

/** See the module. */
export class Subscription {
  readonly scope: string;
  /** The scope as the server spells it in its frames. */
  answeredAs: string;
  /** The newest position the server has told of. */
  cursor: Cursor | undefined;
  /** When it may be asked for (again). */
  askAt: number;
  /** When it is let go; set while nobody follows. */
  lingerUntil: number | undefined;
  #phase: Phase = "waiting";
  #id: string | undefined;
  #askedSince: Cursor | undefined;
  #askedGapMs = 0;
  #askedMeta: string | undefined;
  #askedLast = 0;
  #askedObserve = false;
  #askedInline = false;
  /** True from a request with `last` until its first event. A shared stream skips events there. */
  #isBeforeLast = false;
  /** True if a follower with a cursor joined during `#isBeforeLast`. */
  #needsResume = false;
  /** True while asked for again for the sake of one follower: others need no gap they are past. */
  #isReasking = false;
  /** The server has said that it could not resume and its gap is on the way. */
  #isGapDue = false;
  #needsSnapshot = false;
  /** The channel's catch-up URL, once the server has named one. */
  #catchUp: string | undefined;
  #failures = 0;
  #error: TidingsError | undefined;
  #roster: Roster | undefined;
  readonly #followers = new Set<Follower>();
  readonly #awaitingLast = new WeakSet<Follower>();

  constructor(scope: string) {
    this.scope = scope;
    this.answeredAs = scope;
    this.askAt = 0;
  }

  get phase(): Phase {
    return this.#phase;
  }

  /** The id of the subscribe that is running or answered. */
  get id(): string | undefined {
    return this.#id;
  }

  get isFollowed(): boolean {
    return this.#followers.size > 0;
  }

  /** Adds a follower and tells it how things stand. */
  add(follower: Follower): void {
    this.lingerUntil = undefined;
    this.#followers.add(follower);
    if (follower.cursor) this.#needsResume ||= this.#isBeforeLast;
    if (!follower.last || follower.cursor) return this.#admit(follower);
    this.#awaitingLast.add(follower);
    this.#tell(follower, [this.#state(this.#phase === "refused" ? "refused" : "connecting")]);
  }

  #admit(follower: Follower): void {
    // A replay of a channel has no records, so a follower with a cursor must read them too.
    if (follower.takeRows && !(follower.cursor && isQuery(this.scope))) {
      this.#needsSnapshot = isQuery(this.scope);
      this.#startCatchUp(follower);
    }
    this.#tell(follower, [this.#state()]);
    if (this.#phase !== "live") return;
    // A position beyond the feed's is vouched for by nobody: rather some changes twice than none.
    if (isBefore(this.cursor, follower.cursor)) follower.cursor = this.cursor;
    this.#settle(follower);
    if (this.#roster) {
      const members = [...this.#roster.members.values()];
      const users = [...this.#roster.users.values()];
      this.#tell(follower, [this.#presence(this.#roster, "sync", { members, users })]);
    }
  }

  remove(follower: Follower): void {
    this.#followers.delete(follower);
  }

  /**
   * True if a follower needs what the server was not asked for: older changes, or all of them, or
   * to be told of to others in other words.
   */
  get needsReask(): boolean {
    if (this.#phase !== "live") return false;
    if (this.#needsSnapshot) return true;
    // This cannot wait for a gap, because some channels never report one.
    const isChanged = this.#meta() !== this.#askedMeta || this.#isObserved() !== this.#askedObserve;
    if (this.isFollowed && isChanged) return true;
    if (this.#awaiting().length > 0) return true;
    if (this.#isGapDue) return false;
    if (this.#needsResume) return true;
    for (const { cursor, minGapMs, inline } of this.#followers) {
      if (inline && !this.#askedInline) return true;
      if (minGapMs < this.#askedGapMs || isBefore(cursor, this.cursor)) return true;
    }
    return false;
  }

  /** The frame that asks for it. */
  ask(id: string): SubscribeFrame {
    if (this.#phase !== "asked") this.#isReasking = this.#phase === "live";
    this.#phase = "asked";
    this.#id = id;
    this.#isGapDue = false;
    if (this.#needsSnapshot) this.#moveTo(undefined);
    this.#needsSnapshot = false;
    const startingLast = this.#startingLast();
    this.#askedSince = startingLast ? undefined : this.#since();
    const followers = [...this.#followers];
    const lasts = followers.map((follower) => follower.last ?? 0);
    // With a position, `last` applies only after a gap.
    this.#askedLast = this.#askedSince ? Math.max(...lasts) : startingLast;
    this.#isBeforeLast = this.#askedLast > 0;
    this.#needsResume = false;
    this.#askedGapMs = Math.min(...followers.map((follower) => follower.minGapMs));
    this.#askedMeta = this.#meta();
    // The roster names this client's member ID, which an observer does not have.
    if (this.#isObserved() && !this.#askedObserve) this.#roster = undefined;
    this.#askedObserve = this.#isObserved();
    this.#askedInline = followers.some((follower) => follower.inline);
    return {
      t: "subscribe",
      id,
      scope: this.scope,
      ...known({
        since: this.#askedSince,
        min_gap_ms: this.#askedGapMs || undefined,
        meta: this.#askedMeta && (JSON.parse(this.#askedMeta) as unknown),
        last: this.#askedLast || undefined,
        observe: this.#askedObserve || undefined,
        inline: this.#askedInline || undefined,
        short: this.scope.startsWith("live:") || undefined,
      }),
      // Only on its own stream does `last` give a cursor after which no event is skipped.
      ...(startingLast > 0 && { [OWN_STREAM]: this.#served().length < this.#followers.size }),
    };
  }

  /** The connection is gone. */
  handleLost(): void {
    if (this.#phase === "refused") return;
    const wasLive = this.#phase === "live" || this.#isReasking;
    this.#phase = "waiting";
    this.#id = undefined;
    this.askAt = 0;
    this.#isReasking = false;
    if (wasLive) this.#reportState("stale");
  }

  /** Asks again after a refusal. An automatic retry does not undo a disconnect by a backend. */
  retry(isAutomatic?: boolean): void {
    if (this.#phase !== "refused" || (isAutomatic && this.#error?.code === "disconnected")) return;
    this.#phase = "waiting";
    this.#error = undefined;
    this.askAt = 0;
    this.#reportState();
  }

  handleAck(frame: Extract<ServerFrame, { t: "ack" }>): void {
    this.answeredAs = frame.scope ?? this.scope;
    // Without a resume, a gap names the URL if there is anything to read.
    if (frame.resumed) this.#learnCatchUp(frame.catchUp);
    const wasReasked = this.#isReasking;
    this.#phase = "live";
    // A query can be acknowledged and then fail, so only its rows reset the backoff.
    if (!isQuery(this.scope)) this.#failures = 0;
    const wasResumed = this.#askedSince !== undefined && frame.resumed;
    // The head must not be taken for our position while a replay is still to come.
    this.cursor = wasResumed ? this.#askedSince : (frame.cursor ?? this.cursor);
    this.#isGapDue = this.#askedSince !== undefined && !frame.resumed;
    if (!wasReasked) this.#reportState();
    if (!this.#isGapDue) for (const follower of this.#followers) this.#settle(follower);
    for (const follower of this.#served()) {
      if (!this.#followers.has(follower)) continue;
      this.#awaitingLast.delete(follower);
      this.#admit(follower);
    }
  }

  /** Handles a frame that names this scope. */
  handleFrame(frame: ScopeFrame): void {
    if (frame.t === "gap") this.#learnCatchUp(frame.catchUp);
    if (frame.t === "gap" || frame.t === "events") this.#handleSuperseded(frame);
    // What precedes the response to the latest request is sent again, from the followers' cursors.
    if (this.#phase !== "live") return;
    if (frame.t === "gap") this.handleGap(frame);
    else if (frame.t === "rows") this.#handleRows(frame);
    else if (frame.t === "presence") this.#handlePresence(frame);
    else this.#deliver(frame);
  }

  /** Rows are not deduplicated by cursor: a snapshot or patch may repeat the current position. */
  #handleRows(frame: RowsFrame): void {
    if (frame.kind === "records") {
      if (frame.cursor) this.handlePosition(frame.cursor);
    } else {
      this.#failures = 0;
      this.#isGapDue = false;
      this.#moveTo(frame.cursor);
    }
    for (const follower of [...this.#followers]) {
      if (!this.#awaitingLast.has(follower)) follower.takeRows?.(frame);
    }
  }

  /** Starts the first read of the followers with rows, unless a gap is about to reach them. */
  #learnCatchUp(url: string | undefined): void {
    if (this.#catchUp) return;
    this.#catchUp = url;
    if (this.#phase !== "live") for (const each of this.#followers) this.#startCatchUp(each);
  }

  /** While resubscribing, delivers what the previous subscription sent and no replay repeats. */
  #handleSuperseded(frame: Extract<ServerFrame, { t: "events" | "gap" }>): void {
    if (this.#phase !== "asked" || !this.#isReasking) return;
    const notices = frame.t === "gap" ? [gapOf(frame, this.scope)] : noticesOf(frame, this.scope);
    const isReplayed = this.#askedSince !== undefined || this.#askedLast > 0;
    const transient = notices.filter(({ cursor }) => !cursor || !isReplayed);
    if (transient.length > 0) this.#tellAll(() => transient);
  }

  #handlePresence(frame: Extract<ServerFrame, { t: "presence" }>): void {
    const roster = this.#roster ?? new lazy.Roster();
    const { members, users = [] } = frame;
    const changed = frame.topic ? { members, users } : roster.update(frame);
    if (!changed) return this.handleGap(malformedGap(this.scope));
    if (!frame.topic) this.#roster = roster;
    if (changed.members.length + changed.users.length === 0 && frame.kind !== "sync") return;
    this.#tellAll(() => [this.#presence(roster, frame.kind, changed, frame.topic)]);
  }

  handleGap(gap: GapFrame): void {
    const cursor = gap.cursor ?? this.cursor;
    this.#catchUp = gap.catchUp ?? this.#catchUp;
    const notice = gapOf(gap, this.scope);
    // Only a replay that failed for lack of history leaves up-to-date followers unaffected.
    const isExpired = gap.cursor !== undefined && ["too-old", "lapped"].includes(gap.reason);
    const isForAll = !(this.#isReasking && isExpired) || this.#askedLast > 0;
    this.#isReasking = false;
    this.#isGapDue = false;
    this.cursor = cursor;
    for (const follower of this.#followers) {
      const isPast = isCovered(cursor, follower.cursor);
      if (isPast && !isForAll && !follower.takeRows) continue;
      // With `last`, the gap's cursor can precede events that the follower already has.
      const own = isPast && isExpired && this.#askedLast > 0 ? follower.cursor : undefined;
      const delivered = own ? { ...notice, cursor: own } : notice;
      if (this.#tell(follower, [delivered])) follower.cursor = own ?? cursor;
    }
  }

  /** The server stands at `cursor` with everything before it sent. */
  handlePosition(cursor: Cursor): void {
    if (this.#phase !== "live") return;
    if (isCovered(cursor, this.cursor)) return;
    this.noticeEpoch(cursor);
    const previous = this.cursor;
    this.cursor = cursor;
    for (const follower of this.#followers) {
      if (this.#awaitsReplay(follower, previous)) continue;
      if (isCovered(cursor, follower.cursor)) continue;
      const notice = { kind: "position", scope: this.scope, cursor } as const;
      if (this.#tell(follower, [notice])) follower.cursor = cursor;
    }
  }

  /** The server refuses, ends, or complains about this subscription. */
  handleError(frame: ErrorFrame, now: number, random: Random): void {
    const error = errorOf(frame, this.scope);
    const isOver = frame.ended || (frame.id !== undefined && frame.id === this.#id);
    if (isOver) {
      this.#id = undefined;
      // Only a development server reports an undeclared query, which may be declared later.
      const isUndeclared = frame.code === "not-found" && isQuery(this.scope);
      if (!frame.retry && !isUndeclared) return this.refuse(error);
      this.#phase = "waiting";
      const ownMs = delayAfter(this.#failures++, random);
      const givenMs = frame.retryAfterMs;
      this.askAt = now + (givenMs === undefined ? ownMs : directedDelay(givenMs, random));
      this.#needsSnapshot ||= isUndeclared;
      if (isUndeclared) return this.#reportState("refused", error);
    }
    this.#reportState(undefined, error);
  }

  /** It is over until `retry`. */
  refuse(error: TidingsError): void {
    this.#phase = "refused";
    // The store discards the rows of a refused query, so it cannot resume.
    this.#needsSnapshot = isQuery(this.scope);
    // It also discards a channel's events, so it starts again with the last ones.
    for (const follower of this.#followers) {
      if (!follower.takeRows || !follower.last) continue;
      follower.cursor = undefined;
      this.#awaitingLast.add(follower);
    }
    this.#error = error;
    this.#reportState();
  }

  #startCatchUp(follower: Follower): void {
    const catchUp = this.#catchUp;
    if (!catchUp || !follower.takeRows) return;
    this.#tell(follower, [{ kind: "gap", scope: this.scope, reason: "hole", catchUp }]);
  }

  #deliver(frame: BatchFrame): void {
    const last = frame.cursor ?? noticesOf(frame, this.scope).at(-1)?.cursor;
    if (last) this.noticeEpoch(last);
    this.#isReasking = false;
    this.#isBeforeLast = false;
    for (const follower of this.#followers) {
      const seen = follower.cursor;
      const awaitsReplay = this.#awaitsReplay(follower, this.cursor);
      const isDue = (cursor: Cursor) => !awaitsReplay && !isCovered(cursor, seen);
      const fresh = noticesOf(frame, this.scope).filter(({ cursor }) => !cursor || isDue(cursor));
      if (fresh.length > 0 && !this.#tell(follower, fresh)) continue;
      if (last && isDue(last)) follower.cursor = last;
    }
    if (last && !isCovered(last, this.cursor)) this.cursor = last;
  }

  /** True if the follower joined behind `position`: advancing its cursor would skip its replay. */
  #awaitsReplay({ cursor }: Follower, position: Cursor | undefined): boolean {
    return !this.#isGapDue && isBefore(cursor, position);
  }

  /** A sequence that began anew without a word: who followed the old one has missed something. */
  protected noticeEpoch(cursor: Cursor): void {
    if (!this.cursor || epochOf(this.cursor) === epochOf(cursor)) return;
    this.handleGap({ t: "gap", scope: this.scope, reason: "epoch" });
    this.#moveTo(undefined);
  }

  #moveTo(cursor: Cursor | undefined): void {
    this.cursor = cursor;
    for (const follower of this.#followers) follower.cursor = cursor;
  }

  /** Brings a follower's own position in line with a live subscription. */
  #settle(follower: Follower): void {
    const { cursor } = this;
    if (!cursor) return;
    if (follower.cursor && epochOf(follower.cursor) === epochOf(cursor)) return;
    const notice: Notice = follower.cursor
      ? { kind: "gap", scope: this.scope, reason: "epoch", cursor }
      : { kind: "position", scope: this.scope, cursor };
    if (this.#tell(follower, [notice])) follower.cursor = cursor;
  }

  /**
   * The oldest cursor of the followers. The first request uses the newest instead, because only
   * the server can detect that it is ahead of the feed; the others then get a replay.
   */
  #since(): Cursor | undefined {
    let since: Cursor | undefined;
    for (const { cursor } of this.#followers) {
      const isBetter = this.cursor ? isBefore(cursor, since) : isBefore(since, cursor);
      if (!since || isBetter) since = cursor;
    }
    return since ?? this.cursor;
  }

  /** One connection is one member, so one follower speaks for all. */
  #meta(): string | undefined {
    return [...this.#followers].find((follower) => follower.meta)?.meta;
  }

  #isObserved(): boolean {
    return [...this.#followers].every((follower) => follower.observe);
  }

  #awaiting(): Follower[] {
    return [...this.#followers].filter((follower) => this.#awaitingLast.has(follower));
  }

  /** The `last` that the next request starts with, or 0. New followers without one go first. */
  #startingLast(): number {
    const fresh = [...this.#followers].filter((follower) => follower.cursor === undefined);
    const awaiting = this.#awaiting();
    return this.#isReasking || fresh.length <= awaiting.length ? (awaiting[0]?.last ?? 0) : 0;
  }

  /** The waiting followers to which the current request gives a position. */
  #served(): Follower[] {
    return this.#awaiting().filter(({ last }) => !this.#askedSince && last === this.#askedLast);
  }

  #reportState(state?: WatchState, error?: TidingsError): void {
    this.#tellAll(() => [this.#state(state, error)]);
  }

  #tellAll(notices: () => Notice[]): void {
    for (const follower of this.#followers) this.#tell(follower, notices());
  }

  #tell(follower: Follower, notices: readonly Notice[]): boolean {
    const isStatus = notices[0]?.kind === "state" && notices[0].state !== "live";
    if (this.#awaitingLast.has(follower) && !isStatus) return false;
    const isTaken = follower.take(notices);
    if (!isTaken) this.#followers.delete(follower);
    return isTaken && this.#followers.has(follower);
  }

  #state(state?: WatchState, error = this.#error): StateNotice {
    state ??= this.#phase === "waiting" || this.#phase === "asked" ? "connecting" : this.#phase;
    return known({ kind: "state", scope: this.scope, state, error });
  }

  #presence(roster: Roster, change: PresenceKind, changed: RosterChange, topic?: string): Notice {
    return known({ kind: "presence", scope: this.scope, change, ...changed, roster, topic });
  }
}

function gapOf({ t: kind, ...rest }: GapFrame, scope: string): GapNotice {
  return { ...rest, kind, scope };
}

function noticesOf(frame: BatchFrame, scope: string): (ChangeNotice | EventNotice)[] {
  return frame.t === "changes"
    ? frame.changes.map((change) => ({ kind: "change", scope, ...change }))
    : frame.events.map((event) => ({ kind: "event", scope, ...event }));
}

/** What a server's error frame is to a caller. */
export function errorOf(frame: ErrorFrame, scope?: string): TidingsError {
  return new TidingsError(frame.code, frame.message, { ...frame, scope: scope ?? frame.scope });
}
