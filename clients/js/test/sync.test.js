/** `defineSync` with each ORM and database, from a page's store to the rows and back. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { after, before, beforeEach, describe, test } from "node:test";
import { getRequestListener } from "@hono/node-server";
import { queryPages, refreshUser } from "@tidings/client/store";
import express from "express";
import { noPostgres, startDatabase } from "./orm/databases.js";
import { until } from "./support/clock.js";
import { observe } from "./support/store.js";
import { SECRET } from "./support/tasks.js";
import { freePort, noBinary } from "./support/tidings.js";
import { App, BACKEND, becomes, resetRows, summary, USERS } from "./sync/app.js";
import { ORMS } from "./sync/orms.js";

const VALUES = { at: new Date(5), big: 2n ** 70n, bytes: Uint8Array.of(0, 255), text: "\0D1" };

async function votes({ execute }) {
  return (await execute("select votes from issues order by id")).map((row) => row.votes);
}

function testOrm(context) {
  test("a write is shown at once, never flickers, and reaches only its tenant", async (t) => {
    const { app } = context;
    const [ann, bob, eve] = ["ann", "bob", "eve"].map((name) => app.open(t, name));
    const lists = [ann, bob, eve].map(({ store, api }) => observe(store.query(api.issues)));
    await becomes(
      () => lists.map(summary),
      [[0, 0], [0, 0], [0]].map((all) => ["ready", all]),
    );
    const write = ann.store.mutate(ann.api.vote, { id: 1, note: VALUES });
    assert.deepEqual(summary(lists[0]), ["ready", [1, 0]]);
    const shownBefore = lists[0].seen.length;
    const { result, cursor } = await write;
    assert.deepEqual(result, { votes: 1, note: VALUES });
    assert.ok(cursor);
    await ann.store.settled();
    await becomes(() => summary(lists[1]), ["ready", [1, 0]]);
    assert.equal(lists[0].seen.length, shownBefore);
    assert.deepEqual(lists[2].get().rows, [{ id: 3, title: "three", votes: 0 }]);
    assert.deepEqual(app.errors, []);
  });

  test("a gate closes at once for its user alone, and hides the write that closes it", async (t) => {
    const { app, database } = context;
    const [ann, bob] = ["ann", "bob"].map((name) => app.open(t, name));
    const [annList, bobList] = [ann, bob].map(({ store, api }) => observe(store.query(api.issues)));
    await until(() => [annList, bobList].every((list) => list.get().status === "ready"));
    await database.execute("update users set active = false where id = 2");
    await database.execute("update issues set votes = 7 where id = 1");
    await becomes(() => summary(annList), ["ready", [7, 0]]);
    await becomes(() => summary(bobList), ["not-permitted", []]);
    assert.ok(bobList.seen.every(({ rows }) => rows[0]?.votes !== 7));

    const later = app.open(t, "bob");
    const refused = observe(later.store.query(later.api.issues));
    await becomes(() => summary(refused), ["not-permitted", []]);
    await database.execute("update users set active = true where id = 2");
    bobList.get().refetch();
    await becomes(() => summary(bobList), ["ready", [7, 0]]);
  });

  test("a lost response and an exception are retried, with one write and one event", async (t) => {
    const { app, database } = context;
    const page = app.open(t, "ann");
    const events = [];
    const onEvent = ({ data }) => events.push(data);
    const room = observe(page.store.channel("room", { id: 1 }, { onEvent }));
    await until(() => room.get().status === "live");
    let runs = 0;
    app.afterVote = async ({ publish, args }) => {
      await publish({ channel: "room", params: { id: 1 }, event: "message", data: args.note });
      if (runs++ === 0) throw new Error("a secret of the backend");
    };
    const responses = [];
    page.send = async (request) => {
      const response = await app.handle(request);
      responses.push(await response.clone().text());
      if (responses.length === 2) throw new TypeError("the response is lost");
      return response;
    };
    const first = await page.store.mutate(page.api.vote, { id: 1, note: "first" });
    await page.store.mutate(page.api.vote, { id: 2, note: "second" });
    await becomes(() => events, ["first", "second"]);
    assert.deepEqual([first.result.votes, await votes(database), runs], [1, [1, 1, 0], 3]);
    assert.doesNotMatch(responses.join(), /secret/);
    assert.match(String(app.errors), /a secret of the backend/);
  });

  test("a refusal rolls its write back, and fails the rest of its group", async (t) => {
    const { app, database } = context;
    const { store, api } = app.open(t, "ann");
    app.afterVote = ({ args }) => {
      if (args.note) throw new app.orm.Refusal("Closed", args.note);
    };
    const calls = [{ id: 1, note: VALUES }, { id: 2 }, { id: 1 }, { id: 3 }, { id: "x" }];
    const outcomes = await Promise.allSettled(calls.map((args) => store.mutate(api.vote, args)));
    const [refused, , follower, foreign, invalid] = outcomes.map(({ reason }) => reason);
    assert.deepEqual(refused.body, { message: "Closed", data: VALUES });
    assert.equal(refused.code, "mutation-rejected");
    assert.equal(follower, refused);
    assert.deepEqual(foreign.body, { message: "No such issue", data: { id: 3 } });
    assert.deepEqual([invalid.code, invalid.body.issues[0].path], ["bad-request", ["id"]]);
    assert.deepEqual(await votes(database), [0, 1, 0]);
  });

  test("concurrent calls with one key write once", async (t) => {
    const { app, database } = context;
    const page = app.open(t, "ann");
    page.send = async (request) => {
      const copies = [request.clone(), request.clone(), request];
      const responses = await Promise.all(copies.map((copy) => app.handle(copy)));
      assert.deepEqual(new Set(responses.map(({ status }) => status)), new Set([200]));
      return responses[0];
    };
    await page.store.mutate(page.api.vote, { id: 1 });
    assert.deepEqual(await votes(database), [1, 0, 0]);
  });
}

function testOnce(context) {
  test("five users with a gate each share one read of a sum", async (t) => {
    const { app, database } = context;
    const reads = async () => {
      const metrics = await (await fetch(`http://${database.server.admin}/metrics`)).text();
      return Number(/^tidings_queries_reads_total (\d+)/m.exec(metrics)[1]);
    };
    await database.execute("insert into users values (4, 'dan', true), (5, 'fay', true)");
    app.deploy({
      total: app.sync.query({ while: ({ user }) => app.orm.member(user.id), run: app.orm.total }),
    });
    const pages = Object.keys(USERS).map((name) => app.open(t, name));
    const lists = pages.map(({ store, api }) => observe(store.query(api.total)));
    const vote = async (votes) => {
      await database.execute(`update issues set votes = ${votes} where id = 1`);
      await becomes(() => lists.map(summary), Array(5).fill(["ready", [votes]]));
      return reads();
    };
    await vote(1);
    const before = await vote(2);
    assert.equal((await vote(3)) - before, 1);
  });

  test("pages and server rendering take a reference", async (t) => {
    const { app, database } = context;
    const { store, api } = app.open(t, "ann");
    const json = JSON.stringify(await app.sync.preload(app.api.page, { limit: 1 }, USERS.ann));
    assert.doesNotMatch(json, /handle|never leaves/);
    const preloaded = store.query(JSON.parse(json));
    assert.deepEqual(preloaded.initial.rows, [{ id: 1, title: "one", votes: 0 }]);
    const options = { by: ["id"], size: 1 };
    const lists = [
      observe(preloaded),
      observe(queryPages(store, JSON.parse(json), options)),
      observe(queryPages(store, api.page, {}, { ...options, size: 5 })),
    ];
    await until(() => lists.every((list) => list.get().status === "ready"));
    await until(() => {
      lists[1].get().loadMore();
      return lists[1].get().rows.length === 2;
    });
    await database.execute("update issues set votes = id + 4");
    const expected = [[5], [5, 6], [5, 6]].map((values) => ["ready", values]);
    await becomes(() => lists.map(summary), expected);
    const write = store.mutate(api.vote, { id: 2 });
    assert.deepEqual(summary(lists[1]), ["ready", [5, 7]]);
    await write;
    const single = observe(store.query(api.page, { limit: 9 }, { live: false }));
    await becomes(() => summary(single), ["ready", [5, 7]]);
  });

  test("a write is never made as the user who has signed in since", async (t) => {
    const { app, database } = context;
    const page = app.open(t, "ann");
    const list = observe(page.store.query(page.api.issues));
    await becomes(() => summary(list), ["ready", [0, 0]]);
    page.cookie = "bob";
    await assert.rejects(page.store.mutate(page.api.vote, { id: 1 }), { code: "signed-out" });
    assert.deepEqual(await votes(database), [0, 0, 0]);

    page.cookie = "nobody";
    page.store.setToken(undefined);
    await becomes(() => summary(list), ["unauthorized", []]);
    page.cookie = "eve";
    refreshUser(page.store);
    await becomes(() => summary(list), ["ready", [0]]);
  });

  test("the handler refuses other sites, old writes and reused keys", async () => {
    const { app, database } = context;
    const call = async (path, headers, body) => {
      const init = { method: "POST", headers: { Cookie: "ann", ...headers }, body };
      const { token, error } = await (
        await app.handle(new Request(`${BACKEND}/${path}`, init))
      ).json();
      return error?.code ?? token;
    };
    assert.equal(await call("token"), "not-permitted");
    const token = await call("token", { "Tidings-Token": "none" });
    assert.deepEqual(Object.keys(JSON.parse(Buffer.from(token.split(".")[1], "base64url"))), [
      "sub",
      "tenant",
      "iat",
      "exp",
    ]);
    const vote = (headers, body = '{"id":1}', name = "vote") =>
      call(
        `mutations/${name}`,
        { "Tidings-Token": token, "Idempotency-Key": "k", ...headers },
        body,
      );
    assert.equal(await vote({ "Sec-Fetch-Site": "cross-site" }), "not-permitted");
    assert.equal(await vote({ "Tidings-First-Sent": "1" }), "write-expired");
    assert.equal(await vote({}, "{"), "bad-request");
    assert.equal(await vote({}, " ".repeat(5 << 20)), "too-large");
    assert.equal(await vote({}, "{}", "constructor"), "not-found");
    assert.equal(await vote({}), undefined);
    assert.equal(await vote({}, '{"id":2}'), "idempotency-key-reused");
    app.deploy({ vote: app.sync.query({ run: () => assert.fail() }) });
    assert.equal(await vote({}), undefined, "a deployment does not undo what has committed");
    assert.deepEqual(await votes(database), [1, 0, 0]);
  });

  test("a `while` that is no query, or always has a row, admits nobody", async (t) => {
    const { app } = context;
    const { db, list } = app.orm;
    const gates = [
      undefined,
      false,
      Promise.resolve([]),
      db.select({ n: db.$count(list(1).as("q")) }),
    ];
    for (const gate of gates) {
      app.deploy({ issues: app.sync.query({ while: () => gate, run: () => list(1) }) });
      const { store, api } = app.open(t, "ann");
      const refused = observe(store.query(api.issues));
      await becomes(() => summary(refused), ["query-failed", []]);
    }
  });

  test("while Tidings is down, rows are read, writes are saved, and events wait", async (t) => {
    const { app, database } = context;
    t.mock.method(console, "warn", () => {});
    const data = crypto.randomUUID();
    app.afterVote = ({ publish }) =>
      publish({ channel: "room", params: { id: 2 }, event: "message", data });
    await database.execute("update users set active = false where id = 2");
    await database.server.kill("SIGTERM");
    const [ann, bob] = ["ann", "bob"].map((name) => app.open(t, name));
    const [list, refused] = [ann, bob].map(({ store, api }) => observe(store.query(api.issues)));
    try {
      await becomes(() => summary(list), ["stale", [0, 0]]);
      await becomes(() => summary(refused), ["not-permitted", []]);
      assert.equal((await ann.store.mutate(ann.api.vote, { id: 1 })).cursor, null);
      await becomes(() => summary(list), ["stale", [1, 0]]);
    } finally {
      await database.server.restart();
    }
    await becomes(() => summary(list), ["ready", [1, 0]]);
    const room = observe(ann.store.channel("room", { id: 2 }, { last: 5 }));
    await becomes(() => room.get().events.map((event) => event.data), [data]);
  });

  test("rows are stale if the page cannot reach Tidings", async (t) => {
    const { store, api } = context.app.open(t, "ann", {
      url: `http://127.0.0.1:${await freePort()}`,
    });
    const list = observe(store.query(api.issues));
    await becomes(() => summary(list), ["stale", [0, 0]]);
    assert.ok(list.get().error);
  });

  test("Express can serve the handler, with its own session", async (t) => {
    const { app, database } = context;
    const { defineSync, db, list } = app.orm;
    const user = (_request, { incoming }) => incoming.user;
    const sync = defineSync({ db, user, url: database.server.url, secret: SECRET });
    const handle = sync.handler({
      issues: sync.query({ run: ({ user }) => list(user.tenant) }),
      vote: sync.mutation({ run: ({ tx, user }) => app.orm.vote(tx, user.tenant, 3) }),
    });
    const server = express()
      .use((request, _response, next) => {
        request.user = USERS.eve;
        next();
      })
      .use("/sync", getRequestListener(handle, { overrideGlobalObjects: false }))
      .listen(0, "127.0.0.1");
    await once(server, "listening");
    t.after(() => server.close());
    const backend = `http://127.0.0.1:${server.address().port}/sync`;
    const { store, api } = app.open(t, "", { backend });
    const issues = observe(store.query(api.issues));
    assert.equal((await store.mutate(api.vote, { id: 3 })).result, 1);
    await becomes(() => summary(issues), ["ready", [1]]);
  });

  test("an undeclared event is reported to the backend", async (t) => {
    const { app } = context;
    const warn = t.mock.method(console, "warn", () => {});
    context.database.server.log.expect("a backend has committed an invalid event");
    const event = `typo-${context.database.isPostgres}`;
    app.afterVote = ({ publish }) => publish({ channel: "room", params: { id: 1 }, event });
    const { store, api } = app.open(t, "ann");
    await store.mutate(api.vote, { id: 1 });
    assert.match(warn.mock.calls.at(-1).arguments[0], /cannot publish "typo.*\[channels.NAME\]/);
  });
}

function testOnSqlite(context) {
  test("a stored receipt is replayed, and stored events are published", async (t) => {
    const { app, database } = context;
    await database.execute(
      readFileSync(new URL("fixtures/backend-receipts-1.sql", import.meta.url), "utf8"),
    );
    const page = app.open(t, "ann");
    page.send = (request) => {
      request.headers.set("Idempotency-Key", "stored");
      return app.handle(request);
    };
    const { result } = await page.store.mutate(page.api.vote, { id: 1, note: new Date(5) });
    assert.deepEqual([result, await votes(database)], [{ votes: 1, note: new Date(5) }, [0, 0, 0]]);
    const room = observe(page.store.channel("room", { id: 3 }, { last: 5 }));
    await becomes(() => room.get().events.map((event) => event.data), [{ text: "stored" }]);
  });

  test("a mutation that waits cannot take another request's write into its transaction", async (t) => {
    const { app, database } = context;
    const { promise: otherWrite, resolve } = Promise.withResolvers();
    app.afterVote = async () => {
      await new Promise(setImmediate);
      resolve(app.orm.vote(app.orm.db, 1, 2));
      throw new Error("roll back");
    };
    const { store, api } = app.open(t, "ann");
    store.mutate(api.vote, { id: 1 }).catch(() => {});
    await otherWrite;
    store.close();
    await until(() => app.errors.length > 0);
    assert.match(String(app.errors[0]), /can await only `tx`/);
    assert.deepEqual(await votes(database), [0, 1, 0]);
  });
}

for (const [engine, orms] of Object.entries(ORMS)) {
  describe(engine, { skip: noBinary || (engine === "Postgres" && noPostgres) }, () => {
    let database;
    before(async () => {
      database = await startDatabase(engine);
    });
    after(() => database.stop());

    for (const [name, connect] of Object.entries(orms)) {
      describe(name, () => {
        const context = {};
        beforeEach(async () => {
          await resetRows(database);
          context.database = database;
          context.app = new App(database, context.app?.orm ?? connect(database));
        });
        testOrm(context);
        if (name === "Drizzle") testOnce(context);
        if (name === "Drizzle" && engine === "SQLite") testOnSqlite(context);
      });
    }
  });
}
