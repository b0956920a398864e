/** Transactions and table types for `defineSync` with Drizzle. */

import type { Row } from "../../../store/rows.js";
import type { Connection } from "../connection.js";
import * as drizzle1 from "../drizzle-1.js";
import { type Connected, connectionOf } from "../drizzle-connection.js";
import { is } from "../drizzle-values.js";
import type { Orm } from "./types.js";

export interface DrizzleDatabase {
  transaction(work: never): unknown;
}

export interface DrizzleTypes<Db extends DrizzleDatabase> {
  query: PromiseLike<unknown> & { toSQL(): unknown };
  transaction: Db["transaction"] extends (work: (tx: infer Tx) => never) => unknown ? Tx : never;
  tables: [TableOf<Db>] extends [never]
    ? Record<string, Row>
    : { [T in TableOf<Db> as T["_"]["name"]]: T["$inferSelect"] };
}

interface Table {
  readonly _: { readonly name: string };
  readonly $inferSelect: unknown;
}

/** The tables in the `schema` of Drizzle 0.x, or in the `relations` of 1.0. */
type TableOf<Db> = Extract<
  | (Db extends { _: { fullSchema: infer Schema } } ? Schema[keyof Schema] : never)
  | (Db extends { _: { relations: Record<string, { table: infer T }> } } ? T : never),
  Table
>;

/** The members of a database that are used here. The first two are private. */
interface Database extends Connected {
  resultKind?: "async" | "sync";
  transaction<T>(work: (tx: Connected) => Promise<T>): Promise<T>;
  /** On Postgres. */
  execute(sql: string): PromiseLike<unknown>;
  /** On SQLite. */
  run(sql: string): unknown;
}

export function drizzleOrm(given: DrizzleDatabase): Orm {
  const db = given as Database;
  const isSqlite = is(db?.dialect, "SQLiteDialect");
  if (!isSqlite && !is(db?.dialect, "PgDialect")) {
    throw new TypeError("`db` must be a Drizzle database for Postgres or SQLite");
  }
  const connect = (owner: Connected): Connection => {
    const dialect = isSqlite ? "sqlite" : "postgres";
    if (!("codecs" in owner.dialect)) return connectionOf(owner, dialect);
    return drizzle1.connectionOf(owner as unknown as drizzle1.Builder, dialect);
  };
  return {
    connection: connect(db),
    execute: async (sql) => (isSqlite ? db.run(sql) : db.execute(sql)),
    transaction: (work) =>
      db.resultKind === "sync"
        ? synchronousTransaction(db, (tx) => work(tx, connect(db)))
        : db.transaction((tx) => work(tx, connect(tx))),
  };
}

/**
 * A synchronous driver has one connection, and no transactions for an `async` function. Its results
 * need no I/O, so `work` can finish before any other request runs. If it waits for anything else,
 * it is rolled back first: that request's writes would otherwise join the transaction.
 */
async function synchronousTransaction<T>(
  db: Database,
  work: (tx: Database) => Promise<T>,
): Promise<T> {
  const { nextTick } = Reflect.get(globalThis, "process");
  await new Promise(Reflect.get(globalThis, "setImmediate"));
  const { proxy, revoke } = Proxy.revocable(db, {});
  db.run("begin immediate");
  try {
    // From inside a promise's callback, `nextTick` runs once all others have, and before any I/O.
    const result = await new Promise<T>((resolve, reject) => {
      work(proxy).then(resolve, reject);
      nextTick(() => reject(new Error("with this SQLite driver, a mutation can await only `tx`")));
    });
    db.run("commit");
    return result;
  } catch (error) {
    db.run("rollback");
    throw error;
  } finally {
    revoke();
  }
}
