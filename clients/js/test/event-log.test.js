/** The event log's client, against a server with four shards. Aggregate N is on shard N % 4. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { cp, rename, rm } from "node:fs/promises";
import { createConnection, createServer } from "node:net";
import { pipeline } from "node:stream";
import { test } from "node:test";

import { connect } from "@tidings/client";
import { connectEventLog } from "@tidings/client/events";
import { WebSocket } from "ws";

import { FakeClock, until } from "./support/clock.js";
import { LibraryServer } from "./support/library.js";
import { tokenOf } from "./support/log-server.js";
import { Network } from "./support/network.js";
import { freePort, noBinary as skip, Tidings } from "./support/tidings.js";

const TRANSPORTS = ["socket", "sse"];
const EVENTS = [{ type: "counted" }];

async function start(t, settings = "") {
  const server = await new Tidings(`[events]\nshards = 4\n${settings}`).start();
  const controller = new AbortController();
  t.after(() => {
    controller.abort();
    return server.stop();
  });
  const open = (options) => connectEventLog({ url: server.url, WebSocket, ...options });
  return { server, open, log: open(), signal: controller.signal };
}

async function collect(iterable, items = []) {
  for await (const item of iterable) items.push(item);
  return items;
}

/** Reads in the background. `done` resolves with the error that ended the iteration, if any. */
function follow(iterable) {
  const items = [];
  const done = collect(iterable, items).then(
    () => undefined,
    (error) => error,
  );
  return { items, done, of: (kind) => items.filter((item) => item.kind === kind) };
}

async function rejection(promise) {
  const { code, number, members } = await promise.then(assert.fail, (error) => error);
  return [code, number, members];
}

async function hasNoSubscribers(server) {
  const { shards } = await (await fetch(`${server.url}/v1/event-log/stats`)).json();
  return shards.every(({ subscribers }) => subscribers === 0);
}

const cursorsOf = (items) => items.map(({ cursor }) => cursor).sort();
const entriesOf = (steps) => steps.flatMap(({ entries }) => entries);

test("a quiet projection's checkpoint follows the log", { skip }, async (t) => {
  const { log, signal } = await start(t, "[limits.web]\nheartbeat_ms = 100");
  const steps = log.project("acme/carts/0", { signal });
  const { value: first } = await steps.next();
  const { cursor } = await log.append("acme/carts/4", EVENTS);
  const { value: step } = await steps.next();
  assert.deepEqual([step.entries, step.previous, step.checkpoint], [[], first.checkpoint, cursor]);
});

test("names, payloads and pages make the round trip", { skip }, async (t) => {
  const { log } = await start(t);
  const ids = [0n, 1n, 2n ** 64n, 2n ** 128n - 1n, "é ?#%+&"];
  const names = ids.map((id) => `acme/ids/${id}`);
  const bytes = Uint8Array.from({ length: 200_000 }, (_, index) => index * 7).subarray(3);
  const events = [
    { type: "json", data: { snake_case: ["😀", null] }, meta: { by: "ada" } },
    { type: "a&b", data: bytes },
    { type: "empty", data: new Uint8Array() },
  ];
  for (const name of names) {
    await log.append(name, events, { expect: 0 });
    assert.deepEqual((await log.read(name)).batches[0].events, events);
    const { entries } = await log.readLog(name);
    assert.deepEqual([entries[0].name, entries[0].events], [name, events]);
  }
  const listed = await collect(log.listAll("acme/ids", { limit: 2 }));
  assert.deepEqual(
    listed.map(({ name }) => name),
    names.toSorted(),
  );
  assert.deepEqual((await log.list()).items, [{ name: "acme" }]);

  for (const type of ["b", "a&b", "b", "b"]) await log.append(names[0], [{ type }]);
  const versions = async (options) =>
    (await collect(log.readAll(names[0], { limit: 2, ...options }))).map((it) => it.version);
  assert.deepEqual(await versions({}), [1, 2, 3, 4, 5]);
  assert.deepEqual(await versions({ backwards: true, to: 2 }), [5, 4, 3, 2]);
  assert.deepEqual(await versions({ types: ["a&b"] }), [1, 3]);

  const reading = log.readAll(names[0], { limit: 1 });
  await reading.next();
  await log.delete(names[0], { recreate: "restart" });
  assert.equal((await log.append(names[0], EVENTS)).version, 1);
  await assert.rejects(reading.next(), { code: "aggregate-recreated" });
});

