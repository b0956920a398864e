/**
 * A declared channel with its parameters: events, who is present, publishing, and catching up.
 *
 * A channel starts like a watch does: when iterated, by `open()`, or at once with a callback. On a
 * gap, if there is something to read (the `catchUp` given here, or the URL the server names), it is
 * `catching-up` until the read has succeeded: events that come meanwhile are held and follow the
 * result. Without anything to read the gap is told and the events go on.
 */

import { CatchUp, type Read } from "./catch-up.js";
import type { Clock } from "../clock.js";
import { checkedCursor, type Cursor } from "../cursor.js";
import { Delivery } from "../delivery.js";
import { closedError, TidingsError } from "../errors.js";
import { checked, jsonOf } from "../limits.js";
import type { GapNotice, Notice, WatchState } from "../notice.js";
import type { Random } from "../backoff.js";
import { Opening } from "../opening.js";
import type { Owner } from "../owner.js";
import type { EventName } from "../declarations.js";
import type { PublishOptions } from "./publishes.js";
import { Roster } from "./roster.js";
import { ofChannel, type Params } from "../scope.js";
import type { Follower } from "../subscription.js";
import { missedIn, type WatchHost } from "../watch.js";

/** How to follow a channel. */
export interface ChannelOptions<T = unknown> {
  /** Where to go on from, on a channel with history; null and undefined if there is nothing yet. */
  since?: Cursor | null | undefined;
  /** Without `since`, starts with the last `last` events of a channel with history. */
  last?: number | undefined;
  /** Of the events that the channel conflates, receives each sender's latest once per interval. */
  minGapMs?: number;
  /**
   * For a backend's token: subscribes without the policy, and without becoming a member. Without
   * params, it follows all topics of the channel.
   */
  observe?: boolean | undefined;
  /**
   * What this member says about itself to the others, as JSON of at most 1 KiB. A connection is one
   * member: of several channels with the same scope the first that says something counts.
   */
  meta?: unknown;
  /** Reads the application's state after a gap; takes the place of the URL the server names. */
  catchUp?: Read<T>;
  /** Ends following. */
  signal?: AbortSignal | undefined;
  /** Notices that may wait for a slow consumer. */
  queueLengthMax?: number;
}

/** The state read after a gap; the events that follow in the iteration come after it. */
export interface CaughtUpNotice<T = unknown> {
  readonly kind: "caught-up";
  readonly scope: string;
  readonly data: T;
  readonly gap: GapNotice;
}

/** Everything a channel tells. */
export type ChannelNotice<T = unknown> = Exclude<Notice, { kind: "change" }> | CaughtUpNotice<T>;

/** What a channel needs of its client. */
export interface ChannelHost extends WatchHost {
  readonly clock: Clock;
  readonly random: Random;
  readonly owner: Owner;
  publish(
    scope: string,
    event: string,
    data: unknown,
    options?: PublishOptions,
  ): Promise<{ cursor?: Cursor }>;
  /** Reads a catch-up URL as JSON. */
  readJson(url: string, signal: AbortSignal): Promise<unknown>;
}

/** See the module. */
export class Channel<T = unknown, Events = string> implements AsyncIterable<ChannelNotice<T>> {
  readonly scope: string;
  readonly #host: ChannelHost;
  readonly #delivery: Delivery<ChannelNotice<T>>;
  readonly #follower: Follower;
  readonly #catchUp: CatchUp<T>;
  readonly #read: Read<T> | undefined;
  #roster = new Roster();
  #cursor: Cursor | undefined;
  /** The state of the subscription; `#state` is this and the catch-up together. */
  #link: WatchState = "pending";
  #state: WatchState = "pending";
  #error: TidingsError | undefined;
  #missed: GapNotice | undefined;
  /** True once an event has had a cursor, which shows that missed events can be replayed. */
  #hasHistory = false;
  #catchUpUrl: string | undefined;
  readonly #opening = new Opening();

