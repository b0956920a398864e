/**
 * Reads and edits a record inside rows that are not records, such as those of a join.
 *
 * For rows like `{ id: 7, labels: [{ id: 1, text: "bug" }] }`, a snapshot can have the origin
 *
 *     { type: "label", key: [["labels", null, "id"]], columns: [["name", ["labels", null, "text"]]] }
 *
 * where null stands for each element of an array. Changing the `name` of label 1 then changes
 * `text`, and deleting that label removes it from `labels`.
 */

import type { RowList } from "./row-list.js";
import { type Key, type Row, reuse } from "./rows.js";

export type Path = readonly (string | number | null)[];

/** Where each row of a result has the columns of one record. */
export interface Origin {
  readonly type: string;
  readonly key: readonly Path[];
  readonly columns: readonly (readonly [name: string, path: Path])[];
  /** True if the enclosing row or array element remains when the record is deleted. */
  readonly optional: boolean;
}

/** The columns that the rows have of the record `key`. */
export function readRecord(list: RowList, origin: Origin, key: Key): Row | undefined {
  let record: Row | undefined;
  mapMatches(list, origin, key, (match) => {
    record ??= Object.fromEntries(
      origin.columns.map(([name, path]) => [name, read(match, tail(path))]),
    );
    return match;
  });
  return record;
}

/** Changes the record `key` wherever the rows have it. Without `changes`, deletes it. */
export function editRecord(list: RowList, origin: Origin, key: Key, changes?: Row): RowList {
  const edit = (match: unknown) => {
    if (!changes) return origin.optional ? match : undefined;
    return origin.columns
      .filter(([name]) => Object.hasOwn(changes, name))
      .reduce((value, [name, path]) => write(value, tail(path), changes[name]), match);
  };
  return list.withRows(mapMatches(list, origin, key, edit) as Row[]);
}

/** Replaces each row or array element that has the record. Undefined removes an element. */
function mapMatches(
  list: RowList,
  origin: Origin,
  key: Key,
  replace: (match: unknown) => unknown,
): unknown[] {
  const parts = [key].flat().map(String);
  const keyPaths = origin.key.map(tail);
  const visit = (value: unknown, path: Path): unknown => {
    const each = path.indexOf(null);
    if (each < 0) {
      const isMatch = keyPaths.every((part, index) => String(read(value, part)) === parts[index]);
      return isMatch ? replace(value) : value;
    }
    const arrayPath = path.slice(0, each);
    const elements = read(value, arrayPath);
    if (!Array.isArray(elements)) return value;
    const visited = elements.map((element) => visit(element, path.slice(each + 1)));
    const kept = visited.filter((element) => element !== undefined);
    return write(value, arrayPath, kept);
  };
  return list.rows.map((row) => visit(row, origin.key[0] as Path));
}

/** The part of a path inside its innermost array element. */
function tail(path: Path): Path {
  return path.slice(path.lastIndexOf(null) + 1);
}

function read(value: unknown, path: Path): unknown {
  return path.reduce((parent, step) => (parent as Row | undefined)?.[step as string], value);
}

/** Copies the objects along `path`, unless the value there equals `next`. */
function write(value: unknown, [step, ...rest]: Path, next: unknown): unknown {
  if (step === undefined) return reuse(value, next);
  const old = read(value, [step]);
  const member = old === undefined ? old : write(old, rest, next);
  if (member === old) return value;
  return Object.assign(Array.isArray(value) ? [] : {}, value, { [step as string]: member });
}
