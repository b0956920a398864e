/** A backend's live query in the page, on the fake network and clock. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { createOfflineStore } from "@tidings/client/persist";
import * as react from "@tidings/client/react";
import * as solid from "@tidings/client/solid";
import { createElement } from "react";
import { renderToReadableStream, renderToString } from "react-dom/server";
import { createComponent } from "solid-js";
import { renderToString as renderSolid } from "solid-js/web";
import { withCookies } from "../dist/connection/cookies.js";
import { settle, until } from "./support/clock.js";
import { entry, observe, Page } from "./support/store.js";

/** Its date is long past, as it is for a browser whose clock is wrong. */
function issue(handle, seq = 1, ids = [1, 2]) {
  return {
    handle,
    id: "result",
    cursor: `h.r:${seq}`,
    expires_at: new Date(handle.charCodeAt(0) * 1_000).toISOString(),
    ttl_s: 100,
    columns: [{ name: "id" }, { name: "at" }],
    rows: ids.map((id) => entry({ id, at: id })),
    mapping: { version: 1, row: { object: { id: 0, at: [1, "date"] } } },
  };
}

async function open(renew) {
  await import("@tidings/client/live");
  const page = new Page();
  const props = issue("a");
  const list = observe(page.store.query(props, { renew }));
  await settle();
  return { page, props, list };
}

const summary = (list) => `${list.get().status} ${list.get().rows.map(({ id }) => id)}`.trim();
const requests = (page) =>
  page.sockets
    .flatMap((socket) => socket.of("subscribe"))
    .map(({ scope, since }) => `${scope} ${since}`);
const end = (page, code, scope = "live:a") =>
  page.last.say({ t: "error", scope, code, ended: true });

function List() {
  const { rows } = react.useQuery(issue("a"));
  return rows.map(({ at }) => at.getTime()).join();
}

// This is the first test, so the module is not loaded yet.
test("React suspends until the module is loaded; then the first rows are synchronous", async () => {
  const { store } = new Page();
  const app = createElement(react.TidingsProvider, { store }, createElement(List));
  const stream = renderToReadableStream(app);
  const list = observe(store.query(issue("a")));
  assert.equal(summary(list), "pending");
  assert.equal(await new Response(await stream).text(), "1,2");
  await until(() => list.seen.at(-1)?.rows.length === 2);
  assert.equal(renderToString(app), "1,2");
  const idle = new Page();
  const props = {
    store: idle.store,
    get children() {
      return summary({ get: solid.useQuery(() => issue("a")) });
    },
  };
  assert.equal(
    renderSolid(() => createComponent(solid.TidingsProvider, props)).split("<script")[0],
    "ready 1,2",
  );
  assert.deepEqual([idle.sockets, idle.clock.pending], [[], 0]);
});

test("rows keep their identity through subscribing, patches and renewals", async () => {
  const next = [issue("b", 2), issue("c", 9, [1, 4])];
  const { page, list } = await open(async () => next.shift());
  const [first] = list.get().rows;
  page.last.say({ t: "patch", scope: "live:a", cursor: "h.r:3", drop: [["2"]] });
  await page.clock.advance(79_000);
  assert.equal(next.length, 2);
  await page.clock.advance(82_000);
  assert.deepEqual(requests(page), ["live:a h.r:1", "live:b h.r:3", "live:c h.r:9"]);
  assert.deepEqual([summary(list), list.seen.length, page.sockets.length], ["ready 1,4", 2, 1]);
  assert.equal(list.get().rows[0], first);
  list.stop();
  await page.clock.advance(1_000);
  assert.equal(page.clock.pending, 0);
});

test("a moving time makes each renewal another result, which follows without a break", async () => {
  const next = [
    { ...issue("b", 1, [1, 3]), id: "later", ttl_s: 60 },
    { ...issue("c", 1, [3]), id: "latest", ttl_s: 60 },
  ];
  const { page, list } = await open(async () => next.shift());
  await page.clock.advance(81_000);
  page.last.say({ t: "patch", scope: "live:b", cursor: "h.r:2", drop: [["1"]] });
  await page.clock.advance(54_000);
  assert.deepEqual(requests(page), ["live:a h.r:1", "live:b h.r:1", "live:c h.r:1"]);
  const states = new Set(list.seen.map((state) => summary({ get: () => state })));
  assert.deepEqual([...states].slice(-2), ["ready 1,3", "ready 3"]);
  assert.ok(list.seen.every(({ status }) => status === "ready"));
});

