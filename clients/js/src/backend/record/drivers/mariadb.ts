/** Records a pool of the package `mariadb`, as far as Prisma's adapter uses it. */

import { statementScope } from "../context.js";
import { hasMethods, type Method, wrap } from "./hooks.js";
import { INSPECTION_QUERY, MysqlSession } from "./mysql.js";

type Query = string | { sql: string; values?: unknown };

interface Connection extends Record<(typeof METHODS)[number], Method<Connection>> {
  /** The same object in each lease of a connection. */
  info: object;
  escape(value: unknown): string;
  release(): Promise<void>;
}

interface Pool {
  getConnection(): Promise<Connection>;
}

const METHODS = ["query", "execute"] as const;

/** Returns false for anything but such a pool. */
export function instrumentMariadbPool(driver: unknown): boolean {
  if (!hasMethods(driver, "getConnection", "taskQueueSize", ...METHODS)) return false;
  const pool = driver as Pool;
  wrap(pool, "getConnection", (get) => async () => instrumentLease(await get.call(pool)));
  // The pool's own methods do the same, but do not reveal the connection.
  for (const method of METHODS) {
    wrap(pool, method, () => async (...args: unknown[]) => {
      const connection = await pool.getConnection();
      return connection[method](...args).finally(() => void connection.release());
    });
  }
  return true;
}

function instrumentLease(connection: Connection): Connection {
  const session = MysqlSession.of(connection.info);
  session.noteReset();
  const { query } = connection;
  const inspect = async () => (await query.call(connection, INSPECTION_QUERY))[0];
  for (const method of METHODS) {
    wrap(connection, method, (run) => async (source: Query, argument: unknown) => {
      const { sql, values = argument ?? [] } =
        typeof source === "string" ? { sql: source } : source;
      const finish = session.observe(
        {
          sql,
          values: Array.isArray(values) ? values : undefined,
          inspect,
          rollBack: () => connection.query("rollback"),
          escape: (time) => connection.escape(time),
        },
        statementScope(),
      );
      let result: unknown;
      try {
        result = await run.call(connection, source, argument);
        return result;
      } finally {
        finish?.(result);
      }
    });
  }
  return connection;
}
