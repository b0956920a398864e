/** The store, which shares a page's open queries and channels among their subscribers. */

import type { Published, PublishOptions } from "../connection/channels/publishes.js";
import type { Phase } from "../connection/connection.js";
import { type Cursor, checkedCursor } from "../connection/cursor.js";
import type { EntityName, EventName, EventsOf, RecordOf } from "../connection/declarations.js";
import { callListener, type TidingsError } from "../connection/errors.js";
import { fieldsOf } from "../connection/frames.js";
import { checked, jsonOf } from "../connection/limits.js";
import { type Link, links } from "../connection/link.js";
import type { EventNotice } from "../connection/notice.js";
import { ofChannel, type Params } from "../connection/scope.js";
import type { TokenSource } from "../connection/token.js";
import { channelModule } from "./bindings/channel-module.js";
import { type Internals, internals } from "./bindings/internals.js";
import { keepers } from "./bindings/keep-previous.js";
import {
  checkAwaited,
  isPreloaded,
  type PreloadedQuery,
  resumingLink,
} from "./bindings/preloaded.js";
import { type ChannelState, PENDING_CHANNEL } from "./channel-state.js";
import { QueryGroup } from "./group.js";
import { liveModule } from "./live/module.js";
import { isLiveQuery, type LiveQuery, type LiveQueryOptions } from "./live/query.js";
import type { FunctionResult, MutationResult, Mutations } from "./mutations.js";
import type { Observable, QueryResult } from "./observable.js";
import { Query, withOutage } from "./queries.js";
import { Records } from "./records.js";
import {
  type ChannelRef,
  isBackend,
  type MutationRef,
  nameOf,
  type QueryArguments,
  type QueryRef,
  scopeOf,
} from "./refs.js";
import type { Backend, Host, MutationOptions, Resource } from "./resource.js";
import { idOf, type Key, type Row, reuse } from "./rows.js";

export interface QueryOptions {
  /** False reads the result once over HTTP. */
  live?: boolean;
  /** False leaves the query `pending`, and sends nothing. */
  enabled?: boolean;
  /** When only this parameter changes, the previous rows stay until the new ones arrive. */
  limitParam?: string;
  /** False: the page never waits for this re-executed query. True: it does even if it is slow. */
  grouped?: boolean;
  /** While a changed query is `pending`, the component keeps its previous rows. */
  keepPrevious?: boolean;
}

export type PreloadedQueryOptions = Pick<QueryOptions, "grouped" | "keepPrevious">;

export interface JoinOptions {
  /** JSON shown to other members. The first subscriber that has any provides it. */
  meta?: unknown;
  /** Starts after this position, such as the `cursor` of a history that the backend has rendered. */
  since?: Cursor | null | undefined;
  /** Keeps this many events in `events`. Without `since`, starts with that many retained ones. */
  last?: number | undefined;
  /** Of the events that the channel conflates, receives each sender's latest once per interval. */
  minGapMs?: number | undefined;
  onEvent?: ((event: EventNotice) => void) | undefined;
}

export interface ChannelResult<Events = string> extends ChannelState {
  publish<E extends string>(
    event: EventName<E, Events>,
    data?: unknown,
    options?: PublishOptions,
  ): Promise<Published>;
}

export interface ConnectionState {
  readonly phase: Phase;
  /** Why the phase is `failed`. */
  readonly error: TidingsError | undefined;
  /** Why the connection has failed or is being retried. */
  readonly lastError: TidingsError | undefined;
  /** When the next attempt to connect is due, in Unix milliseconds. */
  readonly reconnectAt?: number | undefined;
  /** The number of mutations that await a response. */
  readonly pending: number;
  reconnect(): void;
}

/** Loads a store's optional code. See `chunks/load.ts`. */
export interface Loaders {
  loadLiveModule(): Promise<void>;
  /** Resolves with an error if the import has failed. A store `withChannels` does not need it. */
  loadChannelModule?(): Promise<TidingsError | undefined>;
}

/** An open resource and its reference count. */
interface Lease {
  resource: Resource<unknown>;
  readonly create: () => Resource<unknown>;
  /** Equal for queries that differ only in their limit. */
  readonly family: string | undefined;
  count: number;
  cancelTimer?: () => void;
}

