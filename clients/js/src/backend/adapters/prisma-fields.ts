/** The fields of Prisma's models: which of them a query selects, and how their values decode. */

import type { Decoder } from "../../store/live/decoder.js";
import type { Row } from "../../store/rows.js";
import { unsupported } from "./post.js";
import { DECIMAL } from "./prisma-decimal.js";
import type { Client, Field, Request } from "./prisma-extensions.js";

/** A query, or one of the relations that it includes. */
export type Selection = Pick<Request, "args" | "model">;

const SCALARS: Record<string, Decoder> = {
  BigInt: "bigint",
  Boolean: "boolean",
  Bytes: "bytes",
  DateTime: "date",
  Decimal: DECIMAL,
  Float: "number",
  Int: "number",
  Json: "parse",
  String: [],
};

export function modelFields(client: Client, model = ""): Field[] {
  return client._runtimeDataModel.models[model]?.fields ?? [];
}

export function isSelected(client: Client, { model = "", args }: Selection, field: Field): boolean {
  const { name, kind } = field;
  if (args?.select) return !!args.select[name];
  if (kind === "object") return !!args?.include?.[name];
  const omitted = client._globalOmit?.[model.replace(/^./, (letter) => letter.toLowerCase())];
  return !(args?.omit?.[name] ?? omitted?.[name]);
}

/** What `parent` selects of the relation `field`. */
export function selectionOf({ args }: Selection, { name, type }: Field): Selection {
  const own = (args?.select ?? args?.include)?.[name];
  return { model: type, args: typeof own === "object" ? (own as Row) : {} };
}

/** `dbType` is that of Postgres, in lower case. */
export function scalarDecoder(client: Client, field: Field, dbType: string | undefined): Decoder {
  const decoder = field.kind === "enum" ? enumDecoder(client, field.type) : SCALARS[field.type];
  const isMoney = dbType === "money" && field.type === "Decimal";
  if (decoder !== undefined && !isMoney && !/^time(tz)?$/.test(dbType ?? "")) return decoder;
  const cause = `a page cannot reproduce "${field.name}" (${dbType ?? field.type})`;
  throw unsupported(cause, "omit the field, or cast it to text in Prisma.sql");
}

/** A block of the schema's text, which alone has lists, native types and an enum's `@map` names. */
export function blockOf(client: Client, keyword: string, name: string): string {
  const declaration = new RegExp(`^\\s*(?:${keyword}) ${name}\\s*{.*?^\\s*}`, "ms");
  return declaration.exec(client._engineConfig.inlineSchema)?.[0] ?? "";
}

function enumDecoder(client: Client, name: string): Decoder {
  const body = blockOf(client, "enum", name);
  const values = [...body.matchAll(/^\s*(\w+)\s+@map\((?:name:\s*)?(".*?")\)/gm)];
  const pairs = values.map(([, value, stored = ""]) => [JSON.parse(stored), value]);
  return pairs.length > 0 ? { lookup: Object.fromEntries(pairs) } : [];
}
