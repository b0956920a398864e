/** What an offline store shows and sends after a reload, a deployment or a change of its clock. */

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { before, mock, test } from "node:test";

import { COMMITTED_MAX } from "../dist/store/persist/committed.js";
import { Guard } from "../dist/store/persist/guard.js";
import { keyValueStorage } from "../dist/store/persist/key-value.js";
import { Shapes } from "../dist/store/persist/shapes.js";
import { Application } from "./model/application.js";
import { Browser, installPageGlobals, Tab } from "./model/browser.js";

const DAY_MS = 86_400_000;

before(() => {
  installPageGlobals();
  mock.method(console, "warn", () => {});
});

/** An offline store whose rows are stored. */
async function start(t, options) {
  const app = new Application({ kind: "offline", credential: "function", ...options });
  const tab = app.open();
  await app.run(1_000);
  t.after(() => assert.deepEqual(app.violations, []));
  return { app, tab, server: app.server };
}

function silence({ connections }) {
  for (const connection of connections) connection.isSilent = true;
}

const storedWrites = (app) =>
  [...app.browser.items.keys()].filter((key) => key.includes("/write/"));

test("a committed write is stored until the stored rows include it", async (t) => {
  const { app, tab, server } = await start(t);
  silence(server);
  const write = app.mutate(tab);
  await app.run(15_000, 1_000);
  assert.deepEqual([write.outcome, app.view(tab), tab.errors], ["ok", "ready 1", []]);
  server.isReachable = false;
  const next = app.reload(tab);
  await app.run(1_000);
  assert.deepEqual([app.view(next), await next.client.countPendingWrites()], ["stale 1", 0]);
  server.isReachable = true;
  await app.run(5_000);
  assert.deepEqual([app.view(next), storedWrites(app), server.effects.length], ["ready 1", [], 1]);
});

test("a result that is not open keeps a bounded number of writes", async (t) => {
  const { app, tab } = await start(t);
  const [key, value] = [...app.browser.items].find(([name]) => /result.*stable/.test(name));
  app.browser.items.set(`${key}?closed`, value);
  const next = app.reload(tab);
  await app.run(500);
  const mutate = async (count) => {
    for (let index = 0; index < count; index++) {
      app.mutate(next);
      await app.browser.advance(1);
      app.server.deliver();
    }
    await app.run(2_000);
    return [storedWrites(app).length, app.browser.items.has(`${key}?closed`)];
  };
  assert.deepEqual(await mutate(COMMITTED_MAX), [COMMITTED_MAX, true]);
  const [count, isStored] = await mutate(1);
  assert.ok(count <= COMMITTED_MAX && !isStored);
});

test("a leader that is behind does not replace a later stored result", async () => {
  const browser = new Browser();
  const guard = new Guard(new Tab(browser).clock, assert.fail);
  const open = () => keyValueStorage(browser.storage)("test", guard);
  const key = ["ann", "query:stable"];
  for (const [cursor, stored] of [
    ["h.r:6", "h.r:6"],
    ["h.r:5", "h.r:6"],
    ["other.r:1", "other.r:1"],
  ]) {
    await open().saveResult(key, { cursor, cached: new Map() });
    assert.equal((await open().readResult(key)).cursor, stored);
  }
});

test("rows and queued rows of another shape are withheld, and the rest stays", async (t) => {
  const { app, tab, server } = await start(t);
  server.isReachable = false;
  app.mutate(tab, { isInsert: true });
  await app.run(100);
  server.deploy();
  const next = app.reload(tab);
  await app.run(1_000);
  assert.deepEqual([app.view(next), app.view(next, "changing")], ["stale 0", "pending"]);
  server.isReachable = true;
  await app.run(5_000);
  assert.deepEqual([app.view(next), app.view(next, "changing")], ["ready 0 1", "ready 0 1"]);
});

test("without columns, another build's rows wait for the server or for its failure", async (t) => {
  const { app, tab, server } = await start(t, { hasColumns: false });
  server.deploy();
  const online = app.reload(tab);
  await app.run(1_000);
  assert.equal(app.view(online, "changing"), "ready 0");
  // Only the build differs.
  server.isReachable = false;
  for (const [key, value] of app.browser.items) {
    app.browser.items.set(key, value.replace("build1", "other"));
  }
  const offline = app.reload(online);
  await app.browser.advance(0);
  assert.equal(app.view(offline), "pending");
  await app.run(100);
  assert.equal(app.view(offline), "stale 0");
});

