/** Transactions and table types for `defineSync` with Kysely. */

import {
  CamelCasePlugin,
  type Compilable,
  type Kysely,
  type Selectable,
  type Transaction,
} from "kysely";
import { camelCase } from "../../../store/live/conversions.js";
import { connectionOf } from "../kysely-connection.js";
import type { Orm } from "./types.js";

export interface KyselyTypes<Tables> {
  query: Compilable;
  transaction: Transaction<Tables>;
  tables: { [Name in keyof Tables]: Selectable<Tables[Name]> };
}

export function kyselyOrm<Tables>(db: Kysely<Tables>): Orm {
  const executor = db.getExecutor();
  const connection = connectionOf(executor);
  const isCamelCase = executor.plugins.some((plugin) => plugin instanceof CamelCasePlugin);
  return {
    connection,
    execute: (sql) => connection.run(sql),
    transaction: (work) =>
      db.transaction().execute((tx) => work(tx, connectionOf(tx.getExecutor()))),
    nameOfTable: (table) => (isCamelCase ? camelCase(table) : table),
  };
}
