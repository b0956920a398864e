/**
 * The frames of the sync protocol, version 1, and the reading of those a server sends.
 *
 * Reading copies what is known and drops the rest: a field of a later server passes unseen, a kind
 * of a later server is skipped, and a frame that lacks what its kind needs is refused whole. Where
 * changes are lost by that, the frame is read as the gap it makes.
 */

import { parse as parseCursor, type Cursor } from "./cursor.js";

/** The ID of a repeated `subscribe`, which only requests the current position. */
export const POSITION_ID = "position";

/** Marks a subscription that must start on an SSE stream of its own. JSON omits symbol keys. */
export const OWN_STREAM = Symbol();

/** A subscription request. */
export interface SubscribeFrame {
  t: "subscribe";
  id: string;
  scope: string;
  since?: Cursor;
  min_gap_ms?: number;
  meta?: unknown;
  last?: number;
  observe?: boolean;
  inline?: boolean;
  short?: boolean;
  client?: string;
  [OWN_STREAM]?: boolean;
}

/** What a client sends. */
export type ClientFrame =
  | { t: "hello"; v: number; build?: string | undefined; token?: string | undefined }
  | SubscribeFrame
  | { t: "unsubscribe"; id: string; scope: string }
  | {
      t: "publish";
      id: string;
      channel: string;
      event: string;
      data: unknown;
      client: string;
      exclude?: string;
      idempotency_key?: string;
    }
  | { t: "beat" }
  | { t: "token"; token: string };

/** Why something was missed: a closed list, kept open here for servers that come later. */
export type GapReason =
  | "ahead"
  | "bus"
  | "epoch"
  | "hole"
  | "lapped"
  | "malformed"
  | "overflow"
  | "restart"
  | "revoked"
  | "schema"
  | "too-old"
  | (string & {});

/** One committed write. */
export interface Change {
  readonly cursor: Cursor;
  /** `publish`, `append`, `archive` and what later sources add. */
  readonly op: string;
  readonly name: string;
  readonly version: number;
  readonly hash?: string;
  /** Who wrote, as the write's own metadata says; a hint, never an authority. */
  readonly agent?: string;
  readonly at?: string | number;
  readonly data?: unknown;
  /** Of a recording's `refetch`: `unsure`, or `changed` or `expired`, after which nothing comes. */
  readonly reason?: string;
}

/** One event of a channel. */
export interface ChannelEvent {
  readonly event: string;
  readonly data: unknown;
  /** Absent on a channel that keeps no history. */
  readonly cursor?: Cursor;
  readonly at?: string | number;
  /** The publisher's user ID, as verified by the server. */
  readonly actor?: string;
  /** The publisher's ID in the roster, if it is a member. */
  readonly member?: string;
  /** The topic's scope, for the observer of a whole channel. */
  readonly topic?: string;
}

/** Somebody present in a channel: one connection, not one user. */
export interface Member {
  readonly id: string;
  readonly actor?: string;
  readonly meta?: unknown;
  /** Orders the updates of one member; a later one wins. */
  readonly at: number;
}

/** A user who has members in a channel. */
export interface RosterUser {
  readonly actor: string;
  /** The number of the user's members, listed or not. */
  readonly connections: number;
}

/** A user's new number of connections, which is 0 after the last has left. */
export interface UserChange extends RosterUser {
  /** True if the user had no connection before. A `sync` does not set it. */
  readonly arrived?: boolean;
}

/** What a presence frame does to the roster. */
export type PresenceKind = "sync" | "join" | "leave" | "update";

/** What a server refuses with. */
export interface ErrorFrame {
  t: "error";
  id?: string;
  scope?: string;
  code: string;
  message: string;
  fix?: string;
  /** More of this one request. */
  detail?: string;
  retry: boolean;
  /** When to try again. */
  retryAfterMs?: number;
  ended: boolean;
  /** The status and the parsed JSON of an action's response. */
  status?: number;
  body?: unknown;
  /** The error as the server sent it, with any further members. */
  cause?: Fields;
}

/** Tells that something was missed and where to go on from. */
export interface GapFrame {
  t: "gap";
  scope: string;
  reason: GapReason;
  cursor?: Cursor;
  delayMs?: number;
  catchUp?: string;
}

/** A frame with database rows. The store validates `body`, so other users do not bundle that code. */
export interface RowsFrame {
  t: "rows";
  /** A `beat` is like an empty patch: it reports whether a query lags. */
  kind: "snapshot" | "patch" | "records" | "beat";
  scope: string;
  /** The position after this frame. A query's frames always have one. */
  cursor?: Cursor;
  body: Fields;
}

/** What authenticates a connection without a token: nothing, a login, or a token in a cookie. */
export type CookieKind = "none" | "login" | "token";

