/** Vue composables over the store. They return refs, and accept refs and getters as arguments. */

import {
  type ComputedRef,
  computed,
  getCurrentInstance,
  type InjectionKey,
  inject,
  type MaybeRef,
  type MaybeRefOrGetter,
  onMounted,
  shallowRef,
  ssrContextKey,
  toRaw,
  toValue,
  unref,
  watch,
} from "vue";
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

/** A result that can be destructured: each value is a ref, and each function stays a function. */
export type Refs<T> = {
  readonly [K in keyof T]-?: T[K] extends (...args: never[]) => unknown ? T[K] : ComputedRef<T[K]>;
};

/** Parameters or options. The object may be a ref or a getter, and each member may be a ref. */
export type Argument<T> = MaybeRefOrGetter<{ [K in keyof T]: MaybeRef<T[K]> }>;

/** Provides the store to the composables: `app.provide(storeKey, store)`. */
export const storeKey: InjectionKey<MaybeRefOrGetter<Store>> = Symbol("tidings");

/** The result of a query that the backend has made live. */
export function useQuery<R = Row>(
  query: MaybeRefOrGetter<LiveQuery<R>>,
  options?: Argument<LiveQueryOptions<NoInfer<R>>>,
): Refs<QueryResult<R>>;
/** The result of a declared query, starting with the rows that `preload()` has read. */
export function useQuery<R = Row>(
  query: MaybeRefOrGetter<PreloadedQuery<R>>,
  options?: Argument<PreloadedQueryOptions>,
): Refs<QueryResult<R>>;
/** The result of a query of the backend, or of a declared one. It is live by default. */
export function useQuery<R = Row, P = object>(
  query: string | QueryRef<P, R>,
  ...rest: QueryArguments<P, Argument<NoInfer<P>>, Argument<QueryOptions>>
): Refs<QueryResult<R>>;
export function useQuery(
  query: unknown,
  params?: object,
  options?: Argument<QueryOptions>,
): Refs<QueryResult> {
  return useRefs((store) => store.query(readQuery(query), read(params), read(options)));
}

/** A backend's live queries as one list, starting with the range `{ limit: size }`. */
export function usePages<R = Row>(
  first: MaybeRefOrGetter<LiveQuery<R>>,
  options: Argument<LivePagesOptions<NoInfer<R>>>,
): Refs<PagesResult<R>>;
/** A declared query in pages, starting with what `preload()` has read with `limit: size`. */
export function usePages<R = Row>(
  first: MaybeRefOrGetter<PreloadedQuery<R>>,
  options: Argument<PagesOptions>,
): Refs<PagesResult<R>>;
/** A declared query with the parameters `limit`, `after_COLUMN` and `through_COLUMN`, in pages. */
export function usePages<R = Row, P = object>(
  query: string | QueryRef<P, R>,
  params: Argument<PagesParams<NoInfer<P>>>,
  options: Argument<PagesOptions>,
): Refs<PagesResult<R>>;
export function usePages(
  query: unknown,
  params: object,
  options?: Argument<PagesOptions>,
): Refs<PagesResult> {
  return useRefs((store) =>
    queryPages(store, readQuery(query), read<object>(params), read(options)),
  );
}

/** A record that an open query or channel holds. An offline store also finds a stored one. */
export function useRecord<R = Row, T extends string = string>(
  type: EntityName<T>,
  key: MaybeRefOrGetter<Key>,
): ComputedRef<RecordOf<T, R> | undefined> {
  return useObservable((store) => store.record<R, T>(type, toValue(key)));
}

/** The records, members and events of a declared channel. */
export function useChannel<P = Params, C extends string = string>(
  channel: C | ChannelRef<P, C>,
  params?: Argument<NoInfer<P>>,
  options?: Argument<JoinOptions>,
): Refs<ChannelResult<EventsOf<C>>> {
  return useRefs((store) => withChannels(store).channel(channel, read<P>(params), read(options)));
}

/** The state of the connection. */
export function useConnection(): Refs<ConnectionState> {
  return useRefs((store) => store.connection());
}

/** The pending and failed writes of an offline store. */
export function useMutationQueue(): Refs<MutationQueue> {
  return useRefs(queueOf);
}

/** A mutation that is the page's own function. */
export function useMutation<P, T>(
  mutation: (params: P) => T,
  options?: MutationOptions<P>,
): Refs<MutationState> & { mutate(params: P): Promise<FunctionResult<T>> };
/** A mutation of the backend, or a declared one. */
export function useMutation<P = Row, T = unknown>(
  mutation: string | MutationRef<P, T>,
  options?: MutationOptions<P>,
): Refs<MutationState> & { mutate(params: P): Promise<MutationResult<T>> };
export function useMutation<P>(
  mutation: string | MutationRef<P>,
  options?: MutationOptions<P>,
): Refs<MutationState> & { mutate(params: P): Promise<MutationResult> } {
  const store = useStore();
  const state = shallowRef<MutationState>({ pending: 0 });
  return {
    pending: computed(() => state.value.pending),
    error: computed(() => state.value.error),
    mutate: (params) =>
      track(toValue(store).mutate(mutation, params, options), (change) => {
        state.value = change(state.value);
      }),
  };
}

function useStore(): () => Store {
  const store = inject(storeKey, undefined);
  if (!store)
    throw badRequest("no store: call app.provide(storeKey, store), and use this in setup()");
  // A store in `ref()` is a proxy, which cannot reach private fields.
  return () => toRaw(toValue(store));
}

function useObservable<T>(select: (store: Store) => Observable<T>): ComputedRef<T> {
  const store = useStore();
  const observable = computed<Observable<T>>((previous) => switchTo(previous, select(store())));
  // During setup, a component has an element only if it is being hydrated.
  const isHydrating = !!getCurrentInstance()?.vnode.el;
  const isLive = shallowRef(!isHydrating && !inject(ssrContextKey, undefined));
  if (isHydrating) {
    onMounted(() => {
      isLive.value = true;
    });
  }
  const version = shallowRef(0);
  watch(
    () => isLive.value && observable.value,
    (current, _previous, onCleanup) => {
      if (!current) return;
      onCleanup(current.subscribe(() => version.value++));
      version.value++;
    },
    { immediate: true },
  );
  return computed(() => (version.value ? observable.value.get() : observable.value.initial));
}

function useRefs<T extends object>(select: (store: Store) => Observable<T>): Refs<T> {
  const result = useObservable(select) as ComputedRef<Record<string, unknown>>;
  const members = Object.entries(result.value).map(([name, first]) => {
    const member = computed(() => result.value[name]);
    const call = (...args: unknown[]) => (member.value as (...args: unknown[]) => unknown)(...args);
    return [name, typeof first === "function" ? call : member];
  });
  return Object.fromEntries(members);
}

/** Rows must not enter the store as reactive proxies. The overloads have checked the type. */
function readQuery(query: unknown): string {
  return toRaw(toValue(query)) as string;
}

function read<T>(argument: unknown): T {
  const object = toValue(argument);
  if (!object) return object as T;
  const members = Object.entries(object);
  return Object.fromEntries(members.map(([name, value]) => [name, unref(value)])) as T;
}