test("rejections carry their number and members", { skip }, async (t) => {
  const { log } = await start(t);
  const [name, guarded] = ["a/b/0", "a/b/4"];
  const appendBoth = (expect) =>
    log.appendAtomically([
      { name, events: EVENTS },
      { name: guarded, expect },
    ]);
  assert.equal((await appendBoth(0)).appends.length, 1);
  const conflicts = [{ name: guarded, expected: 3, currentVersion: 0 }];
  assert.deepEqual(await rejection(appendBoth(3)), [
    "version-conflict",
    2003,
    { currentVersion: 0, conflicts },
  ]);
  await log.append(name, EVENTS, { expect: 1 });
  await log.trim(name, 2, { expect: 2 });
  assert.deepEqual(await rejection(log.read(name, { from: 1 })), [
    "events-trimmed",
    1000,
    { floor: 2 },
  ]);
  await log.delete(name, { recreate: "continue" });
  assert.equal((await log.append(name, EVENTS)).version, 3);
  await log.delete(name);
  const deleted = { incarnation: 2, version: 3, recreate: false };
  assert.deepEqual(await rejection(log.append(name, EVENTS)), ["aggregate-deleted", 2006, deleted]);
  assert.deepEqual(await rejection(log.watch("a;latency=9s")), [
    "latency-too-high",
    8001,
    { maxLatencyMs: 2000 },
  ]);

  for (const call of [
    () => log.delete("a/b/.."),
    () => log.append("a/b", EVENTS),
    () => log.append(guarded, EVENTS, { idempotencyKey: "" }),
    () => log.append(guarded, EVENTS, { expectedVersion: 0 }),
    () => log.watch("a", { cursor: "e:1" }),
    () => appendBoth(Number.NaN),
    () => log.delete(guarded, { incarnation: null }),
    () => log.appendAtomically([{ name: guarded, delete: { continue: true } }]),
    () => log.watch("a", { since: "e:1,e:2" }),
    () => log.project("a", { checkpoint: "e:1" }).next(),
  ]) {
    await assert.rejects(call, { code: "bad-request" }, String(call));
  }
});

test("after a lost response, only a write with a key is sent again", { skip }, async (t) => {
  const { log, open } = await start(t);
  let isLost;
  const lossy = open({
    async fetch(...request) {
      const response = await fetch(...request);
      isLost = !isLost;
      if (isLost) throw new TypeError("connection reset");
      return response;
    },
  });
  assert.equal((await lossy.append("a/b/1", EVENTS, { idempotencyKey: "me:1" })).replayed, true);
  await assert.rejects(lossy.append("a/b/1", EVENTS), { code: "connection-lost" });
  assert.equal((await log.read("a/b/1")).version, 2);
  for (const sequence of [2, 1]) {
    const idempotencyKey = `"${"a".repeat(253)}:${sequence}"`;
    assert.equal((await lossy.append("a/b/1", EVENTS, { idempotencyKey })).version, 5 - sequence);
  }
  assert.equal((await lossy.trim("a/b/1", 2, { idempotencyKey: "trim" })).replayed, true);
  assert.equal((await lossy.delete("a/b/1", { idempotencyKey: "delete" })).replayed, true);
});

test("a write can expect an incarnation, and a projection reports what it missed", {
  skip,
}, async (t) => {
  const { log, signal } = await start(t);
  const warn = t.mock.method(console, "warn", () => {});
  const name = "a/b/0";
  await log.append(name, EVENTS, { incarnation: 0 });
  await log.appendAtomically([
    { name: "a/b/4", events: EVENTS },
    { name, incarnation: 1, delete: { recreate: "restart" } },
  ]);
  await log.append(name, EVENTS);
  const stale = { expect: 1, incarnation: 1 };
  const current = { currentVersion: 1, currentIncarnation: 2 };
  const conflicts = [{ name, expected: 1, expectedIncarnation: 1, ...current }];
  for (const write of [
    () => log.append(name, EVENTS, stale),
    () => log.appendAtomically([{ name, ...stale, events: EVENTS }]),
    () => log.trim(name, 1, stale),
    () => log.delete(name, stale),
  ]) {
    assert.deepEqual(await rejection(write()), [
      "version-conflict",
      2003,
      { ...current, conflicts },
    ]);
  }
  assert.equal((await log.readAll(name).next()).value.incarnation, 2);

  await assert.rejects(log.project(name, { signal }).next(), { code: "events-omitted" });
  for (const warnOmitted of [true, false]) {
    const { value } = await log.project(name, { signal, warnOmitted }).next();
    assert.deepEqual(value.omitted, [{ name, incarnation: 1, from: 1, to: 1 }]);
    assert.equal(warn.mock.callCount(), 1);
  }
  assert.match(warn.mock.calls[0].arguments[0], /versions 1 to 1 of a\/b\/0/);
});

