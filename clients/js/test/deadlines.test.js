/** A function of the application that never returns is reported and called again. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { connectEventLog } from "@tidings/client/events";
import { createOfflineStore } from "@tidings/client/persist";
import { FakeClock, until } from "./support/clock.js";
import { Network, recorder } from "./support/network.js";
import { Page } from "./support/store.js";
import { tokenOf } from "./support/tasks.js";

const TIMED_OUT = /the token function timed out after 5 s/;
const COMMITTED = { cursor: "h:1", records: {} };

const hang = () => new Promise(() => {});

/** Returns a function that runs the next of `steps` at each call, and then stays with the last. */
function inTurn(...steps) {
  return (...args) => (steps.length > 1 ? steps.shift() : steps[0])(...args);
}

test("a connection waits 5 s for the token function, and then calls it again", async () => {
  const network = new Network();
  const client = network.connect({ token: inTurn(hang, () => "t") });
  const watch = client.watch("/a", {}, () => {});
  await network.clock.advance(5_000);
  assert.match(client.lastError.message, TIMED_OUT);
  await network.clock.advance(500);
  assert.equal(watch.state(), "live");
});

test("a token function that is always slower than the deadline still connects", async () => {
  const network = new Network();
  const token = () => new Promise((resolve) => network.clock.schedule(12_000, () => resolve("t")));
  const watch = network.connect({ token }).watch("/a", {}, () => {});
  await network.clock.advance(12_000);
  assert.equal(watch.state(), "live");
});

test("a renewal that hangs is repeated, also if the token expires meanwhile", async () => {
  const network = new Network();
  const old = tokenOf("ada", { iat: 0, exp: 10 });
  const token = inTurn(
    () => old,
    hang,
    () => tokenOf("ada"),
  );
  const watch = network.connect({ token }).watch("/a", {}, () => {});
  await network.clock.advance(10_000);
  assert.match(network.errors[0].message, TIMED_OUT);
  network.last.cut(1008);
  await network.clock.advance(500);
  assert.equal(watch.state(), "live");
  assert.notEqual(network.last.of("hello")[0].token, old);
});

test("a mutation outlasts a token function that hangs once", async () => {
  const page = new Page({ token: inTurn(hang, () => "t") });
  const written = page.store.mutate("m");
  await page.clock.advance(5_500);
  await page.respond(COMMITTED);
  await written;
});

test("an offline store outlasts a token function that hangs once", async (t) => {
  const network = new Network();
  const fetch = t.mock.fn(async () => Response.json(COMMITTED));
  const store = network.connect(
    { token: inTurn(hang, () => tokenOf("ada")), fetch },
    createOfflineStore,
  );
  t.after(() => store.close());
  const written = store.mutate("m");
  await network.clock.advance(6_000);
  assert.ok(network.errors.some(({ message }) => TIMED_OUT.test(message)));
  await written;
});

test("the event log's calls name a token function that hangs, and call it again", async () => {
  const clock = new FakeClock();
  const fetch = async () => Response.json({ cursor: "e:1", batches: [] });
  const token = inTurn(hang, hang, hang, () => "t");
  const log = connectEventLog({ url: "http://server.test", transport: "sse", clock, fetch, token });
  for (const call of [() => log.watch("a"), () => log.trim("a/b/1", 1)]) {
    const failed = assert.rejects(call(), { message: TIMED_OUT, retry: true });
    await clock.advance(5_000);
    await failed;
  }
  const page = log.read("a/b/1");
  await clock.advance(5_500);
  assert.equal((await page).cursor, "e:1");
});

test("a request is repeated if `fetch` hangs and ignores its signal", async () => {
  const page = new Page({ fetch: inTurn(hang, async () => Response.json(COMMITTED)) });
  let result;
  page.store.mutate("m").then((committed) => {
    result = committed;
  });
  await page.clock.advance(40_500);
  await until(() => result);
});

test("a catch-up read that hangs is aborted and repeated", async (t) => {
  const network = new Network();
  network.heartbeatMs = 60_000;
  const catchUp = t.mock.fn(inTurn(hang, async () => "state"));
  const received = recorder();
  const channel = network.connect().channel("room", {}, { catchUp }, received);
  await channel.open();
  network.last.say({ t: "gap", scope: channel.scope, reason: "hole" });
  await network.clock.advance(40_000);
  assert.equal(received.of("state").at(-1).error?.detail, "the catch-up read timed out after 40 s");
  assert.ok(catchUp.mock.calls[0].arguments[1].aborted);
  await network.clock.advance(500);
  assert.deepEqual([channel.state, received.of("caught-up")[0].data], ["live", "state"]);
});
