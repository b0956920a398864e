/**
 * Posts a statement so that it means what it would mean on the application's own connection.
 * The connection's settings are read for every call: an application may change them per tenant.
 */

import type { Decoder } from "../../store/live/decoder.js";
import { MAPPING_VERSION } from "../../store/live/mapping.js";
import type { LiveQuery } from "../../store/live/query.js";
import { isPlain, type Row } from "../../store/rows.js";
import {
  type Inspection,
  inspectPostgres,
  inspectSqlite,
  learnSettings,
} from "./connection-state.js";
import { mapOrigins } from "./origins.js";
import { encodeParam, encodeSqliteValue } from "./params.js";
import {
  type Column,
  type Gate,
  type GatedOptions,
  ofUpdates,
  type Posted,
  post,
  refusal,
} from "./post.js";

export interface Connection {
  readonly dialect: "postgres" | "sqlite";
  /** The same object for connections whose drivers decode alike. */
  readonly driver: object;
  /** Returns rows as the driver decodes them. */
  run(sql: string, params?: readonly unknown[]): Promise<Row[]>;
}

export async function postFrom(
  connection: Connection,
  sql: string,
  params: readonly unknown[],
  options: GatedOptions,
): Promise<Posted> {
  const isSqlite = connection.dialect === "sqlite";
  const encoded = await encodeParams(connection, params);
  const run = (text: string): Promise<Row[]> => connection.run(text);
  for (;;) {
    const inspection = await (isSqlite ? inspectSqlite(run, sql) : inspectPostgres(run));
    let posted: Posted;
    try {
      posted = await post(sql, encoded, { ...options, connection: inspection.state });
    } catch (error) {
      if (learnSettings(error, inspection.state)) continue;
      throw explain(error, inspection);
    }
    checkDatabaseName(posted, inspection);
    checkTimeZone(posted, inspection);
    return posted;
  }
}

/** `read` has the ORM run the statement. */
export async function gateOf(
  connection: Connection,
  sql: string,
  params: readonly unknown[],
  read: () => PromiseLike<unknown>,
): Promise<Gate> {
  const hasRow = async () => [(await read()) ?? []].flat().length > 0;
  return { sql, params: await encodeParams(connection, params), hasRow };
}

function encodeParams(connection: Connection, params: readonly unknown[]): Promise<string[]> {
  return (connection.dialect === "sqlite" ? sqliteParams : postgresParams)(connection, params);
}

/** The server's refusals of a connection whose state it cannot reproduce. */
const UNREPRODUCIBLE =
  /the statement uses the local time|of the search path has operators|cannot reproduce the connection/;

function explain(error: unknown, { database }: Inspection): unknown {
  if (error instanceof Error && UNREPRODUCIBLE.test(error.message)) return ofUpdates(error);
  const [, cause, fix = ""] = /(the connection is not to .*?); (.*)/.exec(String(error)) ?? [];
  if (!cause) return error;
  if (!cause.includes(`\`${database}\``)) {
    return refusal(`it is for the database "${database}", but ${cause}`, fix);
  }
  const copy = "it is for another database than Tidings reads, although both are named";
  return ofUpdates(refusal(`${copy} "${database}"`, fix));
}

function checkDatabaseName(posted: Posted, { database }: Inspection): void {
  if (posted.database !== database) {
    throw refusal(
      `it is for the database "${database}", but Tidings reads "${posted.database}"`,
      "pass the url of a server whose `database.url` names that database",
    );
  }
}

function checkTimeZone(posted: Posted, { timeZone }: Inspection): void {
  if (posted.timeZone && timeZone && zoneName(posted.timeZone) !== zoneName(timeZone)) {
    throw refusal(
      `its connection is in the time zone ${timeZone}, but Tidings in ${posted.timeZone}`,
      `set database.time_zone = "${timeZone}"`,
    );
  }
}

export function withMapping({ live }: Posted, row: Decoder): LiveQuery<never> {
  const { origins: _, ...rest } = live;
  return { ...rest, mapping: { version: MAPPING_VERSION, row, origins: mapOrigins(live, row) } };
}

/** Runs `decoders` in order. It omits those that do nothing, to keep a mapping small. */
export function chain(...decoders: Decoder[]): Decoder {
  const steps = decoders.flat();
  return steps.length === 1 ? (steps[0] as Decoder) : steps;
}

/**
 * The names that a driver gives to `columns`. The server renames a second `id` to `id_2`, whereas
 * a driver lets it replace the first. Only the database knows if `id_2` is a column's own name.
 */
export async function driverNames(
  connection: Connection,
  sql: string,
  params: readonly unknown[],
  columns: readonly Column[],
): Promise<string[]> {
  const names = columns.map(({ name }) => name);
  const stemOf = (name: string) => name.replace(/_\d+$/, "");
  const mayBeRenamed = (name: string) => stemOf(name) !== name && names.includes(stemOf(name));
  if (!names.some(mayBeRenamed)) return names;
  const nulls = `select q.* from (select 1) as one left join (${withoutRows(sql)}) as q on true`;
  const [row = {}] = await connection.run(nulls, params);
  return names.map((name) => (mayBeRenamed(name) && !(name in row) ? stemOf(name) : name));
}

export function withoutRows(sql: string): string {
  return `select * from (${sql.trimEnd().replace(/;$/, "")}\n) as q where false`;
}

/** Drivers differ in how they bind numbers, booleans and dates, so SQLite reports what it got. */
async function sqliteParams(connection: Connection, params: readonly unknown[]): Promise<string[]> {
  if (params.length === 0) return [];
  const sql = `select typeof(column1) as type,
    iif(typeof(column1) in ('text', 'blob'), hex(column1), quote(column1)) as printed
    from (values ${params.map(() => "(?)")})`;
  const rows = await connection.run(sql, params);
  return rows.map(({ type, printed }) => encodeSqliteValue(String(type), String(printed)));
}

/** The driver prints dates, because node-postgres does so in the zone of the process. */
async function postgresParams(
  connection: Connection,
  params: readonly unknown[],
): Promise<string[]> {
  const needsDriver = (value: unknown): boolean =>
    value instanceof Date || "toPostgres" in Object(value) || isTypedParam(value);
  const leavesOf = (value: unknown): unknown[] =>
    Array.isArray(value) ? value.flatMap(leavesOf) : [value];
  const values = leavesOf(params).filter(needsDriver);
  // One statement prints them all, since a list can have thousands.
  const list = values.map((_, index) => `($${index + 1}::text)`);
  const sql = `select column1 as printed from (values ${list}) as list`;
  const rows = (values.length > 0 ? await connection.run(sql, values) : []).values();
  const encode = (value: unknown): string =>
    Array.isArray(value)
      ? `[${value.map(encode)}]`
      : encodeParam(needsDriver(value) ? rows.next().value?.printed : value);
  return params.map(encode);
}

/** True for the result of `sql.json()` or `sql.typed()` of Postgres.js. */
function isTypedParam(value: unknown): boolean {
  return !isPlain(value) && "value" in Object(value) && typeof Object(value).type === "number";
}

function zoneName(zone: string): string {
  return zone.toLowerCase().replace(/^(etc\/)?(utc|uct|gmt|universal|zulu)$/, "utc");
}