/** The server's greeting. Over SSE, it is made from the response of `whoami`. */
export interface HelloFrame {
  t: "hello";
  v: number;
  session?: string;
  heartbeatMs?: number;
  cookie?: CookieKind;
  /** Equal for connections of the same user. */
  user?: string;
  /** The server's time in Unix milliseconds. */
  timeMs?: number;
  /** The server's `auth.tenant_claim`, unless that is the default. */
  tenantClaim?: string;
}

/** What a server sends, as far as this client knows it. */
export type ServerFrame =
  | HelloFrame
  | {
      t: "ack";
      id: string;
      scope?: string;
      cursor?: Cursor;
      resumed: boolean;
      catchUp?: string;
    }
  | { t: "changes"; scope: string; cursor?: Cursor; changes: readonly Change[] }
  | { t: "events"; scope: string; cursor?: Cursor; events: readonly ChannelEvent[] }
  | {
      t: "presence";
      scope: string;
      kind: PresenceKind;
      members: Member[];
      total?: number;
      users?: UserChange[];
      totalUsers?: number;
      self?: string;
      topic?: string;
    }
  | GapFrame
  | RowsFrame
  | { t: "malformed" } // produced locally, for a message that cannot be parsed
  | { t: "beat"; cursors: Map<string, Cursor> }
  | { t: "reconnect"; delayMs?: number; cursors: Map<string, Cursor> }
  | { t: "update-available"; build: string }
  | ErrorFrame;

/** A JSON object. */
export type Fields = Readonly<Record<string, unknown>>;

/** Parses JSON. Returns undefined for invalid input. */
export function parseJson(text = "", reviver?: (key: string, value: unknown) => unknown): unknown {
  try {
    return JSON.parse(text, reviver);
  } catch {
    return undefined;
  }
}

/** Parses one frame. Returns undefined for an unknown type, and `fallback` for invalid input. */
export function decode(text: string, fallback?: ServerFrame): ServerFrame | undefined {
  return readFrame(parseJson(text), fallback);
}

/** Like `decode`, for JSON that is already parsed. */
export function readFrame(value: unknown, fallback?: ServerFrame): ServerFrame | undefined {
  const fields = fieldsOf(value);
  const type = string(fields["t"]);
  if (type === undefined) return fallback;
  if (!Object.hasOwn(READERS, type)) return undefined;
  return READERS[type]?.(fields, string(fields.scope), parseCursor(fields.cursor)) ?? fallback;
}

/** The gap that replaces an unreadable item of `scope`. */
export function malformedGap(scope: string): GapFrame {
  return { t: "gap", scope, reason: "malformed" };
}

type Reader = (fields: Fields, scope?: string, cursor?: Cursor) => ServerFrame | undefined;

/** By frame type. `changes.ts` adds its own. */
export const READERS: Record<string, Reader> = {
  hello(fields) {
    const v = number(fields["v"]);
    if (v === undefined) return undefined;
    return known({
      t: "hello",
      v,
      session: string(fields["session"]),
      heartbeatMs: number(fields["heartbeat_ms"]) || undefined,
      cookie: fields["login"] ? "login" : cookieOf(fields["user"]),
      user: string(fields["user"]),
      timeMs: number(fields["time_ms"]),
      tenantClaim: string(fields["tenant_claim"]),
    });
  },
  ack(fields, scope, cursor) {
    const id = string(fields["id"]);
    if (id === undefined) return undefined;
    return known({
      t: "ack",
      id,
      resumed: fields["resumed"] === true,
      scope,
      cursor,
      catchUp: string(fields["catch_up"]),
    });
  },
  events(fields, scope, cursor) {
    if (scope === undefined) return undefined;
    const events = list(fields["events"], readEvent);
    if (!events) return known({ ...malformedGap(scope), cursor });
    return known({ t: "events", scope, events, cursor });
  },
  presence(fields, scope) {
    if (scope === undefined) return undefined;
    const kind = PRESENCE_KINDS.find((each) => each === fields["kind"]);
    const members = list(fields["members"], readMember);
    const users = list(fields["users"], readUser);
    if (!kind || !members || (fields["users"] && !users)) return undefined;
    return known({
      t: "presence",
      scope,
      kind,
      members,
      total: number(fields["total"]),
      users,
      totalUsers: number(fields["total_users"]),
      self: string(fields["self"]),
      topic: string(fields["topic"]),
    });
  },
  gap(fields, scope, cursor) {
    if (scope === undefined) return undefined;
    return known({
      t: "gap",
      scope,
      reason: string(fields["reason"]) ?? "hole",
      cursor,
      delayMs: number(fields["delay_ms"]),
      catchUp: string(fields["catch_up"]),
    });
  },
  beat: (fields, scope, cursor) =>
    readRows(fields, scope, cursor) ?? { t: "beat", cursors: readCursors(fields["cursors"]) },
  reconnect: (fields) =>
    known({
      t: "reconnect",
      cursors: readCursors(fields["cursors"]),
      delayMs: number(fields["delay_ms"]),
    }),
  "update-available"(fields) {
    const build = string(fields["build"]);
    if (build === undefined) return undefined;
    return { t: "update-available", build };
  },
  error: readError,
  snapshot: readRows,
  patch: readRows,
  records: readRows,
};

