/**
 * Included relations. With its preview feature `relationJoins`, Prisma has Postgres build them as
 * JSON in the query's own statement:
 *
 *     SELECT "t0"."id", "User_issues"."__prisma_data__" AS "issues" FROM "users" AS "t0"
 *     LEFT JOIN LATERAL (… JSONB_BUILD_OBJECT('id', "t2"."id", 'title', "t2"."title") …)
 */

import type { Decoder } from "../../store/live/decoder.js";
import type { Row } from "../../store/rows.js";
import { chain } from "./connection.js";
import { unsupported } from "./post.js";
import type { Client, Field } from "./prisma-extensions.js";
import {
  blockOf,
  isSelected,
  modelFields,
  type Selection,
  scalarDecoder,
  selectionOf,
} from "./prisma-fields.js";

/** Brackets, and the keys of objects. Prisma's SQL has the application's strings as parameters. */
const JSON_TOKEN = /[()]|'(\w+)', /g;

/** Refuses a statement that lacks a relation, or whose JSON has a field that is not selected. */
export function checkJoined(client: Client, query: Selection, sql: string): void {
  const [relation] = relationsOf(client, query);
  if (!relation) return;
  if (!sql.includes("__prisma_data__")) {
    const setting = 'add previewFeatures = ["relationJoins"] to the generator, and generate again';
    throw unsupported(
      `Prisma reads the relation \`${relation.name}\` with a second statement`,
      client._activeProvider === "sqlite" ? "write the join with Prisma.sql or TypedSQL" : setting,
    );
  }
  const selected = selectedKeys(client, query).slice(1);
  for (const keys of builtKeys(sql)) {
    const extras = selected.map((allowed) => keys.filter((key) => !allowed.includes(key)));
    const [hidden] = extras.sort((a, b) => a.length - b.length)[0] ?? [];
    if (hidden) {
      throw unsupported(
        `Prisma also reads \`${hidden}\`, which the page would receive`,
        "select it",
      );
    }
  }
}

export function relationsOf(client: Client, selection: Selection): Field[] {
  return selectedFields(client, selection).filter(({ kind }) => kind === "object");
}

/** Decodes the JSON of one of the fields that `parent` selects. */
export function jsonDecoder(client: Client, parent: Selection, field: Field): Decoder {
  const block = blockOf(client, "model|view", parent.model ?? "");
  const [, list, attributes = ""] =
    new RegExp(`^\\s*${field.name}\\s+\\w+(\\[])?(.*)`, "m").exec(block) ?? [];
  if (field.kind === "object") {
    const row = rowDecoder(client, selectionOf(parent, field));
    return list ? { each: row } : row;
  }
  const dbType = /@\w+\.(\w+)/.exec(attributes)?.[1]?.toLowerCase();
  const value = field.type === "Json" ? [] : scalarDecoder(client, field, dbType);
  return list ? { each: value } : value;
}

function rowDecoder(client: Client, selection: Selection): Decoder {
  const object: Record<string, Decoder> = {};
  for (const field of selectedFields(client, selection)) {
    const decoder = jsonDecoder(client, selection, field);
    const value = chain({ member: field.name }, decoder);
    // Prisma returns a list that is NULL as an empty one.
    const isList = field.kind !== "object" && "each" in Object(decoder);
    object[field.name] = isList ? { first: [value, { tuple: [] }] } : value;
  }
  if (countOf(selection)) object._count = { member: "_count" };
  return { object };
}

/** The keys of each object that the statement builds. */
function builtKeys(sql: string): string[][] {
  const open: string[][] = [];
  const closed: string[][] = [];
  for (const [token, key] of sql.matchAll(JSON_TOKEN)) {
    if (key) open.at(-1)?.push(key);
    else if (token === "(") open.push([]);
    else closed.push(open.pop() ?? []);
  }
  return closed;
}

/** The keys of each object of the result, starting with the rows of `selection` itself. */
function selectedKeys(client: Client, selection: Selection): string[][] {
  const namesOf = (fields: Field[]) => fields.map(({ name }) => name);
  const relations = modelFields(client, selection.model).filter(({ kind }) => kind === "object");
  return [
    [...namesOf(selectedFields(client, selection)), "_count"],
    countOf(selection) ? namesOf(relations) : [],
    ...relationsOf(client, selection).flatMap((field) =>
      selectedKeys(client, selectionOf(selection, field)),
    ),
  ];
}

function selectedFields(client: Client, selection: Selection): Field[] {
  return modelFields(client, selection.model).filter((field) =>
    isSelected(client, selection, field),
  );
}

function countOf({ args }: Selection): Row | boolean | undefined {
  return (args?.select ?? args?.include)?._count as Row | boolean | undefined;
}
