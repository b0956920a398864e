/**
 * The IndexedDB database of an offline store. `docs/formats.md` describes its format.
 *
 * A failed transaction is repeated once on a new connection, and later calls try again. First
 * attempts start in the order of the calls, even after a timeout.
 */

import { parse } from "../../connection/cursor.js";
import { isFields } from "../../connection/frames.js";
import { randomId } from "../../connection/random-id.js";
import { equal, type Row } from "../rows.js";
import type { Guard } from "./guard.js";
import {
  FORMAT,
  isIntact,
  isNextVersion,
  isObsolete,
  type Meta,
  type MetaChange,
  precedes,
  type QueryKey,
  RETENTION_MS,
  type Result,
  type Storage,
  type StoredWrite,
} from "./storage.js";

/** A value in the object store `queries`. */
type StoredQuery = Omit<Result, "cached"> & { ids: string[]; at: number };

type Name = "meta" | "queries" | "rows" | "writes";

/** Separate, so that storing a write never waits for a large result. */
const ROWS: Name[] = ["meta", "queries", "rows"];
const WRITES: Name[] = ["writes"];
const STORES: Name[] = [...ROWS, ...WRITES];

export class IndexedDbStorage implements Storage {
  /** Set if the database is closed from outside, or replaced between two connections. */
  isLost = false;
  readonly #name: string;
  readonly #guard: Guard;
  #database: Promise<IDBDatabase> | undefined;
  /**
   * Identifies the database that was last opened. It is the random name of an empty object store,
   * so reading it needs no transaction. Its digits sort before the names of the other stores.
   */
  #generation: string | undefined;

  constructor(name: string, guard: Guard) {
    this.#name = name;
    this.#guard = guard;
  }

  read<K extends keyof Meta>(key: K): Promise<Meta[K] | undefined> {
    return this.#run(ROWS, (tx) => readMeta(tx, key));
  }

