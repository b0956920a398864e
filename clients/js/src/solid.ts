/** Solid primitives over the store. They return accessors, and accept accessors as arguments. */

import {
  type Accessor,
  createComponent,
  createContext,
  createEffect,
  createMemo,
  createSignal,
  type JSX,
  lazy,
  onCleanup,
  sharedConfig,
  untrack,
  useContext,
} from "solid-js";
import type { EntityName, EventsOf, RecordOf } from "./connection/declarations.js";
import type { Params } from "./connection/scope.js";
import type { MutationQueue } from "./persist.js";
import {
  type MutationState,
  provided,
  queueOf,
  switchTo,
  track,
} from "./store/bindings/binding.js";
import { withChannels } from "./store/bindings/with-channels.js";
import { loadLiveModule } from "./store/chunks/load.js";
import { liveModule } from "./store/live/module.js";
import { isLiveQuery } from "./store/live/query.js";
import {
  type LivePagesOptions,
  type PagesOptions,
  type PagesParams,
  type PagesResult,
  queryPages,
} from "./store/paging/pages.js";
import type { ChannelRef, MutationRef, QueryArguments, QueryRef } from "./store/refs.js";
import type {
  ChannelResult,
  ConnectionState,
  FunctionResult,
  JoinOptions,
  Key,
  LiveQuery,
  LiveQueryOptions,
  MutationOptions,
  MutationResult,
  Observable,
  PreloadedQuery,
  PreloadedQueryOptions,
  QueryOptions,
  QueryResult,
  Row,
  Store,
} from "./store.js";

export { createStore } from "./store/bindings/binding.js";
export * from "./store.js";

type MaybeAccessor<T> = T | Accessor<T>;

const Context = createContext<{ store: Accessor<Store>; version: Accessor<number> }>();

/** Set in the HTML if the page needs the code for a backend's live queries to hydrate. */
const NEEDS_LIVE_MODULE = "tidings-live";

/** What Solid's hydration context has on the server. `async` means that it streams. */
type ServerContext = { async?: boolean; serialize?(id: string, value: unknown): void };

/** Provides the store to the primitives below it. */
export function TidingsProvider(props: { store: Store; children?: JSX.Element }): JSX.Element {
  // A stream may render such a query after the page has begun to hydrate.
  if ((sharedConfig.context as ServerContext | undefined)?.async) requireLiveModule();
  const mustWait = sharedConfig.context && sharedConfig.has?.(NEEDS_LIVE_MODULE);
  if (!mustWait || liveModule.open) return createComponent(Provider, props);
  // Solid leaves the HTML of a lazy component in place until it can hydrate it.
  const Deferred = lazy(() => loadLiveModule().then(() => ({ default: Provider })));
  return createComponent(Deferred, props);
}

function requireLiveModule(): void {
  (sharedConfig.context as ServerContext | undefined)?.serialize?.(NEEDS_LIVE_MODULE, true);
}

function Provider(props: { store: Store; children?: JSX.Element }): JSX.Element {
  // One signal for the whole store makes a transaction one update. It is 0 until hydration ends.
  const [version, setVersion] = createSignal(0);
  const store = createMemo(() => props.store);
  createEffect(() => {
    const update = () => setVersion((count) => count + 1);
    onCleanup(store().subscribe(update));
    update();
  });
  return createComponent(Context.Provider, {
    value: { store, version },
    get children() {
      return props.children;
    },
  });
}

/** The result of a query that the backend has made live. */
export function useQuery<R = Row>(
  query: MaybeAccessor<LiveQuery<R>>,
  options?: MaybeAccessor<LiveQueryOptions<NoInfer<R>>>,
): Accessor<QueryResult<R>>;
/** The result of a declared query, starting with the rows that `preload()` has read. */
export function useQuery<R = Row>(
  query: MaybeAccessor<PreloadedQuery<R>>,
  options?: MaybeAccessor<PreloadedQueryOptions>,
): Accessor<QueryResult<R>>;
/** The result of a query of the backend, or of a declared one. It is live by default. */
export function useQuery<R = Row, P = object>(
  query: string | QueryRef<P, R>,
  ...rest: QueryArguments<P, MaybeAccessor<NoInfer<P>>, MaybeAccessor<QueryOptions>>
): Accessor<QueryResult<R>>;
export function useQuery(
  query: unknown,
  params?: MaybeAccessor<object>,
  options?: MaybeAccessor<QueryOptions>,
): Accessor<QueryResult> {
  if (isLiveQuery(untrack(() => read(query)))) requireLiveModule();
  return useObservable((store) => store.query(read(query) as string, read(params), read(options)));
}

