/** Optimistic edits: recording them from a `local` function and layering them over synced rows. */

import type { Cursor } from "../connection/cursor.js";
import type { Changes, ChangesOf, EntityName, RecordOf } from "../connection/declarations.js";
import { isFields } from "../connection/frames.js";
import { ofChannel, type Params } from "../connection/scope.js";
import type { LiveQuery } from "./live/query.js";
import type { QueryState } from "./observable.js";
import { editRecord, type Origin, readRecord } from "./origins.js";
import { type ChannelRef, nameOf, type QueryRef, scopeOf } from "./refs.js";
import type { RowList } from "./row-list.js";
import { assign, equal, idOf, type Key, type Row, type Rows } from "./rows.js";

/** A query's result, or a channel's records of one type. */
export interface List {
  /** Truthy if its position can stop for longer than a few seconds. */
  lagging?: unknown;
  /** The status of its query. */
  status?: QueryState["status"];
  readonly scope: string;
  type: string;
  /** The rows that the server sent, in the form that the page sees. */
  synced: RowList;
  /** Where those rows contain records, unless they are records themselves. */
  origins?: readonly Origin[] | undefined;
  /** Only on a query of `defineSync`: it differs if a deployment has changed the rows' members. */
  mapping?: string | undefined;
  /** The sequence number of the last commit that `synced` includes. */
  seq: number;
  /** The position of `synced`, unless it has none. Unlike `seq`, it survives a change of history. */
  cursor?: Cursor | undefined;
  /** Only while `synced` is an offline store's copy: when that reached `cursor`. */
  receivedAt?: number | undefined;
  /** Only on one-off results: when each column of each row was last updated from elsewhere. */
  readonly versions?: Map<string, number> | undefined;
  /** Only on one-off results: reads the result again. */
  readonly reload?: (() => void) | undefined;
  /** Only on a backend's live query: the subscription of its current handle. */
  handle?: {
    readonly scope: string;
    requestPosition(): void;
    /** Only if the ORM has read the rows during an outage: has it read them again. */
    readonly reread?: (() => Promise<void> | void) | undefined;
  };
}

/** What a `local` function can read and change. Updating a missing row does nothing. */
export interface Transaction {
  get<R = Row, T extends string = string>(
    type: EntityName<T>,
    key: Key,
  ): RecordOf<T, R> | undefined;
  /** Changes a record in every list that has it, also inside joins and nested rows. */
  update<R = Row, T extends string = string>(
    type: EntityName<T>,
    key: Key,
    changes: NoInfer<ChangesOf<T, R>>,
  ): void;
  /** Removes a record from every list. */
  delete<T extends string>(type: EntityName<T>, key: Key): void;
  /** Selects the open results of a query whose parameters include `params`. */
  list<R = Row, P = object>(
    query: string | QueryRef<P, R> | LiveQuery<R>,
    params?: Partial<NoInfer<P>>,
  ): ListEditor<R>;
  /** Selects the records of one type in the open channels whose parameters include `params`. */
  channel<R = Row, T extends string = string>(
    channel: string | ChannelRef<unknown>,
    type: EntityName<T>,
    params?: Params,
  ): ListEditor<R>;
}

/** Makes its edits through `tx`, which appends them to `edits`. */
export type Local = (tx: Transaction, edits: readonly Edit[]) => void;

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
  /** The row that an update was computed from, or that is removed. */
  readonly base?: Row | undefined;
  /** In an insertion, the position and the synced rows that the lists had before. */
  readonly insert?: { at: number | ((a: Row, b: Row) => number); known: Pick<Rows, "has">[] };
}

/** Every list with the edits applied so far. */
export class Draft {
  /** Ordered by position, so that later lists have newer values. */
  readonly lists: Map<List, RowList>;

  constructor(lists: Iterable<readonly [List, RowList]>) {
    this.lists = new Map([...lists].sort(([a], [b]) => a.seq - b.seq));
  }

  /** Combines the columns that the selected lists have for `key`. */
  get(selects: Selector, key: Key): Row | undefined {
    const id = idOf(key);
    return combine([...this.lists].map(([list, rows]) => selects(list) && rows.get(id)));
  }

