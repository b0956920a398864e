/** The adapters with real ORMs, drivers and databases. The oracle is the ORM's own result. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { live as liveKysely } from "@tidings/client/kysely";
import { rowsOf } from "@tidings/client/live";
import { live } from "@tidings/client/server";
import { createStore } from "@tidings/client/store";
import { Kysely, PostgresDialect, sql } from "kysely";
import pg from "pg";
import WebSocket from "ws";
import { noPostgres, startDatabase } from "./orm/databases.js";
import { drizzleSuite } from "./orm/drizzle.js";
import { drizzle1Suite } from "./orm/drizzle-1.js";
import { kyselySuite } from "./orm/kysely.js";
import { prismaSuite } from "./orm/prisma.js";
import { sqlSuite } from "./orm/sql.js";
import { until } from "./support/clock.js";
import { isMatrix } from "./support/matrix.js";
import { observe } from "./support/store.js";
import { tokenOf } from "./support/tasks.js";
import { noBinary } from "./support/tidings.js";

// node-postgres reads and writes times without a zone in that of the process.
process.env.TZ = "America/New_York";

const ROUNDS = Number(process.env.TIDINGS_ORM_ROUNDS ?? 6);
const SUITES = {
  Drizzle: drizzleSuite,
  ...(isMatrix && { "Drizzle 1.0": drizzle1Suite }),
  Kysely: kyselySuite,
  Prisma: prismaSuite,
  SQL: sqlSuite,
};
const USERS = "select id, name from users order by id";
const user = "ada";

function openStore(t, options) {
  const store = createStore({
    url: process.env.TIDINGS_URL,
    token: tokenOf(user),
    WebSocket,
    ...options,
  });
  t.after(() => store.close());
  return store;
}

async function assertConverges(list, rows, label) {
  const expected = { label, status: "ready", error: undefined, lagging: false, rows };
  const actual = () => {
    const { refetch: _, ...state } = list.get();
    return { label, ...state };
  };
  // After the deadline, the assertion shows the difference.
  await until(() => isDeepStrictEqual(actual(), expected)).catch(() => {});
  assert.deepEqual(actual(), expected);
}

/** While Tidings is down, `live()` returns the rows that the ORM reads itself. */
async function checkFallback(t, suite, expected) {
  t.mock.method(console, "warn", () => {});
  const down = { user, fetch: () => Promise.reject(new TypeError("fetch failed")) };
  for (const [index, build] of suite.queries.entries()) {
    const result = JSON.parse(JSON.stringify(await suite.live(build(), down)));
    assert.deepEqual([index, result.stale, rowsOf(result)], [index, true, expected[index]]);
  }
  // The ORM's connection may bypass row-level security.
  const restricted = suite.live(suite.queries[0](), { ...down, role: "reader" });
  await assert.rejects(restricted, { code: "connection-failed" });
}

async function checkSuite(t, database, suite) {
  const snapshots = [];
  class Socket extends WebSocket {
    constructor(url) {
      super(url);
      this.on("message", (text) => JSON.parse(text).t === "snapshot" && snapshots.push(`${text}`));
    }
  }
  const errors = [];
  const store = openStore(t, { WebSocket: Socket, onError: (error) => errors.push(error) });
  const lists = [];
  const expected = [];
  assert.ok(suite.queries.length >= 30);
  for (const [index, build] of suite.queries.entries()) {
    const result = await suite.live(build(), { user });
    assert.deepEqual(JSON.parse(JSON.stringify(result)), result);
    const observable = store.query(result);
    expected.push(await suite.run(build()));
    assert.deepEqual([index, observable.initial.rows], [index, expected[index]]);
    lists.push(observe(observable));
  }
  assert.deepEqual(snapshots, []);
  if (!suite.lacksOrm) await checkFallback(t, suite, expected);
  for (let round = 0; round < ROUNDS; round++) {
    await database.write(6);
    for (const [index, build] of suite.queries.entries()) {
      await assertConverges(
        lists[index],
        await suite.run(build()),
        `query ${index}, round ${round}`,
      );
    }
  }
  await checkPrediction(database, suite, store, lists);
  assert.deepEqual(errors, []);
  for (const build of suite.stale ?? []) {
    const result = await suite.live(build(), { user });
    assert.deepEqual([result.stale, rowsOf(result)], [true, await suite.run(build())]);
  }
  for (const [query, reason] of suite.refused)
    await assert.rejects(suite.live(query, { user }), reason);
}

