/** What release `1bc4ffb` adds to the public API. Removing any part of it is a compile error. */

import type { QueryClient } from "@tanstack/query-core";
import type * as drizzle from "@tidings/client/drizzle";
import type * as kysely from "@tidings/client/kysely";
import * as next from "@tidings/client/next";
import type * as prisma from "@tidings/client/prisma";
import * as record from "@tidings/client/record";
import type * as server from "@tidings/client/server";
import * as store from "@tidings/client/store";
import * as swr from "@tidings/client/swr";
import * as tanstack from "@tidings/client/tanstack-query";
import * as trpc from "@tidings/client/trpc";
import type { ReactElement } from "react";
import type { Middleware } from "swr";
import type { Words } from "./assertions.js";

type LiveOptions = Words<"name tenant connection">;

export type Members = [
  Pick<server.LiveOptions, LiveOptions>,
  Pick<drizzle.LiveOptions, LiveOptions>,
  Pick<kysely.LiveOptions, LiveOptions>,
  Pick<prisma.PrismaLiveOptions, LiveOptions | "readOnlyExtensions">,
  Pick<NonNullable<server.LiveOptions["connection"]>, Words<"id role search_path settings">>,
  Pick<server.PreloadOptions, "tenantClaim">,
  Pick<store.LiveQuery, Words<"portable_cursor lagging reader">>,
  Pick<store.PreloadedQuery, Words<"portable_cursor lagging reader">>,
  Pick<store.QueryResult<{ id: number }>, "lagging">,
];

declare const pool: { query(sql: string): unknown };
declare const router: { _def: { procedures: object } };
declare const handler: (request: Request) => Promise<Response>;
declare const createLink: (options: { url: string }) => object;
declare const queryClient: QueryClient;
const recordOptions: record.RecordOptions = { name: "notes", waitUntil(_work) {} };
const serverOptions: record.ServerOptions = { name: "notes", pages: true, waitUntil: false };
const live = { url: "/tidings", origins: ["https://api.example"] };

store.createStore({ tenantClaim: "org" });

record.instrument(pool) satisfies typeof pool;
record.liveRouter(router) satisfies typeof router;
record.liveHandler(handler) satisfies typeof handler;
record.liveHandler(handler, recordOptions) satisfies typeof handler;
record.liveMiddleware();
record.liveMiddleware(serverOptions)({}, {}, () => {});
record.liveServer();
record.liveServer({ pages: true, waitUntil: false });
record.isRefetch() satisfies boolean;
record.isRefetch(new Request("/")) satisfies boolean;
record.isRefetch({ method: "GET", headers: { accept: "*/*" } }) satisfies boolean;
record.follow("notes");
record.follow(["notes"], { maxAgeS: 60 });
record.scriptTag() satisfies string;
record.scriptTag({ nonce: "n" }) satisfies string;

next.Live() satisfies ReactElement;
queryClient satisfies tanstack.QueryClientLike;
live satisfies Pick<tanstack.LiveOptions | swr.LiveOptions, Words<"url origins">>;
tanstack.connectQueryClient(queryClient, live) satisfies () => void;
swr.liveSWR(live) satisfies Middleware;
trpc.liveLink(createLink) satisfies typeof createLink;
