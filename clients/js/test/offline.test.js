/** The offline store in one Chromium tab: stored rows, the outbox, users and storage failures. */

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after, before, describe, test } from "node:test";

import { createOfflineStore } from "@tidings/client/persist";
import { Outbox, PENDING_MAX } from "../dist/store/persist/outbox.js";
import { Records } from "../dist/store/records.js";
import { setVisible, skip } from "./support/browser.js";
import { FakeClock, settle, until } from "./support/clock.js";
import { expect, mutate, reload, Site, shows } from "./support/offline.js";
import { tokenOf } from "./support/tasks.js";

const DAY_MS = 86_400_000;

test("server rendering is pending and opens nothing", async (t) => {
  const [clock, open] = [new FakeClock(), t.mock.fn()];
  const store = createOfflineStore({ clock, fetch: open, WebSocket: open, token: open });
  assert.equal(store.query("notes").get().status, "pending");
  assert.deepEqual(store.queue().get().pending, []);
  await settle();
  assert.deepEqual([clock.pending, open.mock.callCount()], [0, 0]);
});

test("the outbox remembers a bounded number of removed writes", async () => {
  const link = { storage: { readWrites() {} } };
  const outbox = new Outbox({ records: new Records(), commit() {} }, link);
  await outbox.open({ user: "ada", flush() {} });
  for (let n = 0; n <= PENDING_MAX; n++) outbox.handleMessage({ t: "remove", id: `${n}` });
  for (const id of ["0", "1", `${PENDING_MAX}`]) {
    outbox.handleMessage({ t: "write", write: { id, user: "ada", body: "{}", edits: [] } });
  }
  assert.deepEqual(
    outbox.state.pending.map(({ id }) => id),
    ["0"],
  );
});

test("an action that reaches the server's timeout fails, and is not run again", async (t) => {
  const clock = new FakeClock();
  const fetch = t.mock.fn(
    (_url, { signal }) =>
      new Promise((resolve, reject) => {
        const error = { code: "mutation-failed" };
        signal.addEventListener("abort", reject);
        clock.schedule(30_100, () => resolve(Response.json({ error }, { status: 500 })));
      }),
  );
  const store = createOfflineStore({ url: "http://127.0.0.1", clock, fetch, onError() {} });
  t.after(() => store.close());
  store.mutate("charge").catch(() => {});
  await until(() => fetch.mock.callCount() === 1);
  await clock.advance(30_100);
  const codes = (list) =>
    store
      .queue()
      .get()
      [list].flatMap(({ error }) => error?.code ?? []);
  await until(() => [...codes("pending"), ...codes("failed")].length > 0);
  assert.deepEqual([codes("failed"), fetch.mock.callCount()], [["mutation-failed"], 1]);
});