/** Copies a value, and passes each plain object in it through `replace`. */
function mapObjects(value, replace) {
  if (Array.isArray(value)) return value.map((item) => mapObjects(item, replace));
  if (value?.constructor !== Object) return value;
  const members = Object.entries(value).map(([name, item]) => [name, mapObjects(item, replace)]);
  return replace(Object.fromEntries(members));
}

/** Edits a user and an issue through a function, which finally writes other values. */
async function checkPrediction(database, suite, store, lists) {
  await database.execute("insert into users values (1, '', true) on conflict do nothing");
  await database.execute(
    "insert into issues (id, title, votes) values (1, '', 1) on conflict do nothing",
  );
  await database.execute("update issues set author_id = 1");
  const write = async (text) => {
    await database.execute("update users set name = $1 where id = 1", [`${text} name`]);
    await database.execute("update issues set title = $1 where id = 1", [`${text} title`]);
  };
  const converge = async () => {
    for (const [index, build] of suite.queries.entries()) {
      await assertConverges(lists[index], await suite.run(build()), `query ${index}`);
    }
  };
  const predict = (value) =>
    ["old name", "old title"].includes(value) ? value.replace("old", "our") : value;
  const predictAll = (object) =>
    Object.fromEntries(Object.entries(object).map(([name, value]) => [name, predict(value)]));
  await write("old");
  await converge();
  const before = lists.map((list) => list.get().rows);
  const local = (tx) => {
    tx.update("users", 1, { name: "our name" });
    tx.update("issues", 1, { title: "our title" });
  };
  const written = store.mutate(write, "new", { local });
  const after = lists.map((list) => list.get().rows);
  assert.notDeepEqual(after, before);
  assert.deepEqual(mapObjects(after, predictAll), mapObjects(before, predictAll));
  const hasOldValue = (object) => Object.values(object).some((value) => predict(value) !== value);
  for (const [index, rows] of after.entries()) {
    mapObjects(rows, (object) => {
      // A flat join of both tables has only one of their IDs.
      const hasKey = "id" in object && !("name" in object && "title" in object);
      assert.ok(!(hasKey && hasOldValue(object)), `query ${index} shows an old value`);
    });
  }
  await written;
  await converge();
}

/** The lists end with the issue 1, so a list that is cut short misses its writes. */
async function checkLists(t, database, suite) {
  const plans = async () => {
    const metrics = await (await fetch(`http://${database.server.admin}/metrics`)).text();
    return Number(/^tidings_queries_statements (\d+)/m.exec(metrics)[1]);
  };
  const store = openStore(t);
  const pages = [];
  const descending = (length) => Array.from({ length }, (_, index) => length - index);
  const { idsMax = 5_000, keysMax = 1_000 } = suite.lists;
  for (const [lengths, queryOf] of [
    [[2, 1, 101, idsMax], (ids) => suite.lists.byIds(ids)],
    [[2, 3, keysMax], (ids) => suite.lists.byKeys(ids.map((id) => [id, 3]))],
  ]) {
    const counts = new Set();
    for (const length of lengths) {
      const build = () => queryOf(descending(length));
      pages.push([observe(store.query(await suite.live(build(), { user }))), build, length]);
      counts.add(await plans());
    }
    assert.equal(counts.size, 1, `the lengths ${lengths} share a plan`);
  }
  for (const write of [
    "delete from issues where id = 1",
    "insert into issues (id, title, votes) values (1, 'first', 3), (1000, 'last', 3)",
    "update issues set votes = 4, title = 'moved' where id = 1",
    "delete from issues where id = 1000",
  ]) {
    await database.execute(write);
    for (const [list, build, length] of pages) {
      await assertConverges(list, await suite.run(build()), `${length} items, ${write}`);
    }
  }
}

