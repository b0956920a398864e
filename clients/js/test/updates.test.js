/** Notices of another build over SSE. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { connect } from "@tidings/client";
import { createOfflineStore } from "@tidings/client/persist";
import { until } from "./support/clock.js";
import { Network, settle } from "./support/network.js";
import { Server } from "./support/server.js";

/** Opens two streams. */
async function start(t, options) {
  const server = await new Server().listen();
  const client = connect({ url: server.url, transport: "sse", ...options });
  t.after(async () => {
    client.close();
    await server.close();
  });
  const watches = ["/notes/", "channel:room?id=1"].map((scope) =>
    client.watch(scope, {}, () => {}),
  );
  await Promise.all(watches.map((watch) => watch.open()));
  const queries = () =>
    server.requestsFor("/v1/watch").map(({ url }) => new URL(url, server.url).searchParams);
  return { server, watches, queries };
}

test("each build is reported once, however many streams announce it", async (t) => {
  const builds = [];
  const onUpdateAvailable = (build) => builds.push(build);
  const { server, watches, queries } = await start(t, { build: "v1", onUpdateAvailable });
  assert.deepEqual(
    queries().map((query) => query.get("build")),
    ["v1", "v1"],
  );
  for (const stream of server.streams) {
    for (const build of ["v2", "v3"]) {
      server.event(stream, "update-available", { t: "update-available", build });
    }
    server.event(stream, "beat", {}, "e:1");
  }
  await until(() => watches.every(({ cursors }) => [...cursors.values()][0] === "e:1"));
  assert.deepEqual(builds, ["v2", "v3"]);
});

test("without a build, the parameter is not sent", async (t) => {
  const { queries } = await start(t, {});
  assert.ok(queries().every((query) => !query.has("build")));
});

test("an offline store and its own client report a build once", async (t) => {
  const network = new Network();
  const builds = [];
  const options = { build: "v1", onUpdateAvailable: (build) => builds.push(build) };
  const store = network.connect(options, createOfflineStore);
  t.after(() => store.close());
  store.query("notes").subscribe(() => {});
  connect(store).watch("/a", {}, () => {});
  await settle();
  assert.equal(network.sockets.length, 2);
  for (const socket of network.sockets) socket.say({ t: "update-available", build: "v2" });
  assert.deepEqual(builds, ["v2"]);
});
