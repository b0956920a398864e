/**
 * Makes a Drizzle query live. Import this only in a backend.
 *
 * Drizzle has no public interface to a query's selection, so this reads the members below. The
 * mappings correspond to its functions `mapResultRow` and `mapRelationalRow`.
 */

import type { Decoder } from "../live/mapping.js";
import type { LiveQuery } from "../live/query.js";
import type { Row } from "../store/rows.js";
import { type Connection, chain, postFrom, withMapping } from "./connection.js";
import { type Context, type ValueMapper, valueDecoder } from "./drizzle-values.js";
import { fallBack } from "./fallback.js";
import { type Column, type LiveOptions, type Posted, refusal } from "./post.js";

export type { LiveOptions, LiveQuery };

interface Statement {
  sql: string;
  params: unknown[];
}

interface Builder {
  dialect: object;
  session?: {
    prepareQuery(
      query: Statement,
      fields?: undefined,
      method?: string,
    ): { all(): Row[] | Promise<Row[]> };
  };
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

type RowOf<Result> = Result extends readonly (infer R)[] ? R : NonNullable<Result>;

/**
 * Takes `db.select()…`, `findMany()` or `findFirst()`, not awaited, and returns JSON for the
 * page's `useQuery`. For `findFirst`, the page has one row or none.
 */
export async function live<Q extends PromiseLike<unknown> & { toSQL(): unknown }>(
  query: Q,
  options: LiveOptions,
): Promise<LiveQuery<RowOf<Awaited<Q>>>> {
  const builder = query as unknown as Select & Relational;
  const connection = connectionOf(builder);
  const relational = builder.tableConfig ? builder._toSQL() : undefined;
  const { sql, params } = relational?.builtQuery ?? builder.toSQL();
  if (params.some((param) => is(param, "Placeholder") || is(param, "Param"))) {
    throw refusal("it has a sql.placeholder()", "put the value in the query");
  }
  let posted: Posted;
  try {
    posted = await postFrom(connection, sql, params, options);
  } catch (error) {
    return fallBack(error, [sql, params], options, () => query);
  }
  // The query's own class, because an application can have several copies of Drizzle.
  const Sql = (relational?.query.sql ?? builder.getSQL()).constructor;
  const context = { connection, noop: Reflect.construct(Sql, [[]]).decoder };
  const row = relational
    ? relationDecoder(context, builder, relational.query.selection, posted.columns)
    : selectDecoder(context, builder, posted.columns);
  return withMapping(posted, await row);
}

function connectionOf(builder: Select & Relational): Connection {
  const isPostgres = is(builder, "PgSelect") || is(builder, "PgRelationalQuery");
  const isSqlite = is(builder, "SQLiteSelect") || is(builder, "SQLiteAsyncRelationalQuery");
  const session = (isPostgres || isSqlite) && builder.session;
  if (!session) {
    throw refusal(
      "it is not a Drizzle 0.x query that reads Postgres or SQLite",
      "pass db.select()…, findMany() or findFirst(), without await or prepare()",
    );
  }
  return {
    dialect: isPostgres ? "postgres" : "sqlite",
    driver: builder.dialect,
    run: async (sql, params = []) =>
      session
        .prepareQuery({ sql, params: [...params] }, undefined, isSqlite ? "all" : undefined)
        .all(),
  };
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
      if (is(field, "Column")) {
        firstColumn ??= position;
        tables.add(Reflect.get(field, "table")[Symbol.for("drizzle:Name")]);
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

/** Undefined for a table or an object of fields. */
function mapperOf(field: object): ValueMapper | undefined {
  if (is(field, "Column")) return field as ValueMapper;
  if (is(field, "SQL")) return Reflect.get(field, "decoder");
  if (is(field, "SQL.Aliased")) return Reflect.get(field, "sql").decoder;
  return is(field, "Subquery") ? Reflect.get(field, "_").sql.decoder : undefined;
}

/** Like `instanceof`, by the name that Drizzle gives to each of its classes. */
function is(value: unknown, kind: string): boolean {
  const prototype = value && Object.getPrototypeOf(value);
  if (!prototype) return false;
  return prototype.constructor?.[Symbol.for("drizzle:entityKind")] === kind || is(prototype, kind);
}