/** Declares the tests that both databases run, and returns a getter of the database. */
function testAdapters(engine) {
  let database;
  // A Prisma client takes long to start.
  const suites = {};
  const suiteOf = (name) => (suites[name] ??= SUITES[name](database));
  before(async () => {
    database = await startDatabase(engine);
    process.env.TIDINGS_URL = database.server.url;
  });
  after(() => database?.stop());
  for (const name of Object.keys(SUITES)) {
    test(`${name}: the page has the ORM's rows under random writes`, (t) =>
      checkSuite(t, database, suiteOf(name)));
  }
  for (const name of ["Drizzle", "Kysely", "Prisma"]) {
    test(`${name}: long lists stay live, and all lengths share a plan`, (t) =>
      checkLists(t, database, suiteOf(name)));
  }
  return () => database;
}

describe("SQLite", { skip: noBinary }, () => {
  const database = testAdapters("SQLite");

  test("a page that is rendered during an outage becomes live through renew", async (t) => {
    t.mock.method(console, "warn", () => {});
    const suite = drizzleSuite(database());
    const [build] = suite.queries;
    const renew = t.mock.fn(() => suite.live(build(), { user }));
    await database().server.kill();
    const list = observe(openStore(t).query(await suite.live(build(), { user }), { renew }));
    assert.deepEqual([list.get().status, list.get().rows], ["stale", await suite.run(build())]);
    await database().write(6);
    await database().server.restart();
    await assertConverges(list, await suite.run(build()));
    assert.equal(renew.mock.callCount(), 1);
    assert.ok(list.seen.every(({ status }) => status === "stale" || status === "ready"));
  });

  for (const transport of ["socket", "sse"]) {
    test(`${transport}: an invalid handle is renewed, and another user's is refused`, async (t) => {
      const store = openStore(t, { transport });
      const renew = t.mock.fn(() => live(USERS, { user, connection: {} }));
      const first = await live(USERS, { user, connection: {} });
      const own = observe(store.query({ ...first, handle: first.handle.slice(0, -8) }, { renew }));
      const other = observe(store.query(await live(USERS, { user: "bob", connection: {} })));
      await until(() => other.get().status === "failed" && renew.mock.callCount() === 1);
      assert.deepEqual([other.get().error.code, other.get().rows], ["not-permitted", []]);
      await renew.mock.calls[0].result;
      database().execute("update users set name = $1", [transport]);
      await assertConverges(own, database().execute(USERS));
      assert.ok(own.seen.every(({ rows }) => rows.length > 0));
    });
  }
});

describe("Postgres", { skip: noBinary || noPostgres }, () => {
  const database = testAdapters("Postgres");

  test("the driver prints a list of dates in one statement", async (t) => {
    const { db } = kyselySuite(database());
    await database().execute("update issues set due = '2026-01-01 00:00:01'");
    const dates = Array.from({ length: 200 }, (_, second) => new Date(2026, 0, 1, 0, 0, second));
    const query = db.selectFrom("issues").select("title").where("due", "in", dates).orderBy("id");
    const expected = await query.execute();
    assert.notDeepEqual(expected, []);
    const connect = t.mock.method(database().pool, "connect");
    assert.deepEqual(rowsOf(await liveKysely(query, { user })), expected);
    assert.ok(connect.mock.callCount() <= 3, `${connect.mock.callCount()} statements`);
  });

  test("infinite and distant times are those of the driver", async () => {
    const { db } = kyselySuite(database());
    const distant = ["0044-03-15 12:00:01.5 BC", "0001-12-31 BC", "0099-01-02", "12026-03-15"];
    const times = ["infinity", "-infinity", "2026-03-15 12:00:01.5", ...distant];
    const columns = times.flatMap((time) =>
      ["date", "timestamp", "timestamptz"].map((type) => `'${time}'::${type}`),
    );
    columns.push(`'{${times}}'::timestamptz[]`);
    const selection = columns.map((column, index) => sql.raw(column).as(`c${index}`));
    const query = db.selectNoFrom(selection);
    const result = JSON.parse(JSON.stringify(await liveKysely(query, { user })));
    assert.deepEqual(rowsOf(result), await query.execute());
  });

  test("each call uses the connection's type parsers, schema, zone and database", async (t) => {
    const connect = (connectionString) => {
      const types = { getTypeParser: (oid) => (oid === 20 ? BigInt : pg.types.getTypeParser(oid)) };
      const pool = new pg.Pool({ connectionString, types, max: 1, idleTimeoutMillis: 0 });
      t.after(() => pool.end());
      const db = new Kysely({ dialect: new PostgresDialect({ pool }) });
      return {
        pool,
        query: db
          .selectFrom("users")
          .select([db.fn.countAll().as("count"), db.fn.max("name").as("name")]),
      };
    };
    const { pool, query } = connect(database().url);
    assert.deepEqual(rowsOf(await liveKysely(query, { user })), await query.execute());
    await pool.query("set search_path = tenant, public");
    assert.deepEqual(rowsOf(await liveKysely(query, { user })), [{ count: 1n, name: "tenant" }]);
    await pool.query("set time zone 'Asia/Tokyo'");
    await assert.rejects(liveKysely(query, { user }), /database.time_zone = "Asia\/Tokyo"/);
    const other = connect(database().url.replace(/postgres$/, "template1"));
    await assert.rejects(liveKysely(other.query, { user }), /database "template1"/);
  });
});

