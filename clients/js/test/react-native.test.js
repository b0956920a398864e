/** The client and the store with React Native's globals, against the real server. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { until } from "./support/clock.js";
import { Network } from "./support/network.js";
import { loadInReactNative } from "./support/react-native.js";
import { observe } from "./support/store.js";
import { startTasks, tokenOf } from "./support/tasks.js";
import { noBinary as skip } from "./support/tidings.js";

const { connect, createStore } = await loadInReactNative();

test("queries, mutations, channels and watches work, and resume", { skip }, async (t) => {
  const server = await startTasks(t);
  const store = createStore({ url: server.url, token: () => tokenOf("one"), build: "v1" });
  t.after(() => store.close());

  const once = observe(store.query("page", { n: 1 }, { live: false }));
  await until(() => once.get().status !== "pending");
  assert.equal(once.get().error, undefined);
  assert.equal(once.get().rows[0].likes, 2);

  const list = observe(store.query("page", { n: 1 }));
  await store.mutate("like", { id: 1, by: 1 });
  await until(() => list.get().rows[0]?.likes === 3);

  const events = [];
  const onEvent = ({ data }) => events.push(data);
  const team = observe(store.channel("team", { team: 2 }, { onEvent }));
  await until(() => store.record("task", 3).get(), "the catch-up read gives the records");
  await team.get().publish("ping", 7);
  await until(() => events.includes(7));

  const names = [];
  await connect(store)
    .watch("/notes/", {}, ({ name }) => names.push(name))
    .open();
  await server.write("/notes/a.md", "a");
  await until(() => names.includes("/notes/a.md"));

  await server.kill();
  await server.sql("update tasks set likes = 9 where id = 1");
  await server.restart();
  await until(() => list.get().rows[0]?.likes === 9);

  const interrupted = store.mutate("like", { id: 1, by: 1 });
  store.close();
  await assert.rejects(interrupted, { code: "closed" });
});

test("an outage does not cause a fallback to SSE, which cannot stream there", async () => {
  const network = new Network();
  network.accepts = false;
  const client = network.connect({ transport: undefined, fetch: assert.fail }, connect);
  client.watch("/notes/", {}, () => {});
  for (let attempt = 1; attempt <= 4; attempt++) {
    await network.clock.advance(4_000);
    assert.equal(network.sockets.length, attempt);
    network.last.cut();
  }
  client.close();
});
