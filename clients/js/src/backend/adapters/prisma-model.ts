/**
 * Makes a call of a model's method live. Prisma's statement goes to Tidings, and Prisma gets the
 * rows that Tidings has read. Its result must then equal what the mapping makes of those rows.
 */

import type { Decoder } from "../../store/live/decoder.js";
import { decode, rowsOf } from "../../store/live/mapping.js";
import type { LiveQuery } from "../../store/live/query.js";
import { type Connection, chain, gateOf, postFrom, withMapping } from "./connection.js";
import { isSame } from "./driver.js";
import { canFallBack, fallBack } from "./fallback.js";
import {
  type Column,
  type Gate,
  type LiveOptions,
  type Posted,
  refusal,
  unsupported,
} from "./post.js";
import { type DriverQuery, type DriverResult, type Execute, intercept } from "./prisma-capture.js";
import { checkAction, checkEngine, checkSupported, USE_SQL } from "./prisma-checks.js";
import { withoutDecimals } from "./prisma-decimal.js";
import {
  BrokenSeal,
  type Client,
  type ExtensionOptions,
  type Field,
  type Request,
  runSealed,
} from "./prisma-extensions.js";
import { isSelected, modelFields, scalarDecoder } from "./prisma-fields.js";
import { checkJoined, jsonDecoder } from "./prisma-relations.js";

export interface ModelQuery extends PromiseLike<unknown> {
  spec: { action: string; model: string };
}

/** The names of Prisma's columns, as in `_sum$votes` and `_aggr_count_issues`. */
const AGGREGATE = /^(_avg|_count|_max|_min|_sum)[$.](.+)$/;
const RELATION_COUNT = /^_aggr_count_(.+)$/;
/** An item of a select list, such as `"public"."Issue"."id"`, with the column's name. */
const PLAIN_COLUMN = /^(?:["`][^"`]+["`]\.)+["`]([^"`]+)["`](?:::text)?(?: AS ["`][^"`]+["`])?$/;

/** What a column of the statement holds. */
interface Output {
  /**
   * Its place in a row of the result. A count is the row itself, and has an empty path.
   * Undefined if the result omits it.
   */
  readonly path: readonly string[] | undefined;
  readonly field: Field;
}

export async function liveModel(
  db: Client,
  dialect: Connection["dialect"],
  query: ModelQuery,
  options: LiveOptions & ExtensionOptions,
): Promise<LiveQuery<never>> {
  checkAction(query.spec.action);
  checkEngine(db);
  const fields = modelFields(db, query.spec.model);
  let executed: { client: Client; request: Request } | undefined;
  const run = () =>
    runSealed(db, query, options, async (client, request) => {
      await checkSupported(client, request, fields);
      executed = { client, request };
      return client._executeRequest(request);
    });
  let live: LiveQuery<never> | undefined;
  let withOwnRows: ((rows: unknown) => Promise<LiveQuery<never>>) | undefined;
  const result = await intercept(run, async (statement, execute) => {
    if (!executed) throw otherStatementRefusal();
    const { client, request } = executed;
    checkJoined(client, request, statement.sql);
    const params = dialect === "sqlite" ? statement.args : postgresArgs(statement);
    const connection = connectionOf(dialect, statement, execute);
    const sql = withoutHiddenKey(client, request, fields, statement.sql);
    let posted: Posted;
    try {
      posted = await postFrom(connection, sql, params, options);
    } catch (error) {
      if (!canFallBack(error, options)) throw error;
      // A Prisma query runs only once, so this run must read the rows.
      withOwnRows = (rows) => fallBack(error, [statement.sql, params], options, async () => rows);
      return execute(statement);
    }
    const outputs = posted.columns.map(({ name }) => outputOf(client, request, fields, name));
    checkHiddenColumns(outputs);
    live = withMapping(posted, rowDecoder(client, request, outputs, posted.columns));
    return driverResult(posted, outputs);
  });
  const rows = withoutDecimals(result, dialect);
  if (withOwnRows) return withOwnRows(rows);
  if (live && isSame([rows ?? []].flat(), rowsOf(live))) return live;
  throw unsupported("Prisma or an extension changes its rows after reading them", USE_SQL);
}

/** A Prisma query runs only once, and shows its SQL only then. So this also reads its rows. */
export async function modelGate(
  db: Client,
  dialect: Connection["dialect"],
  query: ModelQuery,
  options: ExtensionOptions,
): Promise<Gate> {
  const { action, model } = query.spec;
  if (!/^find(First|Many|Unique)$/.test(action)) {
    throw refusal(`\`while\` cannot be ${action}()`, "pass findFirst(), whose row grants access");
  }
  checkEngine(db);
  const fields = modelFields(db, model);
  let isRunning = false;
  const run = () =>
    runSealed(db, query, options, async (client, request) => {
      await checkSupported(client, request, fields);
      isRunning = true;
      return client._executeRequest(request);
    });
  let gate: Gate | undefined;
  const rows: unknown = await intercept(run, async (statement, execute) => {
    if (!isRunning) throw otherStatementRefusal();
    const params = dialect === "sqlite" ? statement.args : postgresArgs(statement);
    const connection = connectionOf(dialect, statement, execute);
    gate = await gateOf(connection, statement.sql, params, async () => rows);
    return execute(statement);
  }).catch((error) => {
    throw error instanceof BrokenSeal
      ? refusal("an extension reads the rows of `while`", USE_SQL)
      : error;
  });
  return gate as Gate;
}

function otherStatementRefusal(): Error {
  return unsupported(
    "its first statement is not that of `db`'s query",
    "pass the client that runs it as `db`, without extensions that run other queries",
  );
}