test("a page without a framework renders a view's query, and fetches it again", async () => {
  await import("@tidings/client/live");
  const page = new Page();
  const { store } = page;
  const queries = [issue("a"), issue("b", 9, [1, 4])];
  const fetch = async () => Response.json({ issues: queries.shift() });
  const shown = new Set();
  const render = (rows) => shown.add(rows.map(({ id }) => id).join());

  async function load() {
    const response = await fetch("/projects/1/issues");
    return (await response.json()).issues;
  }

  const issues = store.query(await load(), { renew: load });
  render(issues.get().rows);
  issues.subscribe(({ rows }) => render(rows));

  await page.clock.advance(81_000);
  await until(() => shown.size === 2);
  assert.deepEqual([...shown], ["1,2", "1,4"]);
});

test("an expired handle keeps its rows until new props arrive", async (t) => {
  const renew = t.mock.fn(
    () => {},
    () => Promise.reject(new Error("offline")),
    { times: 1 },
  );
  const { page, props, list } = await open(renew);
  end(page, "handle-expired");
  await page.clock.advance(5_000);
  assert.deepEqual([summary(list), renew.mock.callCount()], ["stale 1,2", 2]);
  assert.equal(page.errors[0].code, "renewal-failed");
  list.stop();
  const next = observe(page.store.query(issue("b"), { renew }));
  observe(page.store.query({ ...props }));
  await page.clock.advance(60_000);
  assert.deepEqual([summary(next), renew.mock.callCount()], ["ready 1,2", 2]);
  assert.deepEqual(requests(page), ["live:a h.r:1", "live:b h.r:1"]);
});

test("renewal waits until the server is reachable", async (t) => {
  const renew = t.mock.fn(() => issue("b"));
  const { page, list } = await open(renew);
  page.accepts = false;
  page.last.cut();
  await page.clock.advance(200_000);
  assert.deepEqual([summary(list), renew.mock.callCount()], ["stale 1,2", 0]);
  page.accepts = true;
  await page.clock.advance(60_000);
  assert.deepEqual([summary(list), renew.mock.callCount()], ["ready 1,2", 1]);
});

test("renewal backs off while every new handle is expired", async () => {
  let count = 0;
  const { page } = await open(() => issue(`b${count++}`));
  page.onFrame = (socket, { t, id, scope }) => {
    if (t === "subscribe") socket.say({ t: "error", id, scope, code: "handle-expired" });
    return t === "subscribe";
  };
  end(page, "handle-expired");
  await page.clock.advance(36_000);
  assert.equal(count, 4);
});

test("a refused handle is renewed with backoff, and recovers when the cause has gone", async () => {
  let count = 0;
  const { page, list } = await open(() => issue(`b${count++}`));
  page.onFrame = (socket, { t, id, scope }) => {
    if (t !== "subscribe" || count > 3) return false;
    queueMicrotask(() => socket.say({ t: "error", id, scope, code: "query-failed" }));
    return true;
  };
  end(page, "not-permitted");
  await page.clock.advance(39_000);
  assert.deepEqual([count, summary(list)], [3, "failed"]);
  await page.clock.advance(2_000);
  page.last.say({
    t: "snapshot",
    scope: "live:b3",
    cursor: "h.r:4",
    rows: issue("b", 4, [3]).rows,
  });
  assert.equal(summary(list), "ready 3");
  await page.clock.advance(60_000);
  assert.equal(count, 4);
});

test("a statement that keeps failing is renewed, and its rows stay until then", async () => {
  const { page, list } = await open(() => issue("b", 4, [3]));
  const failure = { t: "error", scope: "live:a", code: "query-failed", retry: true };
  page.onFrame = (socket, { t, id, scope }) => {
    if (t !== "subscribe" || scope !== "live:a") return false;
    queueMicrotask(() => socket.say({ ...failure, id }));
    return true;
  };
  page.last.say({ ...failure, ended: true });
  await page.clock.advance(4_900);
  assert.equal(summary(list), "stale 1,2");
  await page.clock.advance(200);
  assert.equal(summary(list), "ready 3");
});

