/**
 * Paged lists against the real server. The oracle records the whole list after each commit, and
 * every list that a page shows must be the beginning of one of those.
 */

import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { DatabaseSync } from "@photostructure/sqlite";
import { live, preload } from "@tidings/client/server";
import { createStore, queryPages } from "@tidings/client/store";
import { WebSocket } from "ws";
import { FakeClock, until } from "./support/clock.js";
import { observe } from "./support/store.js";
import { noBinary, Tidings } from "./support/tidings.js";

const SEED = Number(process.env.TIDINGS_PAGES_SEED ?? 1);
const COMMITS = Number(process.env.TIDINGS_PAGES_COMMITS ?? 60);
const by = ["rank", "id"];
const size = 4;

const SELECT = "select id, rank, title from items";
const RANGE = `(:after_rank is null or :after_id is null or (rank, id) > (:after_rank, :after_id))
  and (:through_rank is null or :through_id is null or (rank, id) <= (:through_rank, :through_id))`;

const config = (file) => `
[database]
url = "sqlite:${file}"
[live]
tables = ["items"]
[limits.web]
rate_per_second = 0
[entities.item]
table = "items"
[queries.items]
sql = """${SELECT} where ${RANGE} order by rank, id limit :limit"""
policy = "true"
[queries.search]
sql = """${SELECT} where title like :pattern and ${RANGE} order by rank, id limit :limit"""
policy = "true"
[mutations.add]
sql = ["insert into items values (:id, :rank, :title)"]
policy = "true"
`;

/** Delivers each frame in a task of its own, as a browser does, so that a render can fall between two. */
class Socket extends WebSocket {
  constructor(url) {
    super(url, { allowSynchronousEvents: false });
  }
}

const text = (rows) => rows.map(({ id, rank }) => `${id}@${rank} `).join("");

