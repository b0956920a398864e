/**
 * A watch of the event log, which merges the shards of a scope and resumes after failures. Each
 * shard is a {@link Subscription}, which keeps its cursor and reports its gaps.
 */

import { type Cursor, parse as parseCursor } from "../core/cursor.js";
import { TidingsError, temporary } from "../core/errors.js";
import type { Change } from "../core/frames.js";
import { checked } from "../core/limits.js";
import type { Notice } from "../core/notice.js";
import { Subscription } from "../core/subscription.js";
import { TransportChoice, type TransportKind } from "../transports/transport.js";
import { camelCase, type Fields } from "./codec.js";
import { connectionLost, EventLogError, isTransient } from "./error.js";
import type { LogHttp } from "./http.js";
import { readSocket, readStreams } from "./transport.js";
import type { LogInterruption, LogNotice, Position } from "./types.js";

type ShardNotice = Exclude<LogNotice, LogInterruption>;

class LogSubscription extends Subscription {
  /** A cursor stays valid in the new epoch of a restored backup. If not, the server sends a gap. */
  protected override noticeEpoch(): void {}
}

export interface EventWatchOptions {
  /** Resume after this position. The default is now. */
  since?: Position | null | undefined;
  /** Closes the watch. If it is still opening, the call rejects with the signal's reason. */
  signal?: AbortSignal | undefined;
  /**
   * With this many notices unread (4,096 by default), the watch disconnects until they are read.
   * It then resumes, and nothing is lost.
   */
  queueLengthMax?: number | undefined;
}

/**
 * Iterate it to receive notices, in commit order within each shard. The iteration throws on a
 * permanent error, such as a loss of permission. Leaving the loop closes the watch.
 */
export class EventWatch implements AsyncIterable<LogNotice> {
  readonly #http: LogHttp;
  readonly #queueLengthMax: number;
  readonly #transports: TransportChoice;
  readonly #closed = new AbortController();
  readonly #notices = this.#run();
  #shards: Subscription[] = [];
  /** What was yielded. The shards' own cursors are ahead by the queue. */
  #cursors: (Cursor | undefined)[] = [];
  #queue: ShardNotice[] = [];
  #wake = () => {};
  /** Aborted when the latest connection has ended. */
  #connection = new AbortController();
  /** Why it ended, unless it was closed or the queue filled up. */
  #error: unknown;
  #lastKind: TransportKind | undefined;

