/** TanStack Query and tRPC against the real server, recorder and database. */

import "./support/query-page.js";

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, afterEach, before, beforeEach, describe, test } from "node:test";

import {
  InfiniteQueryObserver,
  MutationObserver,
  QueryClient,
  QueryObserver,
} from "@tanstack/react-query";
import { instrument, liveHandler, liveRouter } from "@tidings/client/record";
import { connectQueryClient } from "@tidings/client/tanstack-query";
import { liveLink } from "@tidings/client/trpc";
import {
  createTRPCClient,
  httpBatchLink,
  httpBatchStreamLink,
  httpLink,
  loggerLink,
} from "@trpc/client";
import { createTRPCQueryUtils } from "@trpc/react-query";
import { initTRPC, lazy, TRPCError } from "@trpc/server";
import { fetchRequestHandler } from "@trpc/server/adapters/fetch";
import { createTRPCOptionsProxy } from "@trpc/tanstack-react-query";
import Database from "better-sqlite3";
import superjson from "superjson";

import {
  APP,
  capturedFetch,
  closeSockets,
  elapse,
  eventually,
  get,
  getLater,
  site,
  sockets,
} from "./support/query-page.js";
import { noBinary, Tidings } from "./support/tidings.js";

const CONFIG = `
[database]
url = "sqlite:app.db"
[recordings]
tables = ["*"]
refetch_budget = 1000
# The tests count requests.
verify_after = "off"
`;
const ROWS = 270;
const SCHEMA = `create table counters (id integer primary key, value integer not null);
  with recursive ids(id) as (select 0 union all select id + 1 from ids where id < ${ROWS})
  insert into counters select id, 0 from ids`;
/** The row that `createContext` reads. */
const SESSION = ROWS;
const SEED = Number(process.env.TIDINGS_QUERY_SEED ?? 1);
const STEPS = Number(process.env.TIDINGS_QUERY_STEPS ?? 90);

