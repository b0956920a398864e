/** Connects a backend's live queries to a store, and presents their rows in the ORM's form. */

import { TidingsError } from "../core/errors.js";
import type { QueryGroup, QueryState } from "../store/queries.js";
import type { Host, Resource } from "../store/resource.js";
import type { Row } from "../store/rows.js";
import type { QueryResult } from "../store.js";
import { mapRow } from "./mapping.js";
import type { LiveQuery, LiveQueryOptions } from "./query.js";
import { LiveResult, type Registry } from "./result.js";

/** What the store makes an observable of. */
interface Source {
  readonly initial: QueryResult<unknown>;
  read(): QueryResult<unknown>;
  open(acquire: (id: string, create: () => Resource<unknown>) => () => void): () => void;
}

const registries = new WeakMap<Host, Registry>();

/** Each row's mapped forms, so that it keeps its identity across renders and renewals. */
const mappedRows = new WeakMap<Row, Map<string, unknown>>();

export function openLiveQuery(
  host: Host,
  group: QueryGroup,
  query: LiveQuery<unknown>,
  { renew, grouped = false }: LiveQueryOptions<unknown> = {},
): Source {
  const registry = cached(registries, host, () => createRegistry(host));
  // React keeps its first observable, but the function of the latest render must be called.
  if (renew) registry.renewers.set(query, renew);
  const current = () => registry.results.get(query.id);
  const refetch = () => current()?.load();
  const rows = query.rows.map(({ row }) => row);
  const first: QueryState = { status: "ready", rows, error: undefined };
  const views = new WeakMap<readonly Row[], Partial<QueryState<unknown>>>();
  const present = (state: QueryState, shape = query) => ({
    ...state,
    ...cached(views, state.rows, () => mapRows(shape, state.rows)),
    refetch,
  });
  return {
    initial: present(first),
    read() {
      const result = current();
      // `renew` may have returned another statement.
      if (result) return present(result.state(), result.live.id === query.id ? query : result.live);
      const isHidden = registry.mayShow.get(query.id) === false;
      return present(isHidden ? { ...first, status: "pending", rows: [] } : first);
    },
    open(acquire) {
      const result = current() ?? new LiveResult(host, group, registry, query, grouped);
      const leave = result.addSubscriber(query);
      const release = acquire(`live:${query.id}`, () => result.open());
      result.offer(query);
      return () => {
        leave();
        release();
      };
    },
  };
}

function createRegistry({ link: { observer } }: Host): Registry {
  const mayShow = new Map<string, boolean>();
  if (observer) {
    const { onUserChange } = observer;
    observer.onUserChange = () => {
      for (const id of mayShow.keys()) mayShow.set(id, false);
      onUserChange();
    };
  }
  return {
    results: new Map(),
    renewers: new WeakMap(),
    subscribed: new WeakSet(),
    untried: new Set(),
    mayShow,
  };
}

/** A value that the ORM would throw on fails the query for as long as it is in the result. */
function mapRows(query: LiveQuery<unknown>, rows: readonly Row[]): Partial<QueryState<unknown>> {
  if (!query.mapping) return {};
  const signature = JSON.stringify(query.mapping);
  const map = (row: Row) => {
    const forms = cached(mappedRows, row, () => new Map());
    return cached(forms, signature, () => mapRow(query, row));
  };
  try {
    return { rows: rows.map(map) };
  } catch (cause) {
    const error =
      cause instanceof TidingsError
        ? cause
        : new TidingsError("bad-answer", `cannot decode a row: ${cause}`, { cause });
    return { status: "failed", rows: [], error };
  }
}

function cached<K, V>(
  cache: { get(key: K): V | undefined; set(key: K, value: V): void },
  key: K,
  create: () => V,
): V {
  const value = cache.get(key) ?? create();
  cache.set(key, value);
  return value;
}
