/** Solid primitives over the store. They return accessors, and accept accessors as arguments. */

import {
  type Accessor,
  createComponent,
  createContext,
  createEffect,
  createMemo,
  createSignal,
  type JSX,
  onCleanup,
  untrack,
  useContext,
} from "solid-js";
import { type MutationState, provided, queueOf, track } from "./bindings/binding.js";
import type { Params } from "./core/scope.js";
import type { MutationQueue } from "./persist.js";
import type { ChannelRef, MutationRef, QueryRef } from "./store/refs.js";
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
  QueryOptions,
  QueryResult,
  Row,
  Store,
} from "./store.js";

export * from "./store.js";

type MaybeAccessor<T> = T | Accessor<T>;

const Context = createContext<{ store: Accessor<Store>; version: Accessor<number> }>();

/** Provides the store to the primitives below it. */
export function TidingsProvider(props: { store: Store; children?: JSX.Element }): JSX.Element {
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
/** The result of a declared query, live by default. */
export function useQuery<R = Row, P = object>(
  query: string | QueryRef<P, R>,
  params?: MaybeAccessor<NoInfer<P>>,
  options?: MaybeAccessor<QueryOptions>,
): Accessor<QueryResult<R>>;
export function useQuery(
  query: unknown,
  params?: MaybeAccessor<object>,
  options?: MaybeAccessor<QueryOptions>,
): Accessor<QueryResult> {
  return useObservable((store) => store.query(read(query) as string, read(params), read(options)));
}

/** A record that an open query or channel holds. */
export function useRecord<R = Row>(type: string, key: MaybeAccessor<Key>): Accessor<R | undefined> {
  return useObservable((store) => store.record<R>(type, read(key)));
}

/** The records, members and events of a declared channel. */
export function useChannel<P = Params>(
  channel: string | ChannelRef<P>,
  params?: MaybeAccessor<NoInfer<P>>,
  options?: MaybeAccessor<JoinOptions>,
): Accessor<ChannelResult> {
  return useObservable((store) => store.channel(channel, read(params), read(options)));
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
/** A declared mutation. Its state is in reactive properties. */
export function useMutation<P = Row>(
  mutation: string | MutationRef<P>,
  options?: MutationOptions<P>,
): MutationState & { mutate(params: P): Promise<MutationResult> };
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
  const observable = createMemo(() => select(store()));
  createEffect(() => {
    const { subscribe } = observable();
    onCleanup(untrack(() => subscribe(() => {})));
  });
  return createMemo(() => (version() ? observable().get() : observable().initial));
}

function read<T>(value: MaybeAccessor<T>): T {
  return typeof value === "function" ? (value as Accessor<T>)() : value;
}
