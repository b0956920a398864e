/**
 * Finds a record that the page asks for, and that no open list has, in the stored results.
 *
 *     stored         tasks: 1, 2, 3    tasks?owner=ann: 2    titles: 2, 3
 *     the page       record("task", 2), and no query
 *     opened         the newer of the two results of `tasks`, and `titles` for its columns
 *
 * A result is opened like any query, so it is the current user's, shows queued edits, and follows
 * the server when that is reachable. No SQL or policy is evaluated here, and a result is opened
 * only if its columns are known to suit the page's code.
 *
 * Storage is searched once for each subscription and user. If it were searched whenever a record
 * vanishes, an older result would bring back one that the server has just removed.
 */

import { prefixOf } from "../../connection/scope.js";
import type { Internals } from "../bindings/internals.js";
import type { List } from "../draft.js";
import { Query } from "../queries.js";
import { RowList } from "../row-list.js";
import { idOf, type Key } from "../rows.js";
import type { Device } from "./committed.js";
import type { OfflineOptions } from "./options.js";
import type { Result } from "./storage.js";

declare const process: { env: { NODE_ENV?: string } };

type Results = readonly (readonly [scope: string, result: Result])[];

/** The store's link. */
interface RecordsLink extends Device {
  readonly options: OfflineOptions;
  /** Resolves when the user is known, and rejects if they have changed by then. */
  open(): Promise<{ readonly user: string }>;
  /** The results that this tab has in memory. */
  results(): Results;
}

/** One subscription to a record. */
interface Wanted {
  readonly type: string;
  readonly key: Key;
  /** As of the last update of the store. */
  isShown: boolean;
  /** For each result that was opened for it, the function that releases that. */
  readonly releases: (() => void)[];
}

const warnedStores = /* @__PURE__ */ new WeakSet<OfflineOptions>();

export class StoredRecords {
  readonly #store: Internals;
  readonly #link: RecordsLink;
  readonly #wanted = new Set<Wanted>();
  #userChanges = 0;
  /** The read of storage that is in progress, which all searches share. */
  #reading: Promise<Results> | undefined;

  constructor(store: Internals, link: RecordsLink) {
    this.#store = store;
    this.#link = link;
  }

  /** Keeps a record available, if it is stored, until the returned function is called. */
  want(type: string, key: Key): () => void {
    const wanted: Wanted = { type, key, isShown: false, releases: [] };
    this.#wanted.add(wanted);
    wanted.isShown = this.#isShown(wanted);
    if (!wanted.isShown) void this.#searchStorage(wanted);
    return () => {
      this.#wanted.delete(wanted);
      release(wanted);
    };
  }

  /** Call it after each update of the store. */
  handleUpdate(): void {
    const isOtherUser = this.#userChanges !== this.#store.userChanges;
    this.#userChanges = this.#store.userChanges;
    if (isOtherUser) this.#reading = undefined;
    for (const wanted of this.#wanted) {
      const wasShown = wanted.isShown;
      wanted.isShown = this.#isShown(wanted);
      if (isOtherUser) {
        release(wanted);
        void this.#searchStorage(wanted);
      } else if (wasShown && !wanted.isShown) {
        // A list that has just closed is still in memory, and opens again at once.
        this.#openFor(wanted, this.#link.results());
      }
    }
  }

  #isShown({ type, key }: Wanted): boolean {
    return !!this.#store.host.records.get(type, key);
  }

  async #searchStorage(wanted: Wanted): Promise<void> {
    const { signal } = this.#store.host.link.owner.current;
    this.#reading ??= readResults(this.#link);
    const stored = await this.#reading;
    this.#reading = undefined;
    if (!signal.aborted && this.#wanted.has(wanted) && !wanted.isShown) {
      this.#openFor(wanted, stored);
    }
  }

  /** Opens the newest result of each query that has the record, unless that is open already. */
  #openFor(wanted: Wanted, results: Results): void {
    const { host, group, acquire } = this.#store;
    const candidates = results
      .filter(([scope, result]) => this.#has(wanted, scope, result))
      .sort(([, a], [, b]) => (a.receivedAt ?? 0) - (b.receivedAt ?? 0));
    const newest = new Map(candidates.map((entry) => [prefixOf(entry[0], "?"), entry]));
    for (const [scope, result] of newest.values()) {
      const isOpen = [...host.records.lists].some((list) => list.scope === scope && !list.versions);
      if (isOpen) continue;
      if (this.#link.shapes.judgeStrictly(scope, result) !== "fits") {
        warnInDevelopment(this.#link.options, scope);
        continue;
      }
      const create = () => {
        const query = new Query(host, group, scope, true);
        // `acquire` notifies listeners before it loads, and they must not see the record missing.
        query.load();
        return query;
      };
      wanted.releases.push(acquire(`record,${scope}`, create));
    }
    // Opening a result notifies listeners, which may unsubscribe.
    if (!this.#wanted.has(wanted)) release(wanted);
  }

  /** True if a result has the record, or gets it from a write that it does not include yet. */
  #has({ type, key }: Wanted, scope: string, result: Result): boolean {
    if (!result.persist || result.type !== type) return false;
    const id = idOf(key);
    if (result.cached.has(id)) return true;
    const { writes, committed } = this.#store.host.records;
    const insertions = [...committed.keys(), ...writes]
      .flatMap((write) => write.edits)
      .filter((edit) => edit.insert && idOf(edit.key) === id);
    if (insertions.length === 0) return false;
    const synced = RowList.from(result.cached);
    const list: List = { scope, type, synced, seq: 0, status: "stale" };
    return insertions.some((edit) => edit.selects(list));
  }
}

/** Tells the author once why a stored record is not shown. A production build omits this code. */
function warnInDevelopment(options: OfflineOptions, scope: string): void {
  try {
    // Bundlers replace this expression.
    if (process.env.NODE_ENV !== "production") warnOnce(options, scope);
  } catch {
    // Without a bundler, a browser has no `process`.
  }
}

function warnOnce(options: OfflineOptions, scope: string): void {
  if (options.queries || warnedStores.has(options)) return;
  warnedStores.add(options);
  console.warn(
    `tidings: a record is stored in ${scope}, but is not shown, because it may have another ` +
      "deployment's columns. Pass the `queries` of `tidings types` to createOfflineStore.",
  );
}

function release({ releases }: Wanted): void {
  for (const releaseResult of releases.splice(0)) releaseResult();
}

/** The current user's stored results, or none if the user changes first. */
async function readResults(link: RecordsLink): Promise<Results> {
  const relay = await link.open().catch(() => undefined);
  if (!relay) return [];
  const results: [string, Result][] = [];
  for (const scope of (await link.storage.listResults(relay.user)) ?? []) {
    const result = await link.storage.readResult([relay.user, scope]);
    if (result) results.push([scope, result]);
  }
  return results;
}
