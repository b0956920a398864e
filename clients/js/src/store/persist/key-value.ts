/**
 * Offline storage in a key-value store, for platforms without IndexedDB. `docs/formats.md` lists
 * the keys.
 *
 * Such a store has no transactions. Operations therefore run one at a time, and whatever must be
 * consistent is one value: a write, or a result with its cursor.
 */

import { type Cursor, parse } from "../../connection/cursor.js";
import { badRequest } from "../../connection/errors.js";
import { fieldsOf, isFields, parseJson } from "../../connection/frames.js";
import type { Row } from "../rows.js";
import { decodeValue, encodeValue } from "../values.js";
import type { Guard } from "./guard.js";
import {
  FORMAT,
  isIntact,
  isNextVersion,
  isObsolete,
  type Meta,
  type MetaChange,
  type OfflineStorage,
  precedes,
  type QueryKey,
  RETENTION_MS,
  type Result,
  type Storage,
  type StoredWrite,
} from "./storage.js";

type Awaitable<T> = T | PromiseLike<T>;

/** Strings by key, as in React Native's AsyncStorage. A method reports a failure by throwing. */
export interface KeyValueStore {
  getItem(key: string): Awaitable<string | null | undefined>;
  /** Replaces the value atomically, and finishes when it would survive a crash. */
  setItem(key: string, value: string): Awaitable<unknown>;
  /** A missing key is not an error. */
  removeItem(key: string): Awaitable<unknown>;
  /** May include keys of the application, which are left alone. */
  getAllKeys(): Awaitable<readonly string[]>;
}

/** The last operation on each key-value store. A new offline store waits for a closed one's. */
const lastOperations = new WeakMap<KeyValueStore, Promise<unknown>>();
/** By key, the cursors of the results that this process has saved in each key-value store. */
const savedCursors = new WeakMap<KeyValueStore, Map<string, Cursor>>();

/** Returns the `storage` option that keeps an offline store's data in `items`. */
export function keyValueStorage(items: KeyValueStore): OfflineStorage {
  for (const method of ["getItem", "setItem", "removeItem", "getAllKeys"] as const) {
    if (typeof items?.[method] !== "function") {
      throw badRequest(`the key-value store has no ${method} method`);
    }
  }
  // Without a digest, the stored name of a user could be their token.
  if (!globalThis.crypto?.subtle?.digest) {
    throw badRequest("offline storage needs crypto.subtle.digest: use HTTPS or install a polyfill");
  }
  return (name, guard) => new KeyValueStorage(items, name, guard);
}

class KeyValueStorage implements Storage {
  readonly #items: KeyValueStore;
  readonly #prefix: string;
  readonly #guard: Guard;
  readonly #cursors: Map<string, Cursor>;
  /** Until this is set, a missing user means that `setUser` has failed, and not a sign-out. */
  #hasStoredUser = false;

  constructor(items: KeyValueStore, name: string, guard: Guard) {
    this.#items = items;
    this.#prefix = `${encodeURIComponent(name)}/${FORMAT}/`;
    this.#guard = guard;
    this.#cursors = savedCursors.get(items) ?? new Map();
    savedCursors.set(items, this.#cursors);
  }

  read<K extends keyof Meta>(key: K): Promise<Meta[K] | undefined> {
    return this.#run(() => this.#get<Meta[K]>(key));
  }

  setUserUnknown(isUnknown: boolean): Promise<unknown> {
    return this.#run(() =>
      isUnknown ? this.#set("userUnknown", true) : this.#remove("userUnknown"),
    );
  }

  setUser(user: string, isSignOut?: boolean): Promise<void> {
    return this.#run(async () => {
      const oldest = this.#guard.clock.wall() - RETENTION_MS;
      // This comes first, so that the previous user is not assumed after a crash.
      if ((await this.#get("user")) !== user) {
        await this.#set("user", user);
        await this.#remove("cookieUser");
      }
      this.#hasStoredUser = true;
      for (const id of await this.#list("write/")) {
        const write = await this.#getWrite(id);
        const isDeleted = write ? isObsolete(write, user, oldest, isSignOut) : isSignOut;
        if (isDeleted) await this.#remove(`write/${id}`);
      }
      for (const id of await this.#list("saved/")) {
        const isOwn = !isSignOut && id.startsWith(`${user}/`);
        const isKept = isOwn && Number(await this.#get(`saved/${id}`)) > oldest;
        if (!isKept) await this.#deleteResult(id);
      }
    });
  }

