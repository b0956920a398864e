/** What better-sqlite3 and `node:sqlite` share: a database whose statements run at once. */

import { runInScope, statementScope } from "../context.js";
import { shared } from "../runtime.js";
import { DescriptionCache } from "../sessions.js";
import { type EndWrite, wrap, wrapIfPresent } from "./hooks.js";
import {
  inspectSqlite,
  type Rows,
  recordSqlite,
  type SqliteConnection,
  type ValueAt,
} from "./sqlite.js";

export interface SyncDatabase<Prepared = unknown> {
  prepare(sql: string): Prepared;
}

interface Connection extends SqliteConnection {
  query(sql: string): Rows;
}

export interface Call {
  database: SyncDatabase;
  sql: unknown;
  valueAt?: ValueAt;
  /** True if the statement has not run when the call returns. */
  isLazy?: boolean;
}

export const EXECUTING_METHODS = ["all", "get", "iterate", "run"];
const DESCRIPTION_CHANGES = ["aggregate", "function", "loadExtension", "open", "table"];

const connections = shared("sync-sqlite", () => new WeakMap<SyncDatabase, Connection>());

export function isAttached(database: SyncDatabase): boolean {
  return connections.has(database);
}

/** Records `exec`, and lets `runRecorded` record the database's other statements. */
export function attach(database: SyncDatabase, readRows: (sql: string) => Rows): void {
  const query = (sql: string) => runInScope(undefined, () => readRows(sql));
  const cache = new DescriptionCache();
  const rollBack = () => Object(database).exec("rollback");
  connections.set(database, { cache, inspect: () => inspectSqlite(query), rollBack, query });
  for (const name of DESCRIPTION_CHANGES) {
    wrapIfPresent(database, name, (change) => (...args: unknown[]) => {
      cache.clear();
      return change.apply(database, args);
    });
  }
  wrap(database, "exec", (exec) => (sql: unknown) => {
    return runRecorded({ database, sql }, () => exec.call(database, sql));
  });
}

/** A missing table or column already fails `prepare`, and the page must learn of its repair. */
export function prepareRecorded<Prepared>(call: Call, prepare: () => Prepared): Prepared {
  try {
    return prepare();
  } catch (error) {
    observe(call, true)?.("failed");
    throw error;
  }
}

export function runRecorded(call: Call, execute: () => unknown): unknown {
  const end = observe(call);
  if (!end) return execute();
  let counts: Parameters<EndWrite>[0] = "failed";
  try {
    const result = execute();
    counts =
      call.isLazy || statementScope()?.recording.isWritesOnly ? [] : countChanges(call.database);
    return result;
  } finally {
    end(counts);
  }
}

function countChanges(database: SyncDatabase): number[] {
  try {
    return [Number(connections.get(database)?.query("select changes() as count")[0]?.count)];
  } catch {
    // The application's authorizer can deny the function, but its write has succeeded.
    return [];
  }
}

function observe(
  { database, sql, valueAt = () => undefined }: Call,
  hasRun = false,
): EndWrite | undefined {
  const scope = statementScope();
  const connection = connections.get(database);
  if (!scope || !connection || typeof sql !== "string") return;
  return recordSqlite(scope, connection, sql, valueAt, hasRun);
}

/** True for the argument that holds the values of named placeholders. */
export function isNamed(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !ArrayBuffer.isView(value);
}