describe("paged lists", { skip: noBinary }, () => {
  const folder = mkdtempSync(join(tmpdir(), "tidings-pages-"));
  const database = new DatabaseSync(join(folder, "app.db"));
  const server = new Tidings(config(join(folder, "app.db")));
  const all = () => database.prepare(`${SELECT} order by rank, id`).all();

  before(() => {
    database.exec(`pragma journal_mode = wal; pragma synchronous = off; pragma busy_timeout = 60000;
      create table items (id integer primary key, rank integer not null, title text not null)`);
    return server.start();
  });
  after(async () => {
    await server.stop();
    database.close();
    rmSync(folder, { recursive: true });
  });

  function start(t, options) {
    const values = Array.from({ length: 30 }, (_, id) => `(${id}, ${id % 10}, 'item')`);
    database.exec(`begin; delete from items; insert into items values ${values}; commit`);
    const store = createStore({ url: server.url, WebSocket: Socket, ...options });
    t.after(() => store.close());
    return store;
  }

  function load({ after, through, limit }) {
    const conditions = ["true", after && "(rank, id) > (?, ?)", through && "(rank, id) <= (?, ?)"];
    const where = conditions.filter(Boolean).join(" and ");
    const params = [after, through].flatMap((key) => (key ? [key.rank, key.id] : []));
    const sql = `${SELECT} where ${where} order by rank, id limit ${limit}`;
    return live({ sql, params }, { public: true, url: server.url });
  }

  async function loadAll(list) {
    await until(() => {
      const { rows, hasMore, loadMore, error } = list.get();
      assert.ifError(error);
      loadMore();
      return !hasMore && text(rows) === text(all());
    });
  }

  const SOURCES = {
    "a declared query": async (store) => {
      const first = await preload("items", { limit: size }, { url: server.url });
      return queryPages(store, first, { by, size });
    },
    "a re-executed query": (store) => queryPages(store, "search", { pattern: "%" }, { by, size }),
    handles: async (store) => queryPages(store, await load({ limit: size }), { by, size, load }),
  };

  for (const [name, open] of Object.entries(SOURCES)) {
    test(`${name}: no row is missing or repeated under inserts, deletes and moves`, async (t) => {
      const store = start(t);
      let state = SEED;
      const random = (bound) => {
        state = (state * 48_271) % 2_147_483_647;
        return state % bound;
      };
      const insert = (rank) =>
        `insert or replace into items values (${random(60)}, ${rank}, 'new')`;
      const writes = [
        () => insert(random(10)),
        () => Array(6).fill(random(10)).map(insert).join(";"),
        () => `delete from items where id % 20 = ${random(20)}`,
        () => `update items set rank = ${random(10)} where id % 15 = ${random(15)}`,
        () => `update items set rank = 9 - rank where id % 7 = ${random(7)}`,
        () => `update items set title = 'edited ${random(99)}' where id = ${random(60)}`,
      ];
      // A read returns once the server has seen every earlier commit.
      const caughtUp = () => load({ limit: 1 });
      await caughtUp();
      const history = [text(all())];
      const list = observe(await open(store));
      await until(() => list.get().status === "ready");
      for (let commit = 0; commit < COMMITS; commit++) {
        database.exec(`begin; ${writes[random(writes.length)]()}; commit`);
        history.push(text(all()));
        if (random(4) === 0) list.get().loadMore();
        if (random(3) > 0) await caughtUp();
        if (random(4) === 0) await until(() => history.at(-1).startsWith(text(list.get().rows)));
      }
      await loadAll(list);
      await until(() => JSON.stringify(list.get().rows) === JSON.stringify(all()));
      let position = 0;
      for (const { rows, hasMore, status } of list.seen.filter(
        (seen) => seen.status !== "pending",
      )) {
        const shown = text(rows);
        const matches = (whole) => (hasMore ? whole.startsWith(shown) : whole === shown);
        position = history.findIndex((whole, index) => index >= position && matches(whole));
        assert.ok(position >= 0 && rows.length > 0, `seed ${SEED}: ${status} ${shown}`);
      }
      t.diagnostic(`${list.seen.length} renders`);
    });
  }

  test("each handle crosses the socket once, and a change to six pages costs under 1 KB", async (t) => {
    const frames = [];
    class Recorded extends Socket {
      constructor(url) {
        super(url);
        this.on("message", (data) => frames.push(String(data)));
      }
      send(data) {
        frames.push(data);
        super.send(data);
      }
    }
    const clock = new FakeClock();
    const store = start(t, { WebSocket: Recorded, keepMs: 0, clock });
    database.exec("delete from items where id >= 23");
    const list = observe(await SOURCES.handles(store));
    const count = (kind) => frames.filter((frame) => JSON.parse(frame).t === kind).length;
    await until(async () => {
      // Each page then begins at another position, and the list requests those of the others.
      database.exec("update items set title = random() where id = 19");
      list.get().loadMore();
      await clock.advance(25);
      return list.get().rows.length === 23;
    });
    const rename = (title) => {
      database.exec(`update items set title = '${title}' where id = 14`);
      return () => list.get().rows.some((row) => row.title === title);
    };
    const isLoaded = rename("loaded");
    await until(() => clock.advance(25).then(isLoaded));
    await clock.advance(1_000);
    await until(() => count("ack") === count("subscribe") + count("unsubscribe"));
    assert.ok(frames.some((frame) => frame.includes('"position"')));
    const handles = frames.join().match(/live:[\w-]+/g);
    assert.deepEqual(handles, [...new Set(handles)]);

    frames.length = 0;
    await until(rename("changed"));
    t.diagnostic(`${frames.join("").length} bytes`);
    assert.equal(count("subscribe"), 0);
    assert.ok(frames.join("").length < 1_000, frames.join("\n"));
  });

  test("over SSE, the pages converge and no row is repeated", async (t) => {
    const list = observe(await SOURCES.handles(start(t, { transport: "sse" })));
    await loadAll(list);
    database.exec("update items set rank = 9 - rank where id < 3");
    await loadAll(list);
    for (const { rows } of list.seen)
      assert.equal(new Set(rows.map(({ id }) => id)).size, rows.length);
  });

  test("an optimistic row appears once, and its prediction ends with the write", async (t) => {
    const errors = [];
    const store = start(t, { onError: (error) => errors.push(error) });
    const list = observe(queryPages(store, "items", {}, { by, size }));
    await loadAll(list);
    const item = { id: 99, rank: 5, title: "new" };
    const local = (tx) => tx.list("items").insert(99, { ...item, title: "predicted" }, 18);
    const written = store.mutate("add", item, { local });
    assert.equal(list.get().rows[18].title, "predicted");
    await written;
    await until(() => list.get().rows[18].title === "new");
    assert.deepEqual([text(list.get().rows), errors], [text(all()), []]);
  });

  test("a function's prediction applies to a list of handles, and ends with its write", async (t) => {
    const errors = [];
    const store = start(t, { onError: (error) => errors.push(error) });
    const mapping = { version: 1, row: { object: { id: 0, rank: 1, name: 2 } } };
    const loadMapped = async (range) => ({ ...(await load(range)), mapping });
    const first = await loadMapped({ limit: size });
    const list = observe(queryPages(store, first, { by, size, load: loadMapped }));
    await loadAll(list);
    const name = () => list.get().rows.find(({ id }) => id === 5).name;
    const written = store.mutate(
      async () => database.exec("update items set title = 'written' where id = 5"),
      {},
      { local: (tx) => tx.list(first).update(5, { name: "predicted" }) },
    );
    assert.equal(name(), "predicted");
    await written;
    await until(() => name() === "written");
    assert.deepEqual(errors, []);
  });

  test("a failed load keeps the rows and is retried; an expired handle is replaced", async (t) => {
    const store = start(t);
    const flaky = t.mock.fn(load, () => Promise.reject(new Error("offline")), { times: 1 });
    const first = { ...(await load({ limit: size })), handle: "expired" };
    const list = observe(queryPages(store, first, { by, size, load: flaky }));
    await until(() => flaky.mock.callCount() === 2 && list.get().status === "ready");
    await loadAll(list);
    assert.ok(list.seen.every(({ rows }) => rows.length >= size));
  });

  test("a change of user clears the pages, and the first one is loaded again", async (t) => {
    const store = start(t);
    const list = observe(await SOURCES.handles(store));
    await loadAll(list);
    store.setToken(undefined);
    assert.deepEqual([list.get().status, list.get().rows], ["pending", []]);
    await until(() => list.get().rows.length === size);
  });

  test("wrong options and queries get errors that name the fix", async (t) => {
    const store = start(t);
    const first = await preload("items", { limit: 3 }, { url: server.url });
    assert.throws(() => queryPages(store, "items", {}, {}), /`by` must list/);
    assert.throws(() => queryPages(store, "items", {}, { by, size: 0 }), /positive integer/);
    assert.throws(() => queryPages(store, first, { by, size }), /limit: 4/);
    for (const [options, message] of [
      [{ by: ["createdAt"], load }, /cannot page by "createdAt"/],
      [{ by, load: ({ limit }) => load({ limit }) }, /rows outside its range/],
      [{ by: ["id"], load: async () => null }, /did not load/],
    ]) {
      const list = observe(queryPages(store, await load({ limit: size }), { size, ...options }));
      await until(() => list.get().loadMore() ?? list.get().status === "failed");
      assert.match(list.get().error.message, message);
      assert.deepEqual(list.get().rows, []);
    }
  });
});
