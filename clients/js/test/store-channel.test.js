/** A channel's records, with frames and catch-up reads in a chosen order. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { createStore } from "@tidings/client/store";
import { WebSocket } from "ws";
import { CLOSE_REFUSED } from "../dist/connection/protocol.js";
import { until } from "./support/clock.js";
import { startNotes, User } from "./support/offline.js";
import { entry, observe, Page } from "./support/store.js";
import { skip } from "./support/tidings.js";

const scope = "channel:board";
const GAP = { t: "gap", scope, reason: "too-old", cursor: "e:1", catch_up: "/state" };
const [A, B] = [{ id: 1 }, { id: 2 }];

async function join(options, onFrame = () => false) {
  const page = Object.assign(new Page(), { onFrame });
  page.heads.set(scope, "e:1");
  const board = observe(page.store.channel("board", {}, options));
  await page.clock.advance(1);
  const send = (version, row, reset) =>
    page.last.say({ t: "records", scope, type: "task", version, adopt: [entry(row)], reset });
  const respond = async (version, record) => {
    await page.clock.advance(1_000);
    await page.respond({ records: { task: [record] }, versions: { task: version } });
  };
  return { page, board, send, respond };
}

test("the first catch-up survives a disconnect between the ack and the gap", async () => {
  const { page, board, respond } = await join({}, (socket, { t, id, since }) => {
    if (t !== "subscribe") return false;
    socket.say({ t: "ack", id, scope, cursor: "e:1", resumed: !!since, catch_up: "/state" });
    return true;
  });
  page.last.cut();
  await respond(1, entry(A));
  assert.deepEqual([board.get().status, board.get().records], ["live", { task: [A] }]);
  assert.deepEqual(
    page.last.of("subscribe").map(({ since }) => since),
    ["e:1"],
  );
});

test("a reset includes older patches, and can restart the versions", async () => {
  const { board, send } = await join();
  send(9, A, true);
  send(8, B);
  assert.deepEqual(board.get().records.task, [A]);
  send(2, B, true);
  send(3, A);
  assert.deepEqual(board.get().records.task, [B, A]);
});

test("a reset from before a gap does not replace the catch-up read", async () => {
  const { page, board, send, respond } = await join();
  page.last.say(GAP);
  send(2, A, true);
  page.last.say(GAP);
  await respond(5, entry(B));
  assert.deepEqual(board.get().records.task, [B]);
});

test("a catch-up read with an invalid row is retried", async () => {
  const { page, board, respond } = await join();
  page.last.say(GAP);
  await respond(1, { row: 7 });
  assert.equal(board.get().status, "catching-up");
  await respond(1, entry(A));
  assert.deepEqual(board.get().records.task, [A]);
});

test("changing the presence metadata keeps the records", async () => {
  const { page, board, respond } = await join({ meta: 1 });
  page.last.say(GAP);
  await respond(1, entry(A));
  board.stop();
  const next = observe(page.store.channel("board", {}, { meta: 2 }));
  await page.clock.advance(1);
  assert.deepEqual([next.get().records.task, page.last.of("subscribe").at(-1).meta], [[A], 2]);
  next.stop();
  await page.clock.advance(1);
  assert.equal(page.clock.pending, 0);
});

test("signing out in an event listener discards the records held behind the event", async () => {
  const { page, send, respond } = await join({ onEvent: () => page.store.setToken(undefined) });
  page.last.say(GAP);
  page.last.say({ t: "events", scope, events: [{ event: "sign-out", data: null }] });
  send(2, B);
  await respond(1, entry(A));
  assert.equal(page.store.record("task", 2).get(), undefined);
});

test("an invalid `since` is refused at once", () => {
  assert.throws(() => new Page().store.channel("board", {}, { since: "7" }), /invalid cursor/);
});

test("`since` continues a history that a backend has rendered", { skip }, async (t) => {
  const server = await startNotes();
  t.after(() => server.stop());
  for (const transport of ["socket", "sse"]) {
    await t.test(transport, async (t) => {
      const user = new User(server.url, transport);
      await user.call("add", { id: user.name, title: "milk" });
      const store = createStore({ url: server.url, token: user.token, transport, WebSocket });
      t.after(() => store.close());
      const request = async (path, init) => {
        const url = `${server.url}/v1/channels/${path}?owner=${user.name}`;
        const headers = { Authorization: `Bearer ${user.token}` };
        return (await fetch(url, { ...init, headers })).json();
      };
      const publish = (data) =>
        request("chat", { method: "POST", body: JSON.stringify({ event: "message", data }) });
      await publish("rendered");
      const { cursor: since } = await request("chat/history");
      await publish("missed");

      // The second component joins a subscription that is already live.
      const rooms = [];
      for (const options of [{ last: 5, meta: "Ada" }, { last: 6 }]) {
        const room = observe(store.channel("chat", { owner: user.name }, { since, ...options }));
        await until(() => room.get().records.note?.length === 1, "the records");
        rooms.push(room);
      }
      await publish("live");
      for (const room of rooms) {
        const messages = () => room.get().events.map(({ data }) => data);
        await until(() => messages().includes("live"));
        assert.deepEqual(messages(), ["missed", "live"]);
      }
    });
  }
});

for (const [since, shown] of [
  [undefined, [1, 2, 3]],
  ["e:1", [2, 3]],
]) {
  test(`a refusal reloads the last events since ${since ?? "the start"}`, async () => {
    const heard = [];
    const history = [1, 2];
    const onEvent = ({ data }) => heard.push(data);
    const { page, board } = await join({ last: 50, since, onEvent }, (socket, frame) => {
      if (frame.t !== "subscribe") return false;
      const cursor = frame.since ?? "e:0";
      const events = history
        .map((data) => ({ event: "message", data, cursor: `e:${data}` }))
        .filter((event) => event.cursor > cursor);
      queueMicrotask(() => {
        socket.say({
          t: "ack",
          id: frame.id,
          scope,
          cursor,
          resumed: !!frame.since,
          catch_up: null,
        });
        socket.say({ t: "events", scope, events });
      });
      return true;
    });
    page.last.cut(CLOSE_REFUSED);
    assert.deepEqual([board.get().status, board.get().events], ["refused", []]);
    history.push(3);
    page.store.connection().get().reconnect();
    await page.clock.advance(1);
    assert.deepEqual([board.get().events.map(({ data }) => data), heard], [shown, shown]);
  });
}
