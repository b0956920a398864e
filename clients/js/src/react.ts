/** React hooks over the store. */

"use client";

import {
  createContext,
  createElement,
  type ReactNode,
  useCallback,
  useContext,
  useInsertionEffect,
  useMemo,
  useRef,
  useState,
  useSyncExternalStore,
} from "react";
import type { EntityName, EventsOf, RecordOf } from "./connection/declarations.js";
import { badRequest } from "./connection/errors.js";
import type { Params } from "./connection/scope.js";
import type { MutationQueue } from "./persist.js";
import {
  type MutationState,
  provided,
  queueOf,
  switchTo,
  track,
} from "./store/bindings/binding.js";
import { untilLoaded } from "./store/bindings/suspense.js";
import { withChannels } from "./store/bindings/with-channels.js";
import { loadLiveModule } from "./store/chunks/load.js";
import { liveModule } from "./store/live/module.js";
import { isLiveQuery, type LiveQuery, type LiveQueryOptions } from "./store/live/query.js";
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

const Context = createContext<Store | undefined>(undefined);

/** Provides the store to the hooks below it. */
export function TidingsProvider(props: { store: Store; children?: ReactNode }): ReactNode {
  return createElement(Context.Provider, { value: props.store }, props.children);
}

/** The result of a query that the backend has made live. Suspends while its code is loaded. */
export function useQuery<R = Row>(
  query: LiveQuery<R>,
  options?: LiveQueryOptions<NoInfer<R>>,
): QueryResult<R>;
/** The result of a declared query, starting with the rows that `preload()` has read. */
export function useQuery<R = Row>(
  query: PreloadedQuery<R>,
  options?: PreloadedQueryOptions,
): QueryResult<R>;
/** The result of a query of the backend, or of a declared one. It is live by default. */
export function useQuery<R = Row, P = object>(
  query: string | QueryRef<P, R>,
  ...rest: QueryArguments<P, NoInfer<P>, QueryOptions>
): QueryResult<R>;
export function useQuery(query: unknown, params?: object, options?: QueryOptions): QueryResult {
  if (isLiveQuery(query) && !liveModule.open) throw liveModule.error ?? loadLiveModule();
  return useObservable((store) => store.query(query as string, params, options));
}

/** Like `useQuery`, but it suspends while the query is pending, and throws if it fails. */
export function useSuspenseQuery<R = Row>(
  query: LiveQuery<R> | PreloadedQuery<R>,
  options?: Omit<LiveQueryOptions<NoInfer<R>>, "keepPrevious">,
): QueryResult<R>;
/** A query by name is not read on the server, which renders the nearest fallback instead. */
export function useSuspenseQuery<R = Row, P = object>(
  query: string | QueryRef<P, R>,
  ...rest: QueryArguments<P, NoInfer<P>, Pick<QueryOptions, "grouped" | "live">>
): QueryResult<R>;
export function useSuspenseQuery(
  query: unknown,
  params?: object,
  options?: QueryOptions,
): QueryResult {
  const store = useStore();
  const result = useQuery(query as string, params, options);
  const isOnServer = useSyncExternalStore(
    subscribeToNothing,
    () => false,
    () => true,
  );
  if (result.status === "failed") throw result.error;
  if (result.status !== "pending") return result;
  if (isOnServer) {
    throw badRequest("useSuspenseQuery has no rows on the server: pass it the result of preload()");
  }
  throw untilLoaded(store, store.query(query as string, params, options));
}

/** A backend's live queries as one list, starting with the range `{ limit: size }`. */
export function usePages<R = Row>(
  first: LiveQuery<R>,
  options: LivePagesOptions<NoInfer<R>>,
): PagesResult<R>;
/** A declared query in pages, starting with what `preload()` has read with `limit: size`. */
export function usePages<R = Row>(first: PreloadedQuery<R>, options: PagesOptions): PagesResult<R>;
/** A declared query with the parameters `limit`, `after_COLUMN` and `through_COLUMN`, in pages. */
export function usePages<R = Row, P = object>(
  query: string | QueryRef<P, R>,
  params: PagesParams<NoInfer<P>>,
  options: PagesOptions,
): PagesResult<R>;
export function usePages(query: unknown, params: object, options?: PagesOptions): PagesResult {
  const given = params as LivePagesOptions;
  const latest = useLatest(given);
  const load: typeof given.load = (range) => latest.current.load(range);
  const stable =
    isLiveQuery(query) && typeof given?.load === "function" ? { ...given, load } : params;
  return useObservable((store) =>
    queryPages(store, query as string, stable, options as PagesOptions),
  );
}

/** A record that an open query or channel holds. An offline store also finds a stored one. */
export function useRecord<R = Row, T extends string = string>(
  type: EntityName<T>,
  key: Key,
): RecordOf<T, R> | undefined {
  return useObservable((store) => store.record<R, T>(type, key));
}

/** The records, members and events of a declared channel. */
export function useChannel<P = Params, C extends string = string>(
  channel: C | ChannelRef<P, C>,
  params?: NoInfer<P>,
  options?: JoinOptions,
): ChannelResult<EventsOf<C>> {
  const latest = useLatest(options);
  return useObservable((store) =>
    withChannels(store).channel(channel, params, {
      ...options,
      onEvent: (event) => latest.current?.onEvent?.(event),
    }),
  );
}

/** The state of the connection. */
export function useConnection(): ConnectionState {
  return useObservable((store) => store.connection());
}

/** The pending and failed writes of an offline store. */
export function useMutationQueue(): MutationQueue {
  return useObservable(queueOf);
}

/** A mutation that is the page's own function, such as a Server Action. */
export function useMutation<P, T>(
  mutation: (params: P) => T,
  options?: MutationOptions<P>,
): MutationState & { mutate(params: P): Promise<FunctionResult<T>> };
/** A mutation of the backend, or a declared one. The function keeps its identity across renders. */
export function useMutation<P = Row, T = unknown>(
  mutation: string | MutationRef<P, T>,
  options?: MutationOptions<P>,
): MutationState & { mutate(params: P): Promise<MutationResult<T>> };
export function useMutation<P>(
  mutation: string | MutationRef<P>,
  options?: MutationOptions<P>,
): MutationState & { mutate(params: P): Promise<MutationResult> } {
  const store = useStore();
  const [state, setState] = useState<MutationState>({ pending: 0 });
  const latest = useLatest((params: P) => store.mutate(mutation, params, options));
  const mutate = useCallback((params: P) => track(latest.current(params), setState), [latest]);
  return { ...state, mutate };
}

function useStore(): Store {
  return provided(useContext(Context));
}

function useObservable<T>(select: (store: Store) => Observable<T>): T {
  const store = useStore();
  const next = select(store);
  const committed = useRef<Observable<T>>(undefined);
  // biome-ignore lint/correctness/useExhaustiveDependencies: the ID identifies the observable
  const observable = useMemo(() => switchTo(committed.current, next), [store, next.id]);
  useInsertionEffect(() => {
    committed.current = observable;
  });
  return useSyncExternalStore(observable.subscribe, observable.get, () => observable.initial);
}

function subscribeToNothing(): () => void {
  return () => {};
}

function useLatest<T>(value: T): { current: T } {
  const ref = useRef(value);
  useInsertionEffect(() => {
    ref.current = value;
  });
  return ref;
}
