/** What the React and Solid bindings share. */

import { DirectLink } from "../../connection/direct-link.js";
import { badRequest, type TidingsError } from "../../connection/errors.js";
import { loadAndFollow, loadChannelModule, loadLiveModule, loadSse } from "../chunks/load.js";
import { DirectMutations } from "../mutations.js";
import type { Observable } from "../observable.js";
import { configured, type StoreOptions } from "../options.js";
import type { MutationQueue } from "../persist/outbox.js";
import { Store } from "../store.js";

export { switchTo } from "./keep-previous.js";

export interface MutationState {
  /** The number of this hook's calls that await a response. */
  readonly pending: number;
  /** The last failure. The next call clears it. */
  readonly error?: TidingsError | undefined;
}

/** Creates a page's store. It connects when something is subscribed to, and not before. */
export function createStore(options: StoreOptions = {}): Store {
  // Unlike that of `/store`, it leaves out the code for channels and for committed writes.
  return new Store(
    new DirectLink(configured(options), loadSse),
    { loadLiveModule, loadChannelModule },
    (host) => new DirectMutations(host, loadAndFollow),
  );
}

/** Returns a context's value, or throws if there is no provider. */
export function provided<T>(value: T | undefined): T {
  if (value) return value;
  throw badRequest("no store: wrap the component in <TidingsProvider store={store}>");
}

/** Returns the outbox, or throws if the store has none. */
export function queueOf(
  store: Store & { queue?(): Observable<MutationQueue> },
): Observable<MutationQueue> {
  if (store.queue) return store.queue();
  throw badRequest("no queue: use createOfflineStore");
}

/** Reports a call's progress. Its rejection counts as handled, since it appears in `error`. */
export function track<T>(
  call: Promise<T>,
  update: (change: (state: MutationState) => MutationState) => void,
): Promise<T> {
  const finish = (error?: TidingsError) =>
    update((state) => ({ pending: state.pending - 1, error: error ?? state.error }));
  update((state) => ({ pending: state.pending + 1 }));
  call.then(() => finish(), finish);
  return call;
}
