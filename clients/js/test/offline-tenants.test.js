/** An offline store in Chromium learns `auth.tenant_claim` from a real server. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { skip } from "./support/browser.js";
import { expect, mutate, reload, Site, shows } from "./support/offline.js";
import { tokenOf } from "./support/tasks.js";

process.env.TIDINGS_AUTH_TENANT_CLAIM = "org";

describe("in Chromium", { skip }, () => {
  const site = new Site();
  before(() => site.start());
  after(() => site.stop());

  test("a switch without a token hides the previous tenant, also after a reload", async (t) => {
    const [user, device] = await Promise.all([site.user("a"), site.device(t)]);
    const acme = { token: tokenOf(user.name, { org: "acme" }) };
    const vote = ["vote", { id: user.id("a"), by: 1 }];
    const tab = await device.open(acme);
    const reloadWithoutToken = async () => {
      await tab.reload();
      await tab.evaluate(() => start({ token: () => Promise.reject(new TypeError("offline")) }));
    };
    const state = () => [view(), notes.get().error?.code, outcomes.at(-1)];
    await expect(tab, () => storedRows(), ["a"]);
    await device.disconnect();
    await mutate(tab, vote);
    await tab.evaluate(() => store.setToken(() => Promise.reject(new TypeError("offline"))));
    await expect(tab, state, ["pending", "not-stored", "pending"]);
    await expect(tab, async () => (await stored("meta")).includes(true), true);

    await reloadWithoutToken();
    assert.equal(await mutate(tab, vote), 1);
    await expect(tab, state, ["pending", "not-stored", "token-renewal-failed"]);
    await tab.evaluate((token) => store.setToken(token), acme.token);
    await shows(tab, "stale a1");
    await reloadWithoutToken();
    await shows(tab, "stale a1");
  });

  for (const transport of ["socket", "sse"]) {
    test(`${transport}: a follower's write stays with its tenant across reloads`, async (t) => {
      const [user, device] = await Promise.all([site.user("a"), site.device(t)]);
      const of = (org) => ({ transport, token: tokenOf(user.name, { org }) });
      const [acme, globex] = [of("acme"), of("globex")];
      const leader = await device.open(acme);
      await shows(leader, "ready a0");
      const tab = await device.open(acme);
      await shows(tab, "ready a0");
      await expect(tab, () => storedRows(), ["a"]);
      await device.disconnect();
      await mutate(tab, ["vote", { id: user.id("a"), by: 1 }]);
      await leader.close();
      await reload(tab, acme);
      await shows(tab, "stale a1");

      await reload(tab, globex);
      await expect(tab, () => storedRows(), []);
      await device.connect();
      await shows(tab, "ready a0");
      assert.deepEqual(await tab.evaluate(() => [sent, queued()]), [[], []]);

      await tab.evaluate((token) => store.setToken(token), acme.token);
      await shows(tab, "ready a1");
      await expect(tab, () => sent.map(({ token }) => token), [`Bearer ${acme.token}`]);
    });
  }
});
