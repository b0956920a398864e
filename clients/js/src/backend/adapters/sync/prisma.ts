/** Transactions and table types for `defineSync` with Prisma. */

import type { Row } from "../../../store/rows.js";
import type { Connection } from "../connection.js";
import type { WithoutDecimals } from "../prisma-decimal.js";
import type { Client } from "../prisma-extensions.js";
import type { Orm } from "./types.js";

export interface PrismaDatabase {
  $queryRawUnsafe(sql: string, ...values: unknown[]): PromiseLike<unknown>;
  $executeRawUnsafe(sql: string): PromiseLike<unknown>;
}

export interface PrismaTypes<Db> {
  /** The promise of an `async` function has another tag, and has run its query. */
  query: { readonly [Symbol.toStringTag]: "PrismaPromise" } | { readonly sql: string };
  transaction: Omit<Db, "$connect" | "$disconnect" | "$extends" | "$on" | "$use">;
  /** By model. A model's object has its types under a symbol. */
  tables: {
    [Name in keyof Db & string as [FieldsOf<Db[Name]>] extends [never]
      ? never
      : Capitalize<Name>]: WithoutDecimals<FieldsOf<Db[Name]>>;
  };
}

type FieldsOf<Model> =
  Model extends Record<symbol, { types: { payload: { scalars: infer Fields } } }>
    ? unknown extends Fields
      ? never
      : Fields
    : never;

interface Database extends Client, PrismaDatabase {
  $transaction<T>(work: (tx: PrismaDatabase) => Promise<T>): Promise<T>;
}

export function prismaOrm(given: PrismaDatabase): Orm {
  const db = given as Database;
  if (!["postgresql", "postgres", "sqlite"].includes(db?._activeProvider)) {
    throw new TypeError("`db` must be a PrismaClient of Prisma 6 or 7, for Postgres or SQLite");
  }
  const connect = (owner: PrismaDatabase): Connection => ({
    dialect: db._activeProvider === "sqlite" ? "sqlite" : "postgres",
    driver: db,
    run: async (sql, params = []) => (await owner.$queryRawUnsafe(sql, ...params)) as Row[],
  });
  const models = Object.entries(db._runtimeDataModel.models);
  return {
    connection: connect(db),
    execute: async (sql) => db.$executeRawUnsafe(sql),
    transaction: (work) => db.$transaction((tx) => work(tx, connect(tx))),
    nameOfTable(table) {
      const [name = table] =
        models.find(([model, { dbName }]) => (dbName ?? model) === table) ?? [];
      return name.replace(/^./, (letter) => letter.toUpperCase());
    },
  };
}
