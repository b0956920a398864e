/** Keeps the queries of TanStack Query live, without changes to components or query functions. */

import type { Call } from "./pages/queries/calls.js";
import { configure, LiveKey, type LiveOptions } from "./pages/queries/live-key.js";
import { isWriting, observeQueries } from "./pages/queries/observe.js";
import { WRITE_WAIT_MS } from "./pages/refetch/write-guard.js";

export type { LiveOptions };

// HTTP clients capture `fetch` when they are created, which usually precedes the connection.
observeQueries();

/** A `QueryClient` of version 4 or 5. */
export interface QueryClientLike {
  getQueryCache(): unknown;
  getMutationCache(): unknown;
}

type QueryFunction = (context: { pageParam?: unknown }) => unknown;
type Pages = { pages?: unknown[]; pageParams?: unknown[] };

interface QueryOptions {
  queryFn?: unknown;
  meta?: { live?: unknown };
  initialData?: unknown;
  retry?: boolean | number | ((failures: number, error: unknown) => boolean);
  /** Marks an infinite query in the releases that have no `queryType`. */
  behavior?: unknown;
}

interface Query {
  constructor: new (config: object) => Query;
  queryKey: unknown[];
  options: QueryOptions;
  queryType?: string;
  state: { data: unknown; dataUpdateCount: number; fetchStatus: string };
  observers: { options: QueryOptions }[];
  isActive(): boolean;
  isStatic?(): boolean;
  fetch(...args: unknown[]): Promise<unknown>;
  cancel(...args: unknown[]): unknown;
  destroy(): void;
  onFocus(): void;
  onOnline(): void;
  setOptions(options?: QueryOptions): void;
  setData(data: unknown, options?: { manual?: boolean }): unknown;
  setState(state: object): void;
}

interface QueryCache {
  getAll(): Query[];
  subscribe(
    listener: (event: { type: string; query: Query; action?: { type: string } }) => void,
  ): unknown;
}

interface MutationCache {
  getAll(): { state: { status: string; submittedAt?: number } }[];
}

const CONNECTION = Symbol.for("tidings.queryClient");

/**
 * Refetches each query of `client` when something that its requests have read changes. Returns a
 * function that disconnects. On a server it does nothing.
 */
export function connectQueryClient(client: QueryClientLike, options: LiveOptions): () => void {
  if (typeof document === "undefined") return () => {};
  configure(options);
  const connected = client as { [CONNECTION]?: Connection };
  connected[CONNECTION] ??= new Connection(client, options);
  return connected[CONNECTION].open();
}

/** It stays with its client, so that the keys still have their recordings after a reconnection. */
class Connection {
  readonly client: QueryClientLike;
  readonly users = new Set<object>();
  readonly #queries = new Map<Query, LiveQuery>();

  constructor(client: QueryClientLike, liveOptions: LiveOptions) {
    this.client = client;
    const cache = client.getQueryCache() as QueryCache;
    const add = (query: Query) => this.#queries.set(query, new LiveQuery(query, this, liveOptions));
    cache.getAll().forEach(add);
    cache.subscribe(({ type, query, action }) => {
      if (type === "added") add(query);
      const live = this.#queries.get(query);
      if (type === "removed") {
        this.#queries.delete(query);
        live?.key.setActive(false);
      } else if (type !== "observerResultsUpdated") {
        live?.update(action?.type);
      }
    });
  }

