/**
 * A watch of the event log, which merges the shards of a scope. Each shard is a subscription on one
 * {@link LogLink}, which keeps the cursors, reconnects and reports gaps.
 */

import type { Phase } from "../connection.js";
import { type Cursor, parse as parseCursor } from "../cursor.js";
import { closedError, TidingsError, userChanged } from "../errors.js";
import { checked } from "../limits.js";
import type { Notice, StateNotice } from "../notice.js";
import type { Follower } from "../subscription.js";
import { camelCase } from "./codec.js";
import { EventLogError, toLogError } from "./error.js";
import type { LogHttp } from "./http.js";
import { LogLink } from "./link.js";
import type { LogNotice, Position } from "./types.js";

/** The longest wait for the server to acknowledge every shard. */
const OPEN_TIMEOUT_MS = 20_000;

export interface EventWatchOptions {
  /** Resume after this position. The default is now. */
  since?: Position | null | undefined;
  /** Closes the watch. If it is still opening, the call rejects with the signal's reason. */
  signal?: AbortSignal | undefined;
  /**
   * With this many notices unread (4,096 by default), the watch unsubscribes until they are read.
   * It then resumes, and nothing is lost.
   */
  queueLengthMax?: number | undefined;
}

/**
 * Iterate it to receive notices, in commit order within each shard. The iteration throws on a
 * permanent error, such as a loss of permission. Leaving the loop closes the watch.
 */
export class EventWatch implements AsyncIterable<LogNotice> {
  readonly #link: LogLink;
  readonly #queueLengthMax: number;
  readonly #signal: AbortSignal | undefined;
  readonly #onAbort = () => this.close();
  readonly #unlisten: () => void;
  readonly #notices = this.#run();
  #shards: Follower[] = [];
  /** What was yielded. The shards' own cursors are ahead by the queue. */
  #cursors: (Cursor | undefined)[] = [];
  #queue: LogNotice[] = [];
  /** Shards that are unsubscribed until the queue has been read. */
  readonly #paused = new Set<Follower>();
  /** Shards that the server has not acknowledged yet. The watch is open once there are none. */
  #opening = new Set<Follower>();
  /** Shards that have had the token renewed since they were last live. */
  readonly #renewed = new Set<Follower>();
  /** How many more connections may fail while the watch opens. */
  #retriesLeft: number;
  #error: TidingsError | undefined;
  #isClosed = false;
  #wake = () => {};