  setUserUnknown(isUnknown: boolean): Promise<unknown> {
    return this.#run(ROWS, async (tx) => {
      if (isUnknown) tx.objectStore("meta").put(true, "userUnknown");
      else tx.objectStore("meta").delete("userUnknown");
      // An automatic commit would wait for this page, which may be closing.
      tx.commit();
    });
  }

  setUser(user: string, isSignOut?: boolean): Promise<void> {
    return this.#run(STORES, async (tx) => {
      const oldest = this.#guard.clock.wall() - RETENTION_MS;
      const isOther = (await readMeta(tx, "user")) !== user || isSignOut;
      const unused = isOther ? undefined : IDBKeyRange.upperBound(oldest);
      if (isOther) {
        tx.objectStore("meta").put(user, "user");
        tx.objectStore("meta").delete("cookieUser");
      }
      for (const key of await resultOf(tx.objectStore("queries").index("at").getAllKeys(unused))) {
        deleteResult(tx, key as QueryKey);
      }
      for (const write of await resultOf(tx.objectStore("writes").getAll())) {
        if (isObsolete(write, user, oldest, isSignOut)) tx.objectStore("writes").delete(write.id);
      }
    });
  }

  update<K extends keyof Meta>(key: K, change: MetaChange<K>): Promise<Meta[K] | undefined> {
    return this.#run(STORES, async (tx) => {
      const stored = await readMeta(tx, key);
      const value = change(stored, await readMeta(tx, "user"));
      if (value !== stored) tx.objectStore("meta").put(value, key);
      return value;
    });
  }

  listResults(user: string): Promise<string[] | undefined> {
    return this.#run(ROWS, async (tx) => {
      const keys = (await resultOf(tx.objectStore("queries").getAllKeys())) as QueryKey[];
      return keys.filter(([owner]) => owner === user).map(([, scope]) => scope);
    });
  }

  readResult(key: QueryKey): Promise<Result | undefined> {
    return this.#run(ROWS, async (tx) => {
      const query: StoredQuery | undefined = await resultOf(tx.objectStore("queries").get(key));
      if (!query) return undefined;
      const rows = new Map<string, Row>(
        (await resultOf(tx.objectStore("rows").getAll(rowsOf(key)))).flat(),
      );
      const { ids, ...fields } = query;
      const cached = new Map(ids.map((id) => [id, rows.get(id) as Row]));
      const isValid = parse(query.cursor) && [...cached.values()].every(isFields);
      if (!isValid) throw new Error("invalid row");
      return { ...fields, cached };
    });
  }

  /** If `base` is the stored one, only the differences are written. */
  async saveResult(
    key: QueryKey,
    result?: Result,
    base?: Result,
    isActive?: boolean,
  ): Promise<boolean | undefined> {
    // Otherwise every version of the rows would wait in memory.
    if (result && this.#guard.overdue) return undefined;
    return this.#run(ROWS, async (tx) => {
      const user = await readMeta(tx, "user");
      if (user === undefined && (isActive || !this.isLost))
        tx.objectStore("meta").put(key[0], "user");
      // A tab that is still open must not bring back the rows of a user who has signed out.
      else if (user !== key[0]) return false;
      const stored: StoredQuery | undefined = await resultOf(tx.objectStore("queries").get(key));
      if (result && precedes(result.cursor, parse(stored?.cursor))) return true;
      const old = result && stored?.cursor === base?.cursor ? base?.cached : undefined;
      if (!old) deleteResult(tx, key);
      if (!result) return true;
      const { cached, ...fields } = result;
      const changed = new Map<string, [string, Row][]>();
      for (const id of [...(old?.keys() ?? []), ...cached.keys()]) {
        if (!equal(old?.get(id), cached.get(id))) changed.set(groupOf(id), []);
      }
      for (const entry of cached) changed.get(groupOf(entry[0]))?.push(entry);
      for (const [group, entries] of changed) tx.objectStore("rows").put(entries, [...key, group]);
      tx.objectStore("queries").put(
        { ...fields, ids: [...cached.keys()], at: this.#guard.clock.wall() },
        key,
      );
      return true;
    });
  }

  readWrites(): Promise<StoredWrite[] | undefined> {
    return this.#run(WRITES, async (tx) =>
      (await resultOf(tx.objectStore("writes").getAll())).filter(isIntact),
    );
  }

  saveWrite(write: StoredWrite, isNew?: boolean): Promise<boolean | undefined> {
    return this.#run(WRITES, async (tx) => {
      const stored = write.version > 0 && (await resultOf(tx.objectStore("writes").get(write.id)));
      const isNext = isNextVersion(write, stored, isNew);
      if (isNext) tx.objectStore("writes").put(write, write.id);
      // An automatic commit would wait for this page, which may be closing.
      tx.commit();
      return isNext;
    });
  }

  deleteWrite(id: string): Promise<void> {
    return this.#run(WRITES, (tx) => resultOf(tx.objectStore("writes").delete(id)));
  }

  close(): void {
    this.#database?.then((database) => database.close()).catch(() => {});
    this.#database = undefined;
  }

  async #open(): Promise<IDBDatabase> {
    // Only a secure context has it. Otherwise the user's name is not a digest and may be a token.
    if (!crypto.subtle) throw new Error("HTTPS is required");
    if (!globalThis.indexedDB) throw new Error("IndexedDB is missing; pass `storage`");
    const lose = () => {
      this.isLost = true;
      this.close();
      this.#guard.report("the database was deleted or closed");
    };
    const request = indexedDB.open(this.#name, FORMAT);
    request.onupgradeneeded = () => {
      for (const name of [...STORES, randomId()]) {
        const store = request.result.createObjectStore(name);
        if (name === "queries") store.createIndex("at", "at");
      }
    };
    const database = await resultOf(request);
    database.onversionchange = lose;
    database.onclose = lose;
    // A deletion fires no event on a connection that was closed after a failed transaction.
    const generation = database.objectStoreNames[0];
    if (this.#generation && this.#generation !== generation) lose();
    this.#generation = generation;
    return database;
  }

  async #transact<T>(names: Name[], body: (tx: IDBTransaction) => Promise<T>): Promise<T> {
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
      return (await Promise.all([result, completion(tx)]))[0];
    } catch (error) {
      // WebKit fails opens, and loses connections without an event, after a page was suspended.
      if (this.#database === database) this.close();
      throw error;
    }
  }

  #run<T>(names: Name[], body: (tx: IDBTransaction) => Promise<T>): Promise<T | undefined> {
    return this.#guard.run(this.#transact(names, body).catch(() => this.#transact(names, body)));
  }
}

/** Only reads need this: a request that fails also aborts its transaction. */
function resultOf<T>(request: IDBRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });
}

function readMeta<K extends keyof Meta>(tx: IDBTransaction, key: K): Promise<Meta[K] | undefined> {
  return resultOf(tx.objectStore("meta").get(key));
}

function completion(tx: IDBTransaction): Promise<unknown> {
  return new Promise((resolve, reject) => {
    tx.oncomplete = resolve;
    tx.onabort = () => reject(tx.error ?? "the transaction was aborted");
  });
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

function deleteResult(tx: IDBTransaction, key: QueryKey): void {
  tx.objectStore("queries").delete(key);
  tx.objectStore("rows").delete(rowsOf(key));
}
