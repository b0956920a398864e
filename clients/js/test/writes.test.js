/** Optimistic edits in joins, function mutations and action errors, against the real server. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { describe, test } from "node:test";

import { createStore } from "@tidings/client/store";
import { WebSocket } from "ws";
import { until } from "./support/clock.js";
import { observe } from "./support/store.js";
import { startTasks, tokenOf } from "./support/tasks.js";
import { noBinary } from "./support/tidings.js";

const QUERIES = `
[live]
tables = ["tasks"]
[queries.pairs]
sql = """select a.id, a.likes, a.likes + 1 as next, b.id as other, b.likes as theirs from tasks a
  left join tasks b on b.team = a.team and b.id <> a.id order by a.id"""
policy = "claims.sub != null"
`;

async function start(t, config) {
  const server = await startTasks(t, config);
  const errors = [];
  const onError = (error) => errors.push(error);
  const options = { url: server.url, WebSocket, token: tokenOf("one"), onError };
  const store = createStore(options);
  t.after(() => store.close());
  return { server, store, errors };
}

describe("writes", { skip: noBinary }, () => {
  test("a join follows a function's edits until it has the outcome", async (t) => {
    const { server, store, errors } = await start(t, QUERIES);
    const pairs = observe(store.query("pairs"));
    const shown = () => pairs.get().rows.map((row) => Object.values(row).join());
    await until(() => pairs.get().status === "ready");
    const before = shown();
    const local = (tx) => {
      tx.update("task", 1, ({ likes }) => ({ likes: likes + 5 }));
      tx.delete("task", 2);
    };

    const failure = new Error("no");
    const failed = store.mutate(() => Promise.reject(failure), {}, { local });
    assert.deepEqual(shown(), ["1,7,3,2,0", "3,0,1,,"]);
    await assert.rejects(failed, (error) => error === failure);
    assert.deepEqual(shown(), before);

    // This write sends no patch, so only its position can end the prediction.
    await store.mutate((sql) => server.sql(sql), "update tasks set owner = 'x'", { local });
    assert.notDeepEqual(shown(), before);
    await until(() => shown().join() === before.join());
    assert.deepEqual(errors, []);
  });

  test("/v1/cursor needs a scope that the caller can read", async (t) => {
    const { server } = await start(t, QUERIES);
    const ask = async (scope, user) => {
      const headers = user && { Authorization: `Bearer ${tokenOf(user)}` };
      const url = new URL(`v1/cursor?${new URLSearchParams({ scope })}`, server.url);
      const { cursor, error } = await (await fetch(url, { headers })).json();
      return error?.code ?? Number(cursor.split(":")[1]);
    };
    const first = await ask("query:pairs", "one");
    await server.sql("update tasks set likes = 9");
    assert.ok((await ask("query:pairs", "one")) > first);
    assert.deepEqual(
      [await ask("query:pairs"), await ask("live:AAAA", "one"), await ask("doc:/", "one")],
      ["not-permitted", "handle-expired", "bad-scope"],
    );
  });

  test("an action's error has its status and parsed body", async (t) => {
    const body = { error: "too long ".repeat(200), field: "title" };
    const action = createServer((_, response) => response.writeHead(422).end(JSON.stringify(body)));
    await once(action.listen(0, "127.0.0.1"), "listening");
    t.after(() => action.close());
    const url = `http://127.0.0.1:${action.address().port}/`;
    const { store } = await start(t, `[mutations.save]\naction = "${url}"\npolicy = "true"\n`);
    await assert.rejects(store.mutate("save"), { code: "mutation-rejected", status: 422, body });
  });
});
