/** Runs plain SQL on the connection of a Kysely query, database or transaction. */

import { CompiledQuery, PostgresAdapter, type QueryExecutor } from "kysely";
import type { Row } from "../../store/rows.js";
import type { Connection } from "./connection.js";

export function connectionOf(executor: QueryExecutor): Connection {
  return {
    dialect: executor.adapter instanceof PostgresAdapter ? "postgres" : "sqlite",
    driver: executor.adapter,
    async run(text, params = []) {
      const raw = CompiledQuery.raw(text, [...params]);
      return (await executor.withoutPlugins().executeQuery<Row>(raw)).rows;
    },
  };
}
