/** Calls `POST /v1/live`. */

import { badRequest, TidingsError } from "../../connection/errors.js";
import type { Reader } from "../../connection/token.js";
import { liveModule } from "../../store/live/module.js";
import type { LiveQuery } from "../../store/live/query.js";
import { openLiveQuery } from "../../store/live/source.js";
import { callServer, type ServerOptions, tokenOf } from "./http.js";

// Server rendering in this process then has the first rows synchronously.
liveModule.open = openLiveQuery;

/** Who may subscribe: one signed-in user, or everyone who has the handle. */
type Audience = { user: string | number | bigint; public?: false } | { public: true; user?: never };

export type LiveOptions = Audience & Settings;

export interface While<Query> {
  /** Delivers rows only while this query has one. Users who differ only in it share a result. */
  while?: Query | undefined;
}

/** What an adapter makes of the option `while`. */
export interface Gate {
  readonly sql: string;
  /** Each as JSON text. */
  readonly params: readonly string[];
  /** Has the ORM run it, for when Tidings is down. */
  hasRow?(): Promise<boolean>;
}

export type GatedOptions = LiveOptions & { gate?: Gate | undefined };

/** The detail of the server's refusal, and of ours in its place. */
export const GATE_CLOSED = "the gate has no row";

interface Settings extends ServerOptions {
  /** What the console and the log call the query, such as its route's pattern. */
  name?: string | undefined;
  /** Only callers of this tenant may subscribe. `auth.tenant_claim` names their claim. */
  tenant?: string | number | bigint | undefined;
  /** The SQL names or zero-based positions of the columns that identify a row. */
  key?: readonly (string | number)[];
  /** The handle's lifetime in seconds: an hour by default, and at most a day. */
  ttl_s?: number;
  /** Allows the clock in the SQL. It advances in these steps, such as `"1m"`. */
  refresh?: string;
  /** True if times among the parameters are meant to stay fixed, and so need no early renewal. */
  fixed_time?: boolean;
  /** The Postgres `search_path`. The default is that of the ORM's connection. */
  schema?: string | readonly string[];
  /** The role and claims for Postgres row-level security. */
  role?: string;
  claims?: Readonly<Record<string, unknown>>;
  /**
   * The state of the application's connection, which the ORM adapters read themselves. Plain SQL
   * on Postgres requires it. `{}` reads with the role and settings of Tidings.
   */
  connection?: ConnectionState | undefined;
  /** From `tidings token add --sql`. The default is `TIDINGS_TOKEN`. */
  token?: string | undefined;
}

export interface ConnectionState {
  readonly id?: string | undefined;
  readonly role?: string;
  readonly search_path?: readonly string[];
  readonly settings?: Readonly<Record<string, string | null>>;
  readonly temporary_tables?: readonly string[];
}

export interface Column {
  readonly name: string;
  readonly type: string;
  /** In Postgres, the name of the type, or of an array's element type. */
  readonly db_type?: string;
}

export interface Posted {
  readonly live: LiveQuery<never>;
  readonly columns: readonly Column[];
  readonly database: string;
  readonly timeZone: string | undefined;
}

/** Bounds the memory of a backend that generates its statements. */
const WARNED_MAX = 256;
/** About one line of a log, and enough of an ORM's statement to show its table. */
const LABEL_LEN_MAX = 120;
const warned = new Set<string>();

/** Each of `params` is JSON text, in which `2` and `2.0` differ. */
export async function post(sql: string, params: string[], options: GatedOptions): Promise<Posted> {
  const { user, public: isPublic, key, ttl_s, refresh, schema, role, claims } = { ...options };
  if (((user ?? "") !== "") === (isPublic === true)) {
    throw refusal("it needs exactly one of `user` and `public`", "pass the signed-in user's ID");
  }
  const audience = {
    ...(isPublic ? { public: true } : { user: jsonId(user) }),
    tenant: jsonId(options.tenant),
  };
  const session = { connection: options.connection, schema, role, claims };
  const name = options.name ?? undefined;
  const clock = { refresh, fixed_time: options.fixed_time };
  const members = JSON.stringify({ sql, name, ...audience, key, ttl_s, ...clock, ...session });
  const { gate } = options;
  const gated = gate ? `"gate":{"sql":${JSON.stringify(gate.sql)},"params":[${gate.params}]},` : "";
  const init = {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: `{"params":[${params}],${gated}${members.slice(1)}`,
  };
  const body = await callServer("live", "handle", init, tokenOf(options), options).catch(
    (error) => {
      if (error.code !== "unauthorized") throw error;
      const fix = "set TIDINGS_TOKEN to a token from `tidings token add --sql`";
      throw new TidingsError(error.code, `${error.message}; ${fix}`, { fix, detail: error.detail });
    },
  );
  const { database, time_zone: timeZone, warnings = [], ...live } = body;
  for (const warning of warnings as string[]) warnOnce(warning, name || sql);
  Object.assign(live, { reader: readerOf(options) });
  return { live, columns: live.columns, database, timeZone } as unknown as Posted;
}

/** The audience as a page compares it with its token, where `1` and `"1"` are one ID. */
export function readerOf({ user, tenant }: LiveOptions): Reader {
  const claims = Object.entries({ sub: user, tenant }).filter(([, id]) => (id ?? "") !== "");
  return Object.fromEntries(claims.map(([name, id]) => [name, `${id}`]));
}

/** `query` is a name, or else a statement. */
export function warnOnce(warning: string, query: string): void {
  const key = `${warning}\n${query}`;
  if (warned.has(key)) return;
  if (warned.size >= WARNED_MAX) warned.clear();
  warned.add(key);
  const line = query.trim().replace(/\s+/g, " ");
  const label = line.length > LABEL_LEN_MAX ? `${line.slice(0, LABEL_LEN_MAX)}…` : line;
  console.warn(`Tidings: ${warning}, in: ${label}`);
}

function jsonId(id: string | number | bigint | undefined): string | number | undefined {
  return typeof id === "bigint" ? `${id}` : id;
}

/** The fix is part of the message, because a framework's error page shows nothing else. */
export function refusal(cause: string, fix: string): TidingsError {
  return badRequest(`cannot make the query live: ${cause}; ${fix}`, { fix });
}

/** A refusal of a valid query, which a live endpoint would follow as it is. */
export function unsupported(cause: string, fix: string): TidingsError {
  return refusal(cause, `${fix}. Or keep the query, and use a live endpoint: docs/guide/node.md`);
}

const refusedUpdates = new WeakSet<object>();

/** Marks a refusal that costs a page only its updates, because the ORM's own rows are right. */
export function ofUpdates<E extends object>(error: E): E {
  refusedUpdates.add(error);
  return error;
}

export function refusesOnlyUpdates(error: object): boolean {
  return refusedUpdates.has(error);
}
