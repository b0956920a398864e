/** What a page that is first opened offline can show: records, queries and refusals. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, before, describe, test } from "node:test";
import { setImmediate } from "node:timers/promises";

import { createOfflineStore, keyValueStorage } from "@tidings/client/persist";
import { WebSocket } from "ws";
import { Relay } from "./support/browser.js";
import { until } from "./support/clock.js";
import { observe } from "./support/store.js";
import { SECRET, tokenOf } from "./support/tasks.js";
import { noBinary, Tidings } from "./support/tidings.js";
import { reasonOf } from "./task-list/src/reason.ts";

const SCHEMA = "create table tasks (id text not null primary key, tenant text, title text, n int)";
const configWith = (actionUrl) => `
[auth]
jwt_secret = "${SECRET}"
[database]
url = "sqlite:app.db"
[entities.task]
table = "tasks"
persist = true
[queries.tasks]
sql = "select id, title from tasks order by id"
policy = "tenant = claims.tenant"
[queries.counts]
sql = "select id, n from tasks where n >= :min order by id"
policy = "tenant = claims.tenant"
[mutations.add]
sql = "insert into tasks values (:id, claims.tenant, :title, 0)"
policy = "true"
[mutations.rename]
sql = "update tasks set title = :title where id = :id and tenant = claims.tenant"
policy = "true"
[mutations.remove]
sql = "delete from tasks where id = :id and tenant = claims.tenant"
policy = "true"
[mutations.assign]
action = "${actionUrl}"
policy = "true"
`;
const TEXT = { type: "string" };
const QUERIES = {
  tasks: { name: "tasks", columns: { id: TEXT, title: TEXT } },
  counts: { name: "counts", columns: { id: TEXT, n: { type: "integer" } } },
};
const REFUSAL = { message: "ann already has 2 open tasks" };

/** A user of a new tenant, who has the task `id` with the title "tea". */
class Device {
  static #count = 0;
  id = `task${++Device.#count}`;
  token = tokenOf("ann", { tenant: this.id });
  items = new Map();

  /** Visits both queries, which stores them, and goes offline. */
  static async afterVisit(t, server, options) {
    const device = new Device();
    device.network = new Relay(Number(new URL(server.url).port));
    await device.network.mend();
    t.after(() => {
      device.store.close();
      return device.network.cut();
    });
    const store = device.load(options);
    await store.mutate("add", { id: device.id, title: "tea" });
    observe(store.query("tasks"));
    observe(store.query("counts", { min: 0 }));
    await until(() => [...device.items.keys()].filter((key) => /result/.test(key)).length === 2);
    await device.network.cut();
    return device;
  }

  /** Starts the application again. */
  load(options) {
    const { items, token, network } = this;
    const storage = keyValueStorage({
      getItem: (key) => items.get(key),
      setItem: (key, value) => items.set(key, value),
      removeItem: (key) => items.delete(key),
      getAllKeys: () => [...items.keys()],
    });
    this.store?.close();
    const own = { url: network.url, token, storage, WebSocket, queries: QUERIES, onError() {} };
    this.store = createOfflineStore({ ...own, ...options });
    return this.store;
  }

  async reconnect() {
    await this.network.mend();
    this.store.connection().get().reconnect();
  }
}

/** This storage responds without I/O, so a search ends in the turn in which the user is known. */
async function searched(store) {
  await store.countPendingWrites();
  await setImmediate();
}

