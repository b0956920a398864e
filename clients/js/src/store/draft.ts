/** Optimistic edits: recording them from a `local` function and layering them over synced rows. */

import { isFields } from "../core/frames.js";
import { ofChannel, ofQuery, type Params } from "../core/scope.js";
import { type ChannelRef, nameOf, type QueryRef } from "./refs.js";
import { assign, equal, idOf, type Key, type Row, type Rows } from "./rows.js";

/** A query's result, or a channel's records of one type. */
export interface List {
  readonly scope: string;
  type: string;
  /** The rows that the server sent. Replaced, never modified. */
  synced: Rows;
  /** The sequence number of the last commit that `synced` includes. */
  seq: number;
  /** Only on one-off results: when each column of each row was last updated from elsewhere. */
  readonly versions?: Map<string, number> | undefined;
}

/** New column values, or a function that computes them from the current row. */
export type Changes<R> = Partial<R> | ((row: R) => Partial<R>);

/** What a `local` function can read and change. Updating a missing row does nothing. */
export interface Transaction {
  get<R = Row>(type: string, key: Key): R | undefined;
  /** Changes a record in every list that has it. */
  update<R = Row>(type: string, key: Key, changes: Changes<NoInfer<R>>): void;
  /** Removes a record from every list. */
  delete(type: string, key: Key): void;
  /** Selects the open results of a query whose parameters include `params`. */
  list<R = Row, P = object>(
    query: string | QueryRef<P, R>,
    params?: Partial<NoInfer<P>>,
  ): ListEditor<R>;
  /** Selects the records of one type in the open channels whose parameters include `params`. */
  channel<R = Row>(
    channel: string | ChannelRef<unknown>,
    type: string,
    params?: Params,
  ): ListEditor<R>;
}

/** Edits the selected lists only. */
export interface ListEditor<R> {
  /** Adds or moves a row: to an index, to its place under a comparator, or by default to the end. */
  insert(key: Key, row: R, at?: number | ((a: R, b: R) => number)): void;
  update(key: Key, changes: Changes<R>): void;
  remove(key: Key): void;
}

/** What to show when a row changes on the server while an update to it is pending. */
export type Conflict =
  "server-wins" | { lastWriteWins: string } | ((local: Row, server: Row, base: Row) => Row);

/** Selects lists. One without a `pattern` selects a single list. */
export interface Selector {
  (list: List): boolean;
  pattern?: { type: string | undefined; scope: string | undefined };
}

/** One recorded change. It holds values rather than functions, so applying it twice is harmless. */
export interface Edit {
  readonly selects: Selector;
  readonly key: Key;
  /** The new values; absent in a removal. */
  readonly row?: Row | undefined;
  /** In an update, the row that it was computed from. */
  readonly base?: Row;
  /** In an insertion, the position and the synced rows that the lists had before. */
  readonly insert?: { at: number | ((a: Row, b: Row) => number); known: Rows[] };
}

/** Every list with the edits applied so far. */
export class Draft {
  /** Ordered by position, so that later lists have newer values. */
  readonly lists: Map<List, Rows>;

  constructor(lists: Iterable<List>) {
    const sorted = [...lists].sort((a, b) => a.seq - b.seq);
    this.lists = new Map(sorted.map((list) => [list, list.synced]));
  }

  /** Combines the columns that the selected lists have for `key`. */
  get(selects: Selector, key: Key): Row | undefined {
    const id = idOf(key);
    let record: Row | undefined;
    for (const [list, rows] of this.lists) {
      const row = selects(list) && rows.get(id);
      if (row) record = record ? { ...record, ...row } : row;
    }
    return record;
  }

  /**
   * Applies edits. Those of a write confirmed at `seq` apply only to live lists that are behind it,
   * and the result is false once they make no difference.
   */
  replay(edits: Edit[], conflict?: Conflict, seq?: number): boolean {
    const before = seq === undefined ? undefined : new Map(this.lists);
    for (const edit of edits) {
      const changes = resolve(edit, this.get(edit.selects, edit.key), conflict);
      for (const [list, rows] of this.lists) {
        const isBehind = seq === undefined || (list.seq < seq && !list.versions);
        if (!isBehind || !edit.selects(list)) continue;
        if (!edit.insert && !rows.has(idOf(edit.key))) continue;
        // Only the first edit copies the list.
        const isShared = rows === (before?.get(list) ?? list.synced);
        const copy = isShared ? new Map(rows) : (rows as Map<string, Row>);
        this.lists.set(list, applyEdit(copy, list.synced, edit, changes));
      }
    }
    const differs = ([list, rows]: [List, Rows]) =>
      rows !== this.lists.get(list) && !equal([...rows], [...(this.lists.get(list) ?? [])]);
    return !before || [...before].some(differs);
  }

