/**
 * The IndexedDB database of an offline store. `docs/formats.md` describes its format.
 *
 * No method rejects or waits longer than `STORAGE_WAIT_MS`. If storage is missing, blocked, full or
 * corrupt, the method resolves with undefined, the first such failure is reported, and the caller
 * continues with what it has in memory. A failed transaction is repeated once on a new connection,
 * and later calls try again. First attempts start in the order of the calls, even after a timeout.
 */

import { type DBSchema, type IDBPDatabase, type IDBPTransaction, openDB, unwrap } from "idb";
import type { Clock } from "../core/clock.js";
import { type Cursor, parse } from "../core/cursor.js";
import { isFields } from "../core/frames.js";
import { randomId } from "../core/random-id.js";
import { equal, type Row, type Rows } from "../store/rows.js";
import type { StoredEdit } from "./edits.js";
import { FORMAT, RETENTION_MS, STORAGE_WAIT_MS } from "./limits.js";
import type { PlainError } from "./messages.js";

/** A query's synced rows at one cursor, with the members of their snapshot. */
export type Result = {
  readonly cursor: Cursor;
  readonly type: unknown;
  readonly plan: unknown;
  /** True if the server allows storing it. */
  readonly persist: unknown;
  readonly cached: Rows;
};

/** A write in the outbox. */
export interface StoredWrite {
  /** Also its idempotency key. */
  readonly id: string;
  readonly user: string;
  /** Its place in the queue. */
  readonly order: number;
  /** Increases with each change, so that an outdated copy never replaces a newer one. */
  readonly version: number;
  readonly name: string;
  /** The parameters, as JSON. */
  readonly body: string;
  readonly edits: readonly StoredEdit[];
  readonly conflict: { lastWriteWins: string } | undefined;
  readonly queuedAt: number;
  /** The time of the first attempt. From then on the write may have committed. */
  readonly sentAt?: number;
  readonly failed?: boolean;
  /** Why the last attempt failed. */
  readonly error?: PlainError | undefined;
  /** True if it could not be stored, and exists only in the memory of open tabs. */
  readonly isLocal?: boolean;
}

type QueryKey = [user: string, scope: string];

interface Schema extends DBSchema {
  meta: { key: "user"; value: string };
  queries: {
    key: QueryKey;
    value: Omit<Result, "cached"> & { ids: string[]; at: number };
    indexes: { at: number };
  };
  rows: { key: [...QueryKey, group: string]; value: [id: string, row: Row][] };
  writes: { key: string; value: StoredWrite };
}

type Name = "meta" | "queries" | "rows" | "writes";
type Transaction = IDBPTransaction<Schema, Name[], "readwrite">;

/** Separate, so that storing a write never waits for a large result. */
const ROWS: Name[] = ["meta", "queries", "rows"];
const WRITES: Name[] = ["writes"];
const STORES: Name[] = ["meta", "queries", "rows", "writes"];

export class Storage {
  /**
   * True once the database has been closed from outside, or replaced between two connections. From
   * then on, a write that is missing from it may never have been sent.
   */
  isLost = false;
  readonly #name: string;
  readonly #clock: Clock;
  #onFailure: ((cause: unknown) => void) | undefined;
  #database: Promise<IDBPDatabase<Schema>> | undefined;
  /**
   * Identifies the database that was last opened. It is the random name of an empty object store,
   * so reading it needs no transaction. Its digits sort before the names of the other stores.
   */
  #generation: string | undefined;
  /** The transactions that have timed out and not ended. */
  readonly #overdue = new Set<unknown>();

  constructor(name: string, clock: Clock, onFailure: (cause: unknown) => void) {
    this.#name = name;
    this.#clock = clock;
    this.#onFailure = onFailure;
  }

  /** The user whose rows are stored. */
  readUser(): Promise<string | undefined> {
    return this.#run(ROWS, (tx) => tx.objectStore("meta").get("user"));
  }

