/** Optimistic edits as data, so that other tabs and later page loads need no `local` function. */

import { type Edit, type List, type Local, select } from "../draft.js";
import type { Records, Write } from "../records.js";
import { isPlain, NO_ROWS, type Row, type Rows } from "../rows.js";
import { decodeValue, encodeValue } from "../values.js";
import type { Shapes } from "./shapes.js";
import type { StoredEdit, StoredWrite } from "./storage.js";

/**
 * Converts the edits of the newest write. A comparator becomes the index that it has produced.
 * Edits that cannot be stored are dropped, because they must not stop their write.
 */
export function storeEdits({ edits }: Write, records: Records): StoredEdit[] {
  const stored = edits.map(({ selects, key, row, insert }) => {
    const list = [...records.lists].find(selects);
    const { type, scope } = selects.pattern ?? (list as List);
    const compare = insert?.at;
    let at = compare as number | undefined;
    if (typeof compare === "function") {
      const rows = list ? records.rows(list) : [];
      // The row already precedes the first greater one.
      at = rows.findIndex((other) => compare(row as Row, other) < 0) - 1;
    }
    const members = Object.values(row ?? {}).flat();
    const mapping = scope && members.some(isPlain) ? list?.mapping : undefined;
    return { type, scope, key, row, at: at === Infinity ? -1 : at, mapping };
  });
  try {
    // A row can have values that cannot be cloned, such as the proxies of reactive stores.
    return JSON.parse(JSON.stringify(stored, encodeValue), decodeValue);
  } catch {
    return [];
  }
}

/** The inverse of {@link storeEdits}. `known` are synced rows that predate the write. */
export function restoreEdits(
  { edits, build }: StoredWrite,
  known: Pick<Rows, "has">[],
  shapes: Shapes,
): Edit[] {
  return edits.map((edit) => {
    const { type, scope, key, row, at } = edit;
    const isNamed = select(type, scope);
    // A list that is still being restored must not show an inserted row alone.
    const selects = (list: List) =>
      list.synced !== NO_ROWS && isNamed(list) && shapes.allows(list, edit, build);
    return { selects, key, row, ...(at === undefined ? { base: {} } : { insert: { at, known } }) };
  });
}

/** Runs this deployment's prediction of a stored write, which also waits for the lists' rows. */
export function restoreLocal(predict: Local): Local {
  return (tx, edits) => {
    predict(tx, edits);
    for (const edit of edits) {
      const isNamed = edit.selects;
      const selects = (list: List) => list.synced !== NO_ROWS && isNamed(list);
      if (edit.insert) Object.assign(edit, { selects });
    }
  };
}
