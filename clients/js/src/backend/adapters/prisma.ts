/** Makes a Prisma query live. Import this only in a backend. */

import type { Decoder } from "../../store/live/decoder.js";
import { rowsOf } from "../../store/live/mapping.js";
import type { LiveQuery } from "../../store/live/query.js";
import type { Row } from "../../store/rows.js";
import { isRead } from "../record/sql-text.js";
import {
  type Connection,
  chain,
  driverNames,
  gateOf,
  postFrom,
  withMapping,
  withoutRows,
} from "./connection.js";
import { driverDecoder } from "./driver.js";
import { fallBack } from "./fallback.js";
import {
  type Column,
  type Gate,
  type GatedOptions,
  type LiveOptions,
  type Posted,
  refusal,
  unsupported,
  type While,
} from "./post.js";
import { DECIMAL, isDecimal, type WithoutDecimals, withoutDecimals } from "./prisma-decimal.js";
import {
  BrokenSeal,
  type Client,
  type ExtensionOptions,
  queryCallbacks,
  runSealed,
} from "./prisma-extensions.js";
import { liveModel, type ModelQuery, modelGate, postgresArg } from "./prisma-model.js";
import { createSync } from "./sync/define.js";
import { type PrismaDatabase, type PrismaTypes, prismaOrm } from "./sync/prisma.js";
import type { Sync, SyncOptions, User } from "./sync/types.js";

export { capture } from "./prisma-capture.js";
export { Refusal } from "./sync/errors.js";
export type { LiveQuery };

export type PrismaLiveOptions = LiveOptions &
  ExtensionOptions &
  While<PromiseLike<unknown> | Sql> & {
    /** The client that would run the query. */
    db: { $queryRawUnsafe(sql: string, ...values: unknown[]): PromiseLike<unknown> };
  };

interface Sql {
  readonly sql: string;
  readonly values: readonly unknown[];
  /** Only in `Prisma.sql`: the statement with `$1` in place of `?`. */
  readonly text?: string;
}

/** Defines queries and mutations that a page calls by name. Wrap the adapter in `capture`. */
export function defineSync<Db extends PrismaDatabase, U extends User, Context = unknown>(
  options: SyncOptions<Db, U, Context> & ExtensionOptions,
): Sync<PrismaTypes<Db>, U, Context> {
  const { db, readOnlyExtensions = false } = options;
  return createSync(
    prismaOrm(db),
    (query, own) => live(query as Sql, { ...own, db, readOnlyExtensions }),
    options,
  );
}

/**
 * Takes a call that is one statement, not awaited, and returns JSON for the page's `useQuery`. A
 * result that is not a list, such as a count, is the page's only row. A `Decimal` is a string.
 */
export function live<Result>(
  query: PromiseLike<Result>,
  options: PrismaLiveOptions,
): Promise<
  LiveQuery<WithoutDecimals<Result extends readonly (infer R)[] ? R : NonNullable<Result>>>
>;
/** Takes `Prisma.sql`. The page's rows are those of `$queryRaw`. */
export function live<R = Row>(
  query: Required<Sql>,
  options: PrismaLiveOptions,
): Promise<LiveQuery<R>>;
/** Takes TypedSQL, which has its row type under a symbol. */
export function live<Q extends Sql>(
  query: Q,
  options: PrismaLiveOptions,
): Promise<LiveQuery<WithoutDecimals<Q[keyof Q & symbol]>>>;
export async function live(query: unknown, given: PrismaLiveOptions): Promise<LiveQuery<unknown>> {
  const client = given?.db as unknown as Client | undefined;
  if (!client) throw refusal("the client is missing", "pass { db: prisma }");
  if (!client._activeProvider) {
    throw unsupported("`db` is not a PrismaClient of Prisma 6 or 7", "pass { db: prisma }");
  }
  const gate = given.while === undefined ? undefined : await compileGate(client, given);
  const options = { ...given, gate };
  try {
    return await liveQuery(client, query, options);
  } catch (error) {
    if (!(error instanceof BrokenSeal)) throw error;
    const { clientMethod, args } = error.request;
    const read = async () => withoutDecimals(await error.rerun(), dialectOf(client));
    return fallBack(error.refusal, [clientMethod, [args]], options, read);
  }
}

async function liveQuery(
  client: Client,
  query: unknown,
  options: PrismaLiveOptions,
): Promise<LiveQuery<unknown>> {
  const given: Partial<ModelQuery & Sql> = Object(query);
  if (given.spec?.model) return liveModel(client, dialectOf(client), query as ModelQuery, options);
  if (typeof given.sql === "string" && given.values) {
    const clientMethod = given.text === undefined ? "$queryRawTyped" : "$queryRaw";
    const isExtended = queryCallbacks(client, { action: "queryRaw", clientMethod }).length > 0;
    const call = isExtended && Reflect.get(client, clientMethod).call(client, given);
    const result = call && (await liveRawCall(client, call, options));
    return result || liveSql(client, given as Sql, options);
  }
  const isCall = Reflect.get(given, Symbol.toStringTag) === "PrismaPromise";
  const result = isCall && (await liveRawCall(client, query as PromiseLike<unknown>, options));
  if (result) return result;
  throw unsupported(
    isCall ? "`db` did not run its statement" : "it is not a Prisma query",
    "pass Prisma.sql, TypedSQL, or a new call of a model's method or of $queryRaw. A call runs " +
      "too early if it is awaited, or returned from an async function",
  );
}

