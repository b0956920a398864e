/**
 * The record store, without I/O: synced lists, pending writes, and the rows that result.
 *
 * Only a live list's own frames change its synced rows, so it equals the server's result whenever
 * no write is pending. Lists share the object of a record if they have equal values for it.
 */

import type { Cursor } from "../core/cursor.js";
import { TidingsError } from "../core/errors.js";
import { isQuery } from "../core/scope.js";
import { type Conflict, Draft, type Edit, type List, select, type Transaction } from "./draft.js";
import { assign, type Entry, idOf, type Key, type Row, type Rows, reuse } from "./rows.js";

/** Records by type; `row` is null for a deleted one. */
export type ChangedRecords = Readonly<Record<string, readonly Entry<Row | null>[]>>;

/** The optimistic part of a mutation. */
export interface Write {
  /** Runs at every rebase while it is set. Afterwards, its last `edits` are applied instead. */
  local?: ((tx: Transaction) => void) | undefined;
  conflict?: Conflict | undefined;
  edits: Edit[];
  /** Set by the response: lists at or after this position include the write. */
  seq?: number;
}

export class Records {
  readonly lists = new Set<List>();
  /** Oldest first. */
  readonly writes = new Set<Write>();
  /** The position of the last confirmed write. */
  writtenSeq = 0;
  #history: string | undefined;
  #draft = new Draft([]);
  readonly #views = new WeakMap<List, { source: Rows; byId: Rows; rows: readonly Row[] }>();

  /** The rows of a list at the last rebase. */
  rows(list: List): readonly Row[] {
    return this.#views.get(list)?.rows ?? [];
  }

  /** A record at the last rebase, with the columns of every list that has it. */
  get(type: string, key: Key): Row | undefined {
    return this.#draft.get(select(type), key);
  }

  /** The queries that show edits and are behind the last confirmed write, oldest first. */
  lagging(): List[] {
    return [...this.#draft.lists.keys()].filter(
      (list) =>
        isQuery(list.scope) &&
        list.seq < this.writtenSeq &&
        this.#views.get(list)?.source !== list.synced,
    );
  }

  /** Returns a cursor's sequence number. A new history invalidates all earlier positions. */
  position(cursor: Cursor): number {
    const parts = cursor.split(/[.:]/);
    if (this.#history !== undefined && this.#history !== parts[0]) {
      this.writtenSeq = 0;
      for (const write of this.writes) write.seq &&= 1;
      for (const list of this.lists) {
        list.seq = 0;
        list.versions?.clear();
      }
    }
    this.#history = parts[0];
    return Number(parts.at(-1));
  }

  /** Replaces a list's synced rows, and exchanges newer values with one-off results. */
  sync(list: List, rows: Rows, seq: number): void {
    // Unchanged rows were copied before, but a mutation's response may have overwritten them.
    const mayCorrect = list.seq < this.writtenSeq && seq >= this.writtenSeq;
    const previous = mayCorrect ? undefined : list.synced;
    list.synced = rows;
    list.seq = seq;
    list.versions?.clear();
    if (rows === previous) return;
    for (const other of this.lists) {
      if (other === list || other.type !== list.type) continue;
      refresh(other, rows, seq, previous);
      refresh(list, other.synced, other.seq);
    }
  }

  /** Applies a mutation's response. Live lists keep showing the write until they reach `cursor`. */
  confirm(write: Write, cursor: Cursor | null, changed: ChangedRecords = {}): void {
    const seq = cursor ? this.position(cursor) : Infinity;
    if (cursor) this.writtenSeq = seq;
    const touched = new Set(write.edits.map(({ key }) => idOf(key)));
    for (const [type, entries] of Object.entries(changed)) {
      const selects = select(type);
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
    write.seq = seq;
  }

  /** Recomputes the visible rows, and returns the errors of `local` functions that threw. */
  rebase(): TidingsError[] {
    const draft = new Draft(this.lists);
    for (const write of this.writes) {
      try {
        if (write.local) write.edits = draft.record(write.local, write.conflict);
        else if (!draft.replay(write.edits, write.conflict, write.seq)) this.writes.delete(write);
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
  #show(list: List, source: Rows): Rows {
    const view = this.#views.get(list);
    if (view?.source === source) return view.byId;
    const peers = [...this.lists, list]
      .filter(select(list.type))
      .map((peer) => this.#views.get(peer));
    const byId = new Map<string, Row>();
    for (const [id, row] of source) {
      const kept = view?.source.get(id) === row && view.byId.get(id);
      byId.set(id, kept || peers.reduce((best, peer) => reuse(peer?.byId.get(id), best), row));
    }
    this.#views.set(list, { source, byId, rows: reuse(view?.rows, [...byId.values()]) });
    return byId;
  }
}

/** Copies values read at `seq` into a one-off result, except where it has newer ones. */
function refresh(
  list: List,
  rows: ReadonlyMap<string, Row | null>,
  seq?: number,
  alreadyCopied?: Rows,
): void {
  const { versions } = list;
  if (!versions || rows === list.synced) return;
  const next = new Map(list.synced);
  for (const [id, old] of next) {
    const row = rows.get(id);
    const isNewer = (column: string) => (seq ?? Infinity) > (versions.get(id + column) ?? list.seq);
    if (row === null && isNewer("")) next.delete(id);
    if (!row || row === alreadyCopied?.get(id)) continue;
    const newer = Object.entries(row).filter(([column]) => isNewer(column));
    if (seq) for (const [column] of newer) versions.set(id + column, seq);
    next.set(id, assign(old, Object.fromEntries(newer)));
  }
  list.synced = next;
}
