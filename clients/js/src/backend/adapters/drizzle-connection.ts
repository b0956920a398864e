/** Runs plain SQL on the connection of a Drizzle query, database or transaction. */

import type { Row } from "../../store/rows.js";
import type { Connection } from "./connection.js";
import { unsupported } from "./post.js";

export interface Statement {
  sql: string;
  params: unknown[];
}

/** The private members that all three have. */
export interface Connected {
  dialect: object;
  session: {
    prepareQuery(
      query: Statement,
      fields?: undefined,
      method?: string,
    ): { all(): Row[] | Promise<Row[] | undefined>; execute(): Promise<Row[]> };
  };
}

/** For Drizzle 0.x. */
export function connectionOf(builder: Connected, dialect: Connection["dialect"]): Connection {
  return {
    dialect,
    driver: builder.dialect,
    async run(sql, params = []) {
      const method = dialect === "sqlite" ? "all" : undefined;
      const prepared = builder.session.prepareQuery(
        { sql, params: [...params] },
        undefined,
        method,
      );
      // In `pg-proxy`, `all` does nothing.
      const rows = (await prepared.all()) ?? (await prepared.execute());
      if (!Array.isArray(rows[0])) return rows;
      throw unsupported(
        "its driver returns rows without the names of their columns, as `sqlite-proxy` does",
        "use the database's own driver",
      );
    },
  };
}
