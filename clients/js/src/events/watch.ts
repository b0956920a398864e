/** A watch of the event log, which merges the shards of a scope and resumes after failures. */

import { type Cursor, parse as parseCursor } from "../core/cursor.js";
import { TidingsError, temporary } from "../core/errors.js";
import { checked } from "../core/limits.js";
import { TransportChoice, type TransportKind } from "../transports/transport.js";
import { LogConnection } from "./connection.js";
import { EventLogError, isTransient } from "./error.js";
import type { LogHttp } from "./http.js";
import type { LogNotice, Position } from "./types.js";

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
  #scopes: string[] = [];
  #cursors: (Cursor | undefined)[] = [];
  #connection: LogConnection | undefined;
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
      checkLength(since, watch.#scopes.length);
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
    return this.#scopes;
  }

  [Symbol.asyncIterator](): AsyncGenerator<LogNotice, void> {
    return this.#notices;
  }

  /** Ends the watch and its iteration. */
  close(): void {
    this.#closed.abort();
    this.#connection?.close();
  }

  async *#run(): AsyncGenerator<LogNotice, void> {
    const { signal } = this.#closed;
    let connection = this.#connection;
    try {
      for (let failures = 0; !signal.aborted; failures++) {
        try {
          connection ??= await this.#connect(this.#transports.next());
          failures = 0;
          for await (const notice of connection.notices()) {
            if (signal.aborted) return;
            this.#cursors[notice.shard] = notice.cursor;
            yield notice;
          }
          if (connection.error) throw connection.error;
        } catch (error) {
          if (signal.aborted) return;
          if (!isTransient(error)) throw error;
          yield { kind: "interrupted", error };
          await this.#http.backOff(failures, error, signal);
        }
        connection = undefined;
      }
    } finally {
      this.close();
    }
  }

  /** Connects for the first time. Tries each URL, and SSE if no WebSocket gets through. */
  async #open(scopes: string[], since: (Cursor | undefined)[]): Promise<void> {
    this.#scopes = scopes;
    this.#cursors = scopes.map((_, shard) => since[shard]);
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

  async #connect(kind: TransportKind): Promise<LogConnection> {
    const requests = this.#scopes.map((scope, shard) => ({ scope, since: this.#cursors[shard] }));
    const { endpoint } = this.#http;
    const [index, isAlternating] = [endpoint.index, kind === "socket" && this.#lastKind === "sse"];
    this.#lastKind = kind;
    try {
      const connection = await this.#http.withToken(async (token) => {
        if (this.#closed.signal.aborted) throw new TidingsError("closed", "the watch was closed");
        const connection = new LogConnection(requests, this.#queueLengthMax);
        this.#connection = connection;
        await connection.open(this.#http, kind, token);
        return connection;
      });
      this.#transports.handleGreeted();
      this.#cursors = connection.start;
      return connection;
    } catch (cause) {
      if (!(cause instanceof EventLogError)) this.#transports.handleFailed();
      // While the transports alternate, each URL is tried with both.
      const isUnavailable = cause instanceof EventLogError ? cause.retry : !isAlternating;
      if (isUnavailable) endpoint.index = index + 1;
      if (cause instanceof TidingsError) throw cause;
      throw temporary("connection-lost", "cannot open the watch", cause);
    }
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