  update<K extends keyof Meta>(key: K, change: MetaChange<K>): Promise<Meta[K] | undefined> {
    return this.#run(async () => {
      const stored = await this.#get<Meta[K]>(key);
      const value = change(stored, await this.#get<string>("user"));
      if (value !== stored) await this.#set(key, value);
      return value;
    });
  }

  listResults(user: string): Promise<string[] | undefined> {
    return this.#run(() => this.#list(`result/${user}/`));
  }

  readResult(key: QueryKey): Promise<Result | undefined> {
    return this.#run(async () => {
      type Stored = Omit<Result, "cached"> & { rows: [string, Row][] };
      const stored = await this.#get<Stored>(`result/${key.join("/")}`);
      if (!stored) return undefined;
      const { rows, ...fields } = stored;
      const isValid = parse(fields.cursor) && rows.every(([, row]) => isFields(row));
      if (!isValid) throw new Error("invalid row");
      return { ...fields, cached: new Map(rows) };
    });
  }

  async saveResult(
    key: QueryKey,
    result?: Result,
    _base?: Result,
    isActive?: boolean,
  ): Promise<boolean | undefined> {
    // Otherwise every version of the rows would wait in memory.
    if (result && this.#guard.overdue) return undefined;
    const id = key.join("/");
    return this.#run(async () => {
      const user = await this.#get("user");
      if (user === undefined && (isActive || !this.#hasStoredUser)) await this.#set("user", key[0]);
      else if (user !== key[0]) return false;
      this.#hasStoredUser = true;
      if (!result) return this.#deleteResult(id).then(() => true);
      if (precedes(result.cursor, this.#cursors.get(this.#prefix + id))) return true;
      const { cached, ...fields } = result;
      // `setUser` finds results by this key, so it is written first and removed last.
      await this.#set(`saved/${id}`, this.#guard.clock.wall());
      await this.#set(`result/${id}`, { ...fields, rows: [...cached] });
      this.#cursors.set(this.#prefix + id, result.cursor);
      return true;
    });
  }

  readWrites(): Promise<StoredWrite[] | undefined> {
    return this.#run(async () => {
      const ids = await this.#list("write/");
      const writes = await Promise.all(ids.map((id) => this.#getWrite(id)));
      return writes.filter((write) => !!write);
    });
  }

  saveWrite(write: StoredWrite, isNew?: boolean): Promise<boolean | undefined> {
    return this.#run(async () => {
      const isNext = isNextVersion(write, await this.#getWrite(write.id), isNew);
      if (isNext) await this.#set(`write/${write.id}`, write, encodeValue);
      return isNext;
    });
  }

  deleteWrite(id: string): Promise<void> {
    return this.#run(() => this.#remove(`write/${id}`));
  }

  #run<T>(operation: () => Promise<T>): Promise<T | undefined> {
    const work = Promise.allSettled([lastOperations.get(this.#items)]).then(operation);
    lastOperations.set(this.#items, work);
    return this.#guard.run(work);
  }

  async #deleteResult(id: string): Promise<void> {
    this.#cursors.delete(this.#prefix + id);
    await this.#remove(`result/${id}`);
    await this.#remove(`saved/${id}`);
  }

  async #getWrite(id: string): Promise<StoredWrite | undefined> {
    const write = fieldsOf(await this.#get(`write/${id}`, decodeValue)) as unknown as StoredWrite;
    return isIntact(write) ? write : undefined;
  }

  /** A value that is not JSON counts as missing. */
  async #get<T>(key: string, reviver?: typeof decodeValue): Promise<T | undefined> {
    const json = await this.#items.getItem(this.#prefix + key);
    return parseJson(json ?? "", reviver) as T | undefined;
  }

  async #set(key: string, value: unknown, replacer?: typeof encodeValue): Promise<void> {
    await this.#items.setItem(this.#prefix + key, JSON.stringify(value, replacer));
  }

  async #remove(key: string): Promise<void> {
    await this.#items.removeItem(this.#prefix + key);
  }

  /** The keys that start with `kind`, without it. */
  async #list(kind: string): Promise<string[]> {
    const prefix = this.#prefix + kind;
    const keys = await this.#items.getAllKeys();
    return keys.filter((key) => key.startsWith(prefix)).map((key) => key.slice(prefix.length));
  }
}
