/** Makes a Prisma query live. Import this only in a backend. */

import type { Decoder } from "../live/mapping.js";
import type { LiveQuery } from "../live/query.js";
import type { Row } from "../store/rows.js";
import {
  type Connection,
  chain,
  driverNames,
  postFrom,
  withMapping,
  withoutRows,
} from "./connection.js";
import { driverDecoder } from "./driver.js";
import { fallBack } from "./fallback.js";
import { type Column, type LiveOptions, type Posted, refusal } from "./post.js";
import {
  type Client,
  type ExtensionOptions,
  queryCallbacks,
  runSealed,
} from "./prisma-extensions.js";
import { liveModel, type ModelQuery, postgresArg } from "./prisma-model.js";

export { capture } from "./prisma-capture.js";
export type { LiveQuery };

export type PrismaLiveOptions = LiveOptions &
  ExtensionOptions & {
    /** The client that would run the query. */
    db: { $queryRawUnsafe(sql: string, ...values: unknown[]): PromiseLike<unknown> };
  };

interface Sql {
  readonly sql: string;
  readonly values: readonly unknown[];
  /** Only in `Prisma.sql`: the statement with `$1` in place of `?`. */
  readonly text?: string;
}

/** Takes `findMany()` or `findFirst()`, not awaited, and returns JSON for the page's `useQuery`. */
export function live<Result>(
  query: PromiseLike<Result>,
  options: PrismaLiveOptions,
): Promise<LiveQuery<Result extends readonly (infer R)[] ? R : NonNullable<Result>>>;
/** Takes `Prisma.sql`. The page's rows are those of `$queryRaw`. */
export function live<R = Row>(
  query: Required<Sql>,
  options: PrismaLiveOptions,
): Promise<LiveQuery<R>>;
/** Takes TypedSQL, which has its row type under a symbol. */
export function live<Q extends Sql>(
  query: Q,
  options: PrismaLiveOptions,
): Promise<LiveQuery<Q[keyof Q & symbol]>>;
export async function live(
  query: unknown,
  options: PrismaLiveOptions,
): Promise<LiveQuery<unknown>> {
  const client = options?.db as unknown as Client | undefined;
  if (!client?._activeProvider) throw refusal("the client is missing", "pass { db: prisma }");
  const dialect = client._activeProvider === "sqlite" ? "sqlite" : "postgres";
  const given: Partial<ModelQuery & Sql> = Object(query);
  if (given.spec?.model) return liveModel(client, dialect, query as ModelQuery, options);
  if (typeof given.sql !== "string" || !given.values) {
    const fix = "pass findMany(), findFirst(), Prisma.sql or TypedSQL, without await or $queryRaw";
    throw refusal("it is not a Prisma query", fix);
  }
  const connection: Connection = {
    dialect,
    driver: client,
    run: async (text, params = []) => (await options.db.$queryRawUnsafe(text, ...params)) as Row[],
  };
  const isSqlite = dialect === "sqlite";
  const statement = await afterExtensions(client, given as Sql, options);
  const sql = isSqlite ? statement.sql : (statement.text ?? statement.sql);
  const params = isSqlite ? statement.values : statement.values.map((value) => postgresArg(value));
  let posted: Posted;
  try {
    posted = await postFrom(connection, sql, params, options);
  } catch (error) {
    return fallBack(error, [sql, params], options, () => connection.run(sql, params));
  }
  const names = await driverNames(connection, sql, params, posted.columns);
  const decoders = isSqlite ? await sqliteDecoders(connection, sql, params, posted.columns) : [];
  const object: Record<string, Decoder> = {};
  for (const [position, column] of posted.columns.entries()) {
    const decoder = decoders[position] ?? (await driverDecoder(connection, column));
    object[names[position] as string] = chain(position, decoder);
  }
  return withMapping(posted, { object });
}

/** Runs the statement if an extension applies to it, and returns it as the extension left it. */
async function afterExtensions(
  client: Client,
  given: Sql,
  options: ExtensionOptions,
): Promise<Sql> {
  const clientMethod = given.text === undefined ? "$queryRawTyped" : "$queryRaw";
  if (queryCallbacks(client, { action: "queryRaw", clientMethod }).length === 0) return given;
  let statement = given;
  const query = Reflect.get(client, clientMethod).call(client, given);
  await runSealed(client, query, options, (_client, { args }) => {
    if (typeof args?.sql === "string") statement = args as unknown as Sql;
  });
  return statement;
}

/**
 * On SQLite, Prisma decodes by a column's declared type: 1 is a number in an `INTEGER` column,
 * true in a `BOOLEAN` column and a bigint in an expression. A `UNION` has the declared types of
 * its first branch, so a row of samples in its second branch shows how each column is decoded.
 */
async function sqliteDecoders(
  connection: Connection,
  sql: string,
  params: readonly unknown[],
  columns: readonly Column[],
): Promise<Decoder[]> {
  const literals: Record<string, string> = {
    text: "'a'",
    float: "1.5",
    json: "'[]'",
    any: "'2026-01-02'",
  };
  const samples = columns.map(({ type }) => literals[type] ?? "1");
  const names = columns.map((_, position) => `c${position}`);
  const probe = `with probe(${names}) as (${withoutRows(sql)})
    select * from probe union all select ${samples}`;
  const [row = {}] = await connection.run(probe, params);
  return columns.map(({ name }, position): Decoder => {
    const value = row[`c${position}`];
    if (value === "a" || Array.isArray(value)) return [];
    if (value instanceof Date) return "date";
    if (value instanceof Uint8Array) return "bytes";
    if (typeof value === "number") return "number";
    if (typeof value === "boolean") return "boolean";
    if (typeof value === "bigint") return "bigint";
    const cause = `a page cannot reproduce how Prisma decodes "${name}"`;
    throw refusal(cause, "cast it in the SQL to integer, real or text");
  });
}
