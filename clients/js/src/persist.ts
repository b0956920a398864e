/** A store that works offline and is shared by tabs. Start with {@link createOfflineStore}. */

import { type Internals, internals } from "./store/bindings/internals.js";
import { withChannels } from "./store/bindings/with-channels.js";
import { loadLiveModule, loadSse } from "./store/chunks/load.js";
import type { Observable } from "./store/observable.js";
import { configured } from "./store/options.js";
import { OfflineLink } from "./store/persist/link.js";
import type { OfflineOptions } from "./store/persist/options.js";
import { type MutationQueue, Outbox } from "./store/persist/outbox.js";
import { StoredRecords } from "./store/persist/stored-records.js";
import { Store } from "./store/store.js";

export { type KeyValueStore, keyValueStorage } from "./store/persist/key-value.js";
export type { QueuedWrite } from "./store/persist/outbox.js";
export type { OfflineStorage } from "./store/persist/storage.js";
export type { MutationQueue, OfflineOptions, OfflineStore };

/**
 * Like `createStore`, but unconfirmed writes are kept in IndexedDB, or in `options.storage`. So are
 * the results of queries with `offline: true`, and of entities with `persist = true`. In a browser,
 * or with that option, it starts at once, to send the writes of earlier visits.
 */
export function createOfflineStore(options: OfflineOptions = {}): OfflineStore {
  const store = new OfflineStore(new OfflineLink(configured(options), loadSse));
  // An offline page could not fetch that code later.
  withChannels(store);
  return store;
}

class OfflineStore extends Store {
  readonly #outbox: Outbox;

  constructor(link: OfflineLink) {
    super(link, { loadLiveModule }, (host) => (link.outbox = new Outbox(host, link)));
    this.#outbox = link.outbox;
    const inner = internals.get(this) as Internals;
    const records = new StoredRecords(inner, link);
    // As the first listener, it replaces a closed list before a component sees its records vanish.
    this.subscribe(() => records.handleUpdate());
    inner.onQuery = (query) => link.shapes.add(query);
    inner.onRecord = (type, key) => records.want(type, key);
    inner.host.errorOfPending = (scope) => link.errorOfPending(scope);
  }

  /** The current user's pending and failed writes, from all tabs. */
  queue(): Observable<MutationQueue> {
    const read = () => this.#outbox.state;
    return this.observe("queue", { ...read(), pending: [], failed: [] }, read);
  }

  /** Counts the unconfirmed writes on this device, which a sign-out would discard. */
  countPendingWrites(): Promise<number> {
    return this.#outbox.count();
  }
}