test("a value fits its column's type, labels, items and members", () => {
  const list = { type: "array", items: { type: "object", properties: { n: { type: "integer" } } } };
  for (const [schema, value, fit] of [
    [{ type: ["string", "null"] }, null, "fits"],
    [{ type: "string" }, null, "misfit"],
    [{ type: "string" }, 7, "misfit"],
    [{ type: "string", enum: ["open"] }, "closed", "misfit"],
    [{}, [{ any: 1 }], "fits"],
    [list, [{ n: 1, more: 2 }], "fits"],
    [list, [{ n: "1" }], "misfit"],
    [list, [{}], "misfit"],
  ]) {
    const shapes = new Shapes();
    shapes.add({ name: "tasks", columns: { value: schema } });
    const cached = new Map([["1", { value }]]);
    assert.equal(shapes.judge("query:tasks?team=1", { cached }), fit, JSON.stringify(value));
  }
});

for (const [serverDays, deviceDays, failed] of [
  [8, 0, ["write-expired"]],
  [0, 8, []],
  [0, -8, []],
]) {
  test(`a repeat after ${serverDays} days, or ${deviceDays} by the device's clock`, async (t) => {
    const { app, tab, server } = await start(t);
    app.mutate(tab);
    await app.browser.advance(0);
    server.deliver(() => "unanswered");
    server.aheadMs += serverDays * DAY_MS;
    app.browser.wallAheadMs += deviceDays * DAY_MS;
    const next = app.reload(tab);
    await app.run(1_000);
    const queue = next.client.queue().get();
    assert.deepEqual([queue.pending, queue.failed.map(({ error }) => error.code)], [[], failed]);
  });
}

test("a write that was first sent before the page had connected expires too", async () => {
  const app = new Application({ kind: "offline", credential: "function" });
  const { server, browser } = app;
  const tab = app.open();
  app.mutate(tab);
  while (server.effects.length === 0) {
    await browser.advance(1);
    silence(server);
    const isWrite = server.requests.some(({ method }) => method === "POST");
    server.deliver(() => (isWrite ? "unanswered" : "ok"));
  }
  // The device's clock loses 40 days.
  server.aheadMs += 40 * DAY_MS;
  const next = app.reload(tab);
  await app.run(1_000);
  const [{ error, params }] = next.client.queue().get().failed;
  assert.deepEqual([error.code, params.tag], ["write-expired", "write1"]);
});

test("each attempt names the server's time before the first, whatever the device's", async (t) => {
  const { app, tab, server } = await start(t);
  app.browser.wallAheadMs += 3 * DAY_MS;
  app.mutate(tab);
  const times = [];
  while (times.length < 2) {
    await app.browser.advance(100);
    const write = server.requests.find(({ method }) => method === "POST");
    if (write) times.push([Number(write.headers.get("Tidings-First-Sent")), server.now]);
    server.deliver(() => (write ? "unanswered" : "ok"));
  }
  const [[first, arrivedAt], [second]] = times;
  assert.ok(first <= arrivedAt && first > arrivedAt - DAY_MS, String(times));
  assert.equal(second, first);
});

test("a write that has expired after a long time offline is kept for 30 days more", async (t) => {
  const { app, tab, server } = await start(t);
  server.isReachable = false;
  app.mutate(tab);
  await app.run(100);
  server.aheadMs += 40 * DAY_MS;
  app.browser.wallAheadMs += 40 * DAY_MS;
  server.isReachable = true;
  let page = tab;
  for (const _ of ["fails", "stays"]) {
    page = app.reload(page);
    await app.run(1_000);
    assert.equal(page.client.queue().get().failed[0]?.error.code, "write-expired");
  }
});

test("a store with a committed write and the server's times is restored", async () => {
  const fixture = new URL("fixtures/offline-key-value-committed.json", import.meta.url);
  const app = new Application({ kind: "offline", credential: "function" });
  app.browser.items = new Map(Object.entries(JSON.parse(await readFile(fixture, "utf8"))));
  const tab = app.open();
  await app.browser.advance(0);
  assert.deepEqual([app.view(tab), app.view(tab, "changing")], ["stale 1", "stale 1 2"]);
  assert.equal(tab.client.queue().get().pending.length, 1);
});

test("a stored write with a cookie still names its user after a reload", async () => {
  const fixture = new URL("fixtures/offline-key-value-cookie.json", import.meta.url);
  const app = new Application({ kind: "offline", credential: "cookie" });
  app.browser.items = new Map(Object.entries(JSON.parse(await readFile(fixture, "utf8"))));
  app.open();
  const findWrite = () => app.server.requests.find(({ method }) => method === "POST");
  for (let round = 0; round < 100 && !findWrite(); round++) {
    app.server.deliver();
    await app.browser.advance(10);
  }
  assert.equal(findWrite().headers.get("Tidings-User"), "ann");
});
