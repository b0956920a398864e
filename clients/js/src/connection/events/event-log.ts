/** The event log's calls. */

import { TidingsError } from "../errors.js";
import { jsonOf } from "../limits.js";
import type { TokenSource } from "../token.js";
import {
  aggregatePath,
  checkOptions,
  decodeBatch,
  encodeConditions,
  encodeDeletion,
  encodeEntry,
  encodeEvents,
  eventsScope,
  type Fields,
  listPath,
  withQuery,
} from "./codec.js";
import { type EventLogOptions, LogHttp } from "./http.js";
import { type PayloadCodec, unquotePayloads } from "./payloads.js";
import { type ProjectOptions, project, type Step } from "./project.js";
import type {
  AggregatePage,
  AnyEvent,
  Append,
  Appended,
  AppendedAtomically,
  AppendOptions,
  AtomicAppendOptions,
  Batch,
  CallOptions,
  DeleteOptions,
  Listed,
  ListOptions,
  ListPage,
  LogEntry,
  LogEvent,
  LogPage,
  ReadLogOptions,
  ReadOptions,
  WriteOptions,
} from "./types.js";
import { EventWatch, type EventWatchOptions } from "./watch.js";

const WRITE_OPTIONS = ["expect", "incarnation", "idempotencyKey"];

/** A page of `/v1/event-log`. */
type WireLogPage = Omit<LogPage, "entries"> & { batches: Batch[] };

/** Creates a client. `E` is the union of the application's events; it is not checked at run time. */
export function connectEventLog<E extends AnyEvent = AnyEvent>(
  options: EventLogOptions = {},
): EventLog<E> {
  return new EventLog(options);
}

/**
 * A client of the event log. Only watches and projections hold a connection, so it needs no
 * closing. Reads, and writes with an idempotency key, are retried after transient failures. Other
 * writes are sent once: after `connection-lost`, they may or may not have committed.
 */
export class EventLog<E extends AnyEvent = AnyEvent> {
  readonly #http: LogHttp;
  readonly #codec: PayloadCodec | undefined;

  constructor(options: EventLogOptions = {}) {
    this.#http = new LogHttp(options);
    this.#codec = options.json;
  }

  /**
   * Call this when the user signs in or out. The previous user's calls, watches and projections
   * fail with `signed-out`, and none continues in the next user's name.
   */
  setToken(token: TokenSource | undefined): void {
    this.#http.setToken(token);
  }

  /** Appends `events` as one batch to the aggregate `ORG/TYPE/ID`. Resolves once it is on disk. */
  async append(
    name: string,
    events: readonly LogEvent<E>[],
    options: AppendOptions = {},
  ): Promise<Appended> {
    checkOptions(options, ...WRITE_OPTIONS);
    const path = withQuery(aggregatePath(name), encodeConditions(options));
    return this.#append(path, encodeEvents(events, this.#codec), options);
  }