  constructor(
    host: ChannelHost,
    name: string,
    params: Params,
    options: ChannelOptions<T> = {},
    listener?: (notice: ChannelNotice<T>) => void,
  ) {
    this.#host = host;
    this.scope = ofChannel(name, params);
    this.#read = options.catchUp;
    this.#cursor = checkedCursor(options.since);
    this.#follower = {
      scope: this.scope,
      cursor: this.#cursor,
      minGapMs: checked("minGapMs", options.minGapMs ?? 0),
      meta: jsonOf("meta", options.meta),
      last: checked("last", options.last ?? 0),
      observe: options.observe,
      take: (notices) => this.#take(notices),
    };
    this.#catchUp = new CatchUp<T>({
      read: (gap, signal) =>
        this.#read?.(gap, signal) ?? (host.readJson(gap.catchUp ?? "", signal) as Promise<T>),
      clock: host.clock,
      random: host.random,
      owner: host.owner,
      onDone: (data, gap, held) => {
        const done: CaughtUpNotice<T> = { kind: "caught-up", scope: this.scope, data, gap };
        this.#delivery.push([done, ...held.filter((notice) => notice.kind !== "change")]);
        this.#tellState();
      },
      onFailed: (cause) => {
        const error = new TidingsError("catch-up-failed", "catch-up read failed; retrying", {
          detail: cause instanceof Error ? cause.message : undefined,
          fix: cause instanceof TidingsError ? cause.fix : undefined,
          retry: true,
          scope: this.scope,
          cause,
        });
        this.#delivery.push([{ kind: "state", scope: this.scope, state: this.#state, error }]);
      },
    });
    this.#delivery = new Delivery(
      listener,
      {
        onTaken: (notice) => this.#handleTaken(notice),
        onRoom: () => this.#rejoin(),
        onReturn: () => this.close(),
      },
      options.queueLengthMax,
      options.signal,
    );
    if (options.signal?.aborted) this.close();
    else if (listener) this.#start();
  }

  /** Who is present; kept while the connection is away. */
  get roster(): Roster {
    return this.#roster;
  }

  /** What the consumer has been handed. */
  get cursor(): Cursor | undefined {
    return this.#cursor;
  }

  get state(): WatchState {
    return this.#state;
  }

  /** Why the channel is `refused`. */
  get error(): TidingsError | undefined {
    return this.#error;
  }

  /** Starts, and resolves once the channel is live; rejects if it is refused or closed. */
  open(): Promise<void> {
    this.#start();
    const opened = this.#opening.wait();
    this.#enter(this.#state);
    return opened;
  }

  /**
   * Sends an event to everyone in the channel, if its policy lets this caller. Resolves when the
   * server has taken it. Rejects with `connection-lost` where nobody can say whether it did: an
   * event is never sent twice by itself, but can be repeated if it has an `idempotencyKey`.
   */
  publish<E extends string>(
    event: EventName<E, Events>,
    data?: unknown,
    options?: PublishOptions,
  ): Promise<{ cursor?: Cursor }>;
  publish(event: string, data?: unknown, options?: PublishOptions): Promise<{ cursor?: Cursor }> {
    return this.#host.publish(this.scope, event, data, options);
  }

  /** Asks again after a refusal. */
  retry(): void {
    this.#host.retry(this.scope);
  }

  /** Starts, and yields every notice. Leaving the loop closes the channel. */
  [Symbol.asyncIterator](): AsyncIterableIterator<ChannelNotice<T>> {
    this.#start();
    return this.#delivery.iterator();
  }

  /** Leaves the channel and ends its iteration. */
  close(): void {
    if (this.#state === "closed") return;
    this.#enter("closed");
    this.#delivery.close();
    this.#catchUp.close();
    this.#host.leave(this.#follower);
    this.#host.forget(this);
  }

  #start(): void {
    if (this.#state !== "pending") return;
    this.#link = "connecting";
    this.#settleState();
    this.#host.join(this.#follower);
  }

  #take(notices: readonly Notice[]): boolean {
    const told = notices.flatMap((notice) => this.#translate(notice));
    const gap = notices.find((notice) => notice.kind === "gap");
    if (!gap && this.#catchUp.isRunning) {
      this.#catchUp.hold(notices.filter(isHeld));
      return this.#offer(told.filter((notice) => !isHeld(notice)));
    }
    if (!this.#offer(told)) return false;
    if (gap) this.#beginCatchUp(gap);
    return true;
  }

  /** What the consumer is told of a notice; a channel has no changes of documents. */
  #translate(notice: Notice): ChannelNotice<T>[] {
    if (notice.kind === "change") return [];
    if (notice.kind === "event" && notice.cursor) this.#hasHistory = true;
    if (notice.kind === "gap") this.#catchUpUrl ??= notice.catchUp;
    if (notice.kind === "presence") this.#roster = notice.roster;
    if (notice.kind !== "state") return [notice];
    this.#error = notice.error;
    this.#link = notice.state;
    return [{ ...notice, state: this.#settleState() }];
  }

  /** While a read runs the channel is not called live, whatever the connection is. */
  #settleState(): WatchState {
    this.#enter(this.#link === "live" && this.#catchUp.isRunning ? "catching-up" : this.#link);
    return this.#state;
  }

  #offer(notices: ChannelNotice<T>[]): boolean {
    if (notices.length === 0 || this.#delivery.offer(notices)) return true;
    if (this.#state === "closed") return false;
    const cursor = this.#hasHistory ? this.#follower.cursor : undefined;
    const missed = missedIn({ ...this.#follower, cursor }, notices);
    const catchUp = this.#catchUpUrl;
    if (missed) this.#missed = { ...(catchUp && { catchUp }), ...missed };
    this.#link = "behind";
    this.#tellState();
    return false;
  }

  #rejoin(): void {
    const missed = this.#missed;
    this.#missed = undefined;
    if (missed) {
      this.#follower.cursor = missed.cursor ?? this.#follower.cursor;
      this.#delivery.push([missed]);
      this.#beginCatchUp(missed);
    }
    this.#host.join(this.#follower);
  }

  #beginCatchUp(gap: GapNotice): void {
    if (!this.#read && gap.catchUp === undefined) return;
    this.#catchUp.begin(gap);
    this.#tellState();
  }

  /** Tells the state if it has changed. */
  #tellState(): void {
    const before = this.#state;
    const state = this.#settleState();
    if (state !== before) this.#delivery.push([{ kind: "state", scope: this.scope, state }]);
  }

  #enter(state: WatchState): void {
    this.#state = state;
    const refusal = state === "refused" ? this.#error : undefined;
    const error = state === "closed" ? closedError("channel") : refusal;
    if (error || state === "live") this.#opening.settle(error);
  }

  #handleTaken(notice: ChannelNotice<T>): void {
    if ("cursor" in notice && notice.cursor) this.#cursor = notice.cursor;
  }
}

/** Held while a read runs: what must come after its result. */
function isHeld({ kind }: { kind: string }): boolean {
  return kind === "event" || kind === "position";
}