  /**
   * Deletes the rows of other users, and expired data. Their writes stay until they return, and
   * only a sign-out deletes them: `user` may come from a token that the server will reject.
   */
  setUser(user: string, isSignOut?: boolean): Promise<void> {
    return this.#run(STORES, async (tx) => {
      const oldest = this.#clock.wall() - RETENTION_MS;
      const isOther = (await tx.objectStore("meta").get("user")) !== user || isSignOut;
      const unused = isOther ? undefined : IDBKeyRange.upperBound(oldest);
      if (isOther) raw(tx, "meta").put(user, "user");
      for (const key of await tx.objectStore("queries").index("at").getAllKeys(unused)) {
        deleteResult(tx, key);
      }
      for (const write of await tx.objectStore("writes").getAll()) {
        const isOld = write.queuedAt < oldest;
        const isObsolete = write.user === user ? isOld && write.failed : isOld || isSignOut;
        if (isObsolete) raw(tx, "writes").delete(write.id);
      }
    });
  }

  readResult(key: QueryKey): Promise<Result | undefined> {
    return this.#run(ROWS, async (tx) => {
      const query = await tx.objectStore("queries").get(key);
      if (!query) return undefined;
      const rows = new Map((await tx.objectStore("rows").getAll(rowsOf(key))).flat());
      const { ids, ...fields } = query;
      const cached = new Map(ids.map((id) => [id, rows.get(id) as Row]));
      const isValid = parse(query.cursor) && [...cached.values()].every(isFields);
      if (!isValid) throw new Error("invalid row");
      return { ...fields, cached };
    });
  }

  /** Stores or deletes a result. If `base` is the stored one, only the differences are written. */
  saveResult(key: QueryKey, result?: Result, base?: Result): void {
    // Otherwise every version of the rows would wait in memory.
    if (result && this.#overdue.size > 0) return;
    void this.#run(ROWS, async (tx) => {
      // A tab that is still open must not bring back the rows of a user who has signed out.
      if ((await tx.objectStore("meta").get("user")) !== key[0]) return;
      const stored = await tx.objectStore("queries").get(key);
      const old = result && stored?.cursor === base?.cursor ? base?.cached : undefined;
      if (!old) deleteResult(tx, key);
      if (!result) return;
      const { cached, ...fields } = result;
      const changed = new Map<string, [string, Row][]>();
      for (const id of [...(old?.keys() ?? []), ...cached.keys()]) {
        if (!equal(old?.get(id), cached.get(id))) changed.set(groupOf(id), []);
      }
      for (const entry of cached) changed.get(groupOf(entry[0]))?.push(entry);
      for (const [group, entries] of changed) raw(tx, "rows").put(entries, [...key, group]);
      raw(tx, "queries").put({ ...fields, ids: [...cached.keys()], at: this.#clock.wall() }, key);
    });
  }

  /** The writes of all users. A damaged one is skipped, so that it does not block the others. */
  readWrites(): Promise<StoredWrite[] | undefined> {
    return this.#run(WRITES, async (tx) =>
      (await tx.objectStore("writes").getAll()).filter(
        ({ edits, order, version }) => edits?.every?.(isFields) && order + version > 0,
      ),
    );
  }

  /**
   * Stores the next version of a write. Returns false if another tab has changed it or, unless it
   * `isNew` to the database, removed it.
   */
  saveWrite(write: StoredWrite, isNew?: boolean): Promise<boolean | undefined> {
    return this.#run(WRITES, async (tx) => {
      const stored = write.version > 0 && (await tx.objectStore("writes").get(write.id));
      const isNext = stored ? stored.version < write.version : isNew || !write.version;
      if (isNext) raw(tx, "writes").put(write, write.id);
      // An automatic commit would wait for this page, which may be closing.
      tx.commit();
      return isNext;
    });
  }

  deleteWrite(id: string): Promise<void> {
    return this.#run(WRITES, (tx) => tx.objectStore("writes").delete(id));
  }

  /** Closes the database after the transactions that have been requested. */
  close(): void {
    this.#database?.then((database) => database.close()).catch(() => {});
    this.#database = undefined;
  }

  async #open(): Promise<IDBPDatabase<Schema>> {
    // Without a secure context, the user's name is not a digest and may be a token.
    if (!isSecureContext) throw new Error("HTTPS is required");
    const lose = () => {
      this.isLost = true;
      this.close();
      this.#report("the database was deleted or closed");
    };
    const database = await openDB<Schema>(this.#name, FORMAT, {
      upgrade(created, _old, _new, tx) {
        for (const name of [...STORES, randomId()]) created.createObjectStore(name as Name);
        tx.objectStore("queries").createIndex("at", "at");
      },
      blocking: lose,
      terminated: lose,
    });
    // A deletion fires no event on a connection that was closed after a failed transaction.
    const generation = database.objectStoreNames[0];
    if (this.#generation && this.#generation !== generation) lose();
    this.#generation = generation;
    return database;
  }

  #report(cause: unknown): void {
    this.#onFailure?.(cause);
    this.#onFailure = undefined;
  }

  async #transact<T>(names: Name[], body: (tx: Transaction) => Promise<T>): Promise<T> {
    this.#database ??= this.#open();
    const database = this.#database;
    try {
      // By default, a transaction completes before it is on disk. Only rows can be fetched again.
      const durability = names === ROWS ? "default" : "strict";
      const tx = (await database).transaction(names, "readwrite", { durability });
      const result = body(tx).catch((error) => {
        tx.abort();
        throw error;
      });
      return (await Promise.all([result, tx.done]))[0];
    } catch (error) {
      // WebKit fails opens, and loses connections without an event, after a page was suspended.
      if (this.#database === database) this.close();
      throw error;
    }
  }

  #run<T>(names: Name[], body: (tx: Transaction) => Promise<T>): Promise<T | undefined> {
    const work = this.#transact(names, body).catch(() => this.#transact(names, body));
    return new Promise((resolve) => {
      const fail = (cause: unknown) => {
        this.#report(cause);
        resolve(undefined);
      };
      const cancel = this.#clock.schedule(this.#overdue.size > 0 ? 0 : STORAGE_WAIT_MS, () => {
        this.#overdue.add(work);
        fail("timeout");
      });
      work.then(resolve, fail).finally(() => {
        cancel();
        this.#overdue.delete(work);
      });
    });
  }
}

/** A store whose requests create no promises. If one fails, the transaction aborts. */
function raw(tx: Transaction, name: Name): IDBObjectStore {
  return unwrap(tx).objectStore(name);
}

/**
 * Rows whose keys end in the same two characters share a record. Reading one record for each row
 * takes several times as long, and one for all would make each change rewrite the whole result.
 */
function groupOf(id: string): string {
  return id.slice(-4, -2);
}

function rowsOf(key: QueryKey): IDBKeyRange {
  // Arrays sort after all strings.
  return IDBKeyRange.bound(key, [...key, []]);
}

function deleteResult(tx: Transaction, key: QueryKey): void {
  raw(tx, "queries").delete(key);
  raw(tx, "rows").delete(rowsOf(key));
}