  /** Appends to several aggregates of one shard if every expectation holds, or else to none. */
  async appendAtomically(
    appends: readonly Append<E>[],
    options: AtomicAppendOptions = {},
  ): Promise<AppendedAtomically> {
    checkOptions(options, "idempotencyKey");
    const encoded = appends.map((entry) => encodeEntry(entry, this.#codec));
    return this.#append("events", { appends: encoded }, options);
  }

  /** Drops the versions below `keepFrom`. */
  async trim(name: string, keepFrom: number, options: WriteOptions = {}): Promise<Appended> {
    checkOptions(options, ...WRITE_OPTIONS);
    return this.#remove("POST", name, { trim: String(keepFrom) }, options);
  }

  /** Deletes an aggregate. Without `recreate`, its name can never be used again. */
  async delete(name: string, options: DeleteOptions = {}): Promise<Appended> {
    checkOptions(options, ...WRITE_OPTIONS, "recreate");
    return this.#remove("DELETE", name, encodeDeletion(options), options);
  }

  /** Reads one page of an aggregate. */
  async read(name: string, options: ReadOptions = {}): Promise<AggregatePage<E>> {
    checkOptions(options, "from", "to", "backwards", "types", "limit");
    const { from, to, backwards, types, limit } = options;
    const path = withQuery(aggregatePath(name), { from, to, backwards, type: types, limit });
    const page = await this.#send<AggregatePage>(path, options);
    const batches = page.batches.map((batch) => ({
      ...decodeBatch<Batch<E>>(batch, this.#codec),
      incarnation: page.incarnation,
    }));
    return { ...page, batches };
  }

  /** Yields the batches of every page. Throws `aggregate-recreated` rather than mix incarnations. */
  async *readAll(name: string, options: ReadOptions = {}): AsyncGenerator<Batch<E>, void> {
    let page = await this.read(name, options);
    const { incarnation } = page;
    while (page.incarnation === incarnation) {
      yield* page.batches;
      if (page.next === undefined) return;
      page = await this.read(name, { ...options, from: page.next });
    }
    throw new TidingsError("aggregate-recreated", `${name} was recreated while it was being read`);
  }

  /** Lists one page of the orgs, of the types in `ORG`, or of the aggregates in `ORG/TYPE`. */
  async list(parent = "", options: ListOptions = {}): Promise<ListPage> {
    checkOptions(options, "after", "deleted", "limit");
    const { after, deleted, limit } = options;
    const path = withQuery(listPath(parent), { after, deleted, limit });
    const { items, cursors, next } = await this.#send<ListPage & { cursors: string[] }>(
      path,
      options,
    );
    return { items, position: cursors.join(","), ...(next !== undefined && { next }) };
  }

  /** Yields the items of every page of {@link list}. */
  async *listAll(parent = "", options: ListOptions = {}): AsyncGenerator<Listed, void> {
    let { after } = options;
    do {
      const page = await this.list(parent, { ...options, after });
      yield* page.items;
      after = page.next;
    } while (after !== undefined);
  }

  /** Reads one page of one shard in commit order. {@link project} reads all pages of all shards. */
  async readLog(scope: string, options: ReadLogOptions = {}): Promise<LogPage<E>> {
    checkOptions(options, "since", "types", "limit", "backwards", "fromTime", "toTime");
    const { since, types, limit, backwards, fromTime, toTime } = options;
    const [from_time, to_time] = [fromTime, toTime].map((time) =>
      time instanceof Date ? time.toISOString() : time,
    );
    const query = { since, type: types, limit, backwards, from_time, to_time };
    const path = withQuery("event-log", { scope: eventsScope(scope), ...query });
    const { batches, ...page } = await this.#send<WireLogPage>(path, options);
    const entries = batches.map((batch) => decodeBatch<LogEntry<E>>(batch, this.#codec));
    return { ...page, entries };
  }

  /**
   * Watches a scope, such as `acme/orders`, in all its shards. Resolves once the server has
   * acknowledged it; every later change is delivered. A failure before that is not retried.
   */
  async watch(scope: string, options: EventWatchOptions = {}): Promise<EventWatch> {
    checkOptions(options, "since", "queueLengthMax");
    return EventWatch.open(this.#http, eventsScope(scope), options);
  }

  /**
   * Feeds a read model: yields each change after the checkpoint once, with its events, and then
   * follows the log. Unless the scope has `op`, the changes are its writes, trims and deletes.
   * A write that was trimmed or deleted before it was read is in its step's `omitted`.
   *
   * Throws any error before its watch is open, and later only permanent ones. `cursor-invalid`
   * means that the log was replaced: rebuild the read model without a checkpoint.
   */
  project(scope: string, options: ProjectOptions = {}): AsyncGenerator<Step<E>, void> {
    checkOptions(options, "checkpoint", "limit", "onInterrupted", "warnOmitted");
    return project(this, this.#http, scope, options);
  }

  #append<T>(path: string, entries: unknown, options: AtomicAppendOptions): Promise<T> {
    const text = jsonOf("events", entries) ?? "";
    return this.#write("POST", path, options, this.#codec ? unquotePayloads(text) : text);
  }

  #remove(method: string, name: string, query: Fields, options: WriteOptions): Promise<Appended> {
    // If a proxy removes the key, this makes the server reject the request.
    const idempotent = options.idempotencyKey === undefined ? undefined : true;
    const parameters = { ...query, ...encodeConditions(options), idempotent };
    return this.#write(method, withQuery(aggregatePath(name), parameters), options);
  }

  /** Only a write with a key is retried. */
  #write<T>(method: string, path: string, options: AtomicAppendOptions, body?: string): Promise<T> {
    const key = options.idempotencyKey;
    if (key !== undefined && !(typeof key === "string" && /^("?)[!-~]{1,255}\1$/.test(key))) {
      const message = "idempotencyKey must be 1 to 255 printable ASCII characters, without spaces";
      throw new TidingsError("bad-request", message);
    }
    const headers = {
      ...(body && { "Content-Type": "application/json" }),
      ...(key && { "Idempotency-Key": key }),
    };
    return this.#send(path, options, { method, headers, body: body ?? null }, key ? undefined : 0);
  }

  #send<T>(
    path: string,
    options: CallOptions,
    init?: RequestInit,
    retriesMax?: number,
  ): Promise<T> {
    const signal = options.signal ?? new AbortController().signal;
    return this.#http.call(path, signal, init, retriesMax);
  }
}
