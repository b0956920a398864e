/** What release `448cdbb` adds to the public API. Removing any part of it is a compile error here. */

import type * as api from "@tidings/client";
import type * as drizzle from "@tidings/client/drizzle";
import type * as events from "@tidings/client/events";
import type * as kysely from "@tidings/client/kysely";
import * as live from "@tidings/client/live";
import * as persist from "@tidings/client/persist";
import type * as prisma from "@tidings/client/prisma";
import * as react from "@tidings/client/react";
import * as server from "@tidings/client/server";
import * as solid from "@tidings/client/solid";
import * as store from "@tidings/client/store";
import * as svelte from "@tidings/client/svelte";
import * as vue from "@tidings/client/vue";
import type { Readable } from "svelte/store";
import { type ComputedRef, provide, ref } from "vue";
import type { Includes, Words } from "./assertions.js";

type Row = { id: number };
type Result = store.QueryResult<Row>;
type Pages = store.PagesResult<Row>;
type Called = Promise<{ result: number }>;
type LiveOptions = Words<"user public key ttl_s refresh schema role claims token url fetch">;

export type Members = [
  Pick<api.ChannelEvent, "topic">,
  Pick<api.PresenceNotice, "topic">,
  Pick<api.TidingsError, Words<"status body">>,
  Pick<api.WatchOptions, "inline">,
  Pick<events.ReadLogOptions, Words<"fromTime toTime backwards">>,
  Pick<persist.KeyValueStore, Words<"getItem setItem removeItem getAllKeys">>,
  Pick<persist.OfflineOptions, "storage">,
  Pick<store.ConnectionState, "reconnectAt">,
  Pick<store.FunctionResult<number>, Words<"cursor records result">>,
  Pick<
    store.LiveQuery,
    Words<"handle id cursor expires_at ttl_s plan columns rows origins mapping stale types">
  >,
  Pick<store.LiveQueryOptions, Words<"renew grouped keepPrevious">>,
  Pick<store.LivePagesOptions, Words<"by size keepPrevious load">>,
  Pick<store.PageRange, Words<"after through limit">>,
  Pick<store.PagesOptions, Words<"by size keepPrevious">>,
  Pick<store.PagesParams<Row>, "id">,
  Pick<Pages, Words<"status rows error refetch loadMore hasMore isLoadingMore">>,
  Pick<store.PreloadedQuery, Words<"scope cursor rows">>,
  Pick<store.PreloadedQueryOptions, Words<"grouped keepPrevious">>,
  Pick<store.QueryOptions, Words<"grouped keepPrevious">>,
  Pick<server.PreloadOptions, Words<"cookie token url fetch">>,
  Pick<server.LiveOptions, LiveOptions>,
  Pick<drizzle.LiveOptions, LiveOptions>,
  Pick<kysely.LiveOptions, LiveOptions>,
  Pick<prisma.PrismaLiveOptions, LiveOptions | "db">,
];

export type Variants = [
  Includes<
    server.Statement,
    string | { sql: string; params: unknown[] } | { text: string; values: unknown[] }
  >,
  Includes<server.LiveOptions, { user: string | number | bigint } | { public: true }>,
  Includes<store.PreloadedQuery, server.PreloadedQuery>,
  Includes<store.LiveQueryOptions, live.LiveQueryOptions>,
  Includes<
    store.LiveQuery,
    live.LiveQuery | server.LiveQuery | drizzle.LiveQuery | kysely.LiveQuery | prisma.LiveQuery
  >,
];

// Most of these functions have overloads, of which a type sees only the last. They are called.
declare const client: store.Store;
declare const items: persist.KeyValueStore;
declare const tx: store.Transaction;
declare const declared: api.QueryRef<Row, Row>;
declare const posted: store.LiveQuery<Row>;
declare const preloaded: store.PreloadedQuery<Row>;
declare const action: (params: Row) => Promise<number>;
declare const postedPages: store.LivePagesOptions<Row>;
declare const pages: store.PagesOptions;
const params = { id: 1 };
const renew = async () => posted;

server.live<Row>("select 1", { public: true }) satisfies Promise<typeof posted>;
server.preload(declared, params, { cookie: null }) satisfies Promise<typeof preloaded>;
live.rowsOf(posted) satisfies Row[];
persist.createOfflineStore({
  storage: persist.keyValueStorage(items) satisfies persist.OfflineStorage,
});

