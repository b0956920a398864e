/** The queries and mutations of `defineSync` in an offline store, through reloads and deployments. */

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { readFileSync } from "node:fs";
import { after, before, beforeEach, describe, test } from "node:test";
import { refreshUser } from "@tidings/client/store";
import { eq, sql } from "drizzle-orm";
import { integer, sqliteTable, text } from "drizzle-orm/sqlite-core";
import { z } from "zod";
import { startDatabase } from "./orm/databases.js";
import { until } from "./support/clock.js";
import { observe } from "./support/store.js";
import { noBinary } from "./support/tidings.js";
import { App, becomes, fastClock, resetRows, summary } from "./sync/app.js";
import { ORMS } from "./sync/orms.js";

const issues = sqliteTable("issues", {
  id: integer().primaryKey(),
  title: text(),
  due: integer("created_at", { mode: "timestamp_ms" }),
});

describe("an offline store", { skip: noBinary }, () => {
  let database;
  let orm;
  let app;
  let items;
  before(async () => {
    database = await startDatabase("SQLite");
    orm = ORMS.SQLite.Drizzle(database);
  });
  after(() => database.stop());
  beforeEach(async () => {
    await resetRows(database);
    app = new App(database, orm);
    items = new Map();
  });

  const storedNames = () =>
    [...items.keys()].flatMap((key) => /result\/.*api\.(\w+)/.exec(key)?.[1] ?? []).sort();

  function openOffline(t, options) {
    return Object.assign(app.open(t, "ann", { items, ...options }), { isOffline: true });
  }

  /** Opens the queries `names` until they are stored. */
  async function visit(t, ...names) {
    const { store, api } = app.open(t, "ann", { items });
    for (const name of names) observe(store.query(api[name]));
    await becomes(storedNames, names.toSorted());
    store.close();
  }

  /** Adds a query of the issues with `columns`, and a mutation that sets their date. */
  function deployDates(columns) {
    app.deploy({
      dates: app.sync.query({ run: () => orm.db.select(columns).from(issues), offline: true }),
      schedule: app.sync.mutation({
        args: z.object({ id: z.number(), due: z.date() }),
        run: ({ tx, args }) =>
          tx.update(issues).set(args).where(eq(issues.id, args.id)).returning(),
      }),
    });
  }

  test("it keeps only the queries that allow it, and shows them together", async (t) => {
    deployDates({ id: issues.id, due: issues.due });
    await database.execute("update issues set created_at = 5");
    const online = app.open(t, "ann", { items });
    const page = observe(online.store.query(online.api.page, { limit: 5 }));
    await becomes(() => summary(page), ["ready", [0, 0]]);
    await visit(t, "issues", "dates");
    online.store.close();

    const { store, api } = openOffline(t, { build: "" });
    const lists = [api.issues, api.dates].map((query) => observe(store.query(query)));
    const missing = observe(store.query(api.page, { limit: 5 }));
    const rendered = new Set();
    store.subscribe(() =>
      queueMicrotask(() => rendered.add(`${lists.map((list) => list.get().rows.length)}`)),
    );
    await becomes(() => summary(lists[0]), ["stale", [0, 0]]);
    await becomes(() => missing.get().error?.code, "not-stored");
    assert.deepEqual(lists[1].get().rows[0], { id: 1, due: new Date(5) });
    assert.deepEqual(rendered.difference(new Set(["0,0"])), new Set(["2,3"]));
  });

  test("a queued write keeps its values through a reload, and is sent when the network returns", async (t) => {
    deployDates({ id: issues.id, due: issues.due });
    await visit(t, "dates");
    const args = { id: 1, due: new Date(9) };
    const local = (tx, { id, due }) => tx.update("issues", id, { due });
    const first = openOffline(t);
    const before = observe(first.store.query(first.api.dates));
    await until(() => before.get().status === "stale");
    first.store.mutate(first.api.schedule, args, { local }).catch(() => {});
    await until(() => [...items.keys()].some((key) => key.includes("write/")));
    first.store.close();

    const withStoredEdits = openOffline(t);
    const stored = observe(withStoredEdits.store.query(withStoredEdits.api.dates));
    await becomes(() => stored.get().rows[0], args);
    assert.deepEqual(withStoredEdits.store.queue().get().pending[0].params, args);
    withStoredEdits.store.close();

    const predictions = {
      schedule: { local: (tx, { id }) => local(tx, { id, due: new Date(8) }) },
    };
    const page = openOffline(t, { predictions });
    const list = observe(page.store.query(page.api.dates));
    await becomes(() => list.get().rows[0]?.due, new Date(8));
    page.isOffline = false;
    await becomes(() => [list.get().status, list.get().rows[0]], ["ready", args]);
  });

  test("a deployment's code never gets the rows of an earlier one", async (t) => {
    deployDates({ id: issues.id });
    await visit(t, "issues", "dates");
    deployDates({ id: issues.id, title: issues.title });
    const online = app.open(t, "ann", { items });
    const opened = observe(online.store.query(online.api.dates));
    await until(() => opened.get().status === "ready");
    assert.ok(opened.seen.every(({ rows }) => rows.every((row) => row.title)));
    online.store.close();

    deployDates({ id: issues.id, name: issues.title });
    const elsewhere = app.open(t, "ann", { items });
    await until(() => [...items.values()].some((value) => value.includes('"name":1')));
    elsewhere.store.close();
    const { store, api } = openOffline(t);
    const list = observe(store.query(api.dates));
    await becomes(() => list.get().rows[0], { id: 1, name: "one" });
  });

  test("an open page stores the new rows when its service worker updates", async (t) => {
    const registration = new EventTarget();
    navigator.serviceWorker = { ready: Promise.resolve(registration) };
    t.after(() => delete navigator.serviceWorker);
    const renamed = () => [...items.values()].filter((value) => value.includes('"name":1')).length;
    const deploy = (columns) => {
      const run = () => orm.db.select(columns).from(issues);
      const query = () => app.sync.query({ run, offline: true });
      app.deploy({ open: query(), closed: query() });
    };
    deploy({ id: issues.id });
    await visit(t, "open", "closed");
    const { store, api } = app.open(t, "ann", { items });
    const list = observe(store.query(api.open));
    await until(() => list.get().status === "ready");
    deploy({ id: issues.id, name: issues.title });
    registration.dispatchEvent(new Event("updatefound"));
    await becomes(renamed, 2);
    store.close();
    await becomes(() => getEventListeners(registration, "updatefound").length, 0);
  });

  test("while Tidings is down, new code gets the backend's rows, and not the stored ones", async (t) => {
    t.mock.method(console, "warn", () => {});
    deployDates({ id: issues.id });
    await visit(t, "dates");
    deployDates({ id: issues.id, title: issues.title });
    await database.server.kill("SIGTERM");
    t.after(() => database.server.restart());
    const page = app.open(t, "ann", { items });
    page.send = async (request) => {
      if (request.url.includes("queries/")) await until(() => list.get().error);
      return app.handle(request);
    };
    const list = observe(page.store.query(page.api.dates));
    await becomes(() => [list.get().status, list.get().rows.length], ["stale", 3]);
    assert.ok(list.seen.every(({ rows }) => rows.every((row) => row.title)));
  });

  test("nested rows that an earlier deployment has predicted are left out", async (t) => {
    const notes = sql`'[]'`.mapWith(String);
    deployDates({ id: issues.id, notes });
    const open = () => {
      const page = app.open(t, "ann", { items });
      page.send = (request) =>
        request.url.includes("mutations/") ? Promise.reject(new TypeError()) : app.handle(request);
      return { ...page, list: observe(page.store.query(page.api.dates)) };
    };
    const first = open();
    await until(() => first.list.get().status === "ready");
    const local = (tx) => tx.list(first.api.dates).update(1, { notes: [{ text: "old" }] });
    first.store.mutate(first.api.vote, { id: 1 }, { local }).catch(() => {});
    await until(() => first.store.queue().get().pending[0]?.error);
    first.store.close();
    const same = open();
    await becomes(() => same.list.get().rows[0], { id: 1, notes: [{ text: "old" }] });
    same.store.close();

    deployDates({ id: issues.id, notes, title: issues.title });
    const { list, store } = open();
    await becomes(() => list.get().rows[0], { id: 1, notes: "[]", title: "one" });
    assert.equal(store.queue().get().pending.length, 1);
  });

  test("after a reload offline, `refreshUser` keeps the rows and the queue, which appear together", async (t) => {
    await visit(t, "issues");
    const local = (tx, { id }) => tx.list("api.issues").insert(id, { id, title: "new", votes: 7 });
    const first = openOffline(t, { predictions: { vote: { local } } });
    refreshUser(first.store);
    first.store.mutate(first.api.vote, { id: 9 }).catch(() => {});
    await becomes(() => first.store.queue().get().pending.length, 1);
    first.store.close();

    const { store, api } = openOffline(t, { predictions: { vote: { local } } });
    await becomes(() => store.queue().get().pending.length, 1);
    const list = observe(store.query(api.issues));
    await becomes(() => summary(list), ["stale", [0, 0, 7]]);
    assert.ok(list.seen.every(({ rows }) => rows.length !== 1));
  });

  test("the edits of a refused group end together", async (t) => {
    await visit(t, "issues");
    const local = (tx, { note }) => tx.update("issues", 1, { title: note });
    const page = openOffline(t, { predictions: { vote: { local, group: () => "one" } } });
    const list = observe(page.store.query(page.api.issues));
    await becomes(() => list.get().status, "stale");
    const calls = ["bad", "corrected"].map((note) =>
      page.store.mutate(page.api.vote, { id: 9, note }),
    );
    const shownBefore = list.seen.length;
    page.isOffline = false;
    await Promise.allSettled(calls);
    await becomes(() => list.get().rows[0].title, "one");
    assert.ok(list.seen.slice(shownBefore).every(({ rows }) => rows[0].title !== "bad"));
  });

  test("a closed gate erases the stored rows, also of a query that is not open", async (t) => {
    await visit(t, "issues");
    const { store, api } = app.open(t, "ann", { items });
    const list = observe(store.query(api.issues));
    await until(() => list.get().status === "ready");
    await database.execute("update users set active = false");
    await becomes(() => [summary(list), storedNames()], [["not-permitted", []], []]);
    store.close();

    await resetRows(database);
    await visit(t, "issues");
    await database.execute("update users set active = false");
    app.open(t, "ann", { items });
    await becomes(storedNames, []);
  });

  test("a write that keeps failing takes its group along, and a retry restores their order", async (t) => {
    const saved = [];
    let isBroken = true;
    app.afterVote = ({ args }) => {
      if (args.note === "first" && isBroken) throw new Error("a bug");
      saved.push(args.note);
    };
    const { store, api } = app.open(t, "ann", { items, clock: fastClock(100) });
    const calls = [
      [1, "first"],
      [2, "other"],
      [1, "corrected"],
    ];
    await Promise.allSettled(calls.map(([id, note]) => store.mutate(api.vote, { id, note })));
    const { failed, retry } = store.queue().get();
    assert.deepEqual(
      failed.map(({ params }) => params.note),
      ["first", "corrected"],
    );
    assert.deepEqual([failed[0].error.code, app.errors.length], ["mutation-failed", 20]);
    isBroken = false;
    retry(failed[1].id);
    await becomes(() => saved, ["other", "first", "corrected"]);
  });

  test("the queue is sent while Tidings is down, and its edits stay on the stored rows", async (t) => {
    t.mock.method(console, "warn", () => {});
    await visit(t, "issues");
    await database.server.kill("SIGTERM");
    const { store, api } = app.open(t, "ann", { items });
    const list = observe(store.query(api.issues));
    try {
      await becomes(() => summary(list), ["stale", [0, 0]]);
      await store.mutate(api.vote, { id: 2 });
      assert.deepEqual([summary(list), storedNames()], [["stale", [0, 1]], ["issues"]]);
    } finally {
      await database.server.restart();
    }
    const shownBefore = list.seen.length;
    await becomes(() => summary(list), ["ready", [0, 1]]);
    assert.ok(list.seen.slice(shownBefore).every(({ rows }) => rows[1].votes === 1));
  });

  test("1,000 writes are saved once and in order, through faults, reloads and deployments", async (t) => {
    let state = 1;
    const happens = (percent) => {
      state = (state * 48_271) % 2_147_483_647;
      return state % 100 < percent;
    };
    const deploy = () =>
      app.deploy({
        append: app.sync.mutation({
          args: z.number(),
          async run({ tx, args }) {
            await tx.run(sql`insert into comments (issue_id) values (${args})`);
            if (happens(3)) throw new Error("a brief fault");
          },
        }),
      });
    const open = () => {
      const page = app.open(t, "ann", { items, clock: fastClock(50) });
      page.send = async (request) => {
        if (happens(2)) return new Response("Bad Gateway", { status: 502 });
        const response = await app.handle(request);
        if (happens(3)) throw new TypeError("the response is lost");
        return response;
      };
      return page;
    };
    const saved = async () =>
      (await database.execute("select issue_id from comments order by id")).map(
        (row) => row.issue_id,
      );
    await database.execute("delete from comments");
    await visit(t, "issues");
    const numbers = Array.from({ length: 1_000 }, (_, index) => index);
    const first = openOffline(t);
    for (const number of numbers) first.store.mutate(first.api.append, number).catch(() => {});
    await becomes(() => first.store.queue().get().pending.length, numbers.length);
    first.store.close();
    for (let count = 100; count <= numbers.length; count += 100) {
      deploy();
      const { store } = open();
      await until(async () => (await saved()).length >= count);
      if (count === numbers.length) await store.settled();
      assert.deepEqual(store.queue().get().failed, []);
      store.close();
    }
    assert.deepEqual(await saved(), numbers);
  });

  test("stored rows with a mapping, and a write with a date and a group, open", async (t) => {
    deployDates({ id: issues.id, due: issues.due });
    const fixture = new URL("fixtures/offline-key-value-backend.json", import.meta.url);
    items = new Map(Object.entries(JSON.parse(readFileSync(fixture, "utf8"))));
    const clock = { ...fastClock(1), wall: () => 1_799_000_000_000 };
    const { store, api } = openOffline(t, { name: "app", clock });
    const list = observe(store.query(api.dates));
    const rows = [
      { id: 1, due: new Date(9) },
      { id: 2, due: new Date(5) },
    ];
    await becomes(() => list.get().rows, rows);
    assert.deepEqual(store.queue().get().pending[0].params, rows[0]);
  });
});
