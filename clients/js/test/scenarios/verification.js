/** What every front end does when it is verified. The form is that of `table.js`. */

import assert from "node:assert/strict";

import { setVisible } from "../support/browser.js";
import { LIVE, NEW, OLD } from "./tab.js";

const QUIETLY_STALE = { state: "stale", hasNotice: false };

export const VERIFICATIONS = [];

function scenario(name, run, options) {
  VERIFICATIONS.push({ name, run, ...options });
}

/** Changes the record without a signal, and has the page verified. */
function changeUnseen(app) {
  app.record.title = "New title";
  app.tidings.verify();
}

scenario("a verification shows a change, but never reloads", async ({ app, tab, frontEnd }) => {
  changeUnseen(app);
  await tab.keeps(frontEnd.onlyReloads ? { ...QUIETLY_STALE, ...OLD } : { ...LIVE, ...NEW });
  app.change({ title: "Third title" });
  await tab.shows({ ...LIVE, heading: "Third title", isReloaded: Boolean(frontEnd.onlyReloads) });
});

scenario(
  "a verification reports whether it has found a change",
  async ({ app, tab }) => {
    const { tidings } = app;
    tidings.verify();
    await tab.keeps({ ...LIVE, ...OLD });
    tidings.verify();
    await tab.until(() => tidings.unchanged.length);
    await tab.keeps(LIVE);
    assert.deepEqual(tidings.different, []);
    changeUnseen(app);
    await tab.until(() => tidings.different.length);
  },
  { appliesTo: ({ hasVaryingResponses }) => !hasVaryingResponses },
);

scenario("a verification shows no notice for a draft, but a change does", async ({ app, tab }) => {
  await tab.type("Notes", "My draft");
  changeUnseen(app);
  await tab.keeps({ ...QUIETLY_STALE, notes: "My draft" });
  app.change({ title: "Third title" });
  await tab.keeps({ state: "stale", hasNotice: true, notes: "My draft" });
});

scenario(
  "a verification that is overdue or hidden sends no request",
  async ({ app, tab, page, frontEnd }) => {
    const requests = app.count(frontEnd.dataPath);
    app.tidings.verify("overdue");
    await tab.keeps(QUIETLY_STALE);
    await setVisible(page, false);
    app.tidings.verify();
    await tab.until(() => app.tidings.hasReport("declined"));
    await tab.elapse(60_000, 20_000);
    assert.equal(requests(), 0);
    await setVisible(page, true);
    await tab.until(requests);
    await tab.keeps({ ...LIVE, ...OLD });
  },
);