client.query(posted, { renew }) satisfies store.Observable<Result>;
client.query(preloaded, { grouped: true }) satisfies store.Observable<Result>;
client.mutate(action, params, { local() {} }) satisfies Called;
tx.list(posted) satisfies store.ListEditor<Row>;
store.queryPages(client, posted, postedPages) satisfies store.Observable<Pages>;
store.queryPages(client, preloaded, pages) satisfies store.Observable<Pages>;
store.queryPages(client, declared, params, pages) satisfies store.Observable<Pages>;

export function useReact() {
  react.useQuery(posted, { renew }) satisfies Result;
  react.useQuery(preloaded, { keepPrevious: true }) satisfies Result;
  react.useSuspenseQuery(posted, { renew }) satisfies Result;
  react.useSuspenseQuery(preloaded) satisfies Result;
  react.useSuspenseQuery(declared, params, { grouped: true, live: false }) satisfies Result;
  react.usePages(posted, postedPages) satisfies Pages;
  react.usePages(preloaded, pages) satisfies Pages;
  react.usePages(declared, params, pages) satisfies Pages;
  react.useMutation(action).mutate(params) satisfies Called;
}

export function useSolid() {
  solid.useQuery(() => posted, { renew }) satisfies () => Result;
  solid.useQuery(() => preloaded, { keepPrevious: true }) satisfies () => Result;
  solid.usePages(() => posted, postedPages) satisfies () => Pages;
  solid.usePages(() => preloaded, pages) satisfies () => Pages;
  solid.usePages(declared, () => params, pages) satisfies () => Pages;
  solid.useMutation(action).mutate(params) satisfies Called;
}

export function useVue() {
  const reactive: vue.Argument<Row> = { id: ref(1) };
  provide(vue.storeKey, vue.createStore());
  vue.useQuery(() => posted, { renew }) satisfies vue.Refs<Result>;
  vue.useQuery(() => preloaded, { keepPrevious: true }) satisfies vue.Refs<Result>;
  vue.useQuery(declared, reactive, { enabled: ref(true) }).rows.value satisfies readonly Row[];
  vue.usePages(() => posted, postedPages) satisfies vue.Refs<Pages>;
  vue.usePages(() => preloaded, pages) satisfies vue.Refs<Pages>;
  vue.usePages(declared, reactive, pages) satisfies vue.Refs<Pages>;
  vue.useRecord<Row>("note", () => 1) satisfies ComputedRef<Row | undefined>;
  vue.useChannel("room", () => params, { last: 1 }) satisfies vue.Refs<vue.ChannelResult>;
  vue.useConnection() satisfies vue.Refs<vue.ConnectionState>;
  vue.useMutationQueue() satisfies vue.Refs<persist.MutationQueue>;
  vue.useMutation(action).mutate(params) satisfies Called;
  vue.useMutation("add").mutate(params) satisfies Promise<vue.MutationResult>;
  vue.useMutation("add").pending satisfies ComputedRef<number>;
}

export function useSvelte() {
  svelte.setStore(svelte.createStore);
  svelte.useQuery(() => posted, { renew }) satisfies Readable<Result>;
  svelte.useQuery(() => preloaded, { keepPrevious: true }) satisfies Readable<Result>;
  svelte.useQuery(declared, () => params, { enabled: true }) satisfies Readable<Result>;
  svelte.usePages(() => posted, postedPages) satisfies Readable<Pages>;
  svelte.usePages(() => preloaded, pages) satisfies Readable<Pages>;
  svelte.usePages(declared, () => params, pages) satisfies Readable<Pages>;
  svelte.useRecord<Row>("note", () => 1) satisfies Readable<Row | undefined>;
  svelte.useChannel("room", () => params, { last: 1 }) satisfies Readable<svelte.ChannelResult>;
  svelte.useConnection() satisfies Readable<svelte.ConnectionState>;
  svelte.useMutationQueue() satisfies Readable<persist.MutationQueue>;
  svelte.useMutation(action) satisfies Readable<{ mutate(params: Row): Called }>;
  svelte.useMutation("add") satisfies Readable<{ pending: number }>;
}