  private constructor(http: LogHttp, { signal, queueLengthMax = 4_096 }: EventWatchOptions) {
    this.#http = http;
    this.#queueLengthMax = checked("queueLengthMax", queueLengthMax, 1);
    this.#transports = new TransportChoice(http.endpoint.preference);
    const close = () => this.close();
    signal?.addEventListener("abort", close);
    this.#closed.signal.addEventListener("abort", () =>
      signal?.removeEventListener("abort", close),
    );
  }

  /** Use `EventLog.watch`. */
  static async open(http: LogHttp, scope: string, options: EventWatchOptions): Promise<EventWatch> {
    options.signal?.throwIfAborted();
    const since = parsePosition(options.since);
    const watch = new EventWatch(http, options);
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
    this.#closed.abort();
    this.#connection.abort();
  }

  async *#run(): AsyncGenerator<LogNotice, void> {
    const { signal } = this.#closed;
    let failures = 0;
    try {
      while (!signal.aborted) {
        const notice = this.#queue.shift();
        const error = this.#error;
        if (notice) {
          this.#cursors[notice.shard] = notice.cursor;
          yield notice;
        } else if (!this.#connection.signal.aborted) {
          await new Promise<void>((resolve) => {
            this.#wake = resolve;
          });
        } else if (error) {
          if (!isTransient(error)) throw error;
          this.#error = undefined;
          yield { kind: "interrupted", error };
          await this.#http.backOff(failures++, error, signal);
        } else {
          try {
            await this.#connect(this.#transports.next());
            failures = 0;
          } catch (cause) {
            this.#error = cause;
          }
        }
      }
    } finally {
      this.close();
    }
  }

  /** Connects for the first time. Tries each URL, and SSE if no WebSocket gets through. */
  async #open(scopes: string[], since: (Cursor | undefined)[]): Promise<void> {
    this.#cursors = scopes.map((_, shard) => since[shard]);
    this.#queue = [];
    this.#shards = scopes.map((scope, shard) => {
      const subscription = new LogSubscription(scope);
      const take = (notices: readonly Notice[]) => {
        for (const notice of notices) this.#enqueue(shard, notice);
        return true;
      };
      subscription.add({ scope, cursor: since[shard], minGapMs: 0, take });
      return subscription;
    });
    for (let urlsLeft = this.#http.endpoint.urls.length; ; ) {
      const kind = this.#transports.next();
      try {
        await this.#connect(kind);
        return;
      } catch (error) {
        const hasFallback = kind === "socket" && this.#http.endpoint.preference === "auto";
        if (!isTransient(error)) throw error;
        if ((!hasFallback || error instanceof EventLogError) && --urlsLeft <= 0) throw error;
      }
    }
  }

  async #connect(kind: TransportKind): Promise<void> {
    const { endpoint } = this.#http;
    const [index, isAlternating] = [endpoint.index, kind === "socket" && this.#lastKind === "sse"];
    this.#lastKind = kind;
    try {
      await this.#http.withToken((token) => this.#subscribe(kind, token));
      this.#transports.handleGreeted();
    } catch (cause) {
      if (!(cause instanceof EventLogError)) this.#transports.handleFailed();
      // While the transports alternate, each URL is tried with both.
      const isUnavailable = cause instanceof EventLogError ? cause.retry : !isAlternating;
      if (isUnavailable) endpoint.index = index + 1;
      if (cause instanceof TidingsError) throw cause;
      throw temporary("connection-lost", "cannot open the watch", cause);
    }
  }

  /** Resolves once every shard is acknowledged. A failure of any shard disconnects all of them. */
  #subscribe(kind: TransportKind, token: string | undefined): Promise<void> {
    if (this.#closed.signal.aborted) throw new TidingsError("closed", "the watch was closed");
    const http = this.#http;
    const connection = new AbortController();
    const { signal } = connection;
    this.#connection = connection;
    this.#error = undefined;
    let onOpened: () => void;
    const opened = new Promise<void>((resolve, reject) => {
      onOpened = resolve;
      signal.addEventListener("abort", () => {
        for (const shard of this.#shards) shard.handleLost();
        reject(this.#error ?? signal.reason);
        this.#wake();
      });
    });
    const receive = (shard: number, message: Fields) => {
      if (signal.aborted) return;
      applyMessage(this.#shards[shard] as Subscription, message);
      if (this.#shards.some(({ phase }) => phase !== "live")) return;
      onOpened();
      // A WebSocket cannot be paused. The rest of the current frame is still queued.
      if (this.#queue.length >= this.#queueLengthMax) queueMicrotask(() => connection.abort());
    };
    const requests = this.#shards.map((shard, index) => shard.ask(String(index)));
    const read = kind === "socket" && http.Socket ? readSocket : readStreams;
    read(http, token, requests, { signal, opened, receive }).catch((cause) => {
      if (signal.aborted) return;
      const message = `no response from ${http.endpoint.base.origin}; check that the server is running`;
      this.#error = cause instanceof TidingsError ? cause : connectionLost(message, cause);
      connection.abort();
    });
    return opened;
  }

  #enqueue(shard: number, { scope, ...notice }: Notice): void {
    if (notice.kind === "state") return;
    const queued = { ...notice, shard } as ShardNotice;
    // The first position of a shard without `since` is where the watch starts, and not a notice.
    if (this.#cursors[shard] === undefined && notice.kind === "position") {
      this.#cursors[shard] = queued.cursor;
    } else this.#queue.push(queued);
    this.#wake();
  }
}

/** Passes a notification, a `gap` or a `beat` to its shard. The first one acknowledges it. */
function applyMessage(shard: Subscription, { scope: _, ...message }: Fields): void {
  const { scope } = shard;
  const cursor = parseCursor(message.cursor);
  if (!cursor) throw new TidingsError("bad-answer", "the server sent a message without a cursor");
  const isGap = message.op === "gap";
  if (shard.phase === "asked") shard.handleAck({ t: "ack", id: "", cursor, resumed: !isGap });
  if (isGap) shard.handleGap({ t: "gap", scope, cursor, reason: String(message.reason) });
  else if ("name" in message) {
    shard.handleFrame({ t: "changes", scope, changes: [camelCase(message) as unknown as Change] });
  } else shard.handlePosition(cursor);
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