for (const [cause, revoke, renew] of [
  ["a refusal", (page) => end(page, "not-permitted"), () => issue("b")],
  ["expiry without renew", (page) => end(page, "handle-expired")],
  ["null from renew", (page) => page.clock.advance(90_000), () => null],
  ["a sign-out", (page) => page.store.setToken(undefined)],
]) {
  test(`${cause} clears the rows, and old props do not bring them back`, async () => {
    const { page, props, list } = await open(renew);
    await revoke(page);
    assert.deepEqual(list.get().rows, []);
    list.stop();
    await page.clock.advance(1_000);
    const again = observe(page.store.query({ ...props }));
    await settle();
    assert.deepEqual([summary(again), requests(page).at(-1)], ["pending", "live:a undefined"]);
  });
}

for (const [refusingSockets, expected] of [
  [1, "ready 1,2"],
  [9, "failed"],
]) {
  test(`new handles that an older socket refuses cause one reconnect: ${expected}`, async () => {
    const { page } = await open();
    page.onFrame = (socket, { t, id, scope }) => {
      if (t !== "subscribe" || page.sockets.length > refusingSockets) return false;
      queueMicrotask(() => socket.say({ t: "error", id, scope, code: "not-permitted" }));
      return true;
    };
    const lists = ["b", "c"].map((id) => observe(page.store.query({ ...issue(id), id })));
    await page.clock.advance(5_000);
    assert.deepEqual([page.sockets.length, ...lists.map(summary)], [2, expected, expected]);
    assert.deepEqual(
      page.last.of("subscribe").map(({ scope }) => scope),
      ["live:a", "live:b", "live:c"],
    );
  });
}

test("a renewal that began before a sign-out is ignored", async () => {
  let finish;
  const { page, list } = await open(() => new Promise((resolve) => (finish = resolve)));
  await page.clock.advance(81_000);
  page.store.setToken(undefined);
  finish(issue("b"));
  await settle();
  assert.deepEqual([summary(list), requests(page).at(-1)], ["pending", "live:a undefined"]);
});

test("an unknown mapping fails the query", async () => {
  const { page } = await open();
  for (const mapping of [
    { version: 2, row: 0 },
    { version: 1, row: "toString" },
  ]) {
    const { status, error } = page.store.query({ ...issue("a"), mapping }).get();
    assert.match(`${status} ${error.message}`, /^failed unsupported row mapping/);
  }
});

test("an offline store subscribes to a handle without opening its storage", async (t) => {
  await import("@tidings/client/live");
  const page = new Page();
  const store = page.connect({}, createOfflineStore);
  t.after(() => store.close());
  observe(store.query(issue("a")));
  await settle();
  // Node has no IndexedDB, so any use of it would be reported.
  assert.deepEqual([requests(page), page.errors], [["live:a h.r:1"], []]);
});

test("an undeclared query recovers, with a snapshot, once it is declared", async () => {
  const page = new Page();
  const list = await page.open("tasks", [{ id: 1 }]);
  end(page, "not-found", "query:tasks");
  assert.equal(summary(list), "failed");
  await page.clock.advance(1_000);
  page.snapshot("tasks", 2, [{ id: 2 }]);
  assert.deepEqual([summary(list), requests(page)[1]], ["ready 2", "query:tasks undefined"]);
});

test("a write to another origin is sent once, with cookies if they are allowed", async () => {
  for (const isAllowed of [true, false]) {
    const writes = [];
    const send = async (_url, { method, credentials }) => {
      if (method) writes.push(credentials);
      if (credentials && !isAllowed) throw new TypeError("CORS");
      return new Response();
    };
    await withCookies(send, new URL("http://server.test/v1/"))("write", { method: "POST" });
    assert.deepEqual(writes, [isAllowed ? "include" : undefined]);
  }
});