  /** Runs `local`, applies its edits and returns them. */
  record(local: (tx: Transaction) => void, conflict?: Conflict): Edit[] {
    const edits: Edit[] = [];
    const add = (edit: Edit) => {
      edits.push(edit);
      this.replay([edit], conflict);
    };
    const update = (selects: Selector, key: Key, changes: Changes<Row>) => {
      const base = this.get(selects, key);
      if (base)
        add({ selects, key, base, row: typeof changes === "function" ? changes(base) : changes });
    };
    const editor = (scope: string, type?: string): ListEditor<Row> => {
      const selects = select(type, scope);
      const selected = () => [...this.lists].filter(([list]) => selects(list));
      return {
        insert(key, row, at = Infinity) {
          const known = selected().map(([list]) => list.synced);
          add({ selects, key, row, insert: { at, known } });
        },
        update(key, changes) {
          // Aggregates have different rows under the same key, so each list is computed alone.
          for (const [list] of selected()) update((other) => other === list, key, changes);
        },
        remove: (key) => add({ selects, key }),
      };
    };
    local({
      get: (type, key) => this.get(select(type), key),
      update: (type, key, changes) => update(select(type), key, changes as Changes<Row>),
      delete: (type, key) => add({ selects: select(type), key }),
      list: (query, params) => editor(ofQuery(nameOf(query), params)),
      channel: (channel, type, params) => editor(ofChannel(nameOf(channel), params), type),
    } as Transaction);
    return edits;
  }
}

/** Selects the lists of a record type, those whose scope includes `scope`, or both. */
export function select(type: string | undefined, scope?: string): Selector {
  const selects = (list: List) =>
    (!scope || includes(list.scope, scope)) && (type === undefined || list.type === type);
  selects.pattern = { type, scope };
  return selects;
}

/** True if `scope` has the name and every parameter of `pattern`. */
function includes(scope: string, pattern: string): boolean {
  const parts = scope.split(/[?&]/);
  return pattern.split(/[?&]/).every((part) => parts.includes(part));
}

/** Returns the values that an edit shows over the `server` row. */
function resolve({ row, base }: Edit, server?: Row, conflict?: Conflict): Row | undefined {
  if (!row || !base || !server) return row;
  if (typeof conflict === "object") {
    const column = conflict.lastWriteWins;
    if (!(column in row && column in server)) throw new Error(`missing clock column ${column}`);
    return (server[column] as number) > (row[column] as number) ? {} : row;
  }
  if (typeof conflict !== "function" || equal(base, server) || assign(server, row) === server) {
    return row;
  }
  const merged = conflict({ ...base, ...row }, server, base);
  if (!isFields(merged)) throw new Error("the conflict function must return a row");
  return merged;
}

/** Returns the edited rows. It may modify `rows`. */
function applyEdit(rows: Map<string, Row>, synced: Rows, { key, insert }: Edit, row?: Row): Rows {
  const id = idOf(key);
  const old = rows.get(id);
  if (!row || insert) rows.delete(id);
  if (!row) return rows;
  const next = old ? assign(old, row) : row;
  if (!insert) return rows.set(id, next);

  const { at, known } = insert;
  // If the database generates the key, the real row replaces the placeholder with equal values.
  const values = Object.fromEntries(Object.entries(row).filter(([, value]) => value !== key));
  const isReal = ([other, real]: [string, Row]) =>
    !known.some((earlier) => earlier.has(other)) && assign(real, values) === real;
  if (!old && !known.includes(synced) && [...synced].some(isReal)) return rows;
  if (at === Infinity) return rows.set(id, next);
  const others = [...rows];
  const index = typeof at === "number" ? at : others.findIndex(([, other]) => at(row, other) < 0);
  others.splice(index < 0 ? Infinity : index, 0, [id, next]);
  return new Map(others);
}
