/** Work that waits is done as the user who began it, in the orders that a random run rarely hits. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { Network, recorder, settle } from "./support/network.js";
import { observe, Page } from "./support/store.js";
import { tokenOf } from "./support/tasks.js";

const [ANN, BOB] = [tokenOf("ann"), tokenOf("bob")];

async function join(network, options) {
  const client = network.connect({ token: ANN, ...options });
  const room = client.channel("room", {}, {}, () => {});
  await room.open();
  return { client, room };
}

test("an event survives the renewal of its user's token", async () => {
  const network = new Network();
  const { client, room } = await join(network);
  network.last.cut();
  room.publish("message");
  client.setToken(tokenOf("ann", { renewed: true }));
  await network.clock.advance(1_000);
  assert.equal(network.last.of("publish").length, 1);
});

test("an event survives the renewal of a JWT without `sub`, unless a claim has changed", async () => {
  for (const [tokenAt, sent] of [
    [(call) => tokenOf(undefined, { role: "worker", iat: call, jti: call }), 1],
    [(call) => tokenOf(undefined, { user_id: call }), 0],
    [(call) => `opaque-${call}`, 0],
  ]) {
    const network = new Network();
    let calls = 0;
    const { room } = await join(network, { token: () => tokenAt(calls++) });
    network.last.cut(1008);
    const codes = [];
    room.publish("message").catch(({ code }) => codes.push(code));
    await network.clock.advance(1_000);
    assert.equal(network.last.of("publish").length, sent);
    assert.deepEqual(codes, sent ? [] : ["signed-out"]);
  }
});

test("a refused connection does not fail while it tries the next token", async () => {
  for (const tokens of [
    ["first", "second"],
    [ANN, BOB],
  ]) {
    const network = new Network();
    await join(network, { token: () => tokens.shift() });
    network.last.cut(1008);
    await network.clock.advance(1_000);
    assert.equal(network.phases.at(-1), "live");
    assert.doesNotMatch(network.phases.join(), /failed/);
  }
});

test("the next user's event waits until the server has accepted their token", async () => {
  const network = new Network();
  const { client, room } = await join(network);
  network.onFrame = (_socket, frame) => frame.token === BOB;
  client.setToken(BOB);
  const published = room.publish("message");
  await settle();
  assert.deepEqual(network.last.of("publish"), []);
  network.last.cut(1008);
  await assert.rejects(published, { code: "signed-out" });
});

test("the next user's event is sent although the rate limit has dropped their greeting", async () => {
  const network = new Network();
  const { client, room } = await join(network);
  network.onFrame = (_socket, { t }) => t === "hello";
  client.setToken(BOB);
  room.publish("message");
  await settle();
  network.onFrame = () => false;
  network.last.say({ t: "error", code: "rate-limited", retry: true });
  await network.clock.advance(2_000);
  assert.deepEqual([network.sockets.length, network.last.of("publish").length], [1, 1]);
});

test("an event that was sent before the user changed does not invite a repeat", async () => {
  const network = new Network();
  const { client, room } = await join(network);
  const published = room.publish("message");
  client.setToken(BOB);
  network.last.cut();
  await assert.rejects(published, { code: "signed-out" });
});

test("a socket that opened with the previous user's cookies is replaced", async () => {
  const network = Object.assign(new Network(), { accepts: false });
  const client = network.connect();
  const room = client.channel("room", {}, {}, () => {});
  await settle();
  network.accepts = true;
  client.setToken(undefined);
  room.publish("message");
  await settle();
  network.sockets[0].accept();
  await settle();
  assert.deepEqual(
    network.sockets.map((socket) => socket.of("publish").length),
    [0, 1],
  );
});

test("a catch-up read of the previous user is repeated", async () => {
  const network = new Network();
  const client = network.connect({ token: ANN });
  const reads = [];
  const catchUp = () => new Promise((resolve) => reads.push(resolve));
  const received = recorder();
  await client.channel("room", {}, { catchUp }, received).open();
  network.last.say({ t: "gap", scope: "channel:room", reason: "hole" });
  await network.clock.advance(0);
  client.setToken(BOB);
  for (const data of ["Ann's", "Bob's"]) {
    reads.shift()?.(data);
    await network.clock.advance(0);
  }
  assert.deepEqual(
    received.of("caught-up").map(({ data }) => data),
    ["Bob's"],
  );
});

test("a store discards its rows when its cookie has become another user's", async () => {
  const page = new Page();
  let user = "ann";
  page.onFrame = (socket, { t }) => t === "hello" && !socket.say({ t, v: 1, user, login: true });
  const list = await page.open("tasks", [{ id: 1 }]);
  for (const [next, rows] of [
    ["ann", [{ id: 1 }]],
    ["bob", []],
  ]) {
    user = next;
    page.last.cut();
    await page.clock.advance(1_000);
    assert.deepEqual(list.get().rows, rows);
  }
});

test("a lost login is reported once, and the connection continues as a guest's", async () => {
  const page = new Page();
  let login = true;
  page.onFrame = (socket, { t }) => t === "hello" && !socket.say({ t, v: 1, login });
  observe(page.store.query("public"));
  await settle();
  login = false;
  for (let losses = 0; losses < 2; losses++) {
    page.last.cut();
    await page.clock.advance(1_000);
  }
  assert.deepEqual(
    [page.errors.map(({ code }) => code), page.phases.at(-1)],
    [["signed-out"], "live"],
  );
});

test("a guest reconnects once if only its HTTP requests have a user", async () => {
  const page = new Page({ fetch: async () => Response.json({ anonymous: false }) });
  page.onFrame = (socket, { t, id, scope }) => {
    if (t === "hello") socket.say({ t, v: 1, user: null });
    if (t === "subscribe") socket.say({ t: "error", id, scope, code: "not-permitted" });
    return t === "hello" || t === "subscribe";
  };
  observe(page.store.query("private"));
  for (let seconds = 0; seconds < 10; seconds++) await page.clock.advance(1_000);
  assert.equal(page.sockets.length, 2);
});

test("an invalid idempotency key is refused", async () => {
  const network = new Network();
  const { room } = await join(network);
  for (const idempotencyKey of ["", "two words", 7]) {
    const published = room.publish("message", null, { idempotencyKey });
    await assert.rejects(published, { code: "bad-request", message: /printable ASCII/ });
  }
  assert.deepEqual(network.last.of("publish"), []);
});