/** A backend's live queries as one list, starting with the range `{ limit: size }`. */
export function usePages<R = Row>(
  first: MaybeAccessor<LiveQuery<R>>,
  options: MaybeAccessor<LivePagesOptions<NoInfer<R>>>,
): Accessor<PagesResult<R>>;
/** A declared query in pages, starting with what `preload()` has read with `limit: size`. */
export function usePages<R = Row>(
  first: MaybeAccessor<PreloadedQuery<R>>,
  options: MaybeAccessor<PagesOptions>,
): Accessor<PagesResult<R>>;
/** A declared query with the parameters `limit`, `after_COLUMN` and `through_COLUMN`, in pages. */
export function usePages<R = Row, P = object>(
  query: string | QueryRef<P, R>,
  params: MaybeAccessor<PagesParams<NoInfer<P>>>,
  options: MaybeAccessor<PagesOptions>,
): Accessor<PagesResult<R>>;
export function usePages(
  query: unknown,
  params: MaybeAccessor<object>,
  options?: MaybeAccessor<PagesOptions>,
): Accessor<PagesResult> {
  return useObservable((store) =>
    queryPages(store, read(query) as string, read(params), read(options) as PagesOptions),
  );
}

/** A record that an open query or channel holds. An offline store also finds a stored one. */
export function useRecord<R = Row, T extends string = string>(
  type: EntityName<T>,
  key: MaybeAccessor<Key>,
): Accessor<RecordOf<T, R> | undefined> {
  return useObservable((store) => store.record<R, T>(type, read(key)));
}

/** The records, members and events of a declared channel. */
export function useChannel<P = Params, C extends string = string>(
  channel: C | ChannelRef<P, C>,
  params?: MaybeAccessor<NoInfer<P>>,
  options?: MaybeAccessor<JoinOptions>,
): Accessor<ChannelResult<EventsOf<C>>> {
  return useObservable((store) =>
    withChannels(store).channel(channel, read(params), read(options)),
  );
}

/** The state of the connection. */
export function useConnection(): Accessor<ConnectionState> {
  return useObservable((store) => store.connection());
}

/** The pending and failed writes of an offline store. */
export function useMutationQueue(): Accessor<MutationQueue> {
  return useObservable(queueOf);
}

/** A mutation that is the page's own function, such as a Server Action. */
export function useMutation<P, T>(
  mutation: (params: P) => T,
  options?: MutationOptions<P>,
): MutationState & { mutate(params: P): Promise<FunctionResult<T>> };
/** A mutation of the backend, or a declared one. Its state is in reactive properties. */
export function useMutation<P = Row, T = unknown>(
  mutation: string | MutationRef<P, T>,
  options?: MutationOptions<P>,
): MutationState & { mutate(params: P): Promise<MutationResult<T>> };
export function useMutation<P>(
  mutation: string | MutationRef<P>,
  options?: MutationOptions<P>,
): MutationState & { mutate(params: P): Promise<MutationResult> } {
  const { store } = provided(useContext(Context));
  const [state, setState] = createSignal<MutationState>({ pending: 0 });
  return {
    mutate: (params) => track(store().mutate(mutation, params, options), setState),
    get pending() {
      return state().pending;
    },
    get error() {
      return state().error;
    },
  };
}

function useObservable<T>(select: (store: Store) => Observable<T>): Accessor<T> {
  const { store, version } = provided(useContext(Context));
  const observable = createMemo<Observable<T>>((previous) => {
    const next = select(store());
    return untrack(() => switchTo(previous, next));
  });
  createEffect(() => {
    const { subscribe } = observable();
    onCleanup(untrack(() => subscribe(() => {})));
  });
  return createMemo(() => (version() ? observable().get() : observable().initial));
}

function read<T>(value: MaybeAccessor<T>): T {
  return typeof value === "function" ? (value as Accessor<T>)() : value;
}