  /** Applies edits to the lists that `isBehind` accepts. Returns true if that made a difference. */
  replay(edits: Edit[], conflict?: Conflict, isBehind = (_list: List) => true): boolean {
    const before = [...this.lists];
    for (const edit of edits) {
      const { selects, key } = edit;
      const server = conflict && combine([...this.#embedded(selects, key), this.get(selects, key)]);
      const changes = resolve(edit, server, conflict);
      this.#apply(edit, changes, isBehind);
      for (const [list, origin] of this.#origins(selects)) {
        const rows = this.lists.get(list) as RowList;
        if (isBehind(list)) this.lists.set(list, editRecord(rows, origin, key, changes));
      }
    }
    return before.some(([list, old]) => {
      const { ids, rows } = this.lists.get(list) as RowList;
      return !equal([ids, rows], [old.ids, old.rows]);
    });
  }

  /**
   * Runs `local` and returns its edits, without applying them.
   *
   * While it runs, a record's edits do not reach the joins that contain the record. A `local` that
   * increments both the record and a join's row therefore shows one increment in the join.
   */
  record(local: Local, conflict?: Conflict): Edit[] {
    const edits: Edit[] = [];
    const scratch = new Draft(this.lists);
    const add = (edit: Edit) => {
      edits.push(edit);
      scratch.#apply(edit, resolve(edit, edit.base, conflict));
    };
    const get = (selects: Selector, key: Key) => {
      let embedded = combine(this.#embedded(selects, key));
      for (const edit of edits) {
        const isSameType = equal(edit.selects.pattern, selects.pattern);
        if (embedded && isSameType && idOf(edit.key) === idOf(key)) {
          embedded = edit.row && assign(embedded, edit.row);
        }
      }
      return combine([embedded, scratch.get(selects, key)]);
    };
    const update = (selects: Selector, key: Key, changes: Changes<Row>) => {
      const base = get(selects, key);
      if (!base) return;
      add({ selects, key, base, row: typeof changes === "function" ? changes(base) : changes });
    };
    const remove = (selects: Selector, key: Key) => add({ selects, key, base: get(selects, key) });
    const editor = (scope: string, type?: string): ListEditor<Row> => {
      const selects = select(type, scope);
      const selected = [...this.lists.keys()].filter(selects);
      return {
        insert(key, row, at = Infinity) {
          add({ selects, key, row, insert: { at, known: selected.map((list) => list.synced) } });
        },
        update(key, changes) {
          // Aggregates have different rows under the same key, so each list is computed alone.
          for (const list of selected) update((other) => other === list, key, changes);
        },
        remove: (key) => remove(selects, key),
      };
    };
    const tx = {
      get: (type, key) => get(select(type), key),
      update: (type, key, changes) => update(select(type), key, changes as Changes<Row>),
      delete: (type, key) => remove(select(type), key),
      list: (query, params) => editor(scopeOfList(query, params)),
      channel: (channel, type, params) => editor(ofChannel(nameOf(channel), params), type),
    } as Transaction;
    local(tx, edits);
    return edits;
  }

  /** Edits the rows whose own key is the edit's. */
  #apply(edit: Edit, changes: Row | undefined, isBehind = (_list: List) => true): void {
    for (const [list, rows] of this.lists) {
      if (isBehind(list) && edit.selects(list)) {
        this.lists.set(list, applyEdit(rows, list.synced, edit, changes));
      }
    }
  }

  /** The origins of the record type that `selects` stands for, with their lists. */
  #origins(selects: Selector): [List, Origin][] {
    return [...this.lists.keys()]
      .filter((list) => !selects(list))
      .flatMap((list) => (list.origins ?? []).map((origin): [List, Origin] => [list, origin]))
      .filter(([list, { type }]) => selects({ ...list, type }));
  }

  #embedded(selects: Selector, key: Key): (Row | undefined)[] {
    return this.#origins(selects).map(([list, origin]) =>
      readRecord(this.lists.get(list) as RowList, origin, key),
    );
  }
}

/** The scope that `tx.list` selects. */
export function scopeOfList(query: unknown, params?: object): string {
  const { id } = query as LiveQuery;
  return id ? `live:${id}` : scopeOf(nameOf(query as QueryRef), params);
}

/** Merges parts of a record. Later ones take precedence, and a single one keeps its identity. */
function combine(parts: (Row | false | undefined)[]): Row | undefined {
  const rows = parts.filter(Boolean) as Row[];
  return rows.length > 1 ? Object.assign({}, ...rows) : rows[0];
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

function applyEdit(rows: RowList, synced: RowList, { key, insert }: Edit, row?: Row): RowList {
  const id = idOf(key);
  const old = rows.get(id);
  if (!row) return rows.without(id);
  const next = old ? assign(old, row) : row;
  if (!insert) return old ? rows.with(id, next) : rows;

  const { at, known } = insert;
  // If the database generates the key, the real row replaces the placeholder with equal values.
  const values = Object.fromEntries(Object.entries(row).filter(([, value]) => value !== key));
  const isReal = ([other, real]: [string, Row]) =>
    !known.some((earlier) => earlier.has(other)) && assign(real, values) === real;
  if (!old && !known.includes(synced) && [...synced].some(isReal)) return rows;
  const others = rows.without(id);
  const index = typeof at === "number" ? at : others.rows.findIndex((other) => at(row, other) < 0);
  return others.with(id, next, index < 0 ? Infinity : index);
}
