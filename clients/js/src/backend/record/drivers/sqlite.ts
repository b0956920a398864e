/** What the drivers for SQLite share: placeholders, values and the description of a connection. */

import { fileId } from "../../adapters/connection-state.js";
import type { Scope } from "../context.js";
import { noteUse } from "../read-only/connections.js";
import { type DescriptionCache, effectOf } from "../sessions.js";
import { codePattern, split } from "../sql-text.js";
import type { Description } from "../statements.js";
import { warnOnce } from "../warnings.js";
import { type EndWrite, encodeValue, record, UncertainValue } from "./hooks.js";

export type Rows = Record<string, unknown>[];

export interface Placeholder {
  /** As in the text. */
  token: string;
  /** Without its prefix. `?` has none, and `?2` has the name `2`. */
  name: string | undefined;
  /** SQLite's number for it, minus one. */
  index: number;
}

/** Returns what the driver has bound to a placeholder. It is called in the order of the text. */
export type ValueAt = (placeholder: Placeholder) => unknown;

export interface SqliteConnection {
  cache: DescriptionCache;
  inspect(): Promise<Description>;
  rollBack(): unknown;
}

const PLACEHOLDER = codePattern("sqlite", String.raw`\?\d*|(?<![\w$])[:@$][\w$\x80-\uffff]+`);

/**
 * None of these opens a read transaction, as `pragma_function_list` would. After one, the
 * application's `BEGIN DEFERRED` could no longer wait for the write lock.
 */
const INSPECTION = [
  "pragma database_list",
  "pragma function_list",
  `select datetime('2026-01-01', 'localtime') || ' ' || datetime('2026-07-01', 'localtime') as time,
     iif('a' like 'A' and not '\u00e4' like '\u00c4', 'default', 'changed') as matching`,
  "pragma reverse_unordered_selects",
  "pragma busy_timeout",
];

const NO_BUSY_TIMEOUT =
  "this SQLite connection has no busy timeout, so a write fails while Tidings or another process " +
  "holds the lock. Give the driver the option `timeout: 5000`, and upgrade it if it ignores that.";

export function recordSqlite(
  scope: Scope,
  connection: SqliteConnection,
  text: string,
  valueAt: ValueAt,
  hasRun = false,
): EndWrite | undefined {
  // A virtual table can register functions.
  const isChange = (statement: string) =>
    /^\s*create\b/i.test(statement) || effectOf(statement, "sqlite") === "changed";
  if (split(text, "sqlite").some(isChange)) connection.cache.clear();
  const placeholders: Placeholder[] = [];
  const indexes = new Map<string, number>();
  let count = 0;
  const sql = text.replace(PLACEHOLDER, (token, placeholder?: string) => {
    if (!placeholder) return token;
    const name = placeholder.slice(1) || undefined;
    const isNumbered = name !== undefined && placeholder.startsWith("?");
    const index = isNumbered ? Number(name) - 1 : (indexes.get(placeholder) ?? count);
    if (name) indexes.set(placeholder, index);
    count = Math.max(count, index + 1);
    placeholders.push({ token, name, index });
    return "?";
  });
  const end = record(scope, {
    dialect: "sqlite",
    sql,
    session: connection,
    hasRun,
    params: () => placeholders.map((placeholder) => encode(valueAt(placeholder))),
    describe: () => connection.cache.get(connection.inspect),
  });
  if (!hasRun) noteUse(connection, scope, { sql, dialect: "sqlite" }, connection.rollBack);
  return end;
}

/** Calls `run` at once, so that a transaction cannot end in between. */
export async function inspectSqlite(
  run: (sql: string) => Rows | Promise<Rows>,
): Promise<Description> {
  const [databases = [], functions = [], [state] = [], [order] = [], [busy] = []] =
    await Promise.all(INSPECTION.map(run));
  const registered = functions.filter((row) => Number(row.builtin) === 0);
  const names = new Set(registered.map((row) => String(row.name)));
  // `pragma case_sensitive_like` registers `like` again, also when it restores the default.
  if (state?.matching === "changed") names.add("like");
  else names.delete("like");
  const path = String(databases[0]?.file ?? "");
  if (path && Number(busy?.timeout) === 0) warnOnce(NO_BUSY_TIMEOUT);
  const hasAttached = databases.some((row) => row.name !== "main" && row.name !== "temp");
  const isReversed = Number(order?.reverse_unordered_selects) === 1;
  return {
    // Without an `id`, the server would take the database for its own.
    id: fileId(path) ?? "memory",
    settings: { localtime: String(state?.time) },
    functions: [...names].sort(),
    ...((hasAttached || isReversed) && { changed: true }),
  };
}

/** A number is bound as a real: `7 / ?` is 3.5, and a text column has `'2.0'`. */
function encode(value: unknown): string {
  if (typeof value === "number") {
    if (!Number.isFinite(value)) throw new UncertainValue();
    return /^-?\d+$/.test(String(value)) ? `${value}.0` : String(value);
  }
  const isCertain = typeof value === "string" || typeof value === "bigint" || value === null;
  if (!isCertain && !(value instanceof Uint8Array)) throw new UncertainValue();
  return encodeValue(value);
}
