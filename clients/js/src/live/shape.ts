/** Applies a live query's mapping to its rows, and to the origins that describe those rows. */

import { TidingsError } from "../core/errors.js";
import type { Origin, Path } from "../store/origins.js";
import type { QueryState, Shape } from "../store/queries.js";
import type { Row } from "../store/rows.js";
import { camelCase } from "./conversions.js";
import { type Decoder, mapRow } from "./mapping.js";
import type { LiveQuery } from "./query.js";

/** Each row's mapped forms, so that it keeps its identity across renders and renewals. */
const mappedRows = new WeakMap<Row, Record<string, Row>>();

/** Undefined if the page sees the rows as the server sends them. */
export function shapeOf(query: LiveQuery<unknown>): Shape | undefined {
  if (!query.mapping) return undefined;
  const signature = JSON.stringify(query.mapping);
  return {
    origins: mapOrigins(query, query.mapping.row),
    decode(row) {
      const forms = mappedRows.get(row) ?? {};
      mappedRows.set(row, forms);
      try {
        forms[signature] ??= mapRow(query, row) as Row;
        return forms[signature];
      } catch (cause) {
        if (cause instanceof TidingsError) throw cause;
        throw new TidingsError("bad-answer", `cannot decode a row: ${cause}`, { cause });
      }
    },
  };
}

/** The rows that came with the handle. */
export function firstState(query: LiveQuery<unknown>): QueryState {
  try {
    const shape = shapeOf(query);
    const rows = query.rows.map(({ row }) => (shape ? shape.decode(row) : row));
    return { status: query.stale ? "stale" : "ready", rows, error: undefined };
  } catch (error) {
    return { status: "failed", rows: [], error: error as TidingsError };
  }
}

/**
 * Translates the paths of the server's rows into those of the page's. With the columns `id` and
 * `tags`, the decoder `{ object: { labels: [1, { each: { object: { name: 0 } } }] } }` turns
 * `["tags", null, 0]` into `["labels", null, "name"]`. An edit can name a column as the table does,
 * in camel case, or by that last property.
 */
function mapOrigins({ columns, origins = [] }: LiveQuery<unknown>, row: Decoder): Origin[] {
  const isCamelCase = [row].flat().includes("camelCaseKeys");
  const translate = ([column, ...rest]: Path) =>
    follow(row, [columns.findIndex(({ name }) => name === column), ...rest])?.map((step) =>
      isCamelCase && typeof step === "string" ? camelCase(step) : step,
    );
  return origins
    .map((origin) => ({
      ...origin,
      key: origin.key.map(translate) as Path[],
      columns: origin.columns.flatMap(([name, rawPath]) => {
        const path = translate(rawPath);
        return path
          ? [name, camelCase(name), `${path.at(-1)}`].map((as) => [as, path] as const)
          : [];
      }),
    }))
    .filter(({ key }) => key.every(Boolean));
}

/** Where the decoder puts the input's value at `path`; undefined if it omits that value. */
function follow(decoder: Decoder, path: Path): Path | undefined {
  const [first, ...rest] = path;
  if (typeof decoder === "number") return decoder === first ? rest : undefined;
  if (Array.isArray(decoder)) {
    return decoder.reduce<Path | undefined>((from, step) => from && follow(step, from), path);
  }
  // A conversion keeps a value in its place.
  if (typeof decoder === "string" || first === undefined) return path;
  if ("first" in decoder) return follow(decoder.first[0], path);
  if ("each" in decoder) {
    const found = follow(decoder.each, rest);
    return found && [null, ...found];
  }
  let members: Iterable<[string | number, Decoder]> = [];
  if ("object" in decoder) members = Object.entries(decoder.object);
  if ("tuple" in decoder) members = decoder.tuple.entries();
  for (const [step, member] of members) {
    const found = follow(member, path);
    if (found) return [step, ...found];
  }
  return undefined;
}
