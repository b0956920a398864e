/** Refuses the calls of a model's methods whose result is not just the rows of one statement. */

import { unsupported } from "./post.js";
import { intercept } from "./prisma-capture.js";
import type { Client, Field, Request } from "./prisma-extensions.js";
import { type Selection, selectionOf } from "./prisma-fields.js";
import { relationsOf } from "./prisma-relations.js";

export const USE_SQL = "write it with Prisma.sql or TypedSQL";

const READS = /^(find(Unique|First)(OrThrow)?|findMany|count|aggregate|groupBy)$/;

/** The engine in Rust has no adapter, or panics at a result without the columns' types. */
export function checkEngine({ _engine }: Client): void {
  if (_engine.name === "ClientEngine") return;
  throw unsupported(
    "this Prisma runs its SQL in its Rust engine, where it cannot be captured",
    'generate the client with `engineType = "client"` and give it a driver adapter, or use $queryRaw',
  );
}

export function checkAction(action: string): void {
  if (!READS.test(action)) {
    throw unsupported(
      `${action} is not supported`,
      "pass a method that only reads, such as findMany",
    );
  }
}

/** Refuses what Prisma does in memory, which an empty result would not reveal. */
export async function checkSupported(
  client: Client,
  request: Request,
  fields: readonly Field[],
): Promise<void> {
  const { action, args = {} } = request;
  checkAction(action);
  checkRelations(client, request);
  if (Number(args.take) < 0 && (action === "findMany" || action === "groupBy")) {
    throw unsupported(
      "for a negative `take`, Prisma reverses the rows outside its SQL",
      "reverse `orderBy` instead, and the rows in the page",
    );
  }
  checkComputedFields(client, request);
  if (!action.startsWith("find")) return;
  if (args.cursor && (await dropsRows(client, request, fields, "distinct"))) {
    throw unsupported(
      "with this `orderBy`, Prisma applies `cursor` outside its SQL",
      "order only by required fields, and end with a unique one",
    );
  }
  if (args.distinct && (await dropsRows(client, request, fields))) {
    throw unsupported("Prisma applies `distinct` outside its SQL", `use groupBy, or ${USE_SQL}`);
  }
}

function checkRelations(client: Client, parent: Selection & Pick<Request, "dataPath">): void {
  for (const field of relationsOf(client, parent)) {
    const selection = selectionOf(parent, field);
    const { cursor, distinct, take } = selection.args ?? {};
    if (cursor || distinct || Number(take) < 0 || parent.dataPath?.length) {
      throw unsupported(
        `Prisma finishes the relation \`${field.name}\` outside its SQL`,
        "use `include` or `select`, without `cursor`, `distinct` or a negative `take` inside",
      );
    }
    checkComputedFields(client, { ...selection, action: "findMany" });
    checkRelations(client, selection);
  }
}

function checkComputedFields(
  client: Client,
  { action, model = "", args = {} }: Selection & Pick<Request, "action">,
): void {
  if (action === "count" && typeof args.select !== "object") return;
  // Prisma adds a field to an aggregate if that has what the field needs.
  const members = [args.by ?? Object.keys(args.select ?? {})].flat();
  const computed = Object.entries(client._extensions.getAllComputedFields(model) ?? {});
  for (const [name, { needs }] of computed) {
    const isSelected = args.select ? args.select[name] : !args.omit?.[name];
    if (
      isSelected &&
      (action.startsWith("find") || needs.every((need) => members.includes(need)))
    ) {
      throw unsupported(`an extension computes "${name}"`, "select only stored fields");
    }
  }
}

/**
 * Prisma puts `cursor` and `distinct` into its SQL only for some orders and preview features. To
 * find out, this gives it two rows of nulls for the query without the argument `ignored`. In
 * memory, `cursor` matches neither of them, and `distinct` or `take: 1` keeps only one.
 */
async function dropsRows(
  client: Client,
  request: Request,
  fields: readonly Field[],
  ignored?: string,
): Promise<boolean> {
  const kept = Object.entries(request.args ?? {}).filter(
    ([name]) => name !== "select" && name !== "include" && name !== ignored,
  );
  const args = Object.fromEntries(kept);
  if (request.action !== "findMany" || args.take !== undefined) args.take = 1;
  const columnNames = fields.flatMap(({ name, dbName }) => [name, dbName ?? name]);
  const nulls = columnNames.map(() => null);
  const rows = await intercept(
    () => client._executeRequest({ ...request, action: "findMany", args, transaction: undefined }),
    async () => ({ columnNames, columnTypes: [], rows: [nulls, nulls] }),
  );
  return (rows as unknown[]).length < 2;
}
