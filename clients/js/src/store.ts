/** Live queries, records and mutations without a framework. Start with {@link createStore}. */

import { DirectLink } from "./connection/direct-link.js";
import { withChannels } from "./store/bindings/with-channels.js";
import { followBundled } from "./store/bindings/with-confirmation.js";
import { loadLiveModule, loadSse } from "./store/chunks/load.js";
import { DirectMutations } from "./store/mutations.js";
import { configured, type StoreOptions } from "./store/options.js";
import { Store } from "./store/store.js";

export { type References, references, refreshUser } from "./store/backend/references.js";
export type { PreloadedQuery } from "./store/bindings/preloaded.js";
export type { Conflict, ListEditor, Transaction } from "./store/draft.js";
export type { LiveQuery, LiveQueryOptions } from "./store/live/query.js";
export type { FunctionResult, MutationResult } from "./store/mutations.js";
export type { Observable, QueryResult } from "./store/observable.js";
export type {
  LivePagesOptions,
  PageRange,
  PagesOptions,
  PagesParams,
  PagesResult,
} from "./store/paging/pages.js";
export { queryPages } from "./store/paging/pages.js";
export type { MutationOptions } from "./store/resource.js";
export type { Key, Row } from "./store/rows.js";
export type {
  ChannelResult,
  ConnectionState,
  JoinOptions,
  PreloadedQueryOptions,
  QueryOptions,
} from "./store/store.js";
export { Store, type StoreOptions };

/** Creates a page's store. It connects when something is subscribed to, and not before. */
export function createStore(options: StoreOptions = {}): Store {
  const store = new Store(
    new DirectLink(configured(options), loadSse),
    { loadLiveModule },
    (host) => new DirectMutations(host, followBundled),
  );
  return withChannels(store);
}
