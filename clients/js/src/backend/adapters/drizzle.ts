/**
 * Makes a Drizzle query live. Import this only in a backend.
 *
 * Drizzle has no public interface to a query's selection, so this reads the members below. The
 * mappings correspond to the functions `mapResultRow` and `mapRelationalRow` of Drizzle 0.x.
 */

import type { Decoder } from "../../store/live/decoder.js";
import type { LiveQuery } from "../../store/live/query.js";
import { type Connection, chain, gateOf, postFrom, withMapping } from "./connection.js";
import * as drizzle1 from "./drizzle-1.js";
import type { CodecConnection } from "./drizzle-codecs.js";
import { type Connected, connectionOf, type Statement } from "./drizzle-connection.js";
import {
  type Context,
  is,
  mapperOf,
  tableOf,
  type ValueMapper,
  valueDecoder,
} from "./drizzle-values.js";
import { fallBack } from "./fallback.js";
import {
  type Column,
  type Gate,
  type LiveOptions,
  type Posted,
  unsupported,
  type While,
} from "./post.js";
import { createSync } from "./sync/define.js";
import { type DrizzleDatabase, type DrizzleTypes, drizzleOrm } from "./sync/drizzle.js";
import type { RowOf, Sync, SyncOptions, User } from "./sync/types.js";

export { Refusal } from "./sync/errors.js";
export type { LiveOptions, LiveQuery };

interface Builder extends Connected {
  toSQL(): Statement;
}

interface Select extends Builder {
  config: { fields: Record<string, object> };
  joinsNotNullableMap: Record<string, boolean>;
  getSQL(): object;
}

interface Relational extends Builder {
  schema: Record<string, TableConfig>;
  tableConfig: TableConfig;
  _toSQL(): { query: { sql: object; selection: Selected[] }; builtQuery: Statement };
}

interface TableConfig {
  relations: Record<string, object>;
}

interface Selected {
  tsKey: string;
  field: object;
  isJson: boolean;
  relationTableTsKey: string;
  selection: Selected[];
}

interface Compiled extends Statement {
  connection: Connection;
  /** Only in Drizzle 1.0, where it is the same object. */
  connection1: CodecConnection | undefined;
  relational: ReturnType<Relational["_toSQL"]> | undefined;
}

type Kinds = Record<string, Connection["dialect"]>;

/** The classes of the queries that read, in Drizzle 0.x and in 1.0. */
const KINDS_0: Kinds = {
  PgRelationalQuery: "postgres",
  PgSelect: "postgres",
  SQLiteAsyncRelationalQuery: "sqlite",
  SQLiteSelect: "sqlite",
};
const KINDS_1: Kinds = {
  PgAsyncRelationalQueryV2: "postgres",
  PgAsyncSelectQueryBuilder: "postgres",
  SQLiteAsyncRelationalQueryV2: "sqlite",
  SQLiteAsyncSelect: "sqlite",
};

type Query = DrizzleTypes<DrizzleDatabase>["query"];

/** Defines queries and mutations that a page calls by name. */
export function defineSync<Db extends DrizzleDatabase, U extends User, Context = unknown>(
  options: SyncOptions<Db, U, Context>,
): Sync<DrizzleTypes<Db>, U, Context> {
  return createSync(drizzleOrm(options.db), (query, own) => live(query as Query, own), options);
}

/**
 * Takes `db.select()…`, `findMany()` or `findFirst()`, not awaited, and returns JSON for the
 * page's `useQuery`. For `findFirst`, the page has one row or none.
 */
export async function live<Q extends Query>(
  query: Q,
  given: LiveOptions & While<Query>,
): Promise<LiveQuery<RowOf<Awaited<Q>>>> {
  const builder = query as unknown as Select & Relational;
  const builder1 = query as unknown as drizzle1.Builder;
  const { connection, connection1, relational, sql, params } = compile(query);
  const gate = given?.while === undefined ? undefined : await compileGate(given.while);
  const options = { ...given, gate };
  let posted: Posted;
  try {
    posted = await postFrom(connection, sql, params, options);
  } catch (error) {
    return fallBack(error, [sql, params], options, () => query);
  }
  if (connection1) {
    const selection = relational?.query.selection as drizzle1.Selected[] | undefined;
    const row = selection
      ? drizzle1.relationDecoder(connection1, selection, posted.columns)
      : drizzle1.selectDecoder(connection1, builder1, posted.columns);
    return withMapping(posted, await row);
  }
  // The query's own class, because an application can have several copies of Drizzle.
  const Sql = (relational?.query.sql ?? builder.getSQL()).constructor;
  const context = { connection, noop: Reflect.construct(Sql, [[]]).decoder };
  const row = relational
    ? relationDecoder(context, builder, relational.query.selection, posted.columns)
    : selectDecoder(context, builder, posted.columns);
  return withMapping(posted, await row);
}

