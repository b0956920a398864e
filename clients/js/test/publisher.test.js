/** A backend's publisher, as a reader behind the proxy sees it. The contract has its retries. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, before, describe, test } from "node:test";

import { createPublisher } from "../dist/backend/adapters/server.js";
import { LossyProxy } from "./contract/proxy.js";
import { FakeClock, until } from "./support/clock.js";
import { freePort, noBinary, Tidings } from "./support/tidings.js";

describe("the writer of a finite stream", { skip: noBinary }, () => {
  let backend;
  let proxyUrl;
  let publisher;
  let tidings;

  before(async () => {
    backend = createServer((request, response) => {
      response.writeHead(200, { "M0-Hold": "finite", "M0-Channel": request.url.slice(1) }).end();
    }).listen(0, "127.0.0.1");
    await once(backend, "listening");
    const port = await freePort();
    proxyUrl = `http://127.0.0.1:${port}`;
    tidings = await new Tidings(`
      [proxy]
      listen = "127.0.0.1:${port}"
      to = ["http://127.0.0.1:${backend.address().port}"]
      [holds]
      publish_listen = "off"
    `).start();
    publisher = createPublisher({ url: tidings.url });
  });

  after(async () => {
    await tidings.stop();
    backend.close();
  });

  const open = (name) => fetch(`${proxyUrl}/${name}`, { headers: { Connection: "close" } });
  const read = async (name) => (await (await open(name)).text()).match(/^(event|data):.*/gm);
  const stateOf = async (name) => (await publisher.holdStatus(name)).state;

  test("publishes in order and closes, even if its calls are not awaited", async () => {
    const result = await publisher.stream("whole", (stream) => {
      stream.publish(null);
      stream.publishBatch([{ data: { n: 1 } }, { data: "b" }]);
      stream.publish("é", { event: "tick" });
    });
    assert.deepEqual(result, { cancelled: false });
    const expected = ["data: null", 'data: {"n":1}', "data: b", "event: tick", "data: é"];
    assert.deepEqual(await read("whole"), expected);
  });

  test("counts the readers", async () => {
    let reader;
    await publisher.stream("read", async (stream) => {
      assert.equal(stream.receivers, 0);
      reader = await open("read");
      await stream.publish("a");
      assert.equal(stream.receivers, 1);
    });
    await reader.text();
  });

  test("continues on the next URL", async () => {
    const node = new LossyProxy();
    await node.listen(tidings.url);
    await createPublisher({ url: `${node.url}, ${tidings.url}` }).stream(
      "nodes",
      async (stream) => {
        await stream.publish("a");
        node.lose("responses");
        stream.publish("b");
        await node.untilLost();
        node.close();
      },
    );
    assert.deepEqual(await read("nodes"), ["data: a", "data: b"]);
  });

  test("reports a cancellation", async () => {
    const result = await publisher.stream("stopped", async (stream) => {
      await stream.publish("a");
      assert.equal(await publisher.closeStream("stopped", { data: null, event: "stop" }), true);
      await stream.publish("b");
      assert.fail("the producer continued");
    });
    assert.deepEqual(result, { cancelled: true });
    assert.deepEqual(await read("stopped"), ["data: a", "event: stop", "data: null"]);
    assert.equal(await publisher.closeStream("stopped"), false);
    assert.equal(await publisher.closeStream("stopped", { data: "again" }), false);
    assert.equal(await publisher.closeStream("unknown"), false);
  });

  test("does not start after a cancellation", async () => {
    await publisher.createStream("early");
    await publisher.closeStream("early");
    assert.deepEqual(await publisher.stream("early", assert.fail), { cancelled: true });
  });

  test("fails the stream after its pending calls if the producer throws", async () => {
    const produce = (stream) => {
      stream.publish("a");
      throw new RangeError("the model failed");
    };
    await assert.rejects(publisher.stream("broken", produce), RangeError);
    const { id, state } = await publisher.holdStatus("broken");
    assert.deepEqual([id.split("-")[1], state], ["1", "failed"]);
  });

  test("fails the stream if a message is missing", async () => {
    const produce = (stream) => {
      stream.publish(1n);
      stream.publish("b");
    };
    await assert.rejects(publisher.stream("hole", produce), { code: "bad-request" });
    assert.equal(await stateOf("hole"), "failed");
  });

  test("leaves a later stream of the same name alone", async () => {
    const stall = async () => {
      await until(async () => (await stateOf("reused")) === undefined);
      await publisher.createStream("reused");
    };
    const streamed = publisher.stream("reused", stall, { idleMs: 1_000, keepMs: 1_000 });
    await assert.rejects(streamed, { code: "not-finite" });
    await publisher.stream("reused", (stream) => stream.publish("new"));
    assert.deepEqual(await read("reused"), ["data: new"]);
  });

  test("reports an idle stream as an error", async () => {
    const produce = () => until(async () => (await stateOf("idle")) === "failed");
    const streamed = publisher.stream("idle", produce, { idleMs: 1_000 });
    await assert.rejects(streamed, { code: "stream-closed" });
  });
});

/** Returns when `call` made its last attempt, if each one fails after `attemptMs`. */
async function lastAttemptMs(attemptMs, call) {
  const clock = new FakeClock();
  let lastMs;
  const fetch = () => {
    lastMs = clock.now();
    return new Promise((_resolve, reject) => clock.schedule(attemptMs, reject));
  };
  const rejected = assert.rejects(call(createPublisher({ clock, fetch })), { retry: true });
  await clock.advance(600_000);
  await rejected;
  return lastMs;
}

test("a hold is retried only while the server keeps its key", async () => {
  const lastMs = await lastAttemptMs(35_000, (publisher) =>
    publisher.publishHold("a", { data: 1 }),
  );
  assert.ok(lastMs > 35_000 && lastMs < 60_000, `${lastMs}`);
});

test("a finite stream is retried for its idle time", async () => {
  const lastMs = await lastAttemptMs(0, (publisher) =>
    publisher.stream("a", assert.fail, { idleMs: 100_000 }),
  );
  assert.ok(lastMs > 95_000 && lastMs <= 100_000, `${lastMs}`);
});

test("a name that would select another route is rejected", async () => {
  const publisher = createPublisher({ fetch: assert.fail });
  await assert.rejects(publisher.endHolds(".."), { code: "bad-request" });
});
