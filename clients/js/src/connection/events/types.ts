/** The arguments and results of the event log's calls. */

import type { Cursor } from "../cursor.js";
import type { TidingsError } from "../errors.js";

/** One cursor per shard, joined by commas. Store it as it is. The empty string has no cursors. */
export type Position = string;

/** What an application's event types have in common. */
export interface AnyEvent {
  type: string;
  /** Any JSON value, or a `Uint8Array` for a binary payload. If omitted, it is read as `null`. */
  data?: unknown;
}

/** An event to append, or one that was read. */
export type LogEvent<E = AnyEvent> = E & {
  /** Any JSON value that describes the event. */
  meta?: unknown;
  /** When it happened according to the client, in RFC 3339. */
  time?: string;
};

export interface CallOptions {
  /** Rejects the call with the signal's reason. A write that was already sent may still commit. */
  signal?: AbortSignal | undefined;
}

export interface WriteOptions extends AtomicAppendOptions {
  /** The version that the aggregate must have. 0 means that it must not exist. */
  expect?: number | undefined;
  /** The incarnation that it must have, so that the write cannot reach a recreated aggregate. */
  incarnation?: number | undefined;
}

export interface AtomicAppendOptions extends CallOptions {
  /**
   * With a key, transient failures are retried. One that ends in a colon and a number is read as
   * `CLIENT:SEQUENCE`, unless it is in double quotes: `'"payment:1001"'`.
   */
  idempotencyKey?: string | undefined;
}

export interface AppendOptions extends WriteOptions {}

export interface DeleteOptions extends WriteOptions {
  /** Lets a later append recreate it, at version 1 (`restart`) or after its last (`continue`). */
  recreate?: "restart" | "continue" | undefined;
}

/** One entry of an atomic append. Without `events` or `delete` it is a guard, which only checks. */
export interface Append<E = AnyEvent> {
  name: string;
  expect?: number | undefined;
  incarnation?: number | undefined;
  events?: readonly LogEvent<E>[];
  /** Deletes the aggregate, in place of `events`. */
  delete?: Pick<DeleteOptions, "recreate"> | undefined;
}

/** An aggregate after an append, a trim or a delete. */
export interface Appended {
  version: number;
  /** How many times the aggregate has been created. */
  incarnation: number;
  cursor: Cursor;
  /** True if this is the result of an earlier request with the same idempotency key. */
  replayed: boolean;
}

export interface AppendedAtomically {
  /** One for each entry other than a guard, in order. */
  appends: { name: string; version: number; incarnation: number; cursor: Cursor }[];
  cursor: Cursor;
  replayed: boolean;
}

export interface PageOptions extends CallOptions {
  /** The most items on a page: 1,000 by default, and 10,000 at most. */
  limit?: number | undefined;
}

export interface ReadOptions extends PageOptions {
  /** The first version, or the previous page's `next`. */
  from?: number | undefined;
  /** The last version, inclusive. */
  to?: number | undefined;
  /** Newest batch first. */
  backwards?: boolean | undefined;
  /** Only events of these types. Empty means all. */
  types?: readonly string[] | undefined;
}

/** The events of one version. */
export interface Batch<E = AnyEvent> {
  version: number;
  /** That of the aggregate when it was read. */
  incarnation: number;
  cursor: Cursor;
  /** The commit time, in RFC 3339. */
  at: string;
  events: LogEvent<E>[];
}

export interface AggregatePage<E = AnyEvent> {
  name: string;
  incarnation: number;
  /** The aggregate's last version. */
  version: number;
  /** Its lowest readable version. */
  floor: number;
  cursor: Cursor;
  batches: Batch<E>[];
  /** The `from` of the next page. Only its absence marks the end: a page can be empty. */
  next?: number;
}

export interface ListOptions extends PageOptions {
  /** The previous page's `next`. */
  after?: string | undefined;
  /** Include deleted aggregates. */
  deleted?: boolean | undefined;
}

/** An aggregate, or an org or a type, which have only a name. */
export interface Listed {
  name: string;
  incarnation?: number;
  version?: number;
  floor?: number;
  deleted?: boolean;
}

export interface ListPage {
  items: Listed[];
  /** Where the page is true. A watch from the first page's position misses nothing. */
  position: Position;
  next?: string;
}

export interface ReadLogOptions extends PageOptions {
  /** Read on from this cursor. The default is the beginning, or the head if `backwards`. */
  since?: Cursor | undefined;
  /** Newest first. */
  backwards?: boolean | undefined;
  /** Only changes committed at or after this time: RFC 3339, or a date in UTC. */
  fromTime?: Date | string | undefined;
  /** Only changes committed before this time. */
  toTime?: Date | string | undefined;
  /** Only events of these types. Empty means all. */
  types?: readonly string[] | undefined;
}

/** The members that depend on the kind of change. `W` has those of a write. */
type Operation<W> =
  ({ op: "write" } & W) | { op: "trim"; keepFrom: number } | { op: "create" | "delete" };

/** One change in a shard. Only a write has any events. */
export type LogEntry<E = AnyEvent> = Operation<{ version: number }> & {
  name: string;
  incarnation: number;
  cursor: Cursor;
  /** The commit time, in RFC 3339. */
  at: string;
  events: LogEvent<E>[];
};

/** Consecutive versions that were trimmed or deleted before they were read. */
export interface Omitted {
  name: string;
  incarnation: number;
  from: number;
  /** Inclusive. */
  to: number;
  /**
   * Retention has removed changes of `name` without a trace, which may include deletes. The name can
   * then be `ORG/TYPE`, and the numbers are 0.
   */
  expired?: true;
}

export interface LogPage<E = AnyEvent> {
  entries: LogEntry<E>[];
  omitted: Omitted[];
  /** The position after the page. */
  cursor: Cursor;
  /** The shard's newest position. */
  head: Cursor;
  /** The `since` of the next page, unless this one reaches the head. */
  next?: Cursor;
}

/** Where a notice comes from. */
interface InShard {
  /** The index of the cursor in the watch's position. */
  shard: number;
  cursor: Cursor;
}

interface WrittenVersions {
  from: number;
  to: number;
  /** With a latency: the versions from here to before `from` were trimmed before this delivery. */
  omittedFrom?: number;
}

/** An aggregate changed. The notice does not carry its events. */
export type LogChange = InShard &
  Operation<WrittenVersions> & {
    kind: "change";
    /** The number of `op`. */
    code: number;
    name: string;
    incarnation: number;
    /** True if the shard's next change belongs to the same append. */
    more?: boolean;
  };

/** The previous cursor is not a position in this shard, so the watch continues from its head. */
export interface LogGap extends InShard {
  kind: "gap";
  reason: "epoch" | "ahead" | (string & {});
}

/** The position moved without a matching change. */
export interface LogProgress extends InShard {
  kind: "position";
}

/** The watch lost its connection, or failed to reconnect. It will resume, and miss nothing. */
export interface LogInterruption {
  kind: "interrupted";
  error: TidingsError;
}

export type LogNotice = LogChange | LogGap | LogProgress | LogInterruption;