function compile(query: Query): Compiled {
  const builder = query as unknown as Select & Relational;
  const dialect = dialectOf(builder);
  const builder1 = query as unknown as drizzle1.Builder;
  const connection1 = builder1.dialect.codecs && drizzle1.connectionOf(builder1, dialect);
  const connection = connection1 ?? connectionOf(builder, dialect);
  const relational = builder.tableConfig ? builder._toSQL() : undefined;
  const { sql, params } = relational?.builtQuery ?? builder.toSQL();
  if (params.some((param) => is(param, "Placeholder") || is(param, "Param"))) {
    throw unsupported("it has a sql.placeholder()", "put the value in the query");
  }
  return { connection, connection1, relational, sql, params };
}

function compileGate(query: Query): Promise<Gate> {
  const { connection, sql, params } = compile(query);
  return gateOf(connection, sql, params, () => query);
}

function dialectOf(builder: Builder): Connection["dialect"] {
  const kinds = Object(builder?.dialect).codecs ? KINDS_1 : KINDS_0;
  const [, dialect] = Object.entries(kinds).find(([kind]) => is(builder, kind)) ?? [];
  // The first release candidates have codecs for Postgres, but keep a query's fields elsewhere.
  const isEarly =
    kinds === KINDS_1 && dialect === "postgres" && !("shapeGenerator" in builder.dialect);
  if (dialect && builder.session && !isEarly) return dialect;
  throw unsupported(
    "it is not a Drizzle query that reads Postgres or SQLite, or its Drizzle 1.0 is older than rc.5",
    "pass db.select()…, findMany() or findFirst(), without prepare(). A query runs too early " +
      "if it is awaited, or returned from an async function",
  );
}

function selectDecoder(
  context: Context,
  select: Select,
  columns: readonly Column[],
): Promise<Decoder> {
  let position = 0;
  const walk = async (fields: Record<string, object>, depth: number): Promise<Decoder> => {
    const object: Record<string, Decoder> = {};
    const tables = new Set<string>();
    let firstColumn: number | undefined;
    for (const [name, field] of Object.entries(fields)) {
      const mapper = mapperOf(field);
      if (!mapper) {
        const nested = Reflect.get(field, Symbol.for("drizzle:Columns")) ?? field;
        if (Object.keys(nested).length > 0) object[name] = await walk(nested, depth + 1);
        continue;
      }
      const table = tableOf(field);
      if (table !== undefined) {
        firstColumn ??= position;
        tables.add(table);
      }
      object[name] = chain(position, await valueDecoder(context, name, mapper, columns[position]));
      position += 1;
    }
    // An object with the columns of one outer-joined table is null if the first of them is.
    const [table = ""] = tables;
    const isNullable = depth === 1 && tables.size === 1 && !select.joinsNotNullableMap[table];
    return isNullable && firstColumn !== undefined ? { object, nullIf: firstColumn } : { object };
  };
  return walk(select.config.fields, 0);
}

/** A related row is a JSON array of its values, which SQLite may have left as text. */
async function relationDecoder(
  context: Context,
  { schema, tableConfig }: Pick<Relational, "schema" | "tableConfig">,
  selection: Selected[],
  columns: readonly Column[] = [],
): Promise<Decoder> {
  const object: Record<string, Decoder> = {};
  for (const [position, item] of selection.entries()) {
    const name = item.tsKey;
    if (item.isJson) {
      const related = { schema, tableConfig: schema[item.relationTableTsKey] as TableConfig };
      const row = await relationDecoder(context, related, item.selection);
      const isOne = is(tableConfig.relations[name], "One");
      object[name] = [position, "tryParse", isOne ? row : { each: row }];
    } else {
      const mapper = mapperOf(item.field) as ValueMapper;
      object[name] = chain(position, await valueDecoder(context, name, mapper, columns[position]));
    }
  }
  return { object };
}
