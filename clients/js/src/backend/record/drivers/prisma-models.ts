/**
 * Records statements that read at least what one of Prisma's operations reads, for a client whose
 * own SQL is not visible.
 *
 *     team.findFirst({
 *       where: { id: 7, name: { contains: "a" } },
 *       include: { notes: { include: { tags: true } } },
 *     })
 *
 *     select t0.* from teams t0 where t0.id = $1
 *     select t1.* from teams t0 join notes t1 on t0.id = t1.team_id where t0.id = $1
 *     select t0.* from "Tag" t0
 *     select t0.* from "_NoteToTag" t0
 *
 * Leaving out a condition only widens a statement, so it costs refetches, but never a change.
 */

import { type EndWrite, encodeValue, type Script, UncertainValue } from "./hooks.js";
import {
  columnOf,
  declarationOf,
  type Field,
  fieldsOf,
  joinColumns,
  joinTableOf,
  type Schema,
  tableOf,
} from "./prisma-schema.js";

/** An operation in Prisma's JSON protocol. */
export interface Operation {
  modelName?: string;
  action: string;
  query: { arguments?: Record<string, unknown> };
}

/** Some rows of a table. */
interface Rows {
  table: string;
  /** The `FROM` clause, in which that table is the last, with the alias `t` and its depth. */
  from: string;
  depth: number;
  /** The conditions on `t0`, and their values. */
  conditions: string[];
  values: unknown[];
}

const READ = /^(?:find|aggregate|groupBy)/;
/** Prisma passes the values of these types to the database as they are. */
const PLAIN_TYPES = new Set(["Boolean", "Int", "String"]);

/** Passes each statement of an operation to `note`, and returns its result for the main one. */
export function noteOperation(
  { modelName, action, query }: Operation,
  schema: Schema,
  note: (script: Pick<Script, "dialect" | "sql" | "params">) => EndWrite | undefined,
): EndWrite | undefined {
  const add = (text: string, values: () => unknown[]) => {
    // The text for a model has no strings, only quoted names.
    const sql = modelName && schema.dialect === "mysql" ? text.replaceAll('"', "`") : text;
    const params = () => values().map(encode);
    return note({ dialect: schema.dialect, sql, params });
  };
  const args = query.arguments ?? {};
  if (modelName === undefined) {
    return add(String(args.query ?? ""), () => JSON.parse(String(args.parameters ?? "[]")));
  }
  const isRead = READ.test(action);
  const all = allRows(tableOf(modelName, schema));
  // The row of a cursor need not match the filter.
  const root = args.cursor ? all : filterRows(all, args.where, modelName, schema);
  // A nested write can read rows that are not related yet.
  const related = relatedRows(query, modelName, isRead ? root : all, schema);
  for (const { from, depth, conditions, values } of [root, ...related]) {
    const where = conditions.length > 0 ? ` where ${conditions.join(" and ")}` : "";
    add(`select t${depth}.* from ${from}${where}`, () => values);
  }
  if (isRead) return undefined;
  // Whether a relation was written is unknown, so no change of its table counts as the request's.
  for (const { table } of related) add(`delete from ${table} where false`, () => [])?.([0]);
  return add(writeOf(action, args.data ?? args.update, modelName, schema), () => []);
}

/** The number of rows that a write with this result has affected. */
export function rowsOf({ action }: Operation, result: unknown): unknown {
  if (action.endsWith("AndReturn")) return Object(result).length;
  if (action.endsWith("Many")) return Object(result).count;
  return action === "executeRaw" ? result : 1;
}

/** Returns a statement with the table and the columns that an operation writes. */
function writeOf(action: string, data: unknown, modelName: string, schema: Schema): string {
  const table = tableOf(modelName, schema);
  const row = schema.dialect === "mysql" ? "values ()" : "default values";
  if (action.startsWith("create")) return `insert into ${table} ${row}`;
  if (action.startsWith("delete")) return `delete from ${table}`;
  const fields = fieldsOf(modelName, schema).filter((field) => field.kind !== "object");
  const assigned = fields.filter(
    (field) => field.name in Object(data) || declarationOf(modelName, field, schema).isUpdatedAt,
  );
  // An update that only connects a relation sets its foreign key.
  const columns = (assigned.length > 0 ? assigned : fields).map(columnOf);
  return `update ${table} set ${columns.map((column) => `${column} = null`)}`;
}

