/**
 * Makes `findMany` and `findFirst` live. Prisma's statement goes to Tidings, and Prisma gets the
 * rows that Tidings has read. Its result must then equal what the mapping makes of those rows.
 */

import { type Decoder, decode, rowsOf } from "../live/mapping.js";
import type { LiveQuery } from "../live/query.js";
import { type Connection, chain, postFrom, withMapping } from "./connection.js";
import { isSame } from "./driver.js";
import { canFallBack, fallBack } from "./fallback.js";
import { type Column, type LiveOptions, type Posted, refusal } from "./post.js";
import { type DriverQuery, type DriverResult, type Execute, intercept } from "./prisma-capture.js";
import {
  type Client,
  type ExtensionOptions,
  type Field,
  type Request,
  runSealed,
} from "./prisma-extensions.js";

export interface ModelQuery extends PromiseLike<unknown> {
  spec: { action: string; model: string };
}

const SCALARS: Record<string, Decoder> = {
  BigInt: "bigint",
  Boolean: "boolean",
  Bytes: "bytes",
  DateTime: "date",
  Float: "number",
  Int: "number",
  Json: "parse",
  String: [],
};

const USE_SQL = "write it with Prisma.sql or TypedSQL";

export async function liveModel(
  db: Client,
  dialect: Connection["dialect"],
  query: ModelQuery,
  options: LiveOptions & ExtensionOptions,
): Promise<LiveQuery<never>> {
  checkAction(query.spec.action);
  const fields = db._runtimeDataModel.models[query.spec.model]?.fields ?? [];
  let executed: { client: Client; request: Request } | undefined;
  const run = () =>
    runSealed(db, query, options, (client, request) => {
      checkSupported(client, request, fields);
      executed = { client, request };
    });
  let live: LiveQuery<never> | undefined;
  let withOwnRows: ((rows: unknown) => Promise<LiveQuery<never>>) | undefined;
  const result = await intercept(run, async (statement, execute) => {
    if (!executed) {
      throw refusal(
        "its first statement is not that of `db`'s query",
        "pass the client that runs it as `db`, without extensions that run other queries",
      );
    }
    const { client, request } = executed;
    const params = dialect === "sqlite" ? statement.args : postgresArgs(statement);
    const connection = connectionOf(dialect, statement, execute);
    let posted: Posted;
    try {
      posted = await postFrom(connection, statement.sql, params, options);
    } catch (error) {
      if (!canFallBack(error, options)) throw error;
      // A Prisma query runs only once, so this run must read the rows.
      withOwnRows = (rows) => fallBack(error, [statement.sql, params], options, async () => rows);
      return execute(statement);
    }
    const object: Record<string, Decoder> = {};
    const types = posted.columns.map((column, position) => {
      const field = fields.find(({ name, dbName }) => (dbName ?? name) === column.name);
      if (!field) throw refusal(`"${column.name}" is not a field of the model`, USE_SQL);
      if (isSelected(client, request, field)) {
        const value = chain(position, fieldDecoder(client, field, column));
        // Prisma returns a list that is NULL as an empty one.
        object[field.name] = column.type === "array" ? { first: [value, { tuple: [] }] } : value;
      }
      return field.type;
    });
    live = withMapping(posted, { object });
    return driverResult(posted, types);
  });
  if (withOwnRows) return withOwnRows(result);
  if (live && isSame([result ?? []].flat(), rowsOf(live))) return live;
  throw refusal("Prisma or an extension changes its rows after reading them", USE_SQL);
}

function checkAction(action: string): void {
  if (action !== "findMany" && action !== "findFirst") {
    throw refusal(`${action} is not supported`, `use findMany or findFirst, or ${USE_SQL}`);
  }
}

/** Refuses what Prisma does in memory, which an empty result would not reveal. */
function checkSupported(client: Client, request: Request, fields: Field[]): void {
  const { action, model = "", args = {} } = request;
  checkAction(action);
  const option = ["include", "distinct", "cursor"].find((name) => args[name]);
  const relation = fields.find(({ name, kind }) => kind === "object" && args.select?.[name]);
  const cause = option ?? relation?.name ?? (Number(args.take) < 0 && "take");
  if (cause) throw refusal(`Prisma applies \`${cause}\` outside its SQL`, USE_SQL);
  const computed = Object.keys(client._extensions.getAllComputedFields(model) ?? {});
  const used = computed.find((name) => (args.select ? args.select[name] : !args.omit?.[name]));
  if (used) throw refusal(`an extension computes "${used}"`, "select only stored fields");
}

/** Prisma also reads the primary key if the query leaves it out. */
function isSelected(client: Client, { model = "", args }: Request, { name }: Field): boolean {
  if (args?.select) return args.select[name] === true;
  const omitted = client._globalOmit?.[model.replace(/^./, (letter) => letter.toLowerCase())];
  return !(args?.omit?.[name] ?? omitted?.[name]);
}

function fieldDecoder(client: Client, field: Field, column: Column): Decoder {
  if (column.type === "json" || column.db_type?.startsWith("json")) return [];
  const decoder = field.kind === "enum" ? enumDecoder(client, field.type) : SCALARS[field.type];
  if (decoder === undefined || /^time(tz)?$/.test(column.db_type ?? "")) {
    const cause = `a page cannot reproduce "${field.name}" (${column.db_type ?? field.type})`;
    throw refusal(cause, "omit the field, or cast it to text in Prisma.sql");
  }
  return column.type === "array" ? { each: decoder } : decoder;
}

/** Only the schema's text has the `@map` names of an enum's values. */
function enumDecoder(client: Client, name: string): Decoder {
  const declaration = new RegExp(`^\\s*enum ${name}\\s*{.*?^\\s*}`, "ms");
  const [body = ""] = declaration.exec(client._engineConfig.inlineSchema) ?? [];
  const values = [...body.matchAll(/^\s*(\w+)\s+@map\((?:name:\s*)?(".*?")\)/gm)];
  const pairs = values.map(([, value, stored = ""]) => [JSON.parse(stored), value]);
  return pairs.length > 0 ? { lookup: Object.fromEntries(pairs) } : [];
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
function driverResult({ live, columns }: Posted, types: string[]): DriverResult {
  const tuple = columns.map((column, position): Decoder => {
    const isJson = column.type === "json" || column.db_type?.startsWith("json");
    if (isJson) return [position, column.type === "array" ? { each: "stringify" } : "stringify"];
    return types[position] === "Bytes" ? [position, { leaves: "bytes" }] : position;
  });
  const columnNames = columns.map(({ name }) => name);
  const values = live.rows.map(({ row }) => columnNames.map((name) => row[name]));
  return { columnNames, columnTypes: [], rows: decode({ each: { tuple } }, values) as unknown[][] };
}
