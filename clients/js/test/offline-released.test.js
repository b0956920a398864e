/**
 * The IndexedDB database of release `6ed87b7` opens whole. The fixture is a dump of what that
 * client stored in Chromium: three notes, one rejected write, and three writes made offline.
 */

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after, before, describe, test } from "node:test";

import { skip } from "./support/browser.js";
import { expect, Site, shows } from "./support/offline.js";

const FIXTURE = new URL("fixtures/offline-6ed87b7.json", import.meta.url);

describe("in Chromium", { skip }, () => {
  const site = new Site();
  before(() => site.start());
  after(() => site.stop());

  test("the release's rows are shown, and its writes are sent with their keys", async (t) => {
    const fixture = JSON.parse(await readFile(FIXTURE, "utf8"));
    const user = await site.user("milk", "rice", "tea");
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
