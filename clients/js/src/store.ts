/** Live queries, records and mutations without a framework. Start with {@link createStore}. */

import type { ConnectOptions } from "./connection/client.js";
import { DirectLink } from "./connection/direct-link.js";
import { withChannels } from "./store/bindings/with-channels.js";
import { followBundled } from "./store/bindings/with-confirmation.js";
import { loadLiveModule, loadSse } from "./store/chunks/load.js";
import { DirectMutations } from "./store/mutations.js";
import { Store } from "./store/store.js";

export type { PreloadedQuery } from "./store/bindings/preloaded.js";
export type { Conflict, ListEditor, Transaction } from "./store/draft.js";
export type { LiveQuery, LiveQueryOptions } from "./store/live/query.js";
export type { FunctionResult, MutationOptions, MutationResult } from "./store/mutations.js";
export type { Observable, QueryResult } from "./store/observable.js";
export type {
  LivePagesOptions,
  PageRange,
  PagesOptions,
  PagesParams,
  PagesResult,
} from "./store/paging/pages.js";
export { queryPages } from "./store/paging/pages.js";
export type { Key, Row } from "./store/rows.js";
export type {
  ChannelResult,
  ConnectionState,
  JoinOptions,
  PreloadedQueryOptions,
  QueryOptions,
} from "./store/store.js";
export { Store };

/** Creates a page's store. It connects when something is subscribed to, and not before. */
export function createStore(options: ConnectOptions = {}): Store {
  const store = new Store(
    new DirectLink(options, loadSse),
    { loadLiveModule },
    (host) => new DirectMutations(host, followBundled),
  );
  return withChannels(store);
}
