/** How channels share SSE streams, with the server's responses in a chosen order. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { Network, recorder, settle } from "./support/network.js";

const scopeOf = (id) => `channel:room?id=${id}`;
const refusal = (status, code) => Response.json({ error: { code, message: code } }, { status });

/** An SSE client whose streams the test writes. `refuse` may return a response for a query. */
function start(refuse) {
  const network = new Network();
  const streams = [];
  const fetch = async ({ pathname, searchParams: query }, { signal }) => {
    if (pathname !== "/v1/watch") return Response.json({});
    const response = refuse?.(query);
    if (response) return response;
    const body = new ReadableStream({
      start(controller) {
        const send = (event, seq, data = {}) => {
          const text = JSON.stringify({ cursor: `e:${seq}`, ...data });
          controller.enqueue(Buffer.from(`event: ${event}\nid: e-${seq}\ndata: ${text}\n\n`));
          return settle();
        };
        streams.push({ query, signal, send, end: () => controller.close() });
      },
    });
    return new Response(body, { headers: { "Content-Type": "text/event-stream" } });
  };
  const client = network.connect({ transport: "sse", fetch });
  const join = (id, options) => {
    const received = recorder();
    return Object.assign(client.channel("room", { id }, options, received), { received });
  };
  /** Joins rooms one after another. Room `id` starts at position `id`. */
  const joinEach = async (ids, options) => {
    const rooms = [];
    for (const id of ids) {
      rooms.push(join(id, options));
      await settle();
      await streams.at(-1).send("beat", id);
    }
    return rooms;
  };
  const open = () => streams.filter(({ signal }) => !signal.aborted);
  return { network, client, streams, open, join, joinEach };
}

const sizes = (streams) => streams.map(({ query }) => query.getAll("scope").length);
const summary = ({ received }) =>
  received.notices.flatMap(({ kind, cursor }) =>
    ["event", "gap"].includes(kind) ? `${kind} ${cursor}` : [],
  );

test("streams are merged only when they run short, from the oldest position", async () => {
  const { streams, open, joinEach } = start();
  await joinEach([1, 2, 3, 4]);
  assert.deepEqual(sizes(streams), [1, 1, 1, 1]);
  await joinEach([5]);
  const merged = open().find(({ query }) => query.has("since"));
  assert.deepEqual([sizes(open()).sort(), merged.query.get("since")], [[1, 4], "e:1"]);
});

for (const [name, options, gap, expected] of [
  ["skips a channel that is past it", {}, {}, ["event e:5"]],
  ["reaches a channel with records", {}, { catch_ups: { [scopeOf(4)]: "/r" } }, ["gap e:4"]],
  ["reaches every channel if last skips events", { last: 1 }, {}, ["gap e:4", "event e:5"]],
]) {
  test(`a merged stream's gap ${name}`, async () => {
    const { open, join, joinEach } = start();
    const rooms = await joinEach([1, 2, 3, 4], options);
    join(5);
    await settle();
    const merged = open().find(({ query }) => query.has("since"));
    await merged.send("gap", 2, { reason: "too-old", ...gap });
    for (const seq of [4, 5]) await merged.send("event", seq, { event: "a", scope: scopeOf(4) });
    assert.deepEqual([summary(rooms[0]), summary(rooms[3])], [["gap e:2"], expected]);
  });
}

test("a connection lost during a merge resumes each channel from its own position", async () => {
  const { network, open, join, joinEach } = start();
  await joinEach([4, 3, 2, 1]);
  join(5);
  await settle();
  open()[0].end();
  await network.clock.advance(1_000);
  const positions = open().map(({ query }) => query.get("since"));
  assert.deepEqual(positions, ["e:4", "e:3", "e:2", "e:1", null]);
});

test("a refused merge is not repeated", async () => {
  let refusals = 0;
  const { open, join, joinEach } = start((query) => {
    return query.getAll("scope").length > 1 && ++refusals && refusal(429, "subscription-limit");
  });
  const rooms = await joinEach([1, 2, 3, 4]);
  join(5);
  await settle();
  for (const stream of open()) await stream.send("beat", 9);
  assert.deepEqual([sizes(open()), refusals], [[1, 1, 1, 1, 1], 3]);
  for (const { received } of rooms) assert.deepEqual(received.states(), ["connecting", "live"]);
});

test("a stream has equal options, at most 64 scopes and a URL that proxies accept", async () => {
  const { streams, join } = start();
  for (let id = 0; id < 70; id++) join(id);
  for (let id = 0; id < 8; id++) join(`${id}${"茶".repeat(80)}`, { meta: 1 });
  await settle();
  assert.deepEqual(sizes(streams), [64, 6, 3, 3, 2]);
});

test("an undecided policy delays only its own channel", async () => {
  let isUndecided = true;
  const { network, streams, join, joinEach } = start((query) => {
    return isUndecided && query.get("scope") === scopeOf(2) && refusal(503, "policy-undecided");
  });
  const [first] = await joinEach([1]);
  const second = join(2);
  await settle();
  assert.deepEqual([second.state, second.error.code], ["connecting", "policy-undecided"]);
  isUndecided = false;
  await network.clock.advance(1_000);
  await streams.at(-1).send("beat", 2);
  assert.deepEqual([first.received.states(), second.state], [["connecting", "live"], "live"]);
});