  private constructor(http: LogHttp, { signal, queueLengthMax = 4_096 }: EventWatchOptions) {
    this.#queueLengthMax = checked("queueLengthMax", queueLengthMax, 1);
    this.#link = new LogLink(http, (phase) => this.#handlePhase(phase));
    // Enough to try each URL with both transports.
    this.#retriesLeft = 2 * Math.max(1, http.endpoint.urls.length);
    this.#signal = signal;
    signal?.addEventListener("abort", this.#onAbort);
    this.#unlisten = http.onUserChanged(() => {
      this.#queue = [];
      this.#fail(userChanged());
    });
  }

  /** Use `EventLog.watch`. */
  static async open(http: LogHttp, scope: string, options: EventWatchOptions): Promise<EventWatch> {
    options.signal?.throwIfAborted();
    const since = parsePosition(options.since);
    const watch = new EventWatch(http, options);
    const cancelTimeout = http.clock.schedule(OPEN_TIMEOUT_MS, () => {
      const message = `the watch was not acknowledged within ${OPEN_TIMEOUT_MS / 1000} s`;
      watch.#fail(new TidingsError("timeout", message, { retry: true }));
    });
    try {
      await watch.#open([scope], since).catch((error) => {
        const length = error instanceof EventLogError && error.members.numShards;
        if (!length) throw error;
        const scopes = Array.from({ length }, (_, shard) => `${scope};shard=${shard}`);
        return watch.#open(scopes, since);
      });
      checkLength(since, watch.#shards.length);
      return watch;
    } catch (error) {
      watch.close();
      options.signal?.throwIfAborted();
      throw error;
    } finally {
      cancelTimeout();
    }
  }

  /** Everything up to here was yielded. Store it, and pass it as `since` to resume. */
  get position(): Position {
    return this.#cursors.join(",");
  }

  /** The scope that reads each shard, in the order of the position's cursors. */
  get scopes(): readonly string[] {
    return this.#shards.map(({ scope }) => scope);
  }

  [Symbol.asyncIterator](): AsyncGenerator<LogNotice, void> {
    return this.#notices;
  }

  /** Ends the watch and its iteration. */
  close(): void {
    this.#isClosed = true;
    this.#signal?.removeEventListener("abort", this.#onAbort);
    this.#unlisten();
    this.#link.close();
    this.#wake();
  }

  async *#run(): AsyncGenerator<LogNotice, void> {
    try {
      while (!this.#isClosed) {
        const notice = this.#queue.shift();
        if (notice) {
          if (notice.kind !== "interrupted") this.#cursors[notice.shard] = notice.cursor;
          yield notice;
        } else if (this.#error) {
          throw this.#error;
        } else {
          const changed = this.#changed();
          for (const shard of [...this.#paused]) {
            this.#paused.delete(shard);
            this.#link.join(shard);
          }
          await changed;
        }
      }
    } finally {
      this.close();
    }
  }

  /** Subscribes to `scopes` instead of the previous ones, and waits until each is acknowledged. */
  async #open(scopes: string[], since: (Cursor | undefined)[]): Promise<void> {
    const previous = this.#shards;
    this.#error = undefined;
    this.#cursors = scopes.map((_, index) => since[index]);
    this.#shards = scopes.map((scope, index) => this.#follower(scope, index));
    this.#opening = new Set(this.#shards);
    for (const shard of this.#shards) this.#link.join(shard);
    for (const shard of previous) this.#link.leave(shard);
    while (this.#opening.size > 0) {
      if (this.#error || this.#isClosed) throw this.#error ?? closedError("watch");
      await this.#changed();
    }
  }

  #follower(scope: string, index: number): Follower {
    const take = (notices: readonly Notice[]) => {
      for (const notice of notices) {
        if (notice.kind === "state") this.#handleState(shard, notice);
        else this.#enqueue(index, notice);
      }
      // Deferred, because the subscription advances the shard's cursor after this call.
      if (this.#queue.length >= this.#queueLengthMax) queueMicrotask(() => this.#pause(shard));
      this.#wake();
      return true;
    };
    const shard: Follower = { scope, cursor: this.#cursors[index], minGapMs: 0, take };
    return shard;
  }

  #enqueue(shard: number, { scope, ...notice }: Notice): void {
    if (this.#error) return;
    const queued = { ...camelCase(notice), shard } as LogNotice;
    if (queued.kind === "gap" && queued.reason === "malformed") {
      this.#fail(new TidingsError("bad-answer", "the server sent an invalid notification"));
    } else if (queued.kind === "position" && this.#cursors[shard] === undefined) {
      // The first position of a shard without `since` is where the watch starts, and not a notice.
      this.#cursors[shard] = queued.cursor;
    } else this.#queue.push(queued);
  }

  #pause(shard: Follower): void {
    if (this.#opening.has(shard)) return;
    this.#link.leave(shard);
    this.#paused.add(shard);
    this.#wake();
  }

  #handleState(shard: Follower, { state, error }: StateNotice): void {
    if (state === "live") {
      this.#opening.delete(shard);
      this.#renewed.delete(shard);
    }
    if (state === "refused") {
      const mayRenew = error?.code === "unauthorized" && !this.#renewed.has(shard);
      this.#renewed.add(shard);
      const wasAccepted = !this.#opening.has(shard);
      if (!mayRenew || !this.#link.renewToken(wasAccepted)) this.#fail(toLogError(error));
    } else if (error) this.#handleError(toLogError(error));
  }

  #handlePhase(phase: Phase): void {
    if (phase !== "waiting") return;
    const error = this.#link.lastError;
    // Another URL or transport cannot help if the token function has failed.
    const hasAlternative = this.#opening.size > 0 && error?.code !== "dial-failed";
    if (hasAlternative && this.#retriesLeft-- > 0) this.#link.reconnectNow();
    else this.#handleError(toLogError(error));
  }

  #handleError(error: TidingsError): void {
    if (this.#opening.size > 0 || !error.retry) {
      this.#fail(error);
      return;
    }
    // A watch that nobody reads keeps only the last of consecutive interruptions.
    if (this.#queue.at(-1)?.kind === "interrupted") this.#queue.pop();
    this.#queue.push({ kind: "interrupted", error });
    this.#wake();
  }

  /** The iteration throws `error` after the notices that are already queued. */
  #fail(error: TidingsError): void {
    this.#error ??= error;
    if (this.#opening.size === 0) this.#link.close();
    this.#wake();
  }

  #changed(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }
}

/** Splits a position into its cursors. A shard without one is `undefined`. */
export function parsePosition(position: Position | null | undefined): (Cursor | undefined)[] {
  const text = position?.trim();
  return (text ? text.split(",") : []).map((part) => {
    const cursor = parseCursor(part);
    if (cursor !== undefined || part === "") return cursor;
    throw new TidingsError("bad-request", `invalid position: ${JSON.stringify(position)}`);
  });
}

/** Rejects a position that belongs to another scope or another log. */
export function checkLength({ length }: unknown[], shards: number): void {
  if (length === 0 || length === shards) return;
  const message = `the position has ${length} cursor(s), but the scope covers ${shards} shard(s)`;
  throw new TidingsError("bad-request", message);
}