describe("query keys with a real server", { skip: noBinary }, () => {
  const server = new Tidings(CONFIG);
  let database;
  let writer;
  let client;
  let disconnect;
  /** The rows that procedures and routes have read for refetches. */
  let refetched;
  /** The `Tidings-Record` of the latest request. */
  let replaced;
  /** Delays a handler, so that requests overtake each other. */
  let pause;
  let wrapRouter;

  const peek = (id) => writer.prepare("select value from counters where id = ?").pluck().get(id);
  const write = (id) =>
    writer.prepare("update counters set value = value + 1 where id = ?").run(id);

  async function read(id, request) {
    if (request?.headers.has("Tidings-Refetch")) refetched.push(id);
    await pause();
    const value = database.prepare("select value from counters where id = ?").pluck().get(id);
    await pause();
    return value;
  }

  const trpc = initTRPC.create({ transformer: superjson, isServer: true });
  const procedure = trpc.procedure.input((input) => input);
  const router = trpc.router({
    byId: procedure.query(({ input, ctx }) => read(Number(input), ctx.request)),
    nested: procedure.query(({ input, ctx }) => router.createCaller(ctx).byId(input)),
    page: procedure.query(({ input, ctx }) => read(input.cursor, ctx.request)),
    guarded: procedure.query(async ({ input, ctx }) => {
      const value = await read(input, ctx.request);
      if (value % 2) throw new TRPCError({ code: "FORBIDDEN" });
      return value;
    }),
    memoised: procedure.query(async ({ input, ctx }) => {
      ctx.loading ??= read(input.row);
      return await ctx.loading;
    }),
    loaded: procedure.query(({ input, ctx }) => ctx.load(input)),
    later: lazy(async () =>
      trpc.router({ byId: procedure.query(({ input, ctx }) => read(input, ctx.request)) }),
    ),
  });

  async function createContext({ req }) {
    const waiting = [];
    // As a DataLoader does, it reads for all calls in the scope of the first.
    const dispatch = async () => {
      for (const [id, resolve] of waiting.splice(0)) resolve(await read(id));
    };
    const load = (id) =>
      new Promise((resolve) => waiting.push([id, resolve]) === 1 && setImmediate(dispatch));
    await router.createCaller({}).byId(SESSION);
    return { request: req, load };
  }

  async function handle(request) {
    replaced = request.headers.get("Tidings-Record");
    const [, route, id] = new URL(request.url).pathname.split("/");
    if (route === "rows") return Response.json(await read(Number(id), request));
    const options = { endpoint: "/trpc", createContext, allowMethodOverride: true };
    return fetchRequestHandler({ ...options, req: request, router: wrapRouter(router) });
  }

  before(async () => {
    await server.start(SCHEMA);
    Object.assign(process.env, { TIDINGS_URL: server.url, TIDINGS_TIMEOUT_S: "60" });
    const path = join(server.data, "../app.db");
    database = instrument(new Database(path, { timeout: 60_000 }));
    writer = new Database(path, { timeout: 60_000 });
    site.respond = liveHandler(handle, { postReads: ["/trpc/*"] });
    // The first recording of a table is `unsure`, since the table was not yet captured.
    start();
    const first = mount(plain(0));
    await settled();
    write(0);
    await eventually(() => first.getCurrentResult().data === peek(0));
    stop();
  });

  after(async () => {
    closeSockets();
    database?.close();
    writer?.close();
    await server.stop();
  });

  function start() {
    refetched = [];
    pause = () => undefined;
    wrapRouter = liveRouter;
    const forever = { gcTime: Infinity };
    const queries = { retry: false, staleTime: Infinity, ...forever };
    client = new QueryClient({ defaultOptions: { queries, mutations: forever } });
    disconnect = connectQueryClient(client, { url: server.url });
  }

  function stop() {
    disconnect();
  }

  beforeEach(start);
  afterEach(stop);

  function mount(options) {
    const Observer = options.getNextPageParam ? InfiniteQueryObserver : QueryObserver;
    const observer = new Observer(client, options);
    return Object.assign(observer, { unmount: observer.subscribe(() => {}) });
  }

  const plain = (id, load = get) => ({
    queryKey: [id, load.name],
    queryFn: () => load(`/rows/${id}`),
  });
  const dataOf = (observer) => observer.getCurrentResult().data;
  const settled = () => eventually(() => !client.isFetching() && !client.isMutating(), 0);

  function connect(link, options = {}, createUtils = createTRPCOptionsProxy) {
    const terminating = link({ url: `${APP}/trpc`, transformer: superjson, ...options });
    const links = [loggerLink({ logger() {} }), terminating];
    return createUtils({ client: createTRPCClient({ links }), queryClient: client });
  }

  /** Writes a row, waits until `observer` shows that, and returns the rows of the refetches. */
  async function refetchesAfter(id, observer, isShown = () => dataOf(observer) === peek(id)) {
    await settled();
    refetched = [];
    write(id);
    await eventually(isShown);
    await settled();
    await elapse(3000);
    return refetched;
  }

  const LINKS = {
    httpLink: [httpLink],
    httpBatchLink: [httpBatchLink, { headers: () => new Headers({ "X-Own": "1" }) }],
    httpBatchStreamLink: [httpBatchStreamLink, { fetch: capturedFetch }],
    "POST and @trpc/react-query": [httpBatchLink, { methodOverride: "POST" }, createTRPCQueryUtils],
  };
  for (const [name, [link, options, createUtils]] of Object.entries(LINKS)) {
    test(`${name}: just the affected call of a batch is refetched`, async () => {
      const api = connect(liveLink(link), options, createUtils);
      const untyped = (path, input) => api[path].queryOptions(input);
      writer.exec("update counters set value = 0 where id = 5");
      mount(untyped("missing", 0));
      const calls = [
        [1, mount(untyped("byId", 1))],
        [2, mount(untyped("byId", 2))],
        [3, mount(untyped("nested", 3))],
        [4, mount(api.later.byId.queryOptions(4))],
      ];
      const guarded = mount(untyped("guarded", 5));
      const paging = { initialCursor: 6, getNextPageParam: () => 7 };
      const list = mount(api.page.infiniteQueryOptions({}, paging));
      await settled();
      await list.fetchNextPage();
      for (const [id, observer] of calls) {
        assert.deepEqual(await refetchesAfter(id, observer), [id]);
        assert.match(replaced, /^[\w-]{2,}$/, "a refetch names its recording");
      }
      const isShown = () => dataOf(list).pages[1] === peek(7);
      assert.deepEqual(await refetchesAfter(7, list, isShown), [6, 7]);
      assert.deepEqual(await refetchesAfter(5, guarded, () => dataOf(guarded) === undefined), [5]);
    });
  }

  test("the link and the router work as the manual shows them", async (t) => {
    const { respond } = site;
    t.after(() => Object.assign(site, { respond }));
    const endpoint = "/api/trpc";
    site.respond = liveHandler((req) => {
      return fetchRequestHandler({ endpoint, req, router: liveRouter(router), createContext });
    });
    const links = [liveLink(httpBatchLink)({ url: "/api/trpc", transformer: superjson })];
    const api = createTRPCOptionsProxy({
      client: createTRPCClient({ links }),
      queryClient: client,
    });
    mount(api.byId.queryOptions(1));
    assert.deepEqual(await refetchesAfter(2, mount(api.byId.queryOptions(2))), [2]);
  });

  test("what the context has read concerns every call, and a refused call recovers", async () => {
    const api = connect(liveLink(httpBatchLink));
    writer.exec("update counters set value = 1 where id = 5");
    const guarded = mount(api.guarded.queryOptions(5));
    for (const id of [1, 2]) mount(api.byId.queryOptions(id));
    assert.deepEqual(await refetchesAfter(5, guarded), [5]);
    await refetchesAfter(SESSION, guarded, () => new Set(refetched).size === 3);
  });

  test("calls that share a promise or a loader follow what the other has read", async () => {
    const api = connect(liveLink(httpBatchLink));
    const memoised = [0, 1].map((copy) => mount(api.memoised.queryOptions({ row: 1, copy })));
    await refetchesAfter(1, memoised[1]);
    const loaded = [2, 3].map((id) => mount(api.loaded.queryOptions(id)));
    await refetchesAfter(3, loaded[1]);
  });

  test("without the link or the router, a batch is followed as a whole", async () => {
    wrapRouter = (unwrapped) => unwrapped;
    for (const [link, first] of [
      [httpBatchLink, 1],
      [liveLink(httpBatchLink), 3],
    ]) {
      const api = connect(link);
      const [, second] = [first, first + 1].map((id) => mount(api.byId.queryOptions(id)));
      await refetchesAfter(first + 1, second);
    }
  });

  test("more keys than one socket can follow are all live", async () => {
    const api = connect(liveLink(httpBatchLink), { maxItems: 100 });
    const observers = Array.from({ length: ROWS }, (_, id) => mount(api.byId.queryOptions(id)));
    await settled();
    writer.exec(`update counters set value = value + 1 where id % 10 = 9`);
    const values = observers.map((_observer, id) => peek(id));
    await eventually(() => observers.every((observer, id) => dataOf(observer) === values[id]));
    assert.equal(refetched.length, ROWS / 10);
    assert.equal(sockets.size, 3);
    stop();
    closeSockets();
  });

  test(`at rest each key is fresh, and others are not refetched (seed ${SEED})`, async (t) => {
    let state = SEED;
    const random = (count) => {
      state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
      return Math.floor((state / 2 ** 32) * count);
    };
    pause = () =>
      random(3) ? undefined : new Promise((resolve) => setTimeout(resolve, random(8)));
    const api = connect(liveLink(httpBatchStreamLink));
    const pair = (id) => ({
      queryKey: ["pair", id],
      queryFn: async () => [await get(`/rows/${id}`), await get(`/rows/${id + 1}`)],
    });
    const pages = {
      queryKey: ["pages"],
      queryFn: ({ pageParam }) => getLater(`/rows/${pageParam}`),
      initialPageParam: 8,
      getNextPageParam: (_page, _pages, last) => (last < 11 ? last + 1 : undefined),
      maxPages: 3,
    };
    const keys = [
      ...[0, 1].map((id) => ({ options: plain(id), rows: () => [id] })),
      ...[1, 2, 3].map((id) => ({ options: plain(id, getLater), rows: () => [id] })),
      ...[3, 4, 5].map((id) => ({ options: api.byId.queryOptions(id), rows: () => [id] })),
      { options: { ...plain(6), initialData: -1 }, rows: () => [6] },
      { options: pair(6), rows: () => [6, 7] },
      { options: pages, rows: (data) => data?.pageParams ?? [8] },
    ];
    const isFresh = ({ observer, rows }) => {
      const data = dataOf(observer);
      return `${data?.pages ?? data}` === `${rows(data).map(peek)}`;
    };
    const actions = [
      () => write(random(12)),
      () => write(random(12)),
      (key) => {
        key.observer?.unmount();
        key.observer = key.observer && random(2) ? undefined : mount(key.options);
      },
      (key) => void client.invalidateQueries(random(3) ? key.options : undefined),
      (key) => void client.cancelQueries(key.options),
      () => void keys.at(-1).observer?.fetchNextPage(),
      () => {
        const id = random(2);
        const onMutate = () => client.setQueryData(plain(id).queryKey, -2);
        const mutationFn = async () => [await pause(), write(id), await pause()];
        new MutationObserver(client, { onMutate, mutationFn }).mutate();
      },
    ];
    for (const key of keys) key.observer = mount(key.options);
    for (let step = 1; step <= STEPS; step++) {
      actions[random(actions.length)](keys[random(keys.length)]);
      if (random(2)) await elapse(random(2000));
      if (step % 30) continue;
      for (const key of keys) {
        // A first fetch that was cancelled is the application's to repeat.
        if (!key.observer || dataOf(key.observer) === undefined) {
          key.observer?.unmount();
          key.observer = mount(key.options);
        }
      }
      await eventually(() => !client.isFetching() && !client.isMutating() && keys.every(isFresh));
    }
    t.diagnostic(`${refetched.length} reads for refetches`);
    assert.ok(refetched.length > 0);

    // A key that is fetched alone is known exactly.
    document.hidden = true;
    await settled();
    for (const { observer } of keys) await observer.refetch();
    document.hidden = false;
    await elapse(60_000);
    for (const id of [0, 2, 3, 5, 7]) {
      const rowsOfKeys = keys.map(({ observer, rows }) => rows(dataOf(observer)));
      const affected = rowsOfKeys.filter((rows) => rows.includes(id)).flat();
      const reads = await refetchesAfter(id, undefined, () => keys.every(isFresh));
      assert.deepEqual(reads.sort(), affected.sort());
    }
  });

  test("keys that were fetched during an outage recover", async (t) => {
    t.mock.method(console, "warn", () => {});
    const earlier = mount(plain(1));
    await settled();
    await server.kill();
    const api = connect(liveLink(httpBatchLink));
    const observers = [earlier, ...[2, 3].map((id) => mount(api.byId.queryOptions(id)))];
    await settled();
    for (const id of [1, 2, 3]) write(id);
    await server.restart();
    dispatchEvent(new Event("online"));
    const isFresh = () =>
      observers.every((observer, index) => dataOf(observer) === peek(index + 1));
    await eventually(isFresh);
    for (const id of [1, 2, 3]) write(id);
    await eventually(isFresh);
  });
});