/** A page's queries, records and mutations. Create one with `createStore`. */
export class Store {
  readonly #host: Host;
  readonly #loaders: Loaders;
  readonly #group: QueryGroup;
  readonly #mutations: Mutations;
  readonly #internals: Internals;
  /** Preloaded queries whose rows the store's own result has replaced. */
  readonly #superseded = new WeakSet<PreloadedQuery>();
  readonly #leases = new Map<string, Lease>();
  readonly #listeners = new Set<() => void>();
  /** As of the last change of phase. */
  #connection: Partial<ConnectionState> = {};

  constructor(link: Link, loaders: Loaders, createMutations: (host: Host) => Mutations) {
    links.set(this, link);
    this.#loaders = loaders;
    const backend = link.router as Backend | undefined;
    this.#host = { link, backend, records: new Records(), commit: () => this.#commit() };
    this.#group = new QueryGroup(this.#host);
    this.#mutations = createMutations(this.#host);
    this.#internals = {
      host: this.#host,
      group: this.#group,
      userChanges: 0,
      observe: (...args) => this.observe(...args),
      acquire: (...args) => this.#acquire(...args),
      find: (id) => this.#leases.get(id)?.resource,
    };
    internals.set(this, this.#internals);
    link.observer = {
      onPhase: (_phase, error) => {
        this.#connection = { error, lastError: link.lastError, reconnectAt: link.reconnectAt };
        this.#commit();
      },
      onUserChange: () => this.#reset(),
      onClose: () => this.#clear(),
    };
  }

  /** A random, private ID. A backend publishes with it as `exclude` to skip this page. */
  get id(): string {
    return this.#host.link.id;
  }

