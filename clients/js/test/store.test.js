/** Orders of events that a real server cannot be made to produce on demand. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { connect } from "@tidings/client";
import { settle } from "./support/clock.js";
import { entry, observe, Page } from "./support/store.js";

const [A, B] = [
  { id: 1, title: "a" },
  { id: 2, title: "b" },
];
const REJECTED = [{ error: { code: "mutation-rejected" } }, 409];
const titles = (list) => list.seen.map(({ rows }) => rows.map(({ title }) => title).join());
const edit = (changes) => ({ local: (tx) => tx.update("task", 1, changes) });
const jwt = (claims) => `h.${Buffer.from(JSON.stringify(claims)).toString("base64url")}.s`;

test("equal rows are one object, across lists, patches and snapshots", async () => {
  const page = new Page();
  const [one, two] = [await page.open("one", [A, B]), await page.open("two", [A])];
  const before = one.get();
  assert.equal(two.get().rows[0], before.rows[0]);
  page.snapshot("one", 2, [A, B]);
  assert.equal(one.get(), before);
  page.patch("one", 2, { set: [entry({ id: 2, title: null }, 0)] });
  assert.equal(one.get().rows[0].title, null);
  assert.equal(one.get().rows[1], before.rows[0]);
});

test("a transaction is one update, or is shown after 100 ms", async () => {
  const page = new Page();
  const lists = [await page.open("one", [A]), await page.open("two", [])];
  const updates = [];
  page.store.subscribe(() => updates.push(lists.map((list) => list.get().rows.length).join()));
  page.patch("one", 2, { drop: [["1"]], grouped: true });
  page.patch("two", 2, { set: [entry(A)], grouped: true });
  page.patch("two", 3, { set: [entry(B)], grouped: true });
  assert.deepEqual(updates, ["0,1"]);
  await page.clock.advance(100);
  assert.deepEqual(updates, ["0,1", "0,2"]);
});

test("the page waits for a re-executed query while a subscriber sets `grouped`", async () => {
  const page = new Page();
  const list = await page.open("list", []);
  const count = observe(page.store.query("count", {}, { grouped: false }));
  const grouped = observe(page.store.query("count", {}, { grouped: true }));
  await settle();
  const total = (n) => [entry({ id: 0, n })];
  const shown = () => [list.get().rows.length, count.get().rows[0].n];
  const add = (id) => page.patch("list", id, { set: [entry({ id }, 0)], grouped: true });
  const snapshot = { t: "snapshot", type: "query:count", plan: "re-executed", rows: total(0) };
  page.patch("count", 1, snapshot);

  add(2);
  assert.deepEqual(shown(), [0, 0]);
  page.patch("count", 2, { set: total(1), grouped: true });
  assert.deepEqual(shown(), [1, 1]);

  add(3);
  page.last.say({ t: "beat", cursors: { "query:count": "h.r:3" } });
  await settle();
  assert.deepEqual(shown(), [2, 1], "an unchanged result ends the wait");

  add(4);
  await page.clock.advance(99);
  assert.deepEqual(shown(), [2, 1]);
  await page.clock.advance(1);
  assert.deepEqual(shown(), [3, 1], "the wait is bounded");

  grouped.stop();
  await page.clock.advance(500);
  add(5);
  assert.deepEqual(shown(), [4, 1]);
});

test("the bindings see a change of `grouped` as another observable", () => {
  const { store } = new Page();
  assert.notEqual(store.query("count").id, store.query("count", {}, { grouped: true }).id);
});

test("a rejected or throwing write is removed, and later ones are replayed", async () => {
  const page = new Page();
  const list = await page.open("one", [A]);
  const rejected = assert.rejects(
    page.store.mutate("m", {}, edit({ title: "b" })),
    REJECTED[0].error,
  );
  const local = (tx) => {
    tx.delete("task", 1);
    throw new Error("bug");
  };
  page.store.mutate("m", {}, { local });
  page.store.mutate(
    "m",
    {},
    edit(({ title }) => ({ title: `${title}!` })),
  );
  await page.respond(...REJECTED);
  await rejected;
  assert.deepEqual(titles(list), ["a", "b", "b!", "a!"]);
  assert.deepEqual(
    page.errors.map(({ code }) => code),
    ["local-failed"],
  );
});

test("a row with a generated key replaces its placeholder in one update", async () => {
  const page = new Page();
  const list = await page.open("one", [A]);
  page.store.mutate("m", {}, { local: (tx) => tx.list("one").insert(-1, { id: -1, title: "a" }) });
  await settle();
  page.patch("one", 2, { set: [entry({ id: 2, title: "a" })] });
  assert.deepEqual(
    list.seen.map(({ rows }) => rows.map(({ id }) => id).join()),
    ["1", "1,-1", "1,2"],
  );
});

for (const [name, conflict, at, shown] of [
  ["server-wins", "server-wins", 9, "mine"],
  ["last-write-wins, older", { lastWriteWins: "at" }, 3, "mine"],
  ["last-write-wins, newer", { lastWriteWins: "at" }, 9, "theirs"],
  ["merge", (...rows) => ({ title: rows.map(({ title }) => title).join() }), 9, "mine,theirs,a"],
]) {
  test(`conflict: ${name}`, async () => {
    const page = new Page();
    const [list, other] = [await page.open("one", [{ ...A, at: 1 }]), await page.open("two", [A])];
    page.store.mutate("m", {}, { ...edit({ title: "mine", at: 5 }), conflict });
    await settle();
    page.patch("one", 2, { set: [entry({ id: 1, title: "theirs", at })] });
    assert.equal(titles(list).at(-1), shown);
    page.patch("two", 2, { drop: [["1"]] });
    assert.deepEqual(other.get().rows, []);
    await page.respond({ cursor: "h:2", records: {} });
    assert.equal(titles(list).at(-1), "theirs");
  });
}

test("retries are bounded and keep their idempotency key", async () => {
  const page = new Page();
  const rejected = assert.rejects(page.store.mutate("m"), { code: "connection-lost" });
  await page.clock.advance(600_000);
  await rejected;
  const keys = page.requests.map(({ headers }) => headers.get("Idempotency-Key"));
  assert.deepEqual([keys.length, new Set(keys).size, page.clock.pending], [7, 1, 0]);
});

test("a confirmed write waits at most 10 s for a list", async () => {
  const page = new Page();
  const list = await page.open("one", [A]);
  page.store.mutate("m", {}, edit({ title: "b" }));
  await page.respond({ cursor: "h:2", records: { task: [entry({ id: 1, title: "B" })] } });
  await page.clock.advance(9_999);
  assert.deepEqual(titles(list), ["a", "b", "B"]);
  await page.clock.advance(1);
  assert.deepEqual([titles(list).at(-1), page.errors[0].code], ["a", "timeout"]);
});

test("a late one-off result keeps newer values, column by column", async () => {
  const page = new Page();
  await page.open("one", [A]);
  const once = observe(page.store.query("detail", {}, { live: false }));
  page.patch("one", 3, { set: [entry({ id: 1, title: "new" })] });
  await page.respond({ cursor: "h.d:2", type: "task", rows: [entry({ ...A, body: "x" })] });
  page.patch("one", 4, { drop: [["1"]] });
  assert.deepEqual(
    once.seen.map(({ rows }) => rows),
    [[{ id: 1, title: "new", body: "x" }]],
  );
});

test("an invalid patch is not applied, and a snapshot is requested", async () => {
  const page = new Page({ keepMs: 5_000 });
  const list = await page.open("one", [A]);
  page.patch("one", 2, { set: [entry(B), { row: 7 }] });
  assert.deepEqual([list.get().status, list.get().rows], ["stale", [A]]);
  await page.clock.advance(1_000);
  assert.deepEqual(
    page.last.of("subscribe").map(({ since }) => since),
    [undefined, undefined],
  );
  page.snapshot("one", 2, [B]);
  assert.deepEqual([list.get().status, list.get().rows], ["ready", [B]]);
});

test("a renewed token keeps rows and writes only if it is the same user's", async () => {
  const users = ["one", "one", "two"];
  const page = new Page({ token: () => jwt({ sub: users.shift(), iat: 0, exp: 10 }) });
  const list = await page.open("one", [A]);
  const writes = Promise.allSettled([page.store.mutate("m"), page.store.mutate("m")]);
  await page.clock.advance(5_000);
  assert.deepEqual([users.length, titles(list)], [1, ["a"]]);
  await page.clock.advance(5_000);
  page.sockets[0].say({ t: "snapshot", scope: "query:one", cursor: "h.r:2", rows: [entry(A)] });
  assert.deepEqual(titles(list), ["a", ""]);
  assert.deepEqual(
    (await writes).map(({ reason }) => reason.code),
    ["signed-out", "signed-out"],
  );
  assert.equal(page.requests.length, 1);
  assert.equal(page.sockets[1].of("subscribe")[0].since, undefined);
});

test("a channel catches up through a second gap and a failed read, on a shared socket", async () => {
  const page = new Page();
  const scope = "channel:board";
  const gap = { t: "gap", scope, reason: "hole", catch_up: "/v1/channels/board/records" };
  await connect(page.store).watch(scope).open();
  page.last.say(gap);
  const board = observe(page.store.channel("board"));
  await page.clock.advance(1);
  page.last.say(gap);
  await page.respond({ records: { task: [] }, versions: { task: 1 } });
  await page.clock.advance(1);
  await page.respond({}, 503);
  assert.deepEqual(
    [board.get().status, board.get().error.code],
    ["catching-up", "catch-up-failed"],
  );
  await page.clock.advance(500);
  page.last.say({ t: "records", scope, type: "task", version: 3, remove: [["1"]] });
  page.last.say({ t: "records", scope, type: "task", version: 5, remove: [["2"]] });
  await page.respond({ records: { task: [entry(A), entry(B)] }, versions: { task: 4 } });
  assert.deepEqual([board.get().status, board.get().records], ["live", { task: [A] }]);
  assert.equal(page.sockets.length, 1);
});

test("a query is stale if the connection drops during a refetch", async () => {
  const page = new Page({ keepMs: 500 });
  const list = await page.open("one", [A]);
  list.get().refetch();
  page.last.cut();
  assert.equal(list.get().status, "stale");
});

test("a live list corrects the older values that a response gave a one-off result", async () => {
  for (const responseIndex of [0, 1, 2]) {
    const page = new Page();
    await page.open("one", [A]);
    const once = observe(page.store.query("detail", {}, { live: false }));
    await page.respond({ cursor: "h.d:1", type: "task", rows: [entry(A)] });
    page.store.mutate("m");
    const steps = [
      () => page.patch("one", 3, { set: [entry({ id: 1, title: "later" })] }),
      () => page.last.say({ t: "beat", cursors: { "query:one": "h.r:4" } }),
    ].toSpliced(responseIndex, 0, () =>
      page.respond({ cursor: "h:4", records: { task: [entry({ id: 1, title: "mine" })] } }),
    );
    for (const step of steps) await step();
    assert.equal(titles(once).at(-1), "later");
  }
});

test("small and large patches place rows as array splices do, and keep the other rows", async () => {
  let state = 1;
  const pick = (count) => {
    state = (state * 48271) % 2147483647;
    return state % count;
  };
  const expected = Array.from({ length: 1_024 }, (_, id) => ({ id }));
  const page = new Page();
  const list = await page.open("one", expected);
  const change = (_, step) => {
    const row = { id: pick(3_000), step };
    const index = expected.findIndex(({ id }) => id === row.id);
    if (index >= 0) expected.splice(index, 1);
    const at = [undefined, 0, expected.length, pick(expected.length)][pick(4)];
    expected.splice(at ?? (index < 0 ? Infinity : index), 0, row);
    return entry(row, at);
  };
  const sizes = [4_000, ...Array.from({ length: 60 }, () => 1 + pick(3) * pick(20))];
  for (const [round, length] of sizes.entries()) {
    const before = new Set(list.get().rows);
    const drop = expected.splice(pick(expected.length), pick(2)).map((row) => entry(row).key);
    page.patch("one", 2 + round, { drop, set: Array.from({ length }, change) });
    assert.deepEqual(list.get().rows, expected);
    assert.ok(list.get().rows.filter((row) => !before.has(row)).length <= length);
  }
});

test("a function's edits last until a one-off result is read again", async () => {
  const page = new Page();
  const once = observe(page.store.query("detail", {}, { live: false }));
  await page.respond({ cursor: "h.d:1", type: "task", rows: [entry(A)] });
  const { result } = await page.store.mutate(async (id) => id + 1, 1, edit({ title: "b" }));
  assert.equal(result, 2);
  await page.respond({ cursor: "h:2" });
  await page.respond({ cursor: "h.d:2", type: "task", rows: [entry({ id: 1, title: "B" })] });
  assert.deepEqual(titles(once), ["a", "b", "B"]);
});

test("without /v1/cursor, a function's edits last until the list shows them", async () => {
  const page = new Page();
  const list = await page.open("one", [A]);
  await page.store.mutate(async () => {}, {}, edit({ title: "b" }));
  await page.respond({ error: { code: "not-found" } }, 404);
  page.patch("one", 2, { set: [entry({ id: 1, title: "b" })] });
  page.patch("one", 3, { set: [entry({ id: 1, title: "c" })] });
  assert.deepEqual([titles(list), page.errors], [["a", "b", "c"], []]);
});

test("a function that awaits a later mutation holds it up for only 10 s", async () => {
  const page = new Page();
  const outer = page.store.mutate(() => page.store.mutate(() => "inner"));
  await page.clock.advance(10_000);
  assert.equal((await outer).result.result, "inner");
});

test("a join counts an increment once if `local` also edits it by hand", async () => {
  const page = new Page();
  const list = await page.open("join", []);
  const origins = [{ type: "task", key: [["id"]], columns: [["likes", ["likes"]]] }];
  const rows = [entry({ id: 1, likes: 0 })];
  page.patch("join", 2, { t: "snapshot", type: "query:join", origins, rows });
  const like = ({ likes }) => ({ likes: likes + 1 });
  const local = (tx) => {
    tx.update("task", 1, like);
    tx.list("join").update(1, like);
  };
  page.store.mutate("m", {}, { local });
  assert.deepEqual(list.get().rows, [{ id: 1, likes: 1 }]);
});

test("an edit that matches nothing warns once, except in production", async (t) => {
  const warn = t.mock.method(console, "warn", () => {});
  const page = new Page();
  await page.open("one", [A]);
  const local = (tx) => {
    tx.update("task", 1, { title: "b" });
    tx.update("tasks", 1, { title: "b" });
    tx.update("task", 1, { titel: "b" });
    tx.delete("task", 9);
    tx.list("two").insert(2, B);
  };
  page.store.mutate("m", {}, { local });
  page.patch("one", 2, { set: [entry(B)] });
  const { env } = process;
  t.after(() => Object.assign(process, { env }));
  process.env = { ...env, NODE_ENV: "production" };
  page.store.mutate("m", {}, { local });
  assert.deepEqual(
    warn.mock.calls.map((call) => /optimistic (.*) matches/.exec(call.arguments[0])[1]),
    ["update of tasks 1", "update of task 1", "removal of task 9", "insertion of query:two 2"],
  );
});

test("server-rendered rows are stale with the cause while the connection fails", async () => {
  const page = Object.assign(new Page(), { accepts: false });
  const preloaded = { scope: "query:tasks", cursor: "h.r:1", rows: [entry({ id: 1 })] };
  const list = observe(page.store.query(preloaded));
  await page.clock.advance(1);
  page.last.cut();
  const { status, rows, error } = list.get();
  assert.deepEqual([status, rows], ["stale", [{ id: 1 }]]);
  assert.match(error.fix, /serve\.origins/);
  await page.clock.advance(1_000);
  page.last.accept();
  assert.deepEqual([list.get().status, list.get().error], ["ready", undefined]);
});

/** Calls `settled`, and returns a function that tells whether it has resolved. */
function watchSettled(store) {
  let isSettled = false;
  store.settled().then(() => {
    isSettled = true;
  });
  return () => settle().then(() => isSettled);
}

test("`settled` waits for each response, and until real rows replace the edits", async () => {
  const page = new Page();
  const list = await page.open("one", [A]);
  assert.equal(await watchSettled(page.store)(), true);
  page.store.mutate("refused").catch(() => {});
  page.store.mutate("rename", {}, edit({ title: "predicted" }));
  const isSettled = watchSettled(page.store);
  await page.respond(...REJECTED);
  assert.equal(await isSettled(), false);
  await page.respond({ cursor: "h.r:2", records: {} });
  assert.equal(await isSettled(), false);
  page.patch("one", 2, { set: [entry({ id: 1, title: "actual" })] });
  assert.deepEqual([await isSettled(), list.get().rows[0].title], [true, "actual"]);
});

test("`settled` resolves when the store is closed before its rows include a write", async () => {
  const page = new Page();
  await page.open("one", [A]);
  page.store.mutate("rename", {}, edit({ title: "predicted" }));
  await page.respond({ cursor: "h.r:2", records: {} });
  const isSettled = watchSettled(page.store);
  assert.equal(await isSettled(), false);
  page.store.close();
  assert.equal(await isSettled(), true);
});