describe("with a server", { skip: noBinary }, () => {
  const action = createServer((_request, response) => {
    response.writeHead(422).end(JSON.stringify(REFUSAL));
  });
  let server;
  before(async () => {
    await once(action.listen(0, "127.0.0.1"), "listening");
    server = new Tidings(configWith(`http://127.0.0.1:${action.address().port}/`));
    server.isDev = false;
    await server.start(SCHEMA);
  });
  after(() => {
    action.close();
    return server.stop();
  });

  test("a stored record opens without its queries, and then follows the server", async (t) => {
    const device = await Device.afterVisit(t, server);
    const { id } = device;
    const store = device.load();
    const task = observe(store.record("task", id));
    await searched(store);
    assert.deepEqual(task.get(), { id, title: "tea", n: 0 });

    await server.sql(`update tasks set title = 'milk' where id = '${id}'`);
    await device.reconnect();
    await until(() => task.get().title === "milk");
    await server.sql(`update tasks set tenant = 'other' where id = '${id}'`);
    await until(() => task.get() === undefined);
  });

  test("a record shows queued edits, and one that exists only in the queue opens", async (t) => {
    const device = await Device.afterVisit(t, server);
    const { id } = device;
    const added = { id: `${id}-new`, title: "jam" };
    const first = device.load();
    const rename = (tx) => tx.update("task", id, { title: "milk" });
    const insert = (tx) => tx.list("tasks").insert(added.id, added);
    observe(first.record("task", id));
    await searched(first);
    first.mutate("rename", { id, title: "milk" }, { local: rename }).catch(() => {});
    first.mutate("add", added, { local: insert }).catch(() => {});
    await first.countPendingWrites();

    for (const expected of [added, { id, title: "milk", n: 0 }]) {
      const store = device.load();
      const task = observe(store.record("task", expected.id));
      await searched(store);
      assert.deepEqual(task.get(), expected);
    }
  });

  test("a record outlasts its list, which is released with it", async (t) => {
    const device = await Device.afterVisit(t, server);
    const store = device.load({ keepMs: 0 });
    const list = observe(store.query("tasks"));
    await until(() => list.get().status === "stale");
    const task = observe(store.record("task", device.id));
    list.stop();
    await until(() => list.get().status === "pending");
    assert.deepEqual([task.get()?.title, task.seen], ["tea", []]);
    task.stop();
    await until(() => task.get() === undefined);
  });

  test("an older result does not bring back a record that the server has removed", async (t) => {
    const device = await Device.afterVisit(t, server);
    const store = device.load();
    const list = observe(store.query("tasks"));
    await device.reconnect();
    await until(() => list.get().status === "ready");
    const task = observe(store.record("task", device.id));
    await store.mutate("remove", { id: device.id });
    await until(() => list.get().rows.length === 0);
    await searched(store);
    assert.deepEqual(task.seen, [undefined]);
  });

  test("the same user in another tenant gets no record", async (t) => {
    const token = tokenOf("ann", { tenant: "other" });
    for (const isSearchDone of [true, false]) {
      const device = await Device.afterVisit(t, server);
      const store = device.load();
      const task = observe(store.record("task", device.id));
      if (isSearchDone) await searched(store);
      assert.equal(!!task.get(), isSearchDone);
      store.setToken(token);
      assert.equal(task.get(), undefined);
      task.seen.length = 0;
      await searched(store);
      assert.deepEqual(task.seen, []);
    }
  });

  test("a result is opened only if its columns are known to fit", async (t) => {
    const warn = t.mock.method(console, "warn", () => {});
    const device = await Device.afterVisit(t, server, { build: "v1" });
    const { id } = device;
    const tasks = { name: "tasks", columns: { ...QUERIES.tasks.columns, labels: TEXT } };
    for (const [options, expected, warnings] of [
      [{ build: "v2" }, { id, title: "tea", n: 0 }, 0],
      [{ build: "v2", queries: { ...QUERIES, tasks } }, { id, n: 0 }, 0],
      [{ build: "v2", queries: { tasks } }, undefined, 0],
      [{ build: "v1", queries: undefined }, { id, title: "tea", n: 0 }, 0],
      [{ build: "v2", queries: undefined }, undefined, 1],
    ]) {
      const store = device.load(options);
      const task = observe(store.record("task", id));
      await searched(store);
      assert.deepEqual([task.get(), warn.mock.callCount()], [expected, warnings]);
    }
    const unlabelled = await Device.afterVisit(t, server);
    const store = unlabelled.load({ queries: undefined });
    const task = observe(store.record("task", unlabelled.id));
    await searched(store);
    assert.deepEqual([task.get(), warn.mock.callCount()], [undefined, 2]);
  });

  test("a query without usable rows says so while the server is unreachable", async (t) => {
    const device = await Device.afterVisit(t, server);
    const counts = { name: "counts", columns: { id: TEXT, n: { type: "integer" }, more: TEXT } };
    const store = device.load({ queries: { ...QUERIES, counts } });
    const stored = observe(store.query("tasks"));
    // The first has stored rows of another shape, and the second has none.
    const lacking = [0, 1].map((min) => observe(store.query("counts", { min })));
    await until(() => lacking.every((list) => list.get().error?.code === "not-stored"));
    for (const list of lacking) assert.equal(list.get().status, "pending");
    assert.ok(stored.seen.every(({ error }) => error?.code !== "not-stored"));
    await device.reconnect();
    await until(() => lacking.every((list) => list.get().status === "ready"));
    for (const list of lacking) assert.equal(list.get().error, undefined);

    const online = observe(device.load().query("counts", { min: 2 }));
    await until(() => online.get().status === "ready");
    assert.ok(online.seen.every(({ error }) => !error));
  });

  test("an action's refusal of a queued write is readable after a restart", async (t) => {
    const device = await Device.afterVisit(t, server);
    const first = device.load();
    first.mutate("assign", { id: device.id }).catch(() => {});
    await first.countPendingWrites();
    await device.network.mend();
    const reasons = ({ failed }) => failed.map(({ error }) => [error.status, reasonOf(error)]);
    for (let restarts = 0; restarts < 2; restarts++) {
      const store = device.load();
      await store.settled();
      assert.deepEqual(reasons(store.queue().get()), [[422, REFUSAL.message]]);
    }
  });
});