test("watches and projections of four shards survive two crashes", { skip }, async (t) => {
  const { server, log, open, signal } = await start(t);
  const written = [];
  async function write() {
    for (const id of [0, 1, 2, 3]) {
      const batches = [id, id + 4, id + 8].map((it) => ({ name: `a/b/${it}`, events: EVENTS }));
      written.push(...(await log.appendAtomically(batches)).appends);
    }
  }
  const { position: since } = await log.list("a/b");
  await write();
  const stop = new AbortController();
  const followers = [];
  for (const transport of TRANSPORTS) {
    const client = open({ transport });
    const watch = await client.watch("a;op=write", { since, signal });
    const steps = follow(
      client.project("a", { limit: 2, signal: AbortSignal.any([signal, stop.signal]) }),
    );
    followers.push({ watch, notices: follow(watch), steps });
  }
  const caughtUp = () =>
    until(() =>
      followers.every(
        ({ notices, steps }) =>
          notices.of("change").length >= written.length &&
          entriesOf(steps.items).length >= written.length,
      ),
    );
  await caughtUp();
  for (let crash = 0; crash < 2; crash++) {
    await write();
    const before = followers.map(({ notices }) => notices.of("interrupted").length);
    await server.kill();
    await until(() =>
      followers.every(({ notices }, at) => notices.of("interrupted").length > before[at]),
    );
    await server.restart();
    await write();
    await caughtUp();
  }

  stop.abort();
  const { position } = await log.list("a/b");
  for (const { watch, notices, steps } of followers) {
    watch.close();
    assert.deepEqual([await notices.done, await steps.done], [undefined, undefined]);
    assert.deepEqual(cursorsOf(notices.of("change")), cursorsOf(written));
    assert.deepEqual(cursorsOf(entriesOf(steps.items)), cursorsOf(written));
    assert.ok(steps.items.every(({ entries }) => entries.length % 3 === 0));
    assert.deepEqual([watch.position, steps.items.at(-1).checkpoint], [position, position]);
  }
});

for (const transport of TRANSPORTS) {
  test(`an unread watch disconnects, and loses nothing (${transport})`, { skip }, async (t) => {
    const { server, log, open, signal } = await start(t);
    const watch = await open({ transport }).watch("a;op=write", { queueLengthMax: 10, signal });
    const acknowledged = watch.position;
    const written = [];
    for (let id = 0; id < 40; id++) written.push(await log.append(`a/b/${id}`, EVENTS));
    await until(() => hasNoSubscribers(server));
    assert.equal(watch.position, acknowledged);

    const changes = [];
    async function readUntil(source, count) {
      for await (const notice of source) {
        if (notice.kind === "change" && changes.push(notice) === count) break;
      }
    }
    await readUntil(watch, 25);
    await readUntil(await log.watch("a;op=write", { since: watch.position, signal }), 40);
    assert.deepEqual(cursorsOf(changes), cursorsOf(written));
  });
}

