/** The store against the real server, over both transports. */

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { connect } from "@tidings/client";
import { createStore } from "@tidings/client/store";
import { WebSocket } from "ws";
import { until } from "./support/clock.js";
import { observe } from "./support/store.js";
import { startTasks, tokenOf } from "./support/tasks.js";
import { noBinary } from "./support/tidings.js";

const column = (rows = [], name = "id") => rows.map((row) => row[name]).join();
const local = (tx, { id, by }) => tx.update("task", id, ({ likes }) => ({ likes: likes + by }));

async function loaded(query) {
  const list = observe(query);
  await until(() => list.get().status !== "pending");
  return list;
}

for (const transport of ["socket", "sse"]) {
  async function start(t) {
    const server = await startTasks(t);
    const errors = [];
    const onError = (error) => errors.push(error);
    const store = createStore({
      url: server.url,
      transport,
      WebSocket,
      token: tokenOf("one"),
      onError,
    });
    t.after(() => store.close());
    return { server, store, errors };
  }

  describe(`the store over ${transport}`, { skip: noBinary }, () => {
    test("lists and channel records follow outside writes, also across a crash", async (t) => {
      const { server, store } = await start(t);
      const page = await loaded(store.query("page", { n: 2 }));
      const total = await loaded(store.query("total"));
      const teams = [1, 2].map((team) => observe(store.channel("team", { team })));
      const members = () =>
        teams.map((team) =>
          team
            .get()
            .records.task?.map(({ id }) => id)
            .sort(),
        );
      const state = () =>
        [column(page.get().rows), column(total.get().rows, "likes"), ...members()].join(" ");
      await until(() => state() === "1,2 2,0 1,2 3");
      await server.sql("update tasks set team = 2 where id = 1");
      await until(() => state() === "1,2 0,2 2 1,3");
      const kept = page.get().rows[1];
      await server.kill();
      await until(() => page.get().status === "stale");
      await server.sql("delete from tasks where id = 1");
      await server.restart();
      await until(() => state() === "2,3 0,0 2 3" && page.get().status === "ready");
      assert.equal(page.get().rows[0], kept);
      assert.ok(page.seen.every(({ rows }) => rows.length === 2));
      await server.sql(
        "alter table tasks add note text; insert into tasks values (0, 1, 'one', 5, '')",
      );
      await until(() => state() === "0,2 5,0 0,2 3");
    });

    test("a channel loads its records on a subscription that was resumed", async (t) => {
      const { store } = await start(t);
      const { publish } = store.channel("log", { team: 2 }).get();
      const { cursor: since } = await publish("ping", 1);
      await publish("ping", 2);
      const received = [];
      const listener = ({ kind, data }) => ["event", "gap"].includes(kind) && received.push(data);
      connect(store).channel("log", { team: 2 }, { since }, listener);
      await until(() => received.length === 1);
      const log = observe(store.channel("log", { team: 2 }));
      await publish("ping", 3);
      await until(() => log.get().data && received.includes(3));
      assert.deepEqual([column(log.get().records.task), received], ["3", [2, 3]]);
    });

    test("channels without records resume, and replay their history", async (t) => {
      const { server, store } = await start(t);
      const received = [];
      const chat = observe(store.channel("chat", {}, { onEvent: (it) => received.push(it.data) }));
      const typing = observe(store.channel("typing"));
      const isLive = () => [chat, typing].every((it) => it.get().status === "live");
      await until(isLive);
      const other = createStore({ url: server.url, transport, WebSocket, token: tokenOf("two") });
      t.after(() => other.close());
      store.connection().get().reconnect();
      for (const data of [1, 2, 3]) await other.channel("chat").get().publish("ping", data);
      await until(() => isLive() && received.includes(3));
      assert.deepEqual(received, [1, 2, 3]);
      observe(store.channel("typing", {}, { meta: "away" }));
      await until(() => typing.get().members.some(({ meta }) => meta === "away"));
    });

    test("a channel delivers a change of more than 4 MiB", async (t) => {
      const { server, store } = await start(t);
      const log = observe(store.channel("log", { team: 1 }));
      await until(() => log.get().data);
      await server.sql("update tasks set owner = hex(zeroblob(1100000)) where team = 1");
      await until(() => log.get().records.task[0].owner.length === 2_200_000);
      assert.ok(log.seen.every(({ status }) => status !== "stale"));
    });

    test("increments count once, and a rejected write rolls back", async (t) => {
      const { store, errors } = await start(t);
      const page = await loaded(store.query("page", { n: 1 }));
      const like = (by) => store.mutate("like", { id: 1, by }, { local });
      await Promise.all([like(1), like(1), like(1)]);
      await assert.rejects(like(-9), { code: "mutation-rejected" });
      assert.deepEqual(
        page.seen.map(({ rows }) => rows[0].likes),
        [2, 3, 4, 5, -4, 5],
      );
      if (transport === "sse") return;
      // No patch follows this write, so only a position request can correct the prediction.
      await store.mutate("like", { id: 2, by: 1 }, { local: (tx) => tx.delete("task", 1) });
      await until(() => page.get().rows.length === 1);
      assert.deepEqual(errors, []);
    });

    test("parameters are encoded, and a bad one fails only its query", async (t) => {
      const { store } = await start(t);
      for (const live of [true, false]) {
        const some = await loaded(
          store.query("some", { owners: ["two", "a&b (é)!"], unset: null }, { live }),
        );
        const bad = await loaded(store.query("page", { n: "many" }, { live }));
        assert.deepEqual([bad.get().status, bad.get().error.code], ["failed", "bad-parameter"]);
        assert.deepEqual([some.get().status, column(some.get().rows)], ["ready", "2,3"]);
      }
    });

    test("a query that fails at run time recovers without disturbing the others", async (t) => {
      const { server, store } = await start(t);
      const some = await loaded(store.query("some", { owners: ["one"] }));
      const total = await loaded(store.query("total"));
      server.log.expect("could not run the query");
      await server.sql("update tasks set likes = 9223372036854775807");
      await until(() => total.get().error?.code === "query-failed");
      const failedAt = total.seen.length;
      await until(() => total.seen.length > failedAt);
      assert.equal(total.seen[failedAt].status, "stale", "a retry that fails is never ready");
      await server.sql("update tasks set likes = 4");
      await until(
        () => total.get().status === "ready" && column(total.get().rows, "likes") === "8,4",
      );
      assert.equal(some.seen.length, 1);
    });

    test("another user's token clears every row at once", async (t) => {
      const { store } = await start(t);
      const lists = await Promise.all(
        [true, false].map((live) => loaded(store.query("mine", {}, { live }))),
      );
      store.setToken(async () => tokenOf("two"));
      assert.equal(store.record("task", 1).get(), undefined);
      for (const list of lists) {
        await until(() => list.get().status === "ready");
        assert.deepEqual(
          list.seen.map(({ rows }) => column(rows, "owner")),
          ["one", "", "two"],
        );
      }
    });
  });
}
