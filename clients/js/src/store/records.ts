/**
 * The record store, without I/O: synced lists, pending writes, and the rows that result.
 *
 * Only a live list's own frames change its synced rows, so it equals the server's result whenever
 * no write is pending. Lists share the object of a record if they have equal values for it.
 */

import type { Cursor } from "../connection/cursor.js";
import { TidingsError } from "../connection/errors.js";
import { type Conflict, Draft, type Edit, type List, type Local, select } from "./draft.js";
import type { RowList } from "./row-list.js";
import { assign, type Entry, idOf, type Key, NO_ROWS, type Row, reuse } from "./rows.js";

/** Records by type; `row` is null for a deleted one. */
export type ChangedRecords = Readonly<Record<string, readonly Entry<Row | null>[]>>;

/** The optimistic part of a mutation. */
export interface Write {
  /** Runs at every rebase while it is set. Afterwards, its last `edits` are applied instead. */
  local?: Local | undefined;
  conflict?: Conflict | undefined;
  edits: Edit[];
  group?: string | undefined;
  /** Why an earlier write of its group has failed. */
  error?: unknown;
  /** Set by the response: lists at or after this position include the write. */
  seq?: number;
  /** True for the page's own function. It returns no records, so one-off results are read again. */
  isFunction?: boolean;
  /** True during an outage, when a page can be opened again with rows from before the write. */
  isKept?: boolean;
  /** The lists that had reached `seq` when its history ended. */
  reached?: List[];
}

export class Records {
  readonly lists = new Set<List>();
  /** Oldest first. */
  readonly writes = new Set<Write>();
  /** An offline store's committed writes, oldest first, each with a test for lists that lack it. */
  readonly committed = new Map<Write, (list: List) => boolean>();
  /** The position of the last confirmed write. */
  writtenSeq = 0;
  #history: string | undefined;
  #draft = new Draft([]);
  readonly #views = new WeakMap<List, { source: RowList; byId: RowList; rows: readonly Row[] }>();

  /** The rows of a list at the last rebase. */
  rows(list: List): readonly Row[] {
    return this.#views.get(list)?.rows ?? [];
  }

  /** A record at the last rebase, with the columns of every list that has it. */
  get(type: string, key: Key): Row | undefined {
    return this.#draft.get(select(type), key);
  }

  /** True if a list awaits its first rows, which may have been read before `write` committed. */
  mayArriveWithout({ seq }: Write): boolean {
    const isPending = (list: List) => list.status === "pending" && !list.versions;
    return seq !== Infinity && [...this.lists].some(isPending);
  }

  /** Returns a cursor's sequence number. A new history invalidates all earlier positions. */
  position(cursor: Cursor): number {
    const parts = cursor.split(/[.:]/);
    if (this.#history !== undefined && this.#history !== parts[0]) {
      this.writtenSeq = 0;
      for (const write of this.writes) {
        const { seq = Infinity, reached = [] } = write;
        write.reached = [...this.lists].filter((list) => list.seq >= seq || reached.includes(list));
        write.seq &&= 1;
      }
      for (const list of this.lists) {
        list.seq = 0;
        list.versions?.clear();
      }
    }
    this.#history = parts[0];
    return Number(parts.at(-1));
  }

  /** Replaces a list's synced rows, and exchanges newer values with one-off results. */
  sync(list: List, rows: RowList, seq: number): void {
    // Unchanged rows were copied before, but a mutation's response may have overwritten them.
    const mayCorrect = list.seq < this.writtenSeq && seq >= this.writtenSeq;
    const previous = mayCorrect ? undefined : list.synced;
    list.synced = rows;
    list.seq = seq;
    list.versions?.clear();
    if (rows === previous) return;
    for (const other of this.lists) {
      if (other === list || other.type !== list.type) continue;
      if (other.versions && other.synced !== rows) refresh(other, changedRows(rows, previous), seq);
      refresh(list, other.synced, other.seq);
    }
  }

