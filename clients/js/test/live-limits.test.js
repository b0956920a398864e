/** The stores against a real server that limits them, changes its build or loses an action. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { describe, test } from "node:test";

import { createOfflineStore } from "@tidings/client/persist";
import { createStore } from "@tidings/client/store";
import { WebSocket } from "ws";
import { until } from "./support/clock.js";
import { observe } from "./support/store.js";
import { createTasks, SCHEMA, startTasks, tokenOf } from "./support/tasks.js";
import { freePort, noBinary } from "./support/tidings.js";

const isReady = (list) => list.get().status === "ready";

for (const create of [createStore, createOfflineStore]) {
  describe(create.name, { skip: noBinary }, () => {
    function open(t, { url }, options) {
      const store = create({ url, WebSocket, transport: "socket", onError() {}, ...options });
      t.after(() => store.close());
      return store;
    }

    const watchPages = (store, length) =>
      Array.from({ length }, (_, index) => observe(store.query("page", { n: index + 1 })));

    /** Opens six queries in the middle of a burst of events that exceeds the rate limit. */
    async function flood(t) {
      const store = open(t, await startTasks(t, "[limits.web]\nframes_burst = 16\n"));
      const team = observe(store.channel("team", { team: 1 }));
      await until(() => team.get().status === "live");
      const publish = () => Array.from({ length: 100 }, () => team.get().publish("ping"));
      const before = publish();
      const lists = watchPages(store, 6);
      return { lists, outcomes: Promise.allSettled([...before, ...publish()]) };
    }

    test("queries that are opened during a burst of events become ready", async (t) => {
      const { lists } = await flood(t);
      await until(() => lists.every(isReady));
    });

    test("a publish over the rate limit fails with rate-limited", async (t) => {
      const { outcomes } = await flood(t);
      const codes = (await outcomes).flatMap(({ reason }) => reason?.code ?? []);
      assert.deepEqual(new Set(codes), new Set(["rate-limited"]));
    });

    test("one connection holds 128 queries by default", async (t) => {
      const lists = watchPages(open(t, await startTasks(t)), 128);
      const isRefused = (list) => list.get().error?.code === "subscription-limit";
      await until(() => lists.every(isReady) || lists.some(isRefused));
      assert.equal(lists.filter(isRefused).length, 0);
    });

    for (const [transport, config] of [
      ["socket", "[limits.web]\nwatches_per_socket = 2\n"],
      ["socket", "[limits.queries]\nper_tenant = 2\n"],
      ["sse", "[limits.queries]\nper_tenant = 2\n"],
    ]) {
      test(`a query beyond ${config.match(/(\w+) =/)[1]} shows its error (${transport})`, async (t) => {
        const token = tokenOf("one", { tenant: "acme" });
        const lists = watchPages(open(t, await startTasks(t, config), { transport, token }), 3);
        await until(() => lists.filter(isReady).length === 2);
        const refused = lists.find((list) => !isReady(list));
        await until(() => refused.get().error);
        assert.equal(refused.get().error.code, "subscription-limit");
      });
    }

    for (const transport of ["socket", "sse"]) {
      test(`each new build is reported once (${transport})`, async (t) => {
        const server = createTasks('[serve]\nbuild = "v2"\n');
        server.admin = `127.0.0.1:${await freePort()}`;
        t.after(() => server.stop());
        await server.start(SCHEMA);
        const builds = [];
        const onUpdateAvailable = (build) => builds.push(build);
        const store = open(t, server, { transport, build: "v1", onUpdateAvailable });
        const lists = watchPages(store, 2);
        await until(() => lists.every(isReady));
        await until(() => builds.length > 0);
        await fetch(`http://${server.admin}/build/v3`, { method: "PUT" });
        await until(() => builds.includes("v3"));
        assert.deepEqual(builds, ["v2", "v3"]);
      });
    }
  });
}

test("the outbox waits for an action that is down", { skip: noBinary }, async (t) => {
  const port = await freePort();
  const action = `[mutations.order]\naction = "http://127.0.0.1:${port}/"\npolicy = "true"\n`;
  const { url, log } = await startTasks(t, action);
  log.expect("a mutation's action failed");
  const store = createOfflineStore({ url, onError() {} });
  t.after(() => store.close());
  const writes = Promise.allSettled([1, 2, 3].map((n) => store.mutate("order", { n })));
  const queue = () => store.queue().get();
  await until(() => queue().pending[0]?.error || queue().failed.length > 0);
  assert.deepEqual([queue().pending[0]?.error?.code, queue().failed], ["action-unavailable", []]);

  const statuses = [502];
  const application = createServer((request, response) => {
    response.writeHead(statuses.shift() ?? 200, { "Content-Type": "application/json" });
    request.pipe(response);
  });
  t.after(() => application.close().closeAllConnections());
  await once(application.listen(port, "127.0.0.1"), "listening");
  assert.deepEqual(
    (await writes).map(({ value }) => value?.result.n),
    [1, 2, 3],
  );
});