test("the manual names the versions of the ORMs that are tested", () => {
  const read = (path) => readFileSync(new URL(path, import.meta.url), "utf8");
  const versions = JSON.parse(read("../package.json")).devDependencies;
  const [drizzle, drizzle1, kysely, prisma] = [
    "drizzle-orm",
    "drizzle-orm-1",
    "kysely",
    "@prisma/client",
  ].map((name) => versions[name].split("@").at(-1));
  const tested = `Drizzle ${drizzle} and ${drizzle1}, Kysely ${kysely} and Prisma ${prisma}`;
  assert.ok(read("../../../docs/guide/orm-queries.md").includes(tested), tested);
});

test("live() checks its options, and tries each node with the token", async (t) => {
  const fetch = t.mock.fn(async ({ host }) =>
    Response.json({ handle: host }, { status: host === "a.test" ? 503 : 200 }),
  );
  const options = { fetch, url: "http://a.test, http://b.test/", token: "secret\n" };
  for (const audience of [{}, { user: null }, { user: "" }, { user, public: true }]) {
    await assert.rejects(live(USERS, { ...options, ...audience }), /exactly one/);
  }
  await assert.rejects(live(USERS, { fetch, user, url: "mark://a.test" }), /not an HTTP URL/);
  assert.equal((await live(USERS, { ...options, public: true })).handle, "b.test");
  assert.equal(fetch.mock.calls[1].arguments[1].headers.get("Authorization"), "Bearer secret");
  await live(USERS, { ...options, user, tenant: 7n });
  assert.equal(JSON.parse(fetch.mock.calls.at(-1).arguments[1].body).tenant, "7");
  for (const name of ["board", undefined]) {
    await live(USERS, { ...options, user, name });
    assert.equal(JSON.parse(fetch.mock.calls.at(-1).arguments[1].body).name, name);
  }
});

test("live() rethrows the error with which Next.js ends a prerender", async () => {
  const ended = Object.assign(new Error("prerender"), { digest: "HANGING_PROMISE_REJECTION" });
  const options = { user, fetch: () => Promise.reject(ended) };
  await assert.rejects(live(USERS, options), (error) => error === ended);
});

test("live() names the setting to correct, and a promise of its result is refused", async () => {
  const options = (response) => ({ user, url: "http://a.test", fetch: async () => response });
  await assert.rejects(live(USERS, options(new Response("", { status: 404 }))), {
    message: /a\.test\/v1\/live returned HTTP 404; set TIDINGS_URL/,
    retry: false,
  });
  await assert.rejects(live(USERS, options(new Response("", { status: 502 }))), { retry: true });
  const unauthorized = Response.json({ error: { code: "unauthorized" } }, { status: 401 });
  await assert.rejects(live(USERS, options(unauthorized)), /TIDINGS_TOKEN.*token add --sql/);
  assert.throws(() => createStore({ url: "http://a.test" }).query(Promise.resolve()), /await/);
});
