/** What a page sees of a live query: its mapped rows, and its state. */

import { TidingsError } from "../../connection/errors.js";
import type { QueryState } from "../observable.js";
import type { Shape } from "../resource.js";
import type { Row } from "../rows.js";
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
    return {
      status: query.stale ? "stale" : "ready",
      rows: query.rows.map(({ row }) => (shape ? shape.decode(row) : row)),
      error: undefined,
      lagging: !!query.lagging,
    };
  } catch (error) {
    return { status: "failed", rows: [], error: error as TidingsError, lagging: false };
  }
}

/** Withholds the errors that a new handle can fix. Their advice is for developers. */
export function whileRenewing<S extends QueryState<unknown>>(state: S): S {
  if (!["handle-expired", "not-permitted"].includes(state.error?.code as string)) return state;
  return { ...state, status: state.status === "stale" ? "stale" : "pending", error: undefined };
}