  /** Applies a mutation's response. Live lists keep showing the write until they reach `cursor`. */
  confirm(write: Write, cursor: Cursor | null, changed: ChangedRecords = {}): void {
    const seq = cursor ? this.position(cursor) : Infinity;
    if (cursor) this.writtenSeq = Math.max(this.writtenSeq, seq);
    // The position includes the writes that had finished before this one, too.
    for (const earlier of this.writes.has(write) ? this.writes : []) {
      if (earlier === write) break;
      earlier.seq &&= Math.min(earlier.seq, seq);
    }
    const touched = new Set(write.edits.map(({ key }) => idOf(key)));
    for (const [type, entries] of Object.entries(changed)) {
      // A backend's live query has the ORM's values, which these are not.
      const selects = (list: List) => list.type === type && !list.handle;
      const rows = new Map(entries.map(({ key, row }) => [idOf(key), row]));
      const lists = [...this.lists].filter(selects);
      for (const list of lists) {
        // The records may be older than the cursor, so a list at that position takes precedence.
        refresh(list, rows, cursor ? seq - 0.5 : undefined);
        for (const other of lists) if (other.seq >= seq) refresh(list, other.synced, other.seq);
      }
      for (const { key, row } of entries) {
        if (touched.has(idOf(key))) write.edits.push({ selects, key, ...(row && { row }) });
      }
    }
    write.seq = Math.min(write.seq ?? seq, seq);
  }

  /** Recomputes the visible rows, and returns the errors of `local` functions that threw. */
  rebase(): TidingsError[] {
    const draft = new Draft([...this.lists].map((list) => [list, list.synced]));
    const earlier = [...this.committed.keys()].filter((write) => !this.writes.has(write));
    for (const write of [...earlier, ...this.writes]) {
      const { local, conflict, seq } = write;
      const isUnconfirmed = (list: List) =>
        seq === undefined ||
        (list.seq < seq &&
          !write.reached?.includes(list) &&
          (!list.versions || !!write.isFunction));
      const isBehind = (list: List) =>
        (this.writes.has(write) && isUnconfirmed(list)) || !!this.committed.get(write)?.(list);
      try {
        if (local) write.edits = draft.record(local, conflict);
        const isVisible = draft.replay(write.edits, conflict, isBehind);
        const isDone = !isVisible && seq !== undefined && !write.isKept;
        if (isDone && !this.mayArriveWithout(write)) this.writes.delete(write);
      } catch (cause) {
        write.edits = [];
        this.writes.delete(write);
        const error = new TidingsError("local-failed", `optimistic update: ${cause}`, { cause });
        return [error, ...this.rebase()];
      }
    }
    for (const [list, source] of draft.lists) draft.lists.set(list, this.#show(list, source));
    this.#draft = draft;
    return [];
  }

  /** Updates a list's view, reusing each equal row from its last view or from another list. */
  #show(list: List, source: RowList): RowList {
    const view = this.#views.get(list);
    if (view?.source === source) return view.byId;
    const peers = [...this.lists]
      .filter((peer) => peer !== list && peer.type === list.type)
      .map((peer) => this.#views.get(peer)?.byId);
    const share = (row: Row, previous: Row | undefined, id: string) =>
      reuse(
        previous,
        peers.reduce((best, peer) => reuse(peer?.get(id), best), row),
      );
    const byId = source.mapChanged(view?.source ?? NO_ROWS, view?.byId ?? NO_ROWS, share);
    this.#views.set(list, { source, byId, rows: reuse(view?.rows, byId.rows) });
    return byId;
  }
}

/** The rows that differ from those of `previous`, by ID. */
function changedRows(rows: RowList, previous = NO_ROWS): Map<string, Row> {
  const changed = new Map<string, Row>();
  rows.mapChanged(previous, previous, (row, _old, id) => {
    changed.set(id, row);
    return row;
  });
  return changed;
}

/** Copies values read at `seq` into a one-off result, except where it has newer ones. */
function refresh(
  list: List,
  rows: { get(id: string): Row | null | undefined },
  seq?: number,
): void {
  const { versions, synced } = list;
  if (!versions || rows === synced) return;
  const next = synced.rows.map((old, index) => {
    const id = synced.ids[index] as string;
    const row = rows.get(id);
    if (row === undefined) return old;
    const isNewer = (column: string) => (seq ?? Infinity) > (versions.get(id + column) ?? list.seq);
    if (row === null) return isNewer("") ? undefined : old;
    const newer = Object.entries(row).filter(([column]) => isNewer(column));
    if (seq) for (const [column] of newer) versions.set(id + column, seq);
    return assign(old, Object.fromEntries(newer));
  });
  list.synced = synced.withRows(next);
}