for (const transport of TRANSPORTS) {
  test(`a watch outlasts a temporary error of the server (${transport})`, { skip }, async (t) => {
    const { server, log, open, signal } = await start(t, "[limits.events]\nsubscribers = 1\n");
    const clock = new FakeClock();
    const unread = await open({ transport, clock }).watch("a/b/1", { signal, queueLengthMax: 1 });
    await log.append("a/b/1", EVENTS);
    // The watch unsubscribes while its queue is full, and another takes its place.
    await until(() => hasNoSubscribers(server));
    const other = await log.watch("a/b/1", { signal });
    const refused = open({ transport }).watch("a/b/1");
    await assert.rejects(refused, { code: "too-many-subscribers", retry: true });

    const watch = follow(unread);
    await until(() => clock.advance(100).then(() => watch.of("interrupted").length > 0));
    assert.equal(watch.of("interrupted")[0].error.code, "too-many-subscribers");
    other.close();
    const second = await log.append("a/b/1", EVENTS);
    await until(() => clock.advance(100).then(() => watch.of("change").at(-1)?.to === 2));
    assert.equal(watch.of("change").at(-1).cursor, second.cursor);
  });

  test(`a watch renews a revoked token, if it can (${transport})`, { skip }, async (t) => {
    const tokens = {};
    const args = ["serve", "--max-watch-subscribers", "2"];
    const server = await LibraryServer.start(args, async (starting) => {
      const flags = ["--data", "data", "--read", "/.events/**", "--publish", "/.events/**"];
      for (const label of ["old", "new"]) {
        tokens[label] = await starting.run("token", "add", "--label", label, ...flags);
      }
    });
    const controller = new AbortController();
    t.after(() => controller.abort());
    t.after(() => server.stop());
    const open = (token) => connectEventLog({ url: server.url, WebSocket, transport, token });
    const watch = (token) => open(token).watch("a/b/1", { signal: controller.signal });
    for (const token of [undefined, "unknown", () => "unknown"]) {
      await assert.rejects(watch(token), { name: "EventLogError", code: "unauthorized" });
    }
    let current = tokens.old;
    const renewing = follow(await watch(() => current));
    const fixed = follow(await watch(current));
    const tooMany = ["too-many-subscribers", 8005, 2];
    const [code, number, { limit }] = await rejection(watch(current));
    assert.deepEqual([code, number, limit], tooMany);

    current = tokens.new;
    await server.run("token", "revoke", "--data", "data", "old");
    assert.equal((await fixed.done).code, "unauthorized");
    const { cursor } = await open(current).append("a/b/1", EVENTS);
    await until(() => renewing.of("change").length === 2);
    const write = { op: "write", code: 1, name: "a/b/1", incarnation: 1, from: 1, to: 1 };
    assert.deepEqual(renewing.of("change")[1], { kind: "change", shard: 0, cursor, ...write });
  });
}

test("a watch of a server that is down fails without waiting", async () => {
  const clock = new FakeClock();
  const log = connectEventLog({ url: `http://127.0.0.1:${await freePort()}`, WebSocket, clock });
  await assert.rejects(log.watch("a"), { code: "connection-lost", retry: true });
  assert.equal(clock.pending, 0);
});

test("a permanent failure of one shard ends the whole watch", { skip }, async (t) => {
  const { open, signal } = await start(t);
  const [cut, streams] = [new AbortController(), []];
  const log = open({
    transport: "sse",
    async fetch(url, init) {
      streams.push(init.signal);
      if (!url.searchParams.get("scope")?.endsWith("shard=2")) return fetch(url, init);
      const error = { code: "not-permitted" };
      if (cut.signal.aborted) return Response.json({ error }, { status: 403 });
      return fetch(url, { ...init, signal: AbortSignal.any([init.signal, cut.signal]) });
    },
  });
  const notices = follow(await log.watch("a", { signal }));
  cut.abort();
  assert.equal((await notices.done).code, "not-permitted");
  assert.deepEqual(
    notices.items.map(({ kind }) => kind),
    ["interrupted"],
  );
  assert.ok(streams.every(({ aborted }) => aborted));
});

test("a restored backup keeps the cursors that it contains, and no later one", {
  skip,
}, async (t) => {
  const { server, log, open, signal } = await start(t);
  const { cursor: kept } = await log.append("a/b/0", EVENTS);
  await server.kill("SIGTERM");
  await cp(server.data, `${server.data}.backup`, { recursive: true });
  await server.restart();
  const { cursor: lost } = await log.append("a/b/0", EVENTS);
  const running = follow(log.project("a/b/0", { checkpoint: lost, signal }));
  await until(() => running.items.length > 0);
  await server.kill();
  await rm(server.data, { recursive: true });
  server.log.expect("new epoch", "the event log was copied or restored");
  await rename(`${server.data}.backup`, server.data);
  await server.restart();
  assert.equal((await running.done).code, "cursor-invalid");

  const { cursor } = await log.append("a/b/0", EVENTS);
  const restored = cursor.replace(/[_:].*/, ":2");
  assert.notEqual(restored, kept);
  for (const transport of TRANSPORTS) {
    const client = open({ transport });
    const valid = follow(await client.watch("a/b/0", { since: kept, signal }));
    await until(() => valid.of("change").length > 0);
    assert.deepEqual(
      valid.items.map((it) => [it.kind, it.cursor]),
      [
        ["position", restored],
        ["change", cursor],
      ],
    );
    const invalid = await client.watch("a/b/0", { since: lost, signal });
    assert.equal(invalid.position, lost);
    const { value } = await invalid[Symbol.asyncIterator]().next();
    assert.deepEqual(value, { kind: "gap", shard: 0, cursor, reason: "epoch" });
  }
  const { value } = await log.project("a/b/0", { checkpoint: kept, signal }).next();
  assert.deepEqual([cursorsOf(value.entries), value.checkpoint], [[cursor], cursor]);
});

