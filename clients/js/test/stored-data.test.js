/**
 * What each release's offline store wrote opens whole. Each fixture is a dump of that client's
 * storage, with three notes of `user1`, one rejected write, and three writes made offline.
 */

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after, before, describe, test } from "node:test";
import { isDeepStrictEqual } from "node:util";

import { createOfflineStore, keyValueStorage } from "@tidings/client/persist";
import { WebSocket } from "ws";
import { systemClock } from "../dist/connection/clock.js";
import { Relay, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { expect, Site, shows, startNotes, User } from "./support/offline.js";
import { noBinary } from "./support/tidings.js";

const TITLES = ["milk", "rice", "tea"];

async function readFixture(name) {
  return JSON.parse(await readFile(new URL(`fixtures/${name}.json`, import.meta.url), "utf8"));
}

for (const release of ["6ed87b7", "448cdbb"]) {
  describe(`the IndexedDB database of ${release} in Chromium`, { skip }, () => {
    const site = new Site();
    before(() => site.start());
    after(() => site.stop());

    test("its rows are shown, and its writes are sent with their keys", async (t) => {
      const fixture = await readFixture(`offline-${release}`);
      const user = await site.user(...TITLES);
      const device = await site.device(t);
      await device.disconnect();
      const tab = await device.open();
      await tab.evaluate(async ({ now, stores }) => {
        clockAheadMs = now - Date.now();
        const database = await openDB("tidings:test", 1, {
          upgrade(created, _old, _new, tx) {
            for (const name of Object.keys(stores)) created.createObjectStore(name);
            tx.objectStore("queries").createIndex("at", "at");
          },
        });
        for (const [name, records] of Object.entries(stores)) {
          for (const { key, value } of records) await database.put(name, value, key);
        }
        database.close();
      }, fixture);

      await tab.evaluate((token) => start({ token }), user.token);
      await shows(tab, "stale milk0 oats0 tea4");
      await expect(tab, () => queued("failed"), ["vote:mutation-rejected"]);
      await device.connect();
      await expect(tab, () => [view(), queued()], ["ready milk0 oats0 tea4", []]);
      const pending = fixture.stores.writes.filter(({ value }) => !value.failed);
      const keys = await tab.evaluate(() => sent.map(({ key }) => key));
      assert.deepEqual(new Set(keys), new Set(pending.map(({ key }) => key)));
    });
  });
}

describe("the key-value store of 448cdbb", { skip: noBinary }, () => {
  let server;
  before(async () => {
    server = await startNotes();
  });
  after(() => server?.stop());

  test("its rows are shown, and its writes are sent with their keys", async (t) => {
    const fixture = await readFixture("offline-key-value-448cdbb");
    const user = new User(server.url, "user1");
    for (const title of TITLES) await user.call("add", { id: user.id(title), title });
    const network = new Relay(Number(new URL(server.url).port));
    await network.mend();
    await network.cut();
    const items = new Map(Object.entries(fixture.items));
    const aheadMs = fixture.now - Date.now();
    const sent = new Set();
    const store = createOfflineStore({
      name: "test",
      url: network.url,
      token: user.token,
      WebSocket,
      clock: { ...systemClock, wall: () => Date.now() + aheadMs },
      storage: keyValueStorage({
        getItem: (key) => items.get(key),
        setItem: (key, value) => items.set(key, value),
        removeItem: (key) => items.delete(key),
        getAllKeys: () => [...items.keys()],
      }),
      fetch(url, init) {
        if (init.method === "POST") sent.add(init.headers.get("Idempotency-Key"));
        return fetch(url, init);
      },
    });
    t.after(() => {
      store.close();
      return network.cut();
    });
    const notes = store.query("notes");
    notes.subscribe(() => {});
    const view = ({ status, rows }) => [status, ...rows.map((row) => row.title + row.votes)];
    const isShown = (status) =>
      isDeepStrictEqual(view(notes.get()), [status, "milk0", "oats0", "tea4"]);

    await until(() => isShown("stale"));
    assert.equal(store.queue().get().failed[0].error.code, "mutation-rejected");
    await network.mend();
    await until(() => isShown("ready") && store.queue().get().pending.length === 0);
    const writes = Object.values(fixture.items).filter((value) => value.includes('"queuedAt"'));
    const pending = writes.map((value) => JSON.parse(value)).filter((write) => !write.failed);
    assert.deepEqual(sent, new Set(pending.map((write) => write.id)));
  });
});
