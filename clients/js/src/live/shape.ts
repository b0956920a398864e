/** Applies a live query's mapping to its rows. */

import { TidingsError } from "../core/errors.js";
import type { QueryState, Shape } from "../store/queries.js";
import type { Row } from "../store/rows.js";
import { mapRow } from "./mapping.js";
import type { LiveQuery } from "./query.js";

/** Each row's mapped forms, so that it keeps its identity across renders and renewals. */
const mappedRows = new WeakMap<Row, Record<string, Row>>();

/** Undefined if the page sees the rows as the server sends them. */
export function shapeOf(query: LiveQuery<unknown>): Shape | undefined {
  if (!query.mapping) return undefined;
  const signature = JSON.stringify(query.mapping);
  return {
    origins: query.mapping.origins ?? [],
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
