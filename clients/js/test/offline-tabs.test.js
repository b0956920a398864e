/** Several Chromium tabs with one offline store each: sharing, takeover and exactly-once writes. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { expect, mutate, Site, shows } from "./support/offline.js";
import { tokenOf } from "./support/tasks.js";

/** A xorshift generator. It returns an integer below its argument. */
function generator(seed) {
  let state = Math.imul(seed, 2_654_435_761);
  return (bound) => {
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    return (state >>> 0) % bound;
  };
}

describe("in Chromium", { skip }, () => {
  const site = new Site();
  before(() => site.start());
  after(() => site.stop());

  /** The first tab leads. Pings are rare, so that no tab mistakes a slow leader for a hung one. */
  async function setUp(t, count) {
    const [user, device] = await Promise.all([site.user("a"), site.device(t)]);
    await device.context.addInitScript(() => {
      const { setTimeout } = globalThis;
      globalThis.setTimeout = (run, delayMs) =>
        setTimeout(run, delayMs === 1_000 ? (globalThis.pingMs ?? 20_000) : delayMs);
    });
    const tabs = [];
    while (tabs.length < count) {
      tabs.push(await device.open({ token: user.token }));
      await shows(tabs.at(-1), "ready a0");
    }
    return { user, device, tabs, vote: (by) => ["vote", { id: user.id("a"), by }] };
  }

  test("tabs share one connection and one outbox, and outlive the leader", async (t) => {
    const { user, device, tabs, vote } = await setUp(t, 3);
    const [leader, second, third] = tabs;
    await mutate(third, vote(1));
    await expect(third, () => [outcomes, sent], [["ok"], []]);
    for (const tab of tabs) await shows(tab, "ready a1");
    assert.deepEqual(await third.evaluate(() => shown.slice(shown.indexOf("ready a0"))), [
      "ready a0",
      "ready a1",
    ]);
    assert.equal(await third.evaluate(() => store.connection().get().phase), "live");
    assert.equal(device.sockets.length, 1);
    const requests = (t) =>
      device.sockets[0].sent.filter((it) => it.t === t && it.id !== "position");
    assert.equal(requests("subscribe").length, 1);

    const brief = await device.open({ token: user.token });
    await brief.evaluate(() => void store.query("total").subscribe(() => {}));
    await expect(brief, () => store.query("total").get().status, "ready");
    await brief.close();
    await until(() => requests("unsubscribe")[0]?.scope === "query:total");

    await leader.evaluate(() => (intercept = (send) => send().then(() => new Promise(() => {}))));
    await mutate(third, vote(10), vote(100));
    await expect(second, () => [view(), queued()], ["ready a111", ["vote", "vote"]]);
    await until(async () => (await user.rows("total"))[0].votes === 11);
    await leader.close();
    await expect(third, () => outcomes, ["ok", "ok", "ok"]);
    await user.call(...vote(1000));
    for (const tab of [second, third]) await shows(tab, "ready a1111");
    assert.equal(device.sockets.length, 2);
    assert.ok(device.sockets[1].received.every(({ op }) => op !== "snapshot"));
  });

  test("channels work from every tab, also after a takeover", async (t) => {
    const { user, device, tabs, vote } = await setUp(t, 3);
    for (const tab of tabs) {
      await tab.evaluate((owner) => {
        globalThis.events = [];
        globalThis.desk = store.channel(
          "desk",
          { owner },
          { onEvent: (it) => events.push(it.data) },
        );
        desk.subscribe(() => {});
      }, user.name);
      await expect(tab, () => [desk.get().status, desk.get().total], ["live", 1]);
      await expect(tab, () => desk.get().users, [{ actor: user.name, connections: 1 }]);
    }
    await tabs[1].evaluate(() => desk.get().publish("ping", 1));
    await tabs[1].evaluate(() => desk.get().publish("ping", 2, { echo: false }));
    await tabs[0].evaluate(() => desk.get().publish("ping", 3, { echo: false }));
    const refused = () =>
      desk
        .get()
        .publish("other")
        .catch(({ name, code }) => [name, code]);
    assert.equal((await tabs[2].evaluate(refused))[0], "TidingsError");
    await expect(tabs[0], () => events, [1, 2]);
    await expect(tabs[1], () => events, [1, 3]);
    await expect(tabs[2], () => events, [1, 2, 3]);
    assert.equal(device.sockets.length, 1);

    await Promise.all([tabs[0].close(), user.call(...vote(1))]);
    for (const tab of tabs.slice(1)) {
      await expect(tab, () => [desk.get().status, desk.get().records.note?.[0].votes], ["live", 1]);
    }
  });

  const STOPS = {
    async frozen(tab) {
      // Headless Chromium treats every tab as visible, and freezes none.
      await tab.evaluate(() => document.dispatchEvent(new Event("freeze")));
      return () => tab.evaluate(() => document.dispatchEvent(new Event("resume")));
    },
    async hung(tab) {
      const session = await tab.context().newCDPSession(tab);
      await session.send("Debugger.enable");
      const paused = new Promise((resolve) => session.once("Debugger.paused", resolve));
      await session.send("Runtime.evaluate", { expression: "setTimeout(() => { debugger })" });
      await paused;
      return () => session.send("Debugger.resume");
    },
  };

  for (const [name, stop] of Object.entries(STOPS)) {
    test(`another tab replaces a ${name} leader, which then follows`, async (t) => {
      const { user, device, tabs, vote } = await setUp(t, 1);
      const [first, second] = [tabs[0], await device.open()];
      await expect(first, () => storedRows(), ["a"]);
      const resume = await stop(first);
      await second.evaluate((token) => {
        globalThis.pingMs = 50;
        start({ token });
      }, user.token);
      await mutate(second, vote(1));
      await expect(second, () => [outcomes, view()], [["ok"], "ready a1"]);
      await resume();
      await expect(first, () => isLeader(), false);
      await mutate(first, vote(10));
      await expect(first, () => [outcomes, view(), sent], [["ok"], "ready a11", []]);
    });
  }

  test("a tab with a valid token replaces a leader whose token has expired", async (t) => {
    const [user, device] = await Promise.all([site.user("a"), site.device(t)]);
    site.server.log.expect("JWTs were all rejected");
    const expired = await device.open({ token: tokenOf(user.name, { exp: 1 }) });
    await mutate(expired, ["vote", { id: user.id("a"), by: 1 }]);
    await expect(expired, () => queued(), ["vote:unauthorized"]);
    await device.open({ token: user.token });
    await expect(expired, () => [outcomes, view()], [["ok"], "ready a1"]);
  });

  test("two builds keep their own connections, and send each write once", async (t) => {
    const { user, device, tabs, vote } = await setUp(t, 1);
    await device.disconnect();
    await mutate(tabs[0], vote(1), vote(10));
    tabs.push(await device.open({ token: user.token, build: "next" }));
    await mutate(tabs[1], vote(100));
    await device.connect();
    for (const tab of tabs) {
      await expect(tab, async () => [view(), queued(), await isLeader()], ["ready a111", [], true]);
    }
    await expect(tabs[0], () => outcomes, ["ok", "ok"]);
  });

  test("a tab that is left open does not store rows after another has signed out", async (t) => {
    const { user, tabs, vote } = await setUp(t, 2);
    await expect(tabs[0], () => storedRows(), ["a"]);
    await tabs[1].evaluate(() => store.setToken(undefined));
    await expect(tabs[0], () => storedRows(), []);
    await user.call(...vote(1));
    await shows(tabs[0], "ready a1");
    // Queuing a write saves the rows.
    await mutate(tabs[0], vote(1));
    await expect(tabs[0], () => outcomes, ["ok"]);
    assert.deepEqual(await tabs[0].evaluate(() => storedRows()), []);
  });

  /** A tab whose token function reads `localStorage`. It counts its `calls`. */
  async function openSignedIn(device, token) {
    const tab = await device.open();
    await tab.evaluate((token) => {
      localStorage.token = token;
      globalThis.calls = 0;
      globalThis.getToken = async () => ++calls && localStorage.token;
      start({ token: getToken });
    }, token);
    return tab;
  }

  for (const network of ["online", "offline"]) {
    test(`other tabs follow a sign-out and the next sign-in (${network})`, async (t) => {
      const [ada, bob, device] = await Promise.all([
        site.user("a"),
        site.user("z"),
        site.device(t),
      ]);
      const tabs = [await openSignedIn(device, ada.token), await openSignedIn(device, ada.token)];
      for (const tab of tabs) {
        await shows(tab, "ready a0");
        await tab.evaluate(() => (intercept = () => new Promise(() => {})));
      }
      if (network === "offline") await device.disconnect();
      await mutate(tabs[1], ["vote", { id: ada.id("a"), by: 1 }]);
      await tabs[0].evaluate(() => {
        localStorage.removeItem("token");
        store.setToken(undefined);
      });
      await expect(tabs[1], () => [notes.get().rows, queued(), outcomes], [[], [], ["signed-out"]]);

      for (const tab of tabs) await tab.evaluate(() => (intercept = (send) => send()));
      await tabs[0].evaluate((token) => {
        localStorage.token = token;
        store.setToken(getToken);
      }, bob.token);
      await device.connect();
      await shows(tabs[1], "ready z0");
      await mutate(tabs[1], ["append", { tag: "x" }]);
      for (const tab of tabs) await shows(tab, "ready z1");
      await expect(tabs[1], () => storedRows(), ["z"]);
      assert.deepEqual(await ada.rows("total"), [{ id: "all", votes: 0 }]);
    });
  }

  test("a tab follows a page that loads as another user, and ignores one of its own", async (t) => {
    const [ada, bob, device] = await Promise.all([site.user("a"), site.user("z"), site.device(t)]);
    const tab = await openSignedIn(device, ada.token);
    await shows(tab, "ready a0");
    await shows(await openSignedIn(device, ada.token), "ready a0");
    assert.equal(await tab.evaluate(() => calls), 1);
    await openSignedIn(device, bob.token);
    await shows(tab, "ready z0");
  });

  test("a tab that follows a change of user does not announce it again", async (t) => {
    const [ada, bob, device] = await Promise.all([site.user("a"), site.user("z"), site.device(t)]);
    const tab = await openSignedIn(device, ada.token);
    await shows(tab, "ready a0");
    await tab.evaluate(() => {
      globalThis.announced = [];
      globalThis.channel = new BroadcastChannel("tidings:test");
      channel.onmessage = ({ data }) => announced.push(data);
    });
    await openSignedIn(device, bob.token);
    await shows(tab, "ready z0");
    assert.equal(await tab.evaluate(() => announced.length), 1);
  });

  test("a tab with a fixed token drops the queue when another signs out", async (t) => {
    const { user, device, tabs, vote } = await setUp(t, 2);
    await device.disconnect();
    await mutate(tabs[0], vote(1), vote(10));
    // A request that is still in flight could reach the server once it is back.
    await expect(tabs[0], () => queued(), ["vote:connection-lost", "vote"]);
    await tabs[1].evaluate(() => store.setToken(undefined));
    await expect(tabs[0], () => [outcomes, queued()], [["signed-out", "signed-out"], []]);
    await device.connect();
    await user.call(...vote(100));
    await shows(tabs[0], "ready a100");
    await tabs[0].close();
    await expect(tabs[1], async () => [await storedRows(), await stored("writes")], [[], []]);
  });

  for (let seed = 1; seed <= Number(process.env.TIDINGS_OFFLINE_RUNS ?? 1); seed++) {
    test(`each write applies once despite losses and closed tabs (seed ${seed})`, async (t) => {
      const [user, device] = await Promise.all([site.user("a"), site.device(t)]);
      const random = generator(seed);
      let opened = 0;
      const open = async () => {
        const tab = await device.open();
        const fates = Array.from({ length: 1_000 }, () => random(8));
        await tab.evaluate(startLossy, [user.token, fates]);
        return Object.assign(tab, { label: `tab${++opened}` });
      };
      const tabs = [await open(), await open(), await open()];
      const written = [];
      for (let step = 0; step < 60; step++) {
        const [index, action] = [random(3), random(12)];
        if (action === 0) await device.disconnect();
        else if (action <= 2) await device.connect();
        else if (action <= 4) {
          const leaders = await Promise.all(tabs.map((tab) => tab.evaluate(() => isLeader())));
          const victim = action === 3 && leaders.includes(true) ? leaders.indexOf(true) : index;
          await tabs[victim].close();
          tabs[victim] = await open();
        } else {
          const tags = [0, 1, 2].slice(random(3)).map((n) => `${tabs[index].label} ${step}.${n}`);
          await mutate(tabs[index], ...tags.map((tag) => ["append", { tag }]));
          written.push(...tags);
        }
      }
      await device.connect();
      for (const tab of tabs) {
        const state = () => [
          view(),
          queued(),
          queued("failed"),
          outcomes.filter((it) => it !== "ok"),
        ];
        await expect(tab, state, [`ready a${written.length}`, [], [], []]);
      }
      const applied = (await user.rows("log")).map(({ tag }) => tag);
      assert.deepEqual(applied.toSorted(), written.toSorted());
      const byTab = (tags) =>
        tags.toSorted((a, b) => a.split(" ")[0].localeCompare(b.split(" ")[0]));
      assert.deepEqual(byTab(applied), byTab(written));
      await expect(tabs[0], () => stored("writes"), []);
      assert.ok(opened > 5, "too few tabs were closed");
    });
  }
});

/** Runs in the page. It loses a quarter of the responses and an eighth of the requests. */
function startLossy([token, fates]) {
  const { setTimeout } = globalThis;
  // Retries follow quickly, but not the other timers, whose delays are multiples of 50 ms.
  globalThis.setTimeout = (run, ms) => setTimeout(run, ms < 4_000 && ms % 50 ? ms / 50 : ms);
  intercept = async (send) => {
    const fate = fates.pop();
    const response = fate === 0 ? undefined : await send();
    if (fate <= 2) throw new TypeError("lost");
    return response;
  };
  start({ token });
}
