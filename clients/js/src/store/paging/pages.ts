/** A live list that is loaded in keyset pages. Its code is in a bundle only if it is used. */

import { badRequest, TidingsError } from "../../connection/errors.js";
import { canonical, prefixOf } from "../../connection/scope.js";
import { type Internals, internals } from "../bindings/internals.js";
import { keepers } from "../bindings/keep-previous.js";
import { checkAwaited, isPreloaded, type PreloadedQuery } from "../bindings/preloaded.js";
import { isLiveQuery, type LiveQuery } from "../live/query.js";
import { firstState } from "../live/shape.js";
import type { Observable, QueryResult } from "../observable.js";
import { nameOf, type QueryRef, scopeOf } from "../refs.js";
import type { Row } from "../rows.js";
import type { Store } from "../store.js";
import { PagedList, type PagesState } from "./list.js";
import type { PageRange, PageSource } from "./page.js";
import type { Paging } from "./ranges.js";

export type { PageRange };

export interface PagesOptions {
  /** The SQL names of the `ORDER BY` columns. They are selected, not null, and together unique. */
  by: readonly string[];
  /** The rows per page, and the limit of a first page that is passed in. The default is 50. */
  size?: number;
  /** While a changed query is `pending`, the component keeps its previous rows. */
  keepPrevious?: boolean;
}

export interface LivePagesOptions<R = Row> extends PagesOptions {
  /** Returns the backend's `live()` of a range, or null if the user has lost access. */
  load(range: PageRange): Promise<LiveQuery<R> | null>;
}

export interface PagesResult<R = Row> extends QueryResult<R>, PagesState<R> {
  /** Adds a page. It does nothing while one is loading, or unless `hasMore`. */
  loadMore(): void;
}

/** A declared query's parameters, without those that select a page. */
export type PagesParams<P> = Omit<P, "limit" | `after_${string}` | `through_${string}`>;

const DEFAULT_SIZE = 50;

/** First pages whose rows a list has replaced. */
const superseded = new WeakMap<Store, WeakSet<object>>();

/** A backend's live queries as one list, starting with the range `{ limit: size }`. */
export function queryPages<R = Row>(
  store: Store,
  first: LiveQuery<R>,
  options: LivePagesOptions<NoInfer<R>>,
): Observable<PagesResult<R>>;
/** A declared query in pages, starting with what `preload()` has read with `limit: size`. */
export function queryPages<R = Row>(
  store: Store,
  first: PreloadedQuery<R>,
  options: PagesOptions,
): Observable<PagesResult<R>>;
/** A declared query with the parameters `limit`, `after_COLUMN` and `through_COLUMN`, in pages. */
export function queryPages<R = Row, P = object>(
  store: Store,
  query: string | QueryRef<P, R>,
  params: PagesParams<NoInfer<P>>,
  options: PagesOptions,
): Observable<PagesResult<R>>;
export function queryPages(
  store: Store,
  query: unknown,
  params: object,
  given?: PagesOptions,
): Observable<PagesResult<unknown>> {
  checkAwaited(query);
  const options = { ...(given ?? params) } as LivePagesOptions<unknown>;
  const { by, size = DEFAULT_SIZE } = options;
  if (!Array.isArray(by) || by.length === 0) {
    throw badRequest('`by` must list the ORDER BY columns, as in { by: ["created_at", "id"] }');
  }
  if (!Number.isInteger(size) || size < 1) throw badRequest("`size` must be a positive integer");
  const { scope, first, load } = isLiveQuery(query)
    ? liveSource(query, options)
    : declaredSource(query, params, size);
  const firstRows = first?.first?.rows ?? [];
  if (firstRows.length > size) {
    throw badRequest(`the first page has ${firstRows.length} rows, but \`size\` is ${size}`);
  }
  const inner = internals.get(store) as Internals;
  inner.onQuery?.(query);
  const replaced = superseded.get(store) ?? new WeakSet();
  superseded.set(store, replaced);
  const { reader } = query as PreloadedQuery;
  const { link, backend } = inner.host;
  if (first) link.expectUser?.(reader);
  // A router's cache can outlast a sign-out.
  const isUsable = () =>
    first && (!inner.userChanges || link.isUser(reader)) && !replaced.has(query as object);
  const id = ["pages", scope, by, size].join();
  const current = () => inner.find(id) as PagedList | undefined;
  const pending: PagesResult<unknown> = {
    status: "pending",
    rows: [],
    error: undefined,
    lagging: false,
    hasMore: false,
    isLoadingMore: false,
    refetch: () => current()?.load(),
    loadMore: () => current()?.loadMore(),
  };
  const initial: PagesResult<unknown> = !first
    ? pending
    : {
        ...pending,
        status: "ready",
        lagging: !!first.first?.lagging,
        ...(first.live
          ? firstState(first.live)
          : { rows: backend?.rowsOf(query as object) ?? firstRows.map(({ row }) => row) }),
        hasMore: firstRows.length === size,
      };
  const read = () => {
    const state = current()?.state() ?? pending;
    if (first && state.status !== "pending") replaced.add(query as object);
    return isUsable() ? initial : { ...pending, ...state };
  };
  const paging = { by, size, load, subscribers: 0 };
  const create = () => new PagedList(inner, scope, paging, isUsable() ? first : undefined);
  const observable = inner.observe(id, initial, read, () => {
    const release = inner.acquire(id, create);
    const leave = current()?.addSubscriber();
    return () => {
      leave?.();
      release();
    };
  });
  if (options.keepPrevious) keepers.set(observable, inner);
  return observable;
}

interface ListSource {
  /** What `tx.list` selects. */
  readonly scope: string;
  readonly first: PageSource | undefined;
  readonly load: Paging["load"];
}

function liveSource(first: LiveQuery<unknown>, { load }: LivePagesOptions<unknown>): ListSource {
  if (typeof load !== "function") throw badRequest("`load` must be a function of a range");
  const sourceOf = (live: unknown): PageSource => {
    if (isLiveQuery(live)) return { scope: `live:${live.handle}`, first: live, live };
    if (live !== null) throw badRequest("`load` must return the result of live(), or null");
    throw new TidingsError("not-permitted", "the application did not load the page");
  };
  return {
    scope: `live:${first.id}`,
    first: sourceOf(first),
    load: async (range) => sourceOf(await load(range)),
  };
}

function declaredSource(query: unknown, params: object, size: number): ListSource {
  const preloaded = isPreloaded(query) ? query : undefined;
  const scope = preloaded
    ? canonical(preloaded.scope.replace(/([?&])limit=\d+/, "$1"))
    : scopeOf(nameOf(query as string), { ...params, limit: undefined });
  const name = prefixOf(scope, "?").slice("query:".length);
  const load = ({ after = {}, through = {}, limit }: PageRange) => {
    const bounds = Object.entries({ after, through }).flatMap(([side, key]) =>
      Object.entries(key).map(([column, value]) => [`${side}_${column}`, value]),
    );
    const [, range] = scopeOf(name, { ...Object.fromEntries(bounds), limit }).split("?");
    return { scope: canonical(`${scope}${scope.includes("?") ? "&" : "?"}${range}`) };
  };
  if (preloaded && preloaded.scope !== load({ limit: size }).scope) {
    throw badRequest(`preload the first page with { limit: ${size} }, which is \`size\``);
  }
  return { scope, load, first: preloaded && { scope: preloaded.scope, first: preloaded } };
}