  open(): () => void {
    const close = () => {
      this.users.delete(close);
      for (const live of this.#queries.values()) live.update();
    };
    this.users.add(close);
    for (const live of this.#queries.values()) live.update();
    return close;
  }

  /** True if a mutation is pending that has started within this time. */
  isMutating(withinMs: number): boolean {
    return (this.client.getMutationCache() as MutationCache)
      .getAll()
      .some(
        ({ state: { status, submittedAt = Date.now() } }) =>
          /pending|loading/.test(status) && Date.now() - submittedAt < withinMs,
      );
  }
}

/** True if a call was refused for good. After a 401, a retry can have a new token. */
function isForbidden(failure: Call | undefined): boolean {
  return !!failure?.isRefused && failure.exchanges.every(({ status }) => status !== 401);
}

/** Our wrappers of query functions. An application can pass a query's options back to it. */
const wrappers = new WeakSet<object>();

class LiveQuery {
  readonly key: LiveKey;
  readonly #query: Query;
  readonly #connection: Connection;
  /** The call whose result each page shows, by the page's name. */
  #shown = new Map<string, Call | undefined>();
  /** The calls since the last fetch that succeeded, including those of cancelled fetches. */
  #finished: [page: string, call: Call][] = [];
  /** True if the application has set the data during a mutation. */
  #isOptimistic = false;
  /** The copy of the query that our refetch runs on. */
  #copy: Query | undefined;

  constructor(query: Query, connection: Connection, liveOptions: LiveOptions) {
    this.#query = query;
    this.#connection = connection;
    const { setData, setOptions } = query;
    this.key = new LiveKey(liveOptions, {
      key: query.queryKey[0],
      refetch: () => this.#refetch(),
      isBusy: () =>
        this.#copy !== undefined ||
        query.state.fetchStatus !== "idle" ||
        connection.isMutating(this.#isOptimistic ? Infinity : WRITE_WAIT_MS),
    });
    before(query, "fetch", () => this.#cancel());
    before(query, "cancel", () => this.#cancel());
    for (const name of ["onFocus", "onOnline"] as const) {
      // Each resumes a fetch that has paused, and can start another.
      const original = query[name];
      query[name] = () => {
        this.#copy?.[name]();
        if (query.state.fetchStatus !== "idle" || !this.key.isPending) original.call(query);
      };
    }
    query.setOptions = (options) => {
      setOptions.call(query, options);
      this.#wrapQueryFunction();
    };
    query.setData = (data, options) => {
      if (options?.manual) this.#protectEdit(data);
      else this.#accept(data);
      return setData.call(query, data, options);
    };
    this.#wrapQueryFunction();
  }

  /** Reports the query's state to its key, after the action of this type. */
  update(action?: string): void {
    const query = this.#query;
    // It has been reset to its initial data.
    if (action === "setState" && !query.state.dataUpdateCount) this.#shown.clear();
    if (action === "error") this.key.fail(true);
    const { data } = query.state;
    const calls = this.#pagesOf(data).map(([page]) => this.#shown.get(page));
    this.key.show(calls, data);
    const isUsed = !!this.#observerOptions() && query.isActive() && !query.isStatic?.();
    this.key.setActive(this.#isLive() && isUsed);
  }

  /**
   * Fetches a copy of the query, which has no observers. Many components show a spinner in place of
   * their content while `isFetching` is true, and would lose their state with each change.
   */
  async #refetch(): Promise<void> {
    const query = this.#query;
    const { client } = this.#connection;
    // In version 4, a hydrated query has no function before its first fetch.
    if (typeof query.options.queryFn !== "function") query.setOptions(this.#observerOptions());
    let lastError: unknown;
    const retry = (failures: number, error: unknown) => {
      lastError = error;
      const isFinal = isForbidden(this.key.failure) || this.key.isThrottled;
      return !isFinal && allowsRetry(query.options, failures, error);
    };
    const original = query.options.queryFn as QueryFunction;
    // The mode can change while the library waits for its next attempt.
    const queryFn: QueryFunction = (context) =>
      lastError && !this.key.isLive ? Promise.reject(lastError) : original(context);
    const options = {
      ...query.options,
      _type: query.queryType,
      initialData: undefined,
      retry,
      queryFn,
    };
    const config = { ...query, client, cache: client.getQueryCache(), options };
    const copy: Query = new query.constructor(config);
    this.#copy = copy;
    try {
      const data = await copy.fetch();
      if (copy === this.#copy) query.setData(data);
    } catch {
      if (copy !== this.#copy) return;
      // Without data, a query returns to its `initialData`, which would hide the error.
      const isRefused = this.key.fail(query.options.initialData === undefined);
      query.setState({ ...copy.state, data: isRefused ? undefined : query.state.data });
    } finally {
      if (copy === this.#copy) this.#copy = undefined;
      copy.destroy();
    }
  }

  /** Discards our refetch. It is repeated, unless a fetch of the application replaces it. */
  #cancel(): void {
    this.#copy?.destroy();
    this.#copy = undefined;
    this.key.isRefetching = false;
  }

  #observerOptions(): QueryOptions | undefined {
    const all = this.#query.observers.map(({ options }) => options);
    return all.find(({ queryFn }) => typeof queryFn === "function");
  }

  #isLive(): boolean {
    return this.#connection.users.size > 0 && this.#query.options.meta?.live !== false;
  }

  #isInfinite(): boolean {
    return this.#query.queryType === "infinite" || Boolean(this.#query.options.behavior);
  }

  /** Returns the name and the value of each page. A query that is not infinite has one. */
  #pagesOf(data: unknown): [name: string, value: unknown][] {
    if (data === undefined) return [];
    if (!this.#isInfinite()) return [[nameOf(undefined), data]];
    const { pages = [], pageParams = [] }: Pages = Object(data);
    return pages.map((page, index) => [nameOf(pageParams[index]), page]);
  }

  #wrapQueryFunction(): void {
    const { options } = this.#query;
    const queryFn = options.queryFn as QueryFunction;
    if (typeof queryFn !== "function" || wrappers.has(queryFn)) return;
    const wrapper: QueryFunction = (context) => {
      if (!this.#isLive()) return queryFn(context);
      const page = nameOf(context.pageParam);
      const onEnd = (call: Call | undefined) => call && this.#finished.push([page, call]);
      return this.key.call(this.#shown.get(page), () => queryFn(context), onEnd);
    };
    wrappers.add(wrapper);
    options.queryFn = wrapper;
  }

  /** Takes the result of a fetch. A page that no call has returned keeps its recordings. */
  #accept(data: unknown): void {
    const shown = new Map<string, Call | undefined>();
    for (const [name, value] of this.#pagesOf(data)) {
      const match = this.#finished.findLast(
        ([page, call]) => page === name && Object.is(call.result, value),
      );
      shown.set(name, match?.[1] ?? this.#shown.get(name));
    }
    // The cache keeps a copy with structural sharing.
    for (const [, call] of this.#finished) call.result = undefined;
    this.#shown = shown;
    this.#finished = [];
    this.#isOptimistic = false;
  }

  /** Keeps our refetch from overwriting an optimistic update, or the `null` of a sign-out. */
  #protectEdit(data: unknown): void {
    if (data === null) this.#cancel();
    if (!this.#connection.isMutating(Infinity) && !isWriting()) return;
    this.#isOptimistic = true;
    this.#cancel();
  }
}

/** TanStack Query's own rule, with its default. */
function allowsRetry({ retry = 3 }: QueryOptions, failures: number, error: unknown): boolean {
  if (typeof retry === "function") return retry(failures, error);
  return retry === true || failures < Number(retry);
}

/** Calls `listener` before each call of a method. */
function before(query: Query, name: "fetch" | "cancel", listener: () => void): void {
  const original: (...args: unknown[]) => unknown = query[name];
  query[name] = (...args: unknown[]) => {
    listener();
    return original.apply(query, args) as never;
  };
}

function nameOf(pageParam: unknown): string {
  return JSON.stringify([pageParam], (_key, value) =>
    typeof value === "bigint" ? `${value}` : value,
  );
}
