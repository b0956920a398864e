/** What a front end with a refresh takes for a save, and when its notice returns. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { json, script } from "./scenarios/application.js";
import { bundled, singlePage } from "./scenarios/documents.js";
import { FRONT_ENDS } from "./scenarios/front-ends.js";
import { LIVE, NEW, OLD, openTab, STALE } from "./scenarios/tab.js";
import { launch, skip } from "./support/browser.js";

const DRAFT = "My draft";
const globals = bundled("scenarios/pages/globals.js");

function pageWith(main, { routes, reads } = {}) {
  const source = async () => script(`${(await globals()).body}(${main})(tools)`);
  return singlePage(source, { routes, reads });
}

/** Its refresh fills the form. "Send" sends the text without submitting the form. */
function editor(respond) {
  const main = async ({ connectPage, url, drafts, readRecord, show }) => {
    const { method = "POST", hasSubmitButton = true } = globalThis.settings;
    document.body.insertAdjacentHTML(
      "beforeend",
      `<form><textarea name=notes aria-label=Notes></textarea><button type=button>Send</button>
        ${hasSubmitButton ? "<button>Save</button>" : ""}</form>`,
    );
    const { notes } = document.forms[0];
    document.querySelector("[type=button]").onclick = () =>
      fetch("/send", { method, body: JSON.stringify({ notes: notes.value }) });
    const refresh = async () => {
      const record = await readRecord();
      show("h1", record.title);
      notes.value = record.notes;
    };
    connectPage({ url, refresh, drafts });
    refresh();
  };
  return pageWith(main, { routes: { "/send": respond } });
}

function withWrote(wrote, reply) {
  return { ...reply, headers: { ...reply.headers, ...(wrote && { "tidings-wrote": wrote }) } };
}
const previewing = (wrote) => editor(() => withWrote(wrote, json({ html: "<p>Preview</p>" })));
const saving = (wrote, members) =>
  editor(({ body }, app) => {
    app.save(JSON.parse(body));
    return withWrote(wrote, json({ ...app.record, ...members }));
  });

/** By name: the page, its settings, and what it shows after another user's change. */
const SENT = {
  "a preview keeps the draft": [previewing(), {}, { ...STALE, ...OLD, notes: DRAFT }],
  "a PUT that has written nothing keeps the draft": [
    previewing("0"),
    { method: "PUT" },
    { ...STALE, ...OLD, notes: DRAFT },
  ],
  "after a preview in a form without a submit button, the notice offers the text": [
    previewing(),
    { hasSubmitButton: false },
    { ...NEW, notes: "Old notes", offered: DRAFT },
  ],
  "a form that saves by itself ends its draft": [
    saving("1"),
    {},
    { ...LIVE, ...NEW, notes: DRAFT },
  ],
  "a PUT ends the draft": [saving(), { method: "PUT" }, { ...LIVE, ...NEW, notes: DRAFT }],
  "a saved record can have a member `error`": [
    saving("1", { error: "Disk full" }),
    {},
    { ...LIVE, ...NEW, notes: DRAFT },
  ],
  "after a rejection that has written, the notice offers the text": [
    editor(() => withWrote("1", json({ errors: ["Too short"] }))),
    {},
    { ...NEW, notes: "Old notes", offered: DRAFT },
  ],
};

/** One connection refreshes the heading. Another one has no refresh, and reads `/index`. */
const withIndex = pageWith(
  async ({ connectPage, url, drafts, readRecord, show }) => {
    const isIndex = (request) => request.url.endsWith("/index");
    const refresh = async () => show("h1", (await readRecord()).title);
    connectPage({ url, drafts, refresh, isRead: (request) => !isIndex(request) });
    connectPage({ url, drafts, isRead: isIndex });
    await fetch("/index");
    refresh();
  },
  { reads: { "/index": (_request, { record }) => json([record.title, record.notes]) } },
);

/** It has no refresh. After a reload it stays busy, so that the page never counts as rendered. */
const reloadingList = pageWith(async ({ connectPage, url, drafts, readRecord, show }) => {
  const isReloaded = Boolean(sessionStorage.getItem("tidings:reloads"));
  connectPage({ url, drafts, isBusy: () => isReloaded });
  const { title, tags } = await readRecord();
  const rows = tags.map((tag) => `<li><button onclick="deleted = '${tag}'">Delete</button> ${tag}`);
  document.body.insertAdjacentHTML("afterbegin", `<ul>${rows.join("")}</ul>`);
  show("h1", title);
});

describe("a refresh", { skip, concurrency: 3 }, () => {
  let browser;
  before(async () => {
    browser = await launch();
  });
  after(() => browser.close());

  for (const [name, [frontEnd, settings, expected]] of Object.entries(SENT)) {
    test(name, async (t) => {
      const { app, page, tab } = await openTab(browser, t, frontEnd, settings);
      await tab.type("Notes", DRAFT);
      await Promise.all([page.waitForResponse(/send/), tab.press("Send")]);
      await tab.elapse(6000);
      app.change();
      await tab.keeps(expected);
    });
  }

  for (const name of ["connectPage", "TanStack Query", "Livewire"]) {
    test(`${name}: a dismissed notice returns for a later change`, async (t) => {
      const { app, page, tab } = await openTab(browser, t, FRONT_ENDS[name]);
      const findLater = () => [...app.tidings.subscribed].find((id) => id.startsWith("later/"));
      await tab.type("Notes", DRAFT);
      app.change();
      for (let round = 0; round < 2; round++) {
        await tab.shows(STALE);
        assert.equal(findLater(), undefined);
        await page.click("[data-tidings-dismiss]");
        await tab.until(findLater);
        await tab.keeps({ state: "stale", hasNotice: false });
        await app.tidings.signal(findLater());
      }
      await tab.keeps({ ...STALE, ...OLD, notes: DRAFT });
    });
  }

  test("a click on another record is ignored as soon as a reload has shown it", async (t) => {
    const { app, page, tab } = await openTab(browser, t, reloadingList);
    await page.getByRole("button").first().hover();
    app.change({ title: "New title", tags: ["blue", "red"] });
    await tab.until(() => app.requests.filter(({ path }) => path === "/").length === 2);
    await page.getByRole("heading", { name: NEW.heading }).waitFor();
    await page.mouse.down();
    await page.mouse.up();
    assert.equal(await page.evaluate(() => globalThis.deleted), undefined);
  });

  test("an omitted read reloads the page only for a change that no other front end shows", async (t) => {
    const { app, tab } = await openTab(browser, t, withIndex);
    const release = app.hold("/record");
    app.change();
    await tab.keeps({ state: "stale", hasNotice: false, ...OLD });
    release();
    await tab.keeps({ state: "stale", hasNotice: false, ...NEW });
    app.change({ title: "Third title" });
    await tab.keeps({ state: "stale", hasNotice: false, heading: "Third title" });
    app.change({ notes: "New notes" });
    await tab.shows({ ...LIVE, isReloaded: true });
  });
});