/**
 * Prisma also reads the primary key if the query leaves it out, and the page receives all columns.
 * Without that column, the server identifies each row by a keyed digest.
 */
function withoutHiddenKey(client: Client, request: Request, fields: Field[], sql: string): string {
  const { action, args } = request;
  const [, list, rest] = /^SELECT (.*?)( FROM .*)$/s.exec(sql) ?? [];
  // For `cursor` and `distinct`, Prisma can need the fields that it adds.
  if (!list || !action.startsWith("find") || args?.cursor || args?.distinct) return sql;
  const isShown = (item: string) => {
    const [, column] = PLAIN_COLUMN.exec(item) ?? [];
    const field = fields.find(({ name, dbName }) => (dbName ?? name) === column);
    return !field || isSelected(client, request, field);
  };
  return `SELECT ${list.split(", ").filter(isShown).join(", ")}${rest}`;
}

/** Refuses any other column that Prisma adds to its SQL. */
function checkHiddenColumns(outputs: Output[]): void {
  const hidden = outputs.find(({ path }) => !path)?.field.name;
  if (hidden) {
    throw unsupported(`Prisma also reads \`${hidden}\`, which the page would receive`, "select it");
  }
}

function outputOf(client: Client, request: Request, fields: Field[], column: string): Output {
  const { action, args = {} } = request;
  const count = { name: column, kind: "scalar", type: "Int" };
  const [, relation] = RELATION_COUNT.exec(column) ?? [];
  if (relation) return { path: ["_count", relation], field: count };
  // With the preview feature `relationJoins`, the counts are JSON, and columns have fields' names.
  if (column === "_count") return { path: [column], field: { ...count, type: "Json" } };
  const [, group, stored = column] = (!action.startsWith("find") && AGGREGATE.exec(column)) || [];
  const field =
    stored === "_all"
      ? { ...count, name: stored }
      : (fields.find(({ dbName }) => dbName === stored) ??
        fields.find(({ name }) => name === stored));
  if (!field) throw unsupported(`"${column}" is not a field of the model`, USE_SQL);
  const { name } = field;
  if (!group) {
    const isShown = action === "groupBy" || isSelected(client, request, field);
    return { path: isShown ? [name] : undefined, field };
  }
  if (action === "count")
    return { path: typeof args.select === "object" ? [name] : [], field: count };
  const path = args[group] === true ? [group] : [group, name];
  if (group === "_count") return { path, field: count };
  const isFloat = group === "_avg" && field.type !== "Decimal";
  return { path, field: isFloat ? { ...field, type: "Float" } : field };
}

function rowDecoder(
  client: Client,
  request: Request,
  outputs: Output[],
  columns: readonly Column[],
): Decoder {
  const object: Record<string, Decoder> = {};
  for (const [position, { path, field }] of outputs.entries()) {
    if (!path) continue;
    const column = columns[position] as Column;
    const value = chain(position, fieldDecoder(client, request, field, column));
    // Prisma returns a list that is NULL as an empty one.
    const decoder: Decoder = column.type === "array" ? { first: [value, { tuple: [] }] } : value;
    const [name, member] = path;
    if (name === undefined) return decoder;
    const siblings = Object(object[name]).object;
    object[name] = member ? { object: { ...siblings, [member]: decoder } } : decoder;
  }
  return { object };
}

function fieldDecoder(client: Client, request: Request, field: Field, column: Column): Decoder {
  if (field.kind === "object") return jsonDecoder(client, request, field);
  if (column.type === "json" || column.db_type?.startsWith("json")) return [];
  const decoder = scalarDecoder(client, field, column.db_type);
  return column.type === "array" ? { each: decoder } : decoder;
}

function connectionOf(
  dialect: Connection["dialect"],
  { argTypes }: DriverQuery,
  execute: Execute,
): Connection {
  return {
    dialect,
    driver: execute,
    async run(sql, params = []) {
      const { columnNames, rows } = await execute({ sql, args: [...params], argTypes });
      return rows.map((row) => Object.fromEntries(columnNames.map((name, at) => [name, row[at]])));
    },
  };
}

function postgresArgs({ args, argTypes }: DriverQuery): unknown[] {
  return args.map((arg, position) => postgresArg(arg, argTypes[position]?.scalarType));
}

/** Prisma sends a time in UTC, without its zone. */
export function postgresArg(arg: unknown, type?: string): unknown {
  if (Array.isArray(arg)) return arg.map((element) => postgresArg(element, type));
  if (arg instanceof Date) return arg.toISOString().replace(/T(.*)Z/, " $1");
  if (typeof arg !== "string") return arg;
  if (type === "datetime") return postgresArg(new Date(arg));
  return type === "bytes" ? Uint8Array.from(atob(arg), (byte) => byte.charCodeAt(0)) : arg;
}

/** The server's rows as a driver adapter returns them. Prisma takes the types from its model. */
function driverResult({ live, columns }: Posted, outputs: Output[]): DriverResult {
  const tuple = columns.map((column, position): Decoder => {
    const isJson = column.type === "json" || column.db_type?.startsWith("json");
    if (isJson) return [position, column.type === "array" ? { each: "stringify" } : "stringify"];
    return outputs[position]?.field.type === "Bytes" ? [position, { leaves: "bytes" }] : position;
  });
  const columnNames = columns.map(({ name }) => name);
  const values = live.rows.map(({ row }) => columnNames.map((name) => row[name]));
  return { columnNames, columnTypes: [], rows: decode({ each: { tuple } }, values) as unknown[][] };
}