test("a watch falls back to SSE, and fails if it is never acknowledged", async () => {
  const clock = new FakeClock();
  const Blocked = class {
    constructor() {
      throw new Error("blocked");
    }
  };
  const fetch = async () => new Response(new ReadableStream());
  const log = connectEventLog({ url: "http://127.0.0.1", WebSocket: Blocked, fetch, clock });
  const failed = assert.rejects(log.watch("a"), { code: "timeout" });
  await clock.advance(20_000);
  await failed;
  assert.equal(clock.pending, 0);
});

test("an open watch reports silence as a timeout", async () => {
  const network = new Network();
  network.heads.set("events:a", "e:1");
  const watch = await network.connect({}, connectEventLog).watch("a");
  const { items } = follow(watch);
  network.kill();
  await network.clock.advance(30_000);
  assert.deepEqual([items[0].kind, items[0].error.code], ["interrupted", "timeout"]);
  watch.close();
});

test("an SSE watch outlasts a proxy's 401, 403 and 404", { skip }, async (t) => {
  const { log, open, signal } = await start(t);
  const clock = new FakeClock();
  const cut = new AbortController();
  const statuses = [401, 403, 404];
  const token = t.mock.fn(() => "dev-user:ann");
  async function proxy(url, init) {
    if (!url.pathname.endsWith("/watch")) return fetch(url, init);
    if (cut.signal.aborted) {
      return statuses.length ? new Response("", { status: statuses.shift() }) : fetch(url, init);
    }
    return fetch(url, { ...init, signal: AbortSignal.any([init.signal, cut.signal]) });
  }
  const proxied = open({ transport: "sse", fetch: proxy, clock, token });
  const watch = follow(await proxied.watch("a/b/1", { signal }));
  cut.abort();
  await log.append("a/b/1", EVENTS);
  await until(() => clock.advance(100).then(() => watch.of("change").length > 0));
  const codes = watch.of("interrupted").map(({ error }) => error.code);
  assert.deepEqual(codes, ["connection-lost", "unauthorized", "refused", "refused"]);
  assert.equal(token.mock.callCount(), 2);
});

test("a rejected token is renewed once", async () => {
  const sent = [];
  const log = connectEventLog({
    url: "http://127.0.0.1",
    token: () => `token-${sent.length}`,
    async fetch(_, { headers }) {
      sent.push(headers.get("Authorization"));
      return new Response(null, { status: 401 });
    },
  });
  await assert.rejects(log.append("a/b/1", EVENTS), { code: "unauthorized" });
  assert.deepEqual(sent, ["Bearer token-0", "Bearer token-1"]);
});

test("a write that may have committed is not repeated with another capability token", async () => {
  const clock = new FakeClock();
  const sent = [];
  const log = connectEventLog({
    url: "http://127.0.0.1",
    clock,
    token: () => `token-${sent.length}`,
    async fetch(_, { headers }) {
      if (sent.push(headers.get("Authorization")) === 1) throw new TypeError("connection reset");
      return new Response(null, { status: 401 });
    },
  });
  const append = log.append("a/b/1", EVENTS, { idempotencyKey: "once" });
  await Promise.all([assert.rejects(append, { code: "signed-out" }), clock.advance(5_000)]);
  assert.deepEqual(sent, ["Bearer token-0", "Bearer token-0"]);
});

test("setToken ends the watches and reads of the previous user, but not of the same", async () => {
  const network = new Network();
  network.heads.set("events:a", "e:1");
  const fetch = async () => Response.json({ items: [], cursors: ["e:1"] });
  const log = network.connect({ token: tokenOf("ann", 1), fetch }, connectEventLog);
  const watch = follow(await log.watch("a"));
  const kept = log.list();
  log.setToken(tokenOf("ann", 2));
  assert.equal((await kept).position, "e:1");
  assert.equal(network.last.closedWith, undefined);
  const ended = log.list();
  log.setToken("capability");
  await assert.rejects(ended, { code: "signed-out" });
  assert.equal((await watch.done).code, "signed-out");
});