describe("in Chromium", { skip }, () => {
  const site = new Site();
  before(() => site.start());
  after(() => site.stop());

  /** A user with the notes `a` and `c`, and a tab that has stored them. */
  async function setUp(t) {
    const [user, device] = await Promise.all([site.user("a", "c"), site.device(t)]);
    const options = { token: user.token };
    const tab = await device.open(options);
    await shows(tab, "ready a0 c0");
    await expect(tab, () => storedRows(), ["a", "c"]);
    const vote = (by) => ["vote", { id: user.id("a"), by }];
    return { user, device, options, tab, vote };
  }

  test("a reload shows stored rows as stale, and fetches only what changed", async (t) => {
    const { user, device, options, tab } = await setUp(t);
    // This row is stored in one record with `c`.
    await user.call("add", { id: user.id("b-c"), title: "d" });
    await user.call("rename", { id: user.id("a"), title: "e" });
    await user.call("remove", { id: user.id("c") });
    await expect(tab, () => storedRows(), ["d", "e"]);
    await device.disconnect();
    await user.call("add", { id: user.id("f"), title: "b" });
    await reload(tab, options);
    await shows(tab, "stale d0 e0");
    await device.connect();
    await shows(tab, "ready b0 d0 e0");
    assert.equal(await tab.evaluate(() => shown.find((it) => it !== "pending")), "stale d0 e0");
    const frames = device.sockets.at(-1).received.filter(({ op }) => op);
    assert.deepEqual(
      frames.map(({ op, set }) => [op, set?.length]),
      [["patch", 1]],
    );
  });

  test("a cursor that cannot resume is replaced by a snapshot, whole", async (t) => {
    const { options, tab } = await setUp(t);
    await tab.reload();
    await tab.evaluate(async () => {
      const database = await openDB("tidings:test");
      const [key] = await database.getAllKeys("queries");
      const query = await database.get("queries", key);
      await database.put("queries", { ...query, cursor: "other.query:7" }, key);
      const [id] = query.ids;
      const row = { title: "old", votes: 1, dropped: 1 };
      await database.put("rows", [[id, row]], [...key, id.slice(-4, -2)]);
    });
    await tab.evaluate((options) => start(options), options);
    await shows(tab, "ready a0 c0");
    assert.ok((await tab.evaluate(() => shown)).includes("stale old1 c0"));
    assert.equal(await tab.evaluate(() => "dropped" in notes.get().rows[0]), false);
    await expect(tab, () => storedRows(), ["a", "c"]);
  });

  test("only results that the server allows are stored, and hiding saves them", async (t) => {
    const { user, options, tab } = await setUp(t);
    const scopes = async () => {
      const database = await openDB("tidings:test");
      return (await database.getAllKeys("queries")).map(([, scope]) => scope);
    };
    await user.call("append", { tag: "private" });
    await reload(tab, { token: tokenOf(user.name, { role: "editor" }) });
    await tab.evaluate(() => {
      isBlocked = (delayMs) => delayMs === 250;
      globalThis.others = ["log", "total", "restricted"].map((name) => store.query(name));
      for (const query of others) query.subscribe(() => {});
    });
    await expect(tab, () => others.map((query) => query.get().rows.length), [1, 1, 2]);
    await setVisible(tab, false);
    await expect(tab, scopes, ["query:notes", "query:restricted", "query:total"]);

    await reload(tab, options);
    await tab.evaluate(() => void store.query("restricted").subscribe(() => {}));
    await expect(tab, () => store.query("restricted").get().error?.code, "not-permitted");
    await expect(tab, scopes, ["query:notes", "query:total"]);
  });

  test("offline writes are shown from the first render, and are sent in order", async (t) => {
    const { user, device, options, tab, vote } = await setUp(t);
    await tab.evaluate(() => void store.query("total").subscribe(() => {}));
    await expect(tab, () => store.query("total").get().status, "ready");
    await device.disconnect();
    const b = user.id("b");
    const calls = [["add", { id: b, title: "b" }], ["rename", { id: b, title: "bb" }], vote(1)];
    assert.equal(await mutate(tab, ...calls, vote(1), ["remove", { id: user.id("c") }]), 5);
    await shows(tab, "stale a2 bb0");
    await expect(tab, async () => (await stored("queries")).length, 2);
    assert.deepEqual(await tab.evaluate(() => storedRows()), ["a", "c"]);

    await reload(tab, options);
    await shows(tab, "stale a2 bb0");
    assert.deepEqual(await tab.evaluate(() => shown.filter((it) => it !== "pending")), [
      "stale a2 bb0",
    ]);
    await tab.evaluate(() => void store.query("total").subscribe(() => {}));
    await expect(tab, () => store.query("total").get().rows, [{ id: "all", votes: 2 }]);
    await mutate(tab, vote(1));
    const names = ["add:connection-lost", "rename", "vote", "vote", "remove", "vote"];
    await expect(tab, () => queued(), names);

    await device.connect();
    await expect(tab, () => [outcomes, queued(), view()], [["ok"], [], "ready a3 bb0"]);
    await expect(tab, () => stored("writes"), []);
    const rows = (await user.rows("notes")).map(({ title, votes }) => title + votes);
    assert.deepEqual(rows, ["a3", "bb0"]);
    const shown = await tab.evaluate(() => shown.slice(shown.indexOf("stale a3 bb0")));
    assert.deepEqual(new Set(shown.map((it) => it.slice(6))), new Set(["a3 bb0"]));
  });

  test("a write that commits while the socket is silent is shown after a reload", async (t) => {
    const { device, options, tab, vote } = await setUp(t);
    await tab.reload();
    await tab.evaluate((options) => {
      class SilentSocket extends WebSocket {
        set onmessage(_listener) {}
      }
      start({ ...options, WebSocket: SilentSocket });
    }, options);
    await shows(tab, "stale a0 c0");
    await mutate(tab, vote(7));
    await expect(tab, async () => (await stored("writes")).map((it) => !!it.committed), [true]);
    await device.disconnect();
    await reload(tab, options);
    await expect(tab, () => [shown.at(-1), queued()], ["stale a7 c0", []]);
    await device.connect();
    await expect(tab, async () => [view(), await stored("writes"), sent], ["ready a7 c0", [], []]);
  });

  test("a refused write is rolled back, and can be retried or discarded", async (t) => {
    const { device, options, tab, vote } = await setUp(t);
    await device.disconnect();
    await mutate(tab, vote(-2), vote(-100), vote(5), vote(1000));
    await tab.evaluate(() => store.queue().get().discard(store.queue().get().pending[3].id));
    await shows(tab, "stale a-97 c0");
    await device.connect();
    const rejected = "mutation-rejected";
    await expect(tab, () => outcomes, [rejected, rejected, "ok", "discarded"]);
    await shows(tab, "ready a5 c0");

    await reload(tab, options);
    await expect(tab, () => queued("failed"), [`vote:${rejected}`, `vote:${rejected}`]);
    await tab.evaluate(() => {
      const { failed, retry, discard } = store.queue().get();
      retry(failed.find(({ params }) => params.by === -2).id);
      discard(failed.find(({ params }) => params.by === -100).id);
    });
    await expect(tab, () => [view(), queued(), queued("failed")], ["ready a3 c0", [], []]);
    await expect(tab, () => stored("writes"), []);
  });

  test("responses that are not a verdict pause the queue until it is resumed", async (t) => {
    const { tab, vote } = await setUp(t);
    await tab.evaluate(async () => {
      await navigator.serviceWorker.register("worker.js");
      globalThis.worker = (await navigator.serviceWorker.ready).active;
      // Without retry timers, only an event can resume the queue.
      isBlocked = (delayMs) => delayMs > 100 && delayMs <= 4_000;
      const failures = [
        (send) => send().then(() => Promise.reject(new TypeError("the response was lost"))),
        () => Response.json({ error: { code: "busy", retry: true } }, { status: 503 }),
        () => new Response("<h1>Sign in to the Wi-Fi</h1>"),
        () => new Response("blocked", { status: 403 }),
      ];
      intercept = async (send) => (failures.shift() ?? (() => send()))(send);
    });
    await mutate(tab, vote(1), vote(10));
    for (const [code, resume] of [
      ["connection-lost", () => dispatchEvent(new Event("online"))],
      ["busy", () => worker.postMessage("tidings:resume")],
      ["connection-lost", () => store.connection().get().reconnect()],
      ["refused", () => store.queue().get().retry()],
    ]) {
      await expect(tab, () => queued(), [`vote:${code}`, "vote"]);
      await tab.evaluate(resume);
    }
    await expect(tab, () => [outcomes, view()], [["ok", "ok"], "ready a11 c0"]);
    const sent = await tab.evaluate(() => sent);
    assert.deepEqual(
      sent.map(({ key }) => key === sent[0].key),
      [true, true, true, true, true, false],
    );
  });

  test("the server's retry delay is not cut short", async (t) => {
    const { tab, vote } = await setUp(t);
    await tab.evaluate(() => {
      const headers = { "Retry-After": "300" };
      intercept = async () => new Response("", { status: 429, headers });
      isBlocked = (delayMs) => {
        globalThis.isPaused ||= delayMs >= 300_000;
      };
    });
    await mutate(tab, vote(1));
    await expect(tab, () => globalThis.isPaused, true);
    await tab.evaluate(() => dispatchEvent(new Event("online")));
    await mutate(tab, vote(1));
    await mutate(tab, vote(1));
    assert.equal(await tab.evaluate(() => sent.length), 1);
  });

  test("a write older than its idempotency key fails, and is never sent again", async (t) => {
    const { device, options, tab, vote } = await setUp(t);
    await device.disconnect();
    await mutate(tab, vote(1), vote(10));
    await expect(tab, () => queued(), ["vote:connection-lost", "vote"]);
    await tab.reload();
    await device.connect();
    await tab.evaluate((aheadMs) => {
      clockAheadMs = aheadMs;
      // The server's clock moves too. A page on another origin must be able to read it.
      const { fetch } = globalThis;
      globalThis.fetch = async (url, init) => {
        // The real server has not moved, and would refuse that time.
        init.headers.delete("Tidings-First-Sent");
        const response = await fetch(url, init);
        const serverMs = Date.parse(response.headers.get("Date")) + aheadMs;
        return new Response(response.body, { headers: { Date: new Date(serverMs).toISOString() } });
      };
    }, 7 * DAY_MS);
    await tab.evaluate((options) => start(options), options);
    await expect(tab, () => queued("failed"), ["vote:write-expired", "vote:write-expired"]);
    await shows(tab, "ready a0 c0");
    await tab.evaluate(() => {
      const { failed, retry } = store.queue().get();
      for (const { id } of failed) retry(id);
    });
    // Only the second was never attempted.
    await expect(tab, () => [view(), queued("failed")], ["ready a10 c0", ["vote:write-expired"]]);
    assert.deepEqual(await tab.evaluate(() => sent.map(({ by }) => by)), [10]);
  });

  test("another user gets none of the previous one's rows or writes", async (t) => {
    const { user, tab, vote } = await setUp(t);
    const other = await site.user("z");
    await tab.evaluate(() => (intercept = () => new Promise(() => {})));
    assert.equal(await mutate(tab, vote(1), vote(1)), 2);
    await expect(tab, () => sent.length, 1);
    await tab.evaluate(
      ([call, token]) => {
        mutate(...call);
        intercept = (send) => send();
        store.setToken(token);
        shown.length = 0;
      },
      [vote(1), other.token],
    );
    await mutate(tab, ["vote", { id: other.id("z"), by: 1 }]);
    await expect(tab, () => outcomes, ["signed-out", "signed-out", "signed-out", "ok"]);
    await expect(tab, async () => [await storedRows(), queued()], [["z"], []]);
    await expect(tab, async () => (await stored("writes")).length, 3);
    assert.doesNotMatch(await tab.evaluate(() => shown.join()), / [ac]\d/);
    assert.deepEqual(await tab.evaluate(() => sent.map(({ token }) => token.slice(7))), [
      user.token,
      other.token,
    ]);

    await tab.evaluate(() => (intercept = () => new Promise(() => {})));
    await mutate(tab, vote(1));
    await tab.evaluate(() => store.setToken(undefined));
    await expect(tab, async () => [await storedRows(), await stored("writes")], [[], []]);
    assert.equal(await tab.evaluate(() => outcomes.at(-1)), "signed-out");
  });

  for (const body of ["<html>\n<h1>502 Bad Gateway</h1>\n</html>", "Unauthorized", ""]) {
    test(`writes outlast a token route that returns ${JSON.stringify(body)}`, async (t) => {
      const { device, options, tab, vote } = await setUp(t);
      await device.disconnect();
      await mutate(tab, vote(1), vote(10), vote(100));
      await tab.reload();
      await device.connect();
      await tab.evaluate((body) => start({ token: async () => body }), body);
      assert.equal(await mutate(tab), 3);
      await reload(tab, options);
      await expect(tab, () => [view(), queued()], ["ready a111 c0", []]);
    });
  }

  test("a token that the server rejects fails no write of the previous user", async (t) => {
    const { user, device, tab, vote } = await setUp(t);
    await device.disconnect();
    await mutate(tab, vote(1));
    await tab.evaluate((call) => {
      mutate(...call);
      store.setToken("Unauthorized");
    }, vote(10));
    await device.connect();
    await expect(tab, () => [store.connection().get().phase, queued()], ["failed", []]);
    await tab.evaluate((token) => store.setToken(token), user.token);
    await expect(tab, () => [view(), outcomes], ["ready a11 c0", ["ok", "ok"]]);
  });

  test("writes stay hidden from another user until theirs returns, for 30 days", async (t) => {
    const { device, options, tab, vote } = await setUp(t);
    const other = { token: (await site.user("z")).token };
    const queueAndLeave = async () => {
      await device.disconnect();
      await mutate(tab, vote(1));
      await tab.reload();
      await device.connect();
    };
    await queueAndLeave();
    await reload(tab, other);
    await expect(tab, () => [view(), queued(), sent], ["ready z0", [], []]);
    await reload(tab, options);
    await expect(tab, () => [view(), queued()], ["ready a1 c0", []]);

    await queueAndLeave();
    await tab.evaluate((aheadMs) => (clockAheadMs = aheadMs), 31 * DAY_MS);
    await tab.evaluate((options) => start(options), other);
    await expect(tab, () => stored("writes"), []);
  });

  test("a write that is made just before a sign-out is not stored", async (t) => {
    const { tab, vote } = await setUp(t);
    const count = await tab.evaluate((call) => {
      mutate(...call);
      store.setToken(undefined);
      return store.countPendingWrites();
    }, vote(1));
    assert.deepEqual([count, await tab.evaluate(() => outcomes)], [0, ["signed-out"]]);
  });

  test("a token function that returns another user never sends the queue as them", async (t) => {
    const { user, device, tab, vote } = await setUp(t);
    const other = await site.user("z");
    await device.disconnect();
    await mutate(tab, vote(1));
    await tab.reload();
    await tab.evaluate(() => {
      start({ token: () => globalThis.token ?? Promise.reject(new TypeError("offline")) });
    });
    await shows(tab, "stale a1 c0");
    await tab.evaluate((value) => (globalThis.token = value), other.token);
    await device.connect();
    await expect(tab, () => [view(), queued(), sent], ["ready z0", [], []]);
    assert.deepEqual(await user.rows("total"), [{ id: "all", votes: 0 }]);
  });

  test("an expired token or session only pauses the queue", async (t) => {
    const { user, tab, vote } = await setUp(t);
    site.server.log.expect("JWTs were all rejected");
    await reload(tab, { token: tokenOf(user.name, { exp: 1 }) });
    await expect(tab, () => store.connection().get().error?.code, "signed-out");
    await mutate(tab, vote(1));
    await expect(tab, () => [view(), queued()], ["stale a1 c0", ["vote:unauthorized"]]);
    await tab.evaluate((token) => store.setToken(token), user.token);
    await expect(tab, () => [view(), outcomes], ["ready a1 c0", ["ok"]]);

    await tab.evaluate(() => (intercept = () => new Promise(() => {})));
    await mutate(tab, vote(10));
    await tab.reload();
    await tab.evaluate(() => start({ token: () => null }));
    assert.equal(await tab.evaluate(() => store.countPendingWrites()), 1);
    await expect(tab, async () => [await storedRows(), queued(), sent], [[], [], []]);
    await tab.evaluate(
      (tokens) => store.setToken(() => (tokens.length > 1 ? tokens.shift() : tokens[0])),
      [tokenOf(user.name, { exp: 1 }), user.token],
    );
    await expect(tab, () => [view(), queued()], ["ready a11 c0", []]);
  });

  test("no token is stored, and `userOf` keeps the queue when an opaque one changes", async (t) => {
    const device = await site.device(t);
    await device.disconnect();
    const tab = await device.open();
    await tab.evaluate(() => start({ token: "an-opaque-secret", userOf: (token) => token }));
    await mutate(tab, ["append", { tag: "x" }]);
    const dump = async () => JSON.stringify([await stored("meta"), await stored("writes")]);
    assert.doesNotMatch(await tab.evaluate(dump), /secret/);
    for (const [token, pending] of [
      ["first", 1],
      ["second", 2],
    ]) {
      await tab.reload();
      await tab.evaluate((token) => start({ token, userOf: () => "ada" }), token);
      // The count includes the hidden write of the first user.
      assert.equal(await mutate(tab, ["append", { tag: token }]), pending + 1);
      assert.equal(await tab.evaluate(() => queued().length), pending);
    }
  });

  /** Ada's tab, signed in by a cookie, whose writes get a 401. */
  async function setUpCookie(t) {
    const [ada, bob, device] = await Promise.all([site.user("a"), site.user("z"), site.device(t)]);
    const tab = await device.open();
    // Set from outside the page, a cookie can change between two statements, which no check covers.
    const setCookie = (cookie) =>
      tab.evaluate((text) => Reflect.set(document, "cookie", text), cookie);
    const signIn = (user) => setCookie(`session=${user.token}; path=/`);
    const expire = () => setCookie("session=; path=/; max-age=0");
    await signIn(ada);
    await tab.evaluate(() => {
      isBlocked = (delayMs) => delayMs > 250 && delayMs <= 4_000;
      intercept = async () => new Response("", { status: 401 });
      globalThis.senders = [];
      const userOf = () => document.cookie;
      start({ userOf, fetch: () => senders.push(userOf()) && intercept() });
    });
    await shows(tab, "ready a0");
    return { ada, bob, tab, signIn, expire };
  }

  test("a write is never sent with another user's cookie", async (t) => {
    const { ada, bob, tab, signIn, expire } = await setUpCookie(t);
    await mutate(tab, ["append", { tag: "x" }]);
    // The 401 causes one new connection, and that one more attempt.
    await expect(tab, () => [senders.length > 1, view()], [true, "ready a0"]);
    await expire();
    await tab.evaluate(() => store.queue().get().retry());
    await expect(tab, async () => [queued(), await storedRows()], [[], []]);
    assert.equal(await tab.evaluate(() => store.countPendingWrites()), 1, "expiry keeps the write");

    await signIn(ada);
    await tab.evaluate(() => store.connection().get().reconnect());
    await expect(tab, () => [view(), queued()], ["ready a0", ["append:unauthorized"]]);
    await signIn(bob);
    await tab.evaluate(() => dispatchEvent(new Event("online")));
    await expect(tab, () => [view(), outcomes], ["ready z0", ["signed-out"]]);
    assert.deepEqual(await tab.evaluate(() => [...new Set(senders)]), [`session=${ada.token}`]);
  });

  test("a write is not sent if the cookie changes while its user is checked", async (t) => {
    const { ada, bob, tab } = await setUpCookie(t);
    await mutate(tab, ["append", { tag: "x" }]);
    await expect(tab, () => [senders.length > 1, view()], [true, "ready a0"]);
    await tab.evaluate((token) => {
      const digest = crypto.subtle.digest.bind(crypto.subtle);
      crypto.subtle.digest = (...args) => {
        // biome-ignore lint/suspicious/noDocumentCookie: the change must be synchronous
        document.cookie = `session=${token}; path=/`;
        return digest(...args);
      };
      store.queue().get().retry();
    }, bob.token);
    await expect(tab, () => view(), "ready z0");
    assert.deepEqual(await tab.evaluate(() => [...new Set(senders)]), [`session=${ada.token}`]);
  });

  test("a connection with another user's cookie stores rows under that user", async (t) => {
    const { bob, tab, signIn } = await setUpCookie(t);
    await expect(tab, () => storedRows(), ["a"]);
    const [ada] = await tab.evaluate(() => stored("meta"));
    await signIn(bob);
    await tab.evaluate(() => store.connection().get().reconnect());
    await expect(tab, async () => [view(), await storedRows()], ["ready z0", ["z"]]);
    assert.notEqual((await tab.evaluate(() => stored("meta")))[0], ada);
  });

  test("a mutation that fails on the server is not repeated", async (t) => {
    const { tab, vote } = await setUp(t);
    site.server.log.expect('the mutation failed name="overflow"');
    await mutate(tab, ["overflow", {}], vote(1));
    await expect(tab, () => [outcomes, sent.length], [["mutation-failed", "ok"], 2]);
    assert.deepEqual(await tab.evaluate(() => queued("failed")), ["overflow:mutation-failed"]);
  });

  /** A tab whose token function returns a new token each time, and whose next writes get `statuses`. */
  async function setUpRenewal(t, statuses, claims) {
    const [user, device] = await Promise.all([site.user("a"), site.device(t)]);
    const tab = await device.open();
    const tokens = Array.from({ length: 9 }, (_, jti) => tokenOf(user.name, { jti, ...claims }));
    await tab.evaluate(
      ([tokens, statuses]) => {
        const { setTimeout } = globalThis;
        globalThis.setTimeout = (run, delayMs) => {
          if (delayMs > 60_000) globalThis.renewNow = run;
          return setTimeout(run, delayMs);
        };
        const error = { code: "mutation-rejected" };
        intercept = async (send) => {
          const status = statuses.shift();
          return status ? Response.json(status === 409 ? { error } : {}, { status }) : send();
        };
        globalThis.renewals = -1;
        start({ token: () => tokens[++renewals] });
      },
      [tokens, statuses],
    );
    await shows(tab, "ready a0");
    return { device, tab, vote: ["vote", { id: user.id("a"), by: 1 }] };
  }

  test("a token that is renewed on a live socket resumes the queue", async (t) => {
    const iat = Math.floor(Date.now() / 1_000);
    const { device, tab, vote } = await setUpRenewal(t, [401, 401], { iat, exp: iat + 3_600 });
    await mutate(tab, vote);
    await expect(tab, () => [sent.length, renewals], [2, 1]);
    await tab.evaluate(() => renewNow());
    await expect(tab, () => outcomes, ["ok"]);
    assert.equal(device.sockets.length, 1);
  });

  test("a later 401 renews the token again, even if no write has succeeded", async (t) => {
    const { tab, vote } = await setUpRenewal(t, [401, 409, 401, 401, 401]);
    await mutate(tab, vote, vote);
    await expect(tab, () => [sent.length, renewals], [4, 2]);
    await tab.evaluate(async () => {
      await store.countPendingWrites();
      skippedMs = 10_000;
      store.queue().get().retry();
    });
    await expect(tab, () => [outcomes, renewals], [["mutation-rejected", "ok"], 3]);
  });

  test("the token function is called again while a write waits after a 401", async (t) => {
    const [user, device] = await Promise.all([site.user("a"), site.device(t)]);
    const tab = await device.open();
    await tab.evaluate(
      (expired) => {
        // The test ends the wait for the next renewal. The storage's timeout is 5 s.
        globalThis.waits = [];
        const { setTimeout } = globalThis;
        globalThis.setTimeout = (run, delayMs) => {
          if (delayMs <= 5_000 || delayMs >= 10_000) return setTimeout(run, delayMs);
          waits.push(run);
        };
        // While this clock stands still, the wait has a known length.
        let now = 0;
        performance.now = () => now;
        intercept = (send) => send().finally(() => (now += 1));
        globalThis.token = expired;
        start({ token: async () => token });
      },
      tokenOf(user.name, { exp: 1 }),
    );
    await mutate(tab, ["vote", { id: user.id("a"), by: 1 }]);
    const state = () => [queued(), store.connection().get().phase, waits.length > 0];
    await expect(tab, state, [["vote:unauthorized"], "failed", true]);
    await tab.evaluate((valid) => {
      token = valid;
      skippedMs = 10_000;
      for (const run of waits.splice(0)) run();
    }, user.token);
    await expect(tab, () => [view(), outcomes], ["ready a1", ["ok"]]);
  });

  for (const transport of ["socket", "sse"]) {
    test(`rows that a user's new claims do not allow are replaced (${transport})`, async (t) => {
      const [user, device] = await Promise.all([site.user("a", "b", "c"), site.device(t)]);
      const tab = await device.open();
      const state = async () => [
        titled.get().status,
        titled.get().rows.map(({ title }) => title),
        await storedRows(),
      ];
      for (const title of ["a", "b"]) {
        await reload(tab, { transport, token: tokenOf(user.name, { title }) });
        await tab.evaluate(() => {
          globalThis.titled = store.query("titled");
          titled.subscribe(() => {});
        });
        await expect(tab, state, ["ready", [title], ["a", "b", "c", title].sort()]);
      }
      await tab.evaluate((token) => store.setToken(token), tokenOf(user.name, { title: "c" }));
      await expect(tab, state, ["ready", ["c"], ["a", "b", "c", "c"]]);
    });
  }

  const DELETIONS = {
    "a script": (tab) => tab.evaluate(() => void indexedDB.deleteDatabase("tidings:test")),
    async "the browser"(tab) {
      const session = await tab.context().newCDPSession(tab);
      const request = { origin: site.url, storageTypes: "indexeddb" };
      await session.send("Storage.clearDataForOrigin", request);
    },
  };

  for (const [name, deleteDatabase] of Object.entries(DELETIONS)) {
    test(`writes outlive a database that ${name} deletes, with one warning`, async (t) => {
      const { device, options, tab, vote } = await setUp(t);
      await device.disconnect();
      await mutate(tab, vote(1), vote(10));
      await deleteDatabase(tab);
      await expect(tab, () => errors, ["storage-unavailable"]);
      // This tab creates the database again, with the same user and no writes.
      await mutate(await device.open(options));
      await device.connect();
      await expect(tab, () => [outcomes, view()], [["ok", "ok"], "ready a11 c0"]);
      assert.deepEqual(await tab.evaluate(() => errors), ["storage-unavailable"]);
    });
  }

  test("writes outlive a database that the browser deletes during a transaction", async (t) => {
    const { device, tab, vote } = await setUp(t);
    await device.disconnect();
    await mutate(tab, vote(1), vote(10));
    await tab.evaluate(
      () =>
        new Promise((resolve) => {
          // The next read of the queue lasts until the deletion aborts it.
          const { getAll } = IDBObjectStore.prototype;
          IDBObjectStore.prototype.getAll = function () {
            IDBObjectStore.prototype.getAll = getAll;
            const keepAlive = () => (this.count().onsuccess = keepAlive);
            keepAlive();
            resolve();
            return this.getAll();
          };
          store.countPendingWrites();
        }),
    );
    await DELETIONS["the browser"](tab);
    await device.connect();
    await expect(tab, () => [outcomes, view()], [["ok", "ok"], "ready a11 c0"]);
    assert.deepEqual(await tab.evaluate(() => errors), ["storage-unavailable"]);
  });

  for (const creator of ["this tab", "another tab"]) {
    test(`writes outlive a deletion without an event, if ${creator} opens first`, async (t) => {
      const { device, options, tab, vote } = await setUp(t);
      await device.disconnect();
      await mutate(tab, vote(1), vote(10));
      await expect(tab, () => queued(), ["vote:connection-lost", "vote"]);
      await tab.evaluate(async () => {
        // A closed connection gets no event. The tab cannot open another until `allowOpen`.
        const { transaction } = IDBDatabase.prototype;
        IDBDatabase.prototype.transaction = function (...args) {
          this.close();
          return transaction.apply(this, args);
        };
        indexedDB.open = () => {
          throw new DOMException("the connection was lost", "UnknownError");
        };
        globalThis.allowOpen = () => {
          IDBDatabase.prototype.transaction = transaction;
          delete indexedDB.open;
        };
        await store.countPendingWrites();
      });
      await DELETIONS["the browser"](tab);
      if (creator === "another tab") await mutate(await device.open(options));
      await tab.evaluate(() => allowOpen());
      await device.connect();
      await expect(tab, () => [outcomes, view()], [["ok", "ok"], "ready a11 c0"]);
      assert.deepEqual(await tab.evaluate(() => errors), ["storage-unavailable"]);
    });
  }

  const FAILURES = {
    missing: () => delete globalThis.indexedDB,
    "from a newer build": async () => (await openDB("tidings:test", 2)).close(),
    "without its stores": async () => (await openDB("tidings:test", 1)).close(),
    full() {
      IDBObjectStore.prototype.put = function () {
        this.transaction.abort();
      };
    },
    async blocked() {
      await openDB("tidings:test", 1);
      indexedDB.deleteDatabase("tidings:test");
      const { setTimeout } = globalThis;
      globalThis.setTimeout = (run, delayMs) => setTimeout(run, delayMs === 5_000 ? 50 : delayMs);
    },
  };

  for (const [name, breakStorage] of Object.entries(FAILURES)) {
    test(`storage that is ${name} sends writes from memory, with one warning`, async (t) => {
      const [user, device] = await Promise.all([site.user("a"), site.device(t)]);
      const tab = await device.open();
      await tab.evaluate(breakStorage);
      await tab.evaluate((token) => start({ token }), user.token);
      await shows(tab, "ready a0");
      await mutate(tab, ...[1, -9, 2].map((by) => ["vote", { id: user.id("a"), by }]));
      await expect(tab, () => [outcomes, view()], [["ok", "mutation-rejected", "ok"], "ready a3"]);
      assert.deepEqual(await tab.evaluate(() => errors), ["storage-unavailable"]);
    });
  }

  test("writes that could not be stored are stored once the database opens", async (t) => {
    const [user, device] = await Promise.all([site.user("a"), site.device(t)]);
    const vote = (by) => ["vote", { id: user.id("a"), by }];
    const tab = await device.open();
    const asksBeforeUnload = () =>
      tab.evaluate(() => !dispatchEvent(new Event("beforeunload", { cancelable: true })));
    await tab.evaluate((token) => {
      intercept = () => new Promise(() => {});
      indexedDB.open = () => {
        throw new DOMException("the connection was lost", "UnknownError");
      };
      start({ token });
    }, user.token);
    await mutate(tab, vote(1), vote(10));
    assert.ok(await asksBeforeUnload());
    await tab.evaluate(() => delete indexedDB.open);
    await mutate(tab, vote(100));
    await expect(tab, async () => (await stored("writes")).length, 3);
    await until(async () => !(await asksBeforeUnload()));
    await reload(tab, { token: user.token });
    await expect(tab, () => [view(), queued()], ["ready a111", []]);
  });

  /** Each leaves storage unusable until the tab calls `recover`. */
  const OUTAGES = {
    fails() {
      indexedDB.open = () => {
        throw new DOMException("the connection was lost", "UnknownError");
      };
      globalThis.recover = () => delete indexedDB.open;
    },
    async hangs() {
      const blocker = await openDB("tidings:test", 1);
      indexedDB.deleteDatabase("tidings:test");
      const { setTimeout } = globalThis;
      globalThis.setTimeout = (run, delayMs) => setTimeout(run, delayMs === 5_000 ? 0 : delayMs);
      globalThis.recover = () => {
        globalThis.setTimeout = setTimeout;
        blocker.close();
      };
    },
  };

  for (const [name, breakStorage] of Object.entries(OUTAGES)) {
    test(`rows are stored late if opening the database ${name} at first`, async (t) => {
      const [user, device] = await Promise.all([site.user("a"), site.device(t)]);
      const tab = await device.open();
      await tab.evaluate(breakStorage);
      await tab.evaluate((token) => start({ token }), user.token);
      await shows(tab, "ready a0");
      await device.disconnect();
      // Hiding the tab attempts the save, and counting the writes waits for storage.
      await setVisible(tab, false);
      await mutate(tab);
      await tab.evaluate(() => recover());
      await mutate(tab);
      await expect(tab, () => storedRows(), ["a"]);
      await reload(tab, { token: user.token });
      await shows(tab, "stale a0");
    });
  }

  test("rows that Clear-Site-Data deletes are stored again only when the user writes", async (t) => {
    const { user, device, options, tab, vote } = await setUp(t);
    await (await device.open()).goto(`${site.url}/sign-out`);
    await expect(tab, () => errors, ["storage-unavailable"]);
    await user.call(...vote(1));
    await shows(tab, "ready a1 c0");
    await setVisible(tab, false);
    await mutate(tab);
    assert.deepEqual(await tab.evaluate(() => Promise.all(["meta", "rows"].map(stored))), [[], []]);

    await device.disconnect();
    await mutate(tab, vote(10));
    await expect(tab, () => storedRows(), ["a", "c"]);
    await reload(tab, options);
    await shows(tab, "stale a11 c0");
  });

  test("a connection that closes without an event is replaced", async (t) => {
    const { device, tab, vote } = await setUp(t);
    await device.disconnect();
    await tab.evaluate(() => {
      const { transaction } = IDBDatabase.prototype;
      IDBDatabase.prototype.transaction = function (...args) {
        IDBDatabase.prototype.transaction = transaction;
        this.close();
        return this.transaction(...args);
      };
    });
    await mutate(tab, vote(1), vote(10), vote(100));
    await expect(tab, async () => [(await stored("writes")).length, errors], [3, []]);
  });

  test("a write is stored with strict durability", async (t) => {
    const { tab, vote } = await setUp(t);
    await tab.evaluate(() => {
      globalThis.durabilities = new Set();
      const { put } = IDBObjectStore.prototype;
      IDBObjectStore.prototype.put = function (...args) {
        if (this.name === "writes") durabilities.add(this.transaction.durability);
        return put.apply(this, args);
      };
    });
    await mutate(tab, vote(1));
    assert.deepEqual(await tab.evaluate(() => [...durabilities]), ["strict"]);
  });

  test("damaged records are skipped, and a newer build can upgrade the database", async (t) => {
    const { device, options, tab, vote } = await setUp(t);
    await device.disconnect();
    await mutate(tab, vote(1));
    await tab.reload();
    await tab.evaluate(async () => {
      const database = await openDB("tidings:test");
      await database.delete("rows", (await database.getAllKeys("rows"))[0]);
      const [write] = await database.getAll("writes");
      await database.put("writes", { ...write, id: "damaged", edits: 5 }, "damaged");
      database.close();
    });
    await device.connect();
    await tab.evaluate((options) => start(options), options);
    await expect(tab, () => [view(), queued()], ["ready a1 c0", []]);
    await expect(tab, () => storedRows(), ["a", "c"]);
    assert.deepEqual(await tab.evaluate(() => errors), ["storage-unavailable"]);
    await tab.evaluate(async () => (await openDB("tidings:test", 2)).close());
    await mutate(tab, vote(1));
    await expect(tab, () => [view(), outcomes], ["ready a2 c0", ["ok"]]);
  });

  test("a database in format 1 is restored, and its old data is deleted", async (t) => {
    const fixture = new URL("fixtures/offline-format-1.json", import.meta.url);
    const device = await site.device(t);
    await device.disconnect();
    const tab = await device.open();
    await tab.evaluate(
      async ({ now, stores }) => {
        clockAheadMs = now - Date.now();
        const database = await openDB("tidings:test", 1, {
          upgrade(database, _old, _new, tx) {
            for (const name of Object.keys(stores)) database.createObjectStore(name);
            tx.objectStore("queries").createIndex("at", "at");
          },
        });
        for (const [name, records] of Object.entries(stores)) {
          for (const { key, value } of records) await database.put(name, value, key);
        }
      },
      JSON.parse(await readFile(fixture, "utf8")),
    );
    await tab.evaluate((token) => start({ token }), tokenOf("ada"));
    await shows(tab, "stale milk0 oats0 tea4");
    await expect(tab, () => queued(), ["vote:connection-lost", "add", "remove"]);
    assert.deepEqual(await tab.evaluate(() => queued("failed")), ["vote:mutation-rejected"]);
    assert.deepEqual(await tab.evaluate(() => storedRows()), ["milk", "rice", "tea"]);
    await device.connect();
    await expect(tab, () => [view(), queued()], ["ready oats0", []]);
    assert.equal(await tab.evaluate(() => sent[0].key), "11-12-13-14");
  });
});