  /** The result of a query that the backend has made live. */
  query<R = Row>(
    query: LiveQuery<R>,
    options?: LiveQueryOptions<NoInfer<R>>,
  ): Observable<QueryResult<R>>;
  /** The result of a declared query, starting with the rows that `preload()` has read. */
  query<R = Row>(
    query: PreloadedQuery<R>,
    options?: PreloadedQueryOptions,
  ): Observable<QueryResult<R>>;
  /** The result of a query of the backend, or of a declared one. */
  query<R = Row, P = object>(
    query: string | QueryRef<P, R>,
    ...rest: QueryArguments<P, NoInfer<P>, QueryOptions>
  ): Observable<QueryResult<R>>;
  query(
    query: string | QueryRef | LiveQuery<unknown> | PreloadedQuery<unknown>,
    params?: object,
    options?: QueryOptions,
  ): Observable<QueryResult<unknown>> {
    checkAwaited(query);
    this.#internals.onQuery?.(query);
    const hasRows = "rows" in fieldsOf(query);
    if (hasRows) this.#host.link.expectUser?.((query as PreloadedQuery).reader);
    const given: QueryOptions | undefined = hasRows ? params : options;
    const observable = isLiveQuery(query)
      ? this.#liveQuery(query, given)
      : this.#declaredQuery(query as QueryRef, params, given);
    if (given?.keepPrevious && given.enabled !== false) keepers.set(observable, this.#internals);
    return observable;
  }

  /** A record that an open query or channel holds. An offline store also finds a stored one. */
  record<R = Row, T extends string = string>(
    type: EntityName<T>,
    key: Key,
  ): Observable<RecordOf<T, R> | undefined>;
  record(type: string, key: Key): Observable<Row | undefined> {
    const read = () => this.#host.records.get(type, key);
    return this.observe(type + idOf(key), undefined, read, () =>
      this.#internals.onRecord?.(type, key),
    );
  }

  /** The records, members and events of a declared channel. */
  channel<P = Params, C extends string = string>(
    channel: C | ChannelRef<P, C>,
    params?: NoInfer<P>,
    options?: JoinOptions,
  ): Observable<ChannelResult<EventsOf<C>>>;
  channel(
    channel: string | ChannelRef,
    params?: Params,
    options: JoinOptions = {},
  ): Observable<ChannelResult> {
    const scope = ofChannel(nameOf(channel), params);
    const meta = jsonOf("meta", options.meta);
    const last = checked("last", options.last ?? 0);
    const cursor = checkedCursor(options.since);
    const topic = { scope, cursor, last, minGapMs: checked("minGapMs", options.minGapMs ?? 0) };
    const topicId = Object.values(topic).join();
    const { link } = this.#host;
    const initial: ChannelResult = {
      ...PENDING_CHANNEL,
      publish(event, data, publishOptions) {
        const user = link.owner.current;
        const send = () => link.publish(scope, event, data, publishOptions, user);
        // An earlier subscription is sent first, so that it receives the event.
        return channelModule.loading?.then(send) ?? send();
      },
    };
    const read = () => ({ ...initial, ...(this.#leases.get(topicId)?.resource.state() as object) });
    const onEvent = (event: EventNotice) => options.onEvent?.(event);
    const open = () => channelModule.open?.(this.#internals, topicId, topic, meta, onEvent);
    return this.observe([topicId, meta].join(), initial, read, () => {
      const loading = !channelModule.open && this.#loaders.loadChannelModule?.();
      if (!loading) return open();
      const opened = loading.then((error) => (error ? link.report(error) : open()));
      return () => opened.then((release) => release?.());
    });
  }

  /** The state of the connection. Observing it does not open one. */
  connection(): Observable<ConnectionState> {
    const { link } = this.#host;
    const initial: ConnectionState = {
      phase: "idle",
      error: undefined,
      lastError: undefined,
      reconnectAt: undefined,
      pending: 0,
      reconnect: () => link.reconnectNow(),
    };
    const read = () => ({
      ...initial,
      ...this.#connection,
      phase: link.phase,
      pending: this.#mutations.pending,
    });
    return this.observe("", initial, read);
  }

  /** Calls the page's own function after all earlier mutations. Its value is in `result`. */
  mutate<P, T>(
    mutation: (params: P) => T,
    params: NoInfer<P>,
    options?: MutationOptions<P>,
  ): Promise<FunctionResult<T>>;
  /** Runs a named mutation after all earlier ones. Resolves when it has committed. */
  mutate<P = Row, T = unknown>(
    mutation: string | MutationRef<P, T>,
    params?: NoInfer<P>,
    options?: MutationOptions<P>,
  ): Promise<MutationResult<T>>;
  mutate<P>(
    mutation: string | MutationRef<P> | ((params: P) => unknown),
    params?: P,
    options?: MutationOptions<P>,
  ): Promise<MutationResult> {
    const target = typeof mutation === "function" ? mutation : nameOf(mutation);
    return this.#mutations.run(target, params as P, options);
  }

  /**
   * Resolves when every write has committed or failed, and no optimistic edit is shown any more.
   * It also resolves if the user changes or the store is closed.
   */
  async settled(): Promise<void> {
    const { link, records } = this.#host;
    const { signal } = link.owner.current;
    await this.#mutations.restored();
    return new Promise((resolve) => {
      const check = () => {
        if (!signal.aborted && this.#mutations.pending + records.writes.size > 0) return;
        unsubscribe();
        signal.removeEventListener("abort", check);
        resolve();
      };
      const unsubscribe = this.subscribe(check);
      signal.addEventListener("abort", check);
      check();
    });
  }

  /** Calls `listener` once after each update of the store. Returns a function that unsubscribes. */
  subscribe(listener: () => void): () => boolean {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Replaces the token. Unless it is a JWT of the same user, all rows and writes are discarded. */
  setToken(token: TokenSource | undefined): void {
    this.#host.link.setToken(token);
  }

  /** Closes the connection and rejects pending mutations. The store cannot be used again. */
  close(): void {
    this.#host.link.close();
  }

  protected observe<T>(
    id: string,
    initial: T,
    read: () => T,
    acquire?: () => (() => void) | undefined,
  ): Observable<T> {
    let value = initial;
    const get = () => {
      value = reuse(value, read());
      return value;
    };
    const subscribe = (listener: (value: T) => void) => {
      let seen = get();
      const unsubscribe = this.subscribe(() => {
        if (seen === get()) return;
        seen = value;
        listener(value);
      });
      const release = acquire?.();
      return () => {
        if (unsubscribe()) release?.();
      };
    };
    return { id, initial, get, subscribe };
  }

  #declaredQuery(
    query: string | QueryRef | PreloadedQuery,
    params?: object,
    { live = true, enabled = true, grouped, limitParam }: QueryOptions = {},
  ): Observable<QueryResult> {
    const { link, backend } = this.#host;
    const preloaded = isPreloaded(query) ? query : undefined;
    const name = nameOf(query as QueryRef);
    const scope = preloaded?.scope ?? scopeOf(name, { ...params });
    const id = [scope, live, enabled, grouped].join();
    const family = limitParam && scopeOf(name, { ...params, [limitParam]: null });
    const previous = () =>
      [...this.#leases.values()].findLast((lease) => family && lease.family === family)?.resource as
        | Query
        | undefined;
    const current = () => this.#leases.get(id)?.resource as Query | undefined;
    const refetch = () => current()?.load();
    const initial: QueryResult = {
      status: preloaded ? "ready" : "pending",
      rows: preloaded ? (backend?.rowsOf(preloaded) ?? preloaded.rows.map(({ row }) => row)) : [],
      error: undefined,
      lagging: !!preloaded?.lagging,
      refetch,
    };
    if (!enabled) return this.observe(id, initial, () => initial);
    // A router's cache can outlast a sign-out.
    const usable = () =>
      preloaded &&
      (!this.#internals.userChanges || link.isUser(preloaded.reader)) &&
      !this.#superseded.has(preloaded) &&
      preloaded;
    const read = (): QueryResult => {
      const own = current()?.state() ?? { status: "pending", rows: previous()?.state().rows ?? [] };
      if (preloaded && own.status !== "pending") this.#superseded.add(preloaded);
      const state = usable() ? initial : { ...initial, ...own };
      return preloaded || (live && isBackend(scope)) ? withOutage(state, link) : state;
    };
    const create = () => {
      const host =
        preloaded && live ? { ...this.#host, link: resumingLink(link, usable) } : this.#host;
      return new Query(host, this.#group, scope, live, grouped, previous()?.list);
    };
    return this.observe(id, initial, read, () => this.#acquire(id, create, family));
  }

  /** It is pending until the code for such queries is loaded. */
  #liveQuery(query: LiveQuery<unknown>, options?: object): Observable<QueryResult<unknown>> {
    const create = () => liveModule.open?.(this.#host, this.#group, query, options);
    let source = create();
    const initial: QueryResult<unknown> = source?.initial ?? {
      status: "pending",
      rows: [],
      error: undefined,
      lagging: false,
      refetch() {},
    };
    const read = (): QueryResult<unknown> =>
      source?.read() ?? {
        ...initial,
        status: liveModule.error ? "failed" : "pending",
        error: liveModule.error,
      };
    const open = () => source?.open(this.#internals.acquire);
    return this.observe(query.handle, initial, read, () => {
      if (source) return open();
      const opened = this.#loaders.loadLiveModule().then(() => {
        source = create();
        this.#commit();
        return open();
      });
      return () => opened.then((release) => release?.());
    });
  }

  /** Opens or shares a resource. It outlives its last subscriber by `keepMs`, to survive remounts. */
  #acquire(id: string, create: Lease["create"], family?: string): () => void {
    const { link } = this.#host;
    const existing = this.#leases.get(id);
    const lease: Lease = existing ?? { resource: create(), create, family, count: 0 };
    this.#leases.set(id, lease);
    lease.count += 1;
    lease.cancelTimer?.();
    if (!existing) {
      this.#commit();
      lease.resource.load();
    }
    return () => {
      lease.count -= 1;
      if (lease.count > 0) return;
      lease.cancelTimer = link.clock.schedule(link.keepMs, () => {
        this.#leases.delete(id);
        lease.resource.close();
        this.#commit();
      });
    };
  }

  #clear(): void {
    const leases = [...this.#leases.values()];
    this.#leases.clear();
    this.#mutations.rollBack();
    this.#host.records.lists.clear();
    for (const { resource } of leases) resource.close();
  }

  /** Discards the previous user's rows and writes, and the connection with its frames in transit. */
  #reset(): void {
    this.#internals.userChanges += 1;
    const leases = [...this.#leases];
    this.#clear();
    for (const [id, lease] of leases) {
      lease.resource = lease.create();
      this.#leases.set(id, lease);
    }
    this.#host.link.reconnectNow();
    for (const [, { resource }] of leases) resource.load();
    this.#commit();
  }

  #commit(): void {
    for (const error of this.#host.records.rebase()) this.#host.link.report(error);
    for (const listener of this.#listeners) callListener(listener);
  }
}