test("the generic watch rejects an events: scope, and names the entry for it", () => {
  const client = connect({ url: "http://127.0.0.1" });
  assert.throws(() => client.watch(["/notes/", "events:a"]), /@tidings\/client\/events/);
});

for (const transport of TRANSPORTS) {
  test(`with several URLs, requests and watches fail over (${transport})`, { skip }, async (t) => {
    const { server, open, log, signal } = await start(t);
    const nodes = await Promise.all([0, 1, 2].map(() => forwarder(t, server.url)));
    const url = nodes.map((node) => node.url);
    nodes[0].stop();
    const cluster = open({ url, transport });
    const watch = follow(await cluster.watch("acme/a/1;op=write", { signal }));
    const client = connect({ url, transport, WebSocket });
    t.after(() => client.close());
    const documents = follow(client.watch("/notes/"));
    await until(() => documents.items.some((it) => it.state === "live"), "the watch is live");

    nodes[1].stop();
    await log.append("acme/a/1", EVENTS);
    await server.write("/notes/a.md", "a");
    const { version } = await cluster.append("acme/a/1", EVENTS, { idempotencyKey: "once" });
    assert.equal(version, 2);
    await until(() => watch.of("change").length === 2, "both appends arrive");
    await until(() => documents.of("change").length === 1, "the document arrives");
    assert.deepEqual([...watch.of("gap"), ...documents.of("gap")], []);
  });
}

/** Another address of the server at `target`, which can be stopped like a node. */
async function forwarder(t, target) {
  const sockets = [];
  const listener = createServer((client) => {
    const upstream = createConnection(new URL(target).port, "127.0.0.1");
    sockets.push(client, upstream);
    pipeline(client, upstream, client, () => {});
  });
  await once(listener.listen(0, "127.0.0.1"), "listening");
  const stop = () => {
    listener.close();
    for (const socket of sockets) socket.destroy();
  };
  t.after(stop);
  return { url: `http://127.0.0.1:${listener.address().port}`, stop };
}

test("the log is read by time and backwards, and projected in parts", { skip }, async (t) => {
  const { log, signal } = await start(t);
  const written = [0, 4, 8, 12, 16].map((id) => `a/b/${id}`);
  for (const name of written) await log.append(name, EVENTS);
  const read = async (options) => (await log.readLog("a;shard=0", options)).entries;
  const names = (entries) => entries.map((entry) => entry.name);
  const newest = await read({ backwards: true, limit: 2 });
  assert.deepEqual(names(newest), ["a/b/16", "a/b/12"]);
  const time = new Date(newest[1].at);
  const halves = [await read({ toTime: time }), await read({ fromTime: time })];
  assert.deepEqual(names(halves.flat()), written);
  assert.ok(names(halves[1]).includes("a/b/12"));

  const workers = [0, 1].map((part) => follow(log.project(`a;part=${part}/2`, { signal })));
  const projected = () => workers.flatMap(({ items }) => items.flatMap((step) => step.entries));
  await until(() => projected().length >= written.length);
  assert.deepEqual(names(projected()).sort(), written.toSorted());
});

test("a codec of the caller keeps each payload's text, and sees nothing else", {
  skip,
}, async (t) => {
  const { open, log, signal } = await start(t);
  const exact = open({ json: { parse: (text) => text, stringify: (text) => text } });
  const events = [
    { type: "priced", data: '{"rate": 0.1234567890123456789}', meta: "12345678901234567890" },
    { type: '"data":', data: String.raw`[{"data":1.10},"\\","\",}",{"meta":[]}]` },
    { type: "scanned", data: new Uint8Array([0, 255]), meta: '"text"' },
    { type: "empty", data: "null" },
  ];
  await exact.append("exact/rates/0", events);
  await exact.appendAtomically([{ name: "exact/rates/0", expect: 1, events }]);

  const { batches, version } = await exact.read("exact/rates/0");
  assert.equal(version, 2);
  assert.deepEqual([batches[0].events, batches[1].events], [events, events]);
  const { value: step } = await exact.project("exact/rates/0", { signal }).next();
  assert.deepEqual(step.entries[0].events, events);
  const [priced] = (await log.read("exact/rates/0")).batches[0].events;
  assert.deepEqual(priced.data, { rate: Number("0.1234567890123456789") });

  const twoEvents = [{ type: "a", data: '1},{"type":"b"' }];
  await assert.rejects(exact.append("exact/rates/0", twoEvents), { code: "bad-request" });
});