function compileGate(client: Client, options: PrismaLiveOptions): Promise<Gate> {
  const given: Partial<ModelQuery & Sql> = Object(options.while);
  if (given.spec?.model) return modelGate(client, dialectOf(client), given as ModelQuery, options);
  const request = { action: "queryRaw", clientMethod: "$queryRaw" };
  if (
    typeof given.sql !== "string" ||
    !given.values ||
    queryCallbacks(client, request).length > 0
  ) {
    const fix = "pass findFirst(), or Prisma.sql if no extension changes raw queries";
    throw refusal("`while` is not a Prisma query that can be read", fix);
  }
  const { connection, sql, params } = compileSql(client, given as Sql);
  return gateOf(connection, sql, params, () => connection.run(sql, params));
}

function dialectOf(client: Client): Connection["dialect"] {
  return client._activeProvider === "sqlite" ? "sqlite" : "postgres";
}

/** Takes `$queryRaw` or its like, with the statement as the extensions leave it. */
async function liveRawCall(
  db: Client,
  call: PromiseLike<unknown>,
  options: PrismaLiveOptions,
): Promise<LiveQuery<unknown> | undefined> {
  let post: (() => Promise<LiveQuery<unknown>>) | undefined;
  let result: LiveQuery<unknown> | undefined;
  await runSealed(db, call, options, async (client, request) => {
    if (request.action !== "queryRaw") {
      throw unsupported(`${request.clientMethod} is not supported`, "use $queryRaw");
    }
    // Those of `$queryRawUnsafe` are a list.
    const args = request.args as unknown as Sql | [string, ...unknown[]];
    const statement = Array.isArray(args) ? { sql: args[0], values: args.slice(1) } : args;
    post = () => liveSql(client, statement, options);
    // An extension may keep its result, so it gets Prisma's own. A write must never run.
    if (queryCallbacks(client, request).length > 0 && isRead(statement.sql)) {
      return client._executeRequest(request);
    }
    result = await post();
    return rowsOf(result);
  });
  return result ?? post?.();
}

function compileSql(
  client: Client,
  statement: Sql,
): { connection: Connection; sql: string; params: readonly unknown[] } {
  const dialect = dialectOf(client);
  const connection: Connection = {
    dialect,
    driver: client,
    run: async (text, params = []) => (await client.$queryRawUnsafe(text, ...params)) as Row[],
  };
  if (dialect === "sqlite") return { connection, sql: statement.sql, params: statement.values };
  const params = statement.values.map((value) => postgresArg(value));
  return { connection, sql: statement.text ?? statement.sql, params };
}

async function liveSql(
  client: Client,
  statement: Sql,
  options: GatedOptions,
): Promise<LiveQuery<unknown>> {
  const { connection, sql, params } = compileSql(client, statement);
  const { dialect } = connection;
  const isSqlite = dialect === "sqlite";
  let posted: Posted;
  try {
    posted = await postFrom(connection, sql, params, options);
  } catch (error) {
    const read = async () => withoutDecimals(await connection.run(sql, params), dialect);
    return fallBack(error, [sql, params], options, read);
  }
  const names = await driverNames(connection, sql, params, posted.columns);
  const decoders = isSqlite ? await sqliteDecoders(connection, sql, params, posted.columns) : [];
  const object: Record<string, Decoder> = {};
  for (const [position, column] of posted.columns.entries()) {
    const decimal = column.db_type === "numeric" ? { leaves: DECIMAL } : undefined;
    const decoder = decoders[position] ?? decimal ?? (await driverDecoder(connection, column));
    object[names[position] as string] = chain(position, decoder);
  }
  return withMapping(posted, { object });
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
    // It is valid as a `DATETIME` and as a `DECIMAL`.
    any: "'2026'",
  };
  const samples = columns.map(({ type }) => literals[type] ?? "1");
  const names = columns.map((_, position) => `c${position}`);
  const probe = async (values: string[]): Promise<Row> => {
    const text = `with probe(${names}) as (${withoutRows(sql)})
      select * from probe union all select ${values}`;
    return (await connection.run(text, params))[0] ?? {};
  };
  // Prisma 6 fails on text in a `BLOB` column. Each column is then probed alone.
  const probeAlone = async (name: string, position: number): Promise<[string, unknown]> => {
    const only = (value: string) => names.map((other) => (other === name ? value : "null"));
    const row = await probe(only(samples[position] as string)).catch(() => probe(only("x'00'")));
    return [name, row[name]];
  };
  const row: Row = await probe(samples).catch(async () =>
    Object.fromEntries(await Promise.all(names.map(probeAlone))),
  );
  return columns.map(({ name }, position): Decoder => {
    const value = row[`c${position}`];
    if (value === "a" || Array.isArray(value)) return [];
    if (isDecimal(value)) return DECIMAL;
    if (value instanceof Date) return "date";
    if (value instanceof Uint8Array) return "bytes";
    if (typeof value === "number") return "number";
    if (typeof value === "boolean") return "boolean";
    if (typeof value === "bigint") return "bigint";
    const cause = `a page cannot reproduce how Prisma decodes "${name}"`;
    throw unsupported(cause, "cast it in the SQL to integer, real or text");
  });
}