const PRESENCE_KINDS: readonly PresenceKind[] = ["sync", "join", "leave", "update"];

function cookieOf(user: unknown): CookieKind | undefined {
  if (user === undefined) return undefined;
  return user === null ? "none" : "token";
}

function readRows(fields: Fields, scope?: string, cursor?: Cursor): RowsFrame | undefined {
  if (scope === undefined) return undefined;
  const kind = fields["t"] as RowsFrame["kind"];
  if (!cursor && kind !== "records") return undefined;
  return known({ t: "rows", scope, kind, body: fields, cursor });
}

/** Reads an error, of a frame or of an HTTP answer. */
export function readError(fields: Fields): ErrorFrame {
  return known({
    t: "error",
    code: string(fields["code"]) ?? "server-error",
    message: string(fields["message"]) ?? "the server gave no reason",
    retry: fields["retry"] === true,
    ended: fields["ended"] === true,
    id: string(fields["id"]),
    scope: string(fields["scope"]),
    fix: string(fields["fix"]),
    detail: string(fields["detail"]),
    retryAfterMs: number(fields["retry_after_ms"]),
    status: number(fields["status"]),
    body: fields["body"],
    cause: fields,
  });
}

/** Reads one change; undefined if it lacks its position, operation or name. */
export function readChange(value: unknown): Change | undefined {
  const fields = fieldsOf(value);
  const cursor = parseCursor(fields["cursor"]);
  const op = string(fields["op"]);
  const name = string(fields["name"]);
  if (!cursor || op === undefined || name === undefined) return undefined;
  return known({
    cursor,
    op,
    name,
    version: number(fields["version"]) ?? 0,
    hash: string(fields["hash"]),
    agent: string(fields["agent"]),
    at: string(fields["at"]) ?? number(fields["at"]),
    data: fields["data"],
  });
}

/** Reads one event of a channel; undefined if it has no name. */
export function readEvent(value: unknown): ChannelEvent | undefined {
  const fields = fieldsOf(value);
  const event = string(fields["event"]);
  if (event === undefined) return undefined;
  return {
    event,
    data: fields["data"],
    ...known({
      cursor: parseCursor(fields["cursor"]),
      at: string(fields["at"]) ?? number(fields["at"]),
      actor: string(fields["actor"]),
      member: string(fields["member"]),
      topic: string(fields["topic"]),
    }),
  };
}

function readMember(value: unknown): Member | undefined {
  const fields = fieldsOf(value);
  const id = string(fields["id"]);
  const at = number(fields["at"]);
  if (!id || at === undefined) return undefined;
  return known({ id, at, actor: string(fields["actor"]), meta: fields["meta"] });
}

function readUser(value: unknown): UserChange | undefined {
  const fields = fieldsOf(value);
  const actor = string(fields["actor"]);
  const connections = number(fields["connections"]);
  if (actor === undefined || connections === undefined) return undefined;
  return known({ actor, connections, arrived: fields["arrived"] === true || undefined });
}

function readCursors(value: unknown): Map<string, Cursor> {
  const cursors = new Map<string, Cursor>();
  for (const [scope, text] of Object.entries(fieldsOf(value))) {
    const cursor = parseCursor(text);
    if (cursor) cursors.set(scope, cursor);
  }
  return cursors;
}

/** A list read whole or not at all. */
export function list<T>(value: unknown, read: (item: unknown) => T | undefined): T[] | undefined {
  if (!Array.isArray(value)) return undefined;
  const items = value.map(read);
  return items.includes(undefined) ? undefined : (items as T[]);
}

/** Returns `value` if it is a JSON object, and otherwise an empty one. */
export function fieldsOf(value: unknown): Fields {
  return isFields(value) ? value : {};
}

/** True for a JSON object. */
export function isFields(value: unknown): value is Fields {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function string(value: unknown): string | undefined {
  return typeof value === "string" ? value : undefined;
}

function number(value: unknown): number | undefined {
  return Number.isFinite(value) && (value as number) >= 0 ? (value as number) : undefined;
}

/** `T`, with an optional property in place of each one that may be undefined. */
type Known<T> = { [K in keyof T as undefined extends T[K] ? never : K]: T[K] } & {
  [K in keyof T as undefined extends T[K] ? K : never]?: Exclude<T[K], undefined>;
};

/** Copies `fields` without the properties that are undefined. */
export function known<const T extends object>(fields: T): Known<T> {
  return Object.fromEntries(
    Object.entries(fields).filter(([, value]) => value !== undefined),
  ) as Known<T>;
}