function allRows(table: string): Rows {
  return { table, from: `${table} t0`, depth: 0, conditions: [], values: [] };
}

/** Applies the equalities and lists that every row of `where` satisfies. */
function filterRows(all: Rows, where: unknown, modelName: string, schema: Schema): Rows {
  const conditions: string[] = [];
  const values: unknown[] = [];
  const placeholder = (value: unknown) => {
    values.push(value);
    return schema.dialect === "postgres" ? `$${values.length}` : "?";
  };
  for (const [field, filter] of requiredFilters(where, fieldsOf(modelName, schema))) {
    const list = PLAIN_TYPES.has(field.type) ? allowedValues(filter).map(placeholder) : [];
    if (list.length === 0) continue;
    conditions.push(`t0.${columnOf(field)} ${list.length === 1 ? `= ${list}` : `in (${list})`}`);
  }
  return { ...all, conditions, values };
}

function requiredFilters(where: unknown, fields: Field[]): [Field, unknown][] {
  if (typeof where !== "object" || where === null) return [];
  return Object.entries(where).flatMap(([key, filter]): [Field, unknown][] => {
    const field = fields.find(({ name }) => name === key);
    if (field) return [[field, filter]];
    // The other keys are `AND`, its indexes, and the names of compound keys.
    return key === "OR" || key === "NOT" ? [] : requiredFilters(filter, fields);
  });
}

/** Empty if the filter can match other values, as with `mode: "insensitive"`. */
function allowedValues(filter: unknown): unknown[] {
  if (isPlain(filter)) return [filter];
  const { equals, in: list, mode } = Object(filter);
  if (mode !== undefined) return [];
  if (isPlain(equals)) return [equals];
  return Array.isArray(list) && list.every(isPlain) ? list : [];
}

function isPlain(value: unknown): value is string | number | boolean {
  return typeof value === "string" || typeof value === "boolean" || Number.isSafeInteger(value);
}

/** The rows of each relation that a key in `value` names, at any depth. */
function relatedRows(value: unknown, modelName: string, parent: Rows, schema: Schema): Rows[] {
  if (typeof value !== "object" || value === null) return [];
  const relations = fieldsOf(modelName, schema).filter((field) => field.kind === "object");
  const found: Rows[] = [];
  for (const [key, inner] of Object.entries(value)) {
    const isAll = key === "_count" && countsEveryRelation(inner);
    for (const relation of relations.filter((field) => isAll || field.name === key)) {
      const rows = Object(inner).arguments?.cursor
        ? allRows(tableOf(relation.type, schema))
        : joinRows(parent, modelName, relation, schema);
      const joinTable = joinTableOf(modelName, relation, schema);
      found.push(rows, ...relatedRows(inner, relation.type, rows, schema));
      if (joinTable) found.push(allRows(joinTable));
    }
    // A relation can have the name of one of Prisma's own keys, such as `selection` or `data`.
    found.push(...relatedRows(inner, modelName, parent, schema));
  }
  return found;
}

function joinRows(parent: Rows, modelName: string, relation: Field, schema: Schema): Rows {
  const table = tableOf(relation.type, schema);
  const columns = parent.conditions.length > 0 && joinColumns(modelName, relation, schema);
  if (!columns) return allRows(table);
  const depth = parent.depth + 1;
  const on = columns.map(([own, other]) => `t${parent.depth}.${own} = t${depth}.${other}`);
  const from = `${parent.from} join ${table} t${depth} on ${on.join(" and ")}`;
  return { ...parent, table, from, depth };
}

/** True for `_count: true` and `_count: {}`, which name nothing. */
function countsEveryRelation(count: unknown): boolean {
  const { selection } = Object(count);
  if (!selection) return count === true;
  return Object.keys(selection).every((key) => key.startsWith("$"));
}

function encode(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(encode)}]`;
  if (value !== null && !isPlain(value)) throw new UncertainValue();
  return encodeValue(value);
}
