/** Frames that the server drops for its rate limit are repeated or fail. Clocks are simulated. */

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { Network, recorder, settle } from "./support/network.js";
import { entry, observe, Page } from "./support/store.js";

const LIMITED = { t: "error", code: "rate-limited", message: "rate limit exceeded", retry: true };

/**
 * Makes `network` drop the next frame of each type that is added to `drops`. Like the server, it
 * responds later, and sends no snapshot for a scope that is already subscribed to.
 */
function limit(network, hasIds) {
  const server = { drops: [], scopes: new Set() };
  const handle = (socket, { t, id, scope }) => {
    const index = server.drops.indexOf(t);
    if (index >= 0) {
      server.drops.splice(index, 1);
      socket.say({
        ...LIMITED,
        ...(hasIds && { id }),
        ...(hasIds && t === "subscribe" && { scope }),
      });
    } else if (t === "unsubscribe") {
      server.scopes.delete(scope);
      socket.say({ t: "ack", id, scope, ended: true });
    } else if (t === "subscribe") {
      const resumed = server.scopes.has(scope);
      server.scopes.add(scope);
      socket.say({ t: "ack", id, scope, cursor: "h.r:1", resumed });
      if (resumed || !scope.startsWith("query:")) return;
      socket.say({ t: "snapshot", scope, cursor: "h.r:1", type: "task", rows: [entry({ id: 1 })] });
    }
  };
  network.onFrame = (socket, frame) => {
    if (frame.t === "hello") return false;
    queueMicrotask(() => handle(socket, frame));
    return true;
  };
  return server;
}

for (const hasIds of [true, false]) {
  describe(`errors ${hasIds ? "with" : "without"} an id`, () => {
    async function setUp(options) {
      const page = new Page(options);
      const server = limit(page, hasIds);
      const first = observe(page.store.query("first"));
      await settle();
      return { page, server, first };
    }

    test("a dropped subscribe shows its error, and is repeated", async () => {
      const { page, server } = await setUp();
      server.drops.push("subscribe", "subscribe");
      const lists = ["a", "b", "c"].map((name) => observe(page.store.query(name)));
      await settle();
      assert.equal(lists[0].get().error?.code, "rate-limited");
      await page.clock.advance(2_000);
      for (const list of lists) {
        assert.deepEqual([list.get().status, list.get().error], ["ready", undefined]);
      }
      assert.equal(page.sockets.length, 1);
    });

    test("a dropped unsubscribe is repeated", async () => {
      const { page, server } = await setUp();
      const second = observe(page.store.query("second"));
      await settle();
      server.drops.push("unsubscribe", "unsubscribe");
      second.stop();
      await page.clock.advance(2_000);
      assert.deepEqual([...server.scopes], ["query:first"]);
    });

    test("a query that is read again gets a snapshot despite a dropped unsubscribe", async () => {
      const { page, server, first } = await setUp();
      observe(page.store.query("second"));
      await settle();
      server.drops.push("unsubscribe");
      first.stop();
      await page.clock.advance(0);
      const again = observe(page.store.query("first"));
      await page.clock.advance(2_000);
      assert.deepEqual([again.get().status, server.scopes.size], ["ready", 2]);
    });

    test("the acknowledgement that follows a dropped unsubscribe is not taken for a replay", async () => {
      const network = new Network();
      const server = limit(network, hasIds);
      const client = network.connect();
      await client.watch("/a", {}, () => {}).open();
      server.drops.push("unsubscribe");
      client.watch("/a", { since: "h.r:0" }, recorder());
      await network.clock.advance(2_000);
      assert.deepEqual(
        network.last.sent.slice(-2).map(({ t, since }) => [t, since]),
        [
          ["unsubscribe", undefined],
          ["subscribe", "h.r:0"],
        ],
      );
      assert.equal(network.last.of("unsubscribe").length, 2);
    });
  });
}

test("a dropped publish fails at once, and is not repeated", async () => {
  const network = new Network();
  limit(network, true).drops.push("publish");
  const channel = network.connect().channel("room", {}, {}, () => {});
  await assert.rejects(channel.publish("move"), { code: "rate-limited", retry: true });
  await network.clock.advance(5_000);
  assert.equal(network.last.of("publish").length, 1);
});
