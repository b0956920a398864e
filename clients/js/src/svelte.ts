/**
 * Svelte 5 stores over the store. Call these functions while a component initialises, and pass a
 * getter for an argument that changes.
 */

import { getContext, onMount, setContext, untrack } from "svelte";
import { derived, type Readable, toStore, writable } from "svelte/store";
import type { EntityName, EventsOf, RecordOf } from "./connection/declarations.js";
import { badRequest } from "./connection/errors.js";
import type { Params } from "./connection/scope.js";
import type { MutationQueue } from "./persist.js";
import { type MutationState, queueOf, switchTo, track } from "./store/bindings/binding.js";
import { withChannels } from "./store/bindings/with-channels.js";
import { queryPages } from "./store/paging/pages.js";
import type { ChannelRef, MutationRef, QueryArguments, QueryRef } from "./store/refs.js";
import type {
  ChannelResult,
  ConnectionState,
  FunctionResult,
  JoinOptions,
  Key,
  LivePagesOptions,
  LiveQuery,
  LiveQueryOptions,
  MutationOptions,
  MutationResult,
  Observable,
  PagesOptions,
  PagesParams,
  PagesResult,
  PreloadedQuery,
  PreloadedQueryOptions,
  QueryOptions,
  QueryResult,
  Row,
  Store,
} from "./store.js";

export { createStore } from "./store/bindings/binding.js";
export * from "./store.js";

type MaybeGetter<T> = T | (() => T);

interface Context {
  readonly store: MaybeGetter<Store>;
  /** False on the server, and until hydration ends. */
  readonly isMounted: Readable<boolean>;
}

const CONTEXT = Symbol("tidings");

/** Provides the store to the calling component and those below it. */
export function setStore(store: MaybeGetter<Store>): void {
  const isMounted = writable(false);
  onMount(() => isMounted.set(true));
  setContext<Context>(CONTEXT, { store, isMounted });
}

/** The result of a query that the backend has made live. */
export function useQuery<R = Row>(
  query: MaybeGetter<LiveQuery<R>>,
  options?: MaybeGetter<LiveQueryOptions<NoInfer<R>>>,
): Readable<QueryResult<R>>;
/** The result of a declared query, starting with the rows that `preload()` has read. */
export function useQuery<R = Row>(
  query: MaybeGetter<PreloadedQuery<R>>,
  options?: MaybeGetter<PreloadedQueryOptions>,
): Readable<QueryResult<R>>;
/** The result of a query of the backend, or of a declared one. It is live by default. */
export function useQuery<R = Row, P = object>(
  query: string | QueryRef<P, R>,
  ...rest: QueryArguments<P, MaybeGetter<NoInfer<P>>, MaybeGetter<QueryOptions>>
): Readable<QueryResult<R>>;
export function useQuery(
  query: unknown,
  params?: MaybeGetter<object>,
  options?: MaybeGetter<QueryOptions>,
): Readable<QueryResult> {
  return useObservable((store) => store.query(read(query) as string, read(params), read(options)));
}

/** A backend's live queries as one list, starting with the range `{ limit: size }`. */
export function usePages<R = Row>(
  first: MaybeGetter<LiveQuery<R>>,
  options: MaybeGetter<LivePagesOptions<NoInfer<R>>>,
): Readable<PagesResult<R>>;
/** A declared query in pages, starting with what `preload()` has read with `limit: size`. */
export function usePages<R = Row>(
  first: MaybeGetter<PreloadedQuery<R>>,
  options: MaybeGetter<PagesOptions>,
): Readable<PagesResult<R>>;
/** A declared query with the parameters `limit`, `after_COLUMN` and `through_COLUMN`, in pages. */
export function usePages<R = Row, P = object>(
  query: string | QueryRef<P, R>,
  params: MaybeGetter<PagesParams<NoInfer<P>>>,
  options: MaybeGetter<PagesOptions>,
): Readable<PagesResult<R>>;
export function usePages(
  query: unknown,
  params: MaybeGetter<object>,
  options?: MaybeGetter<PagesOptions>,
): Readable<PagesResult> {
  return useObservable((store) =>
    queryPages(store, read(query) as string, read(params), read(options) as PagesOptions),
  );
}

/** A record that an open query or channel holds. An offline store also finds a stored one. */
export function useRecord<R = Row, T extends string = string>(
  type: EntityName<T>,
  key: MaybeGetter<Key>,
): Readable<RecordOf<T, R> | undefined> {
  return useObservable((store) => store.record<R, T>(type, read(key)));
}

/** The records, members and events of a declared channel. */
export function useChannel<P = Params, C extends string = string>(
  channel: C | ChannelRef<P, C>,
  params?: MaybeGetter<NoInfer<P>>,
  options?: MaybeGetter<JoinOptions>,
): Readable<ChannelResult<EventsOf<C>>> {
  return useObservable((store) =>
    withChannels(store).channel(channel, read(params), read(options)),
  );
}

/** The state of the connection. */
export function useConnection(): Readable<ConnectionState> {
  return useObservable((store) => store.connection());
}

/** The pending and failed writes of an offline store. */
export function useMutationQueue(): Readable<MutationQueue> {
  return useObservable(queueOf);
}

/** A mutation that is the page's own function, such as a remote function. */
export function useMutation<P, T>(
  mutation: (params: P) => T,
  options?: MutationOptions<P>,
): Readable<MutationState & { mutate(params: P): Promise<FunctionResult<T>> }>;
/** A mutation of the backend, or a declared one. */
export function useMutation<P = Row, T = unknown>(
  mutation: string | MutationRef<P, T>,
  options?: MutationOptions<P>,
): Readable<MutationState & { mutate(params: P): Promise<MutationResult<T>> }>;
export function useMutation<P>(
  mutation: string | MutationRef<P>,
  options?: MutationOptions<P>,
): Readable<MutationState & { mutate(params: P): Promise<MutationResult> }> {
  const { store } = useContext();
  const state = writable<MutationState>({ pending: 0 });
  const mutate = (params: P) => track(read(store).mutate(mutation, params, options), state.update);
  return derived(state, (current) => ({ ...current, mutate }));
}

function useContext(): Context {
  const context = getContext<Context | undefined>(CONTEXT);
  if (!context) throw badRequest("no store: call setStore(store) in this component or above it");
  return context;
}

function useObservable<T>(select: (store: Store) => Observable<T>): Readable<T> {
  const { store, isMounted } = useContext();
  let shown: Observable<T> | undefined;
  const follow = (next: Observable<T>, set: (value: T) => void) => {
    shown = switchTo(shown, next);
    const unsubscribe = shown.subscribe(set);
    set(shown.get());
    return unsubscribe;
  };
  const selected = toStore(() => select(read(store)));
  const result: Readable<T> = derived([selected, isMounted], ([next, isLive], set) =>
    // Subscribing runs other listeners, whose reads must not become dependencies of `selected`.
    isLive ? untrack(() => follow(next, set)) : set(next.initial),
  );
  // A channel is joined even if the component reads nothing from it.
  onMount(() => result.subscribe(() => {}));
  return result;
}

function read<T>(value: MaybeGetter<T>): T {
  return typeof value === "function" ? (value as () => T)() : value;
}
