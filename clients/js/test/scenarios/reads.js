/** Which requests `connectPage` follows, and how it repeats them. Each `main` runs in its page. */

import assert from "node:assert/strict";

import { BROWSER } from "../support/browser.js";
import { until } from "../support/clock.js";
import { html, json, script } from "./application.js";
import { bundled, singlePage } from "./documents.js";
import { LIVE, NEW, OLD, STALE } from "./tab.js";

const globals = bundled("scenarios/pages/globals.js");
const reads = {
  "/count": (_request, { record }) => json({ count: record.count }),
  "/panel": (_request, { record }) => json({ notes: record.notes, count: record.count }),
  "/title": (_request, { record }) => json({ title: record.title }),
  "/graphql": (_request, { record }) => json({ data: record }),
  "/private": ({ headers }, { record }) =>
    headers.cookie?.includes("session=") ? json(record) : { status: 401 },
};

function pageWith(main, routes) {
  const source = async () => script(`${(await globals()).body}(${main})(tools)`);
  return singlePage(source, { reads, routes });
}

async function expectReload({ app, tab }) {
  app.change();
  await tab.shows({ ...LIVE, ...NEW, isReloaded: true });
}

const partialRefresh = pageWith(async ({ connectPage, url, drafts, show }) => {
  const read = async (path) => (await fetch(path)).json();
  const refresh = async () => show("h1", (await read("/title")).title);
  connectPage({ url, refresh, drafts });
  show("output", (await read("/count")).count);
  refresh();
});

const withWidget = pageWith(async ({ connectPage, url, drafts, readRecord, show, widget }) => {
  const refresh = async () => show("h1", (await readRecord()).title);
  connectPage({ url, refresh, drafts });
  document.body.insertAdjacentHTML("beforeend", widget);
  refresh();
});
const PANEL = `<details ontoggle="if (open) fetch('/panel').then((response) => response.json())
  .then(({ notes, count }) => this.append(notes, count))"><summary>More</summary></details>`;

/** It shows its own change without reading it. The tests choose when that write is signalled. */
const withOwnWrite = pageWith(async ({ connectPage, url, drafts, post, readRecord, show }) => {
  connectPage({ url, drafts });
  show("button", "Rename");
  document.querySelector("button").onclick = async () => {
    await post("/unrelated", {});
    show("h1", "New title");
  };
  show("h1", (await readRecord()).title);
});

const OWN_CHANGE = { title: "New title" };
/** By name: the time until the changes are signalled one by one, and the resulting state. */
const AFTER_OWN_WRITE = {
  "its late signal shows no notice": [2000, [OWN_CHANGE], LIVE],
  "a late signal of another change shows the notice": [2000, [{ count: 2 }], STALE],
  "a second signal shows the notice": [0, [OWN_CHANGE, { count: 2 }], STALE],
};

/** By name: a field, and its member's old and new value. */
const COPIES = {
  "an empty field": ['<input name="member">', null, "Filled in"],
  "a form's text": ["<p>Ann</p>", "Ann", "Anna"],
  "an editor": ["<div contenteditable><b>Buy</b> tea</div>", "**Buy** tea", "**Buy** tea now"],
  "a checkbox": ['<input name="member" type="checkbox">', false, true],
};

/** By name: a second control, and whether it can be showing the record's amount. */
const BESIDE_NAME = {
  "a formatted amount": ['<input value="30.00">', true],
  "a widget": ['<button role="combobox">Thirty</button>', true],
  "plain fields": ['<input value="Ann">', false],
};

/** By name: markup that never changes, other records, and whether that markup is a copy. */
const BESIDE_HEADING = {
  "a panel with the old name": ["<aside>Open</aside>", [{ name: "Open air" }], true],
  "another record of that name": ["<aside>Open</aside>", [{ name: "Open" }], false],
  "a pair of tabs": ["<a>Open</a> <a>Done</a>", [], false],
  "a longer label": ["<a>Open in maps</a>", [], false],
};

/** The ways in which servers put the data of a first render into the document. */
const EMBEDDINGS = {
  "an attribute": (data) => `<div data-page='${data}'></div>`,
  "a script": (data) => `<script>const stream = [${JSON.stringify(data)}]</script>`,
};

/** Its form keeps the notes of the first render. */
function renderedWith(embed) {
  const page = pageWith(({ connectPage, url, drafts, readRecord, show }) =>
    connectPage({ url, drafts, refresh: async () => show("h1", (await readRecord()).title) }),
  );
  const render = ({ id }, { record }) =>
    html(`<meta name="tidings-recording" content="${id}"><h1>${record.title}</h1>
      <form><input name="notes" value="${record.notes}"></form>${embed(JSON.stringify(record))}
      <script src="/settings.js"></script><script src="/main.js"></script>`);
  return { routes: { "/main.js": page.routes["/main.js"] }, reads: { ...page.reads, "/": render } };
}

/** Its refresh also requests something that the reader may not see. */
const throwingRefresh = pageWith(async (tools) => {
  const { connectPage, url, drafts, readRecord, show } = tools;
  const loadPrivate = async () => {
    if (!(await fetch("/private")).ok) throw new Error("Not allowed");
  };
  const loadTitle = async () => show("h1", (await readRecord()).title);
  connectPage({ url, drafts, refresh: () => Promise.all([loadPrivate(), loadTitle()]) });
  show("output", (await (await fetch("/count")).json()).count);
  loadTitle();
});

const graphql = pageWith(async ({ connectPage, url, drafts, post, show, query, mutation }) => {
  connectPage({ url, drafts });
  if (mutation) await post("/graphql?write", mutation);
  show("h1", (await (await post("/graphql", query)).json()).data.title);
});

const TWO_OPERATIONS = "query Read { title } mutation Add { add }";
const QUERIES = {
  "a GraphQL query": { query: "{ title }" },
  "a query with `mutation` in a variable": {
    query: "query Find($text: String) { title(text: $text) }",
    variables: { text: "gene mutation (BRCA1)" },
  },
  "a query of the field `permutation`": { query: "{ permutation(id: 1) }" },
  "a query that is selected beside a mutation": { query: TWO_OPERATIONS, operationName: "Read" },
};
const MUTATIONS = {
  "a mutation on two lines": { query: "mutation Add\n{ add }" },
  "a mutation that is selected beside a query": { query: TWO_OPERATIONS, operationName: "Add" },
};

/** It connects before there is a body, and has an inline script without data. */
const EARLY_DOCUMENT = `<!doctype html><head><script>var theme = "dark"</script>
  <script src="/settings.js"></script><script src="/main.js"></script></head><body></body>`;

export const READS = [
  {
    name: "without `refresh`, a change reloads the page",
    frontEnd: pageWith(async ({ connectPage, url, drafts, readRecord, show }) => {
      connectPage({ url, drafts });
      show("h1", (await readRecord()).title);
    }),
    run: expectReload,
  },
  {
    name: "a changed number that the refresh leaves out reloads the page",
    frontEnd: partialRefresh,
    async run({ app, tab }) {
      app.change({ count: 2 });
      await tab.shows({ ...LIVE, output: "2", isReloaded: true });
    },
  },
  {
    name: "an unchanged read that the refresh leaves out does neither",
    frontEnd: partialRefresh,
    async run({ app, tab }) {
      app.change();
      await tab.keeps({ ...LIVE, ...NEW });
    },
  },
  {
    name: "with `drafts` off, an omitted read makes the page stale, with no notice or reload",
    frontEnd: partialRefresh,
    settings: { drafts: "off" },
    async run({ app, tab }) {
      app.change({ count: 2 });
      await tab.keeps({ state: "stale", hasNotice: false, output: "1" });
    },
  },
  ...[true, false].map((isOpen) => ({
    name: `the omitted read of ${isOpen ? "an open panel counts" : "a closed panel does not count"}`,
    frontEnd: withWidget,
    settings: { widget: PANEL },
    async run({ app, tab, page }) {
      await page.click("summary");
      await tab.until(() => page.getByText("Old notes").isVisible());
      await tab.elapse(1000, 250);
      if (!isOpen) await page.click("summary");
      app.change({ title: "New title", count: 2 });
      await tab.keeps({ ...NEW, ...(isOpen ? STALE : LIVE) });
    },
  })),
  ...Object.entries(AFTER_OWN_WRITE).map(([name, [lagMs, changes, state]]) => ({
    name: `after the page's own write, ${name}`,
    frontEnd: withOwnWrite,
    async run({ app, tab, page }) {
      await tab.pauseClock();
      await tab.press("Rename");
      await page.getByText(NEW.heading).waitFor();
      await tab.elapse(lagMs, 250);
      for (const change of changes) {
        const requests = app.count("/record");
        app.change(change);
        await until(() => tab.elapse(10, 10).then(requests), "the read is repeated");
      }
      await tab.keeps(state);
    },
  })),
  {
    name: "a read that has lost its recording ends stale, and is no longer polled",
    frontEnd: withWidget,
    settings: { widget: "" },
    async run({ app, tab }) {
      const { body, headers } = json({ title: "Old title" });
      app.fail({ body, headers: { ...headers, "tidings-recording": "" } });
      await tab.elapse(60_000, 3000);
      await tab.keeps(STALE);
      const requests = app.count("/record");
      await tab.elapse(150_000, 30_000);
      assert.equal(requests(), 0);
    },
  },
  {
    name: "with `drafts` off, a refresh that throws for a 4xx response is repeated",
    frontEnd: throwingRefresh,
    settings: { drafts: "off" },
    async run({ app, tab }) {
      const requests = app.count("/private");
      app.change();
      await tab.until(() => requests() > 2);
    },
  },
  {
    name: "a refresh that throws for a 4xx response is not repeated",
    frontEnd: throwingRefresh,
    async run({ app, tab }) {
      const requests = app.count("/private");
      app.change();
      await tab.keeps({ ...LIVE, ...NEW });
      assert.equal(requests(), 1);
    },
  },
  {
    name: "the console names the read whose mode stops the refreshes",
    frontEnd: partialRefresh,
    async run({ app, tab }) {
      app.tidings.setMode("notify");
      app.change();
      await tab.until(() => tab.warnings.some((text) => /\/count is not live.*notify/.test(text)));
    },
  },
  {
    name: "the prefetched data of a link does not count",
    frontEnd: withWidget,
    settings: { widget: '<a href="/count" onmouseover="fetch(href)">Count</a>' },
    async run({ app, tab, page }) {
      const requests = app.count("/count");
      await page.hover("a");
      await tab.until(requests, "the prefetch");
      app.change({ title: "New title", count: 2 });
      await tab.keeps({ ...LIVE, ...NEW });
    },
  },
  ...Object.entries(COPIES).map(([name, [field, before, after]]) => ({
    name: `${name} that ignores a refresh reloads the page`,
    frontEnd: withWidget,
    settings: { widget: `<form>${field}</form>` },
    async run({ app, tab }) {
      app.change({ title: "New title", member: before });
      await tab.keeps({ ...LIVE, ...NEW });
      app.change({ member: after });
      await tab.shows({ isReloaded: true });
    },
  })),
  ...Object.entries(BESIDE_NAME).map(([name, [field, isOutdated]]) => ({
    name: `a form with ${name} is ${isOutdated ? "outdated" : "current"} if only the page changes`,
    frontEnd: withWidget,
    settings: { widget: `<form><input value="Taxi">${field}</form>` },
    async run({ app, tab }) {
      const expense = { name: "Taxi", payer: "Ann", cents: 3000 };
      app.change({ title: "First", expense });
      await tab.keeps({ ...LIVE, heading: "First" });
      app.change({ title: "Second", expense: { ...expense, receipts: [1] } });
      await tab.keeps({ ...LIVE, heading: "Second" });
      app.change({ title: "New title", expense: { ...expense, cents: 4500 } });
      await (isOutdated ? tab.shows({ isReloaded: true }) : tab.keeps({ ...LIVE, ...NEW }));
      if (isOutdated) await tab.until(() => tab.log.join().includes("may have an old value"));
    },
  })),
  {
    name: "a form that is marked as bound is outdated only by an old value",
    frontEnd: withWidget,
    settings: { widget: '<form data-tidings-bound><input value="Taxi"><input value="3"></form>' },
    async run({ app, tab }) {
      const expense = { name: "Taxi", seats: 3, views: 1 };
      app.change({ title: "First", expense, otherSeats: 3 });
      await tab.shows({ heading: "First" });
      app.change({ expense: { ...expense, views: 2 } });
      await tab.keeps(LIVE);
      app.change({ expense: { ...expense, seats: 4 } });
      await tab.shows({ isReloaded: true });
    },
  },
  {
    name: "the console names a write that a refresh has caused, but not one of the reader",
    frontEnd: pageWith(({ connectPage, url, drafts, readRecord, show }) => {
      const write = (method) => fetch("/unrelated", { method, body: "{}" });
      const refresh = async () => {
        const { title } = await readRecord();
        show("h1", title);
        if (title !== "Old title") write(title === "New title" ? "PUT" : "PATCH");
      };
      connectPage({ url, refresh, drafts });
      // Text in the first document would cause a refresh of its own.
      refresh().then(() => show("button", "Nothing"));
    }),
    async run({ app, tab }) {
      const requests = app.count("/record");
      const writes = app.count("/unrelated");
      const release = app.hold("/record");
      await tab.pauseClock();
      app.change({ title: "Second title" });
      await tab.until(requests, "a refetch");
      await tab.press("Nothing");
      release();
      await until(writes, "the first write");
      await tab.elapse(10_000);
      app.change();
      await tab.until(() => tab.warnings.length);
      assert.match(tab.warnings[0], /PUT \S+unrelated has followed a refresh/);
    },
  },
  {
    name: "a draft outlasts the second request of a refresh, which follows a click",
    frontEnd: pageWith(({ connectPage, url, drafts, readRecord }) => {
      const refresh = async () => {
        await (await fetch("/count")).json();
        const { title } = await readRecord();
        document.body.innerHTML = `<h1>${title}</h1>
          <form><input name="notes" aria-label="Notes"></form>`;
      };
      connectPage({ url, refresh, drafts });
      refresh();
    }),
    async run({ app, tab, page }) {
      const [counts, records] = [app.count("/count"), app.count("/record")];
      const releaseCount = app.hold("/count");
      await tab.pauseClock();
      app.change();
      await tab.until(counts, "the first request");
      await page.click("input");
      const releaseRecord = app.hold("/record");
      releaseCount();
      await until(records, "the second request");
      await page.keyboard.type("Mine");
      releaseRecord();
      await tab.keeps({ ...STALE, ...OLD, notes: "Mine" });
      await page.locator("form").evaluate((form) => form.reset());
      await tab.shows({ ...LIVE, ...NEW });
    },
  },
  {
    name: "the notice offers text that a loader has removed after a pause",
    frontEnd: pageWith(({ connectPage, url, drafts, readRecord }) => {
      globalThis.load = async () => {
        const { title } = await readRecord();
        document.body.innerHTML = `<h1>${title}</h1><form><input aria-label="Notes"></form>`;
      };
      // The test ends the pause, by calling `load`.
      const refresh = () => Promise.all([fetch("/count"), new Promise(() => {})]);
      connectPage({ url, refresh, drafts });
      fetch("/count").then(globalThis.load);
    }),
    async run({ app, tab, page }) {
      const counts = app.count("/count");
      const release = app.hold("/count");
      app.change();
      await tab.until(counts, "a refetch");
      await tab.type("Notes", "Mine");
      release();
      await tab.keeps(STALE);
      await tab.pauseClock();
      await page.evaluate(() => globalThis.load());
      await tab.keeps({ ...NEW, offered: "Mine" });
    },
  },
  ...Object.entries(BESIDE_HEADING).map(([name, [widget, rows, isOutdated]]) => ({
    name: `${name} is ${isOutdated ? "outdated" : "current"} after a record is renamed`,
    frontEnd: withWidget,
    settings: { widget },
    async run({ app, tab }) {
      app.change({ id: 1, title: "Open", rows });
      await tab.keeps({ ...LIVE, heading: "Open" });
      app.change({ title: "Done" });
      if (isOutdated) await tab.shows({ isReloaded: true });
      else await tab.keeps({ ...LIVE, heading: "Done" });
    },
  })),
  {
    name: "the application's zone has no timer after a refresh",
    // Like Angular, it compiles `await` away, which would leave the zone.
    frontEnd: singlePage(bundled("scenarios/pages/zone.js", { target: "es2016" })),
    async run({ app, tab, page }) {
      app.change();
      await tab.shows({ ...LIVE, ...NEW });
      await tab.until(() => page.evaluate(() => globalThis.isStable));
    },
  },
  {
    name: "a deleted record that is still shown keeps the notice after a later change",
    frontEnd: withWidget,
    settings: { widget: "<details><summary>More</summary>Tea</details>" },
    async run({ app, tab, page }) {
      await page.click("summary");
      app.change({ title: "First", rows: ["Tea"] });
      await tab.keeps({ ...LIVE, heading: "First" });
      app.change({ rows: [] });
      await tab.keeps(STALE);
      app.change({ title: "Jam", rows: ["Jam"] });
      await tab.keeps({ ...STALE, heading: "Jam" });
      await page.click("summary");
      await tab.shows(LIVE);
    },
  },
  ...Object.entries(EMBEDDINGS).map(([name, embed]) => ({
    name: `a form that has copied its data from ${name} is outdated by the first change to it`,
    frontEnd: renderedWith(embed),
    async run({ app, tab, page }) {
      app.change({ notes: "New notes" });
      await tab.shows({ ...LIVE, notes: "New notes", isReloaded: true });
      await page.evaluate(() => Reflect.set(globalThis, "isFirstDocument", true));
      app.change({ title: "New title" });
      await tab.keeps({ ...LIVE, ...NEW });
    },
  })),
  {
    name: "a draft ends if its element is reused for something else",
    frontEnd: withWidget,
    settings: { widget: '<aside data-tidings-draft><input aria-label="Tag"></aside>' },
    async run({ app, tab, page }) {
      await tab.type("Tag", "Red");
      app.change();
      await tab.keeps(STALE);
      await page.locator("aside").evaluate((editor) => {
        editor.removeAttribute("data-tidings-draft");
        editor.replaceChildren("No tags");
      });
      await tab.shows({ ...LIVE, ...NEW });
    },
  },
  {
    name: "a form is outdated if only another row still has its value",
    frontEnd: withWidget,
    settings: { widget: '<form><input value="Tea"><input value="2"></form>' },
    async run({ app, tab }) {
      const rows = (...counts) => counts.map((count, index) => ({ name: index || "Tea", count }));
      app.change({ title: "First", rows: rows(2, 2, 2) });
      await tab.shows({ heading: "First" });
      app.change({ title: "Second", rows: rows(2, 2, 3) });
      await tab.keeps({ ...LIVE, heading: "Second" });
      app.change({ title: "Third", rows: rows(3, 2, 3) });
      await tab.shows({ isReloaded: true });
    },
  },
  {
    name: "a field without a form that ignores a refresh is outdated, also after its own save",
    frontEnd: withWidget,
    settings: {
      widget: `<input id="notes" aria-label="Notes">
        <button onclick="tools.post('/save', { notes: notes.value })">Save</button>`,
    },
    async run({ app, tab }) {
      // The comparison of the page's texts would find a longer one.
      await tab.type("Notes", "Me");
      await tab.send("Save");
      app.change();
      await tab.keeps({ ...LIVE, ...NEW });
      app.change({ notes: "Theirs" });
      await tab.keeps(STALE);
    },
  },
  {
    name: "a form is not outdated because another key's response comes first",
    frontEnd: singlePage(bundled("scenarios/pages/tanstack-query.jsx"), { reads }),
    settings: { hasSecondKey: true },
    async run({ app, tab }) {
      await tab.pauseClock();
      const requests = app.count("/title");
      const release = app.hold("/record");
      app.change();
      await tab.until(requests, "a refetch");
      await tab.elapse(2000, 100);
      release();
      await until(async () => {
        await tab.elapse(1, 1);
        return (await tab.screen()).title === NEW.heading;
      });
      await tab.keeps({ ...LIVE, ...NEW });
    },
  },
  {
    name: "a form stays outdated if the page's own read has brought the change",
    frontEnd: withWidget,
    settings: { widget: '<form><input value="Old title"><input aria-label="Notes"></form>' },
    async run({ app, tab, page }) {
      await tab.type("Notes", "Mine");
      app.change();
      await tab.shows(STALE);
      await page.evaluate(() => fetch("/record").then((response) => response.text()));
      await tab.elapse(2000, 250);
      await tab.keeps(STALE);
    },
  },
  {
    name: "a page whose reload the reader has stopped shows the notice at once",
    skip: BROWSER !== "chromium" && "the test needs the Navigation API",
    frontEnd: withWidget,
    settings: { widget: '<form><input value="Old title"></form>' },
    async run({ app, tab, page }) {
      // A test's input cannot reach a page that is navigating, so the page sends its own.
      await page.evaluate(() => {
        navigation.onnavigate = (event) => {
          if (event.navigationType !== "reload") return;
          event.preventDefault();
          dispatchEvent(new Event("beforeunload"));
          queueMicrotask(() => dispatchEvent(new Event("keydown")));
          globalThis.wasStopped = true;
        };
      });
      await tab.pauseClock();
      app.change();
      await tab.until(() => page.evaluate(() => globalThis.wasStopped));
      assert.equal((await tab.screen()).state, STALE.state);
    },
  },
  {
    name: "the notice offers a search that a refresh has erased",
    frontEnd: pageWith(({ connectPage, url, drafts, readRecord }) => {
      const refresh = async () => {
        const { title } = await readRecord();
        document.body.innerHTML = `<h1>${title}</h1><input type="search" aria-label="Search">`;
      };
      connectPage({ url, refresh, drafts });
      refresh();
    }),
    async run({ app, tab }) {
      await tab.type("Search", "Tea");
      app.change();
      await tab.keeps({ ...NEW, offered: "Tea" });
    },
  },
  {
    name: "a field that a refresh replaces keeps the focus and the caret",
    frontEnd: pageWith(({ connectPage, url, drafts, readRecord }) => {
      const refresh = async () => {
        const { title } = await readRecord();
        document.body.innerHTML = `<h1>${title}</h1><form><input name="notes" value="ac"></form>`;
      };
      connectPage({ url, refresh, drafts });
      refresh();
    }),
    async run({ app, tab, page }) {
      await page.click("input");
      await page.keyboard.press("ArrowLeft");
      app.change();
      await tab.shows(NEW);
      await page.keyboard.type("b");
      await tab.shows({ notes: "abc" });
    },
  },
  {
    name: "a button that a refresh replaces keeps the focus, unless its row is gone",
    frontEnd: pageWith(({ connectPage, url, drafts, readRecord }) => {
      const refresh = async () => {
        const { title, rows = ["Tea", "Jam"] } = await readRecord();
        const items = rows.map((row) => `<li><button title="${row}">Delete</button>${row}</li>`);
        document.body.innerHTML = `<h1>${title}</h1>${items.join("")}`;
      };
      connectPage({ url, refresh, drafts });
      refresh();
    }),
    async run({ app, tab, page }) {
      const focusedRow = () => page.evaluate(() => document.activeElement.title);
      await page.getByTitle("Jam").focus();
      app.change({ title: "Added", rows: ["Oil", "Tea", "Jam"] });
      await tab.shows({ heading: "Added" });
      assert.equal(await focusedRow(), "Jam");
      app.change({ title: "Removed", rows: ["Oil", "Tea", "Rye"] });
      await tab.shows({ heading: "Removed" });
      assert.equal(await focusedRow(), "");
    },
  },
  {
    name: "a repeated request to another origin has its cookies",
    frontEnd: pageWith(async ({ connectPage, url, otherOrigin, show }) => {
      connectPage({ url, isRead: (request) => request.url.startsWith(otherOrigin) });
      Reflect.set(document, "cookie", "session=1");
      const response = await fetch(`${otherOrigin}/private`, { credentials: "include" });
      show("h1", (await response.json()).title);
    }),
    async run({ app, tab }) {
      const requests = app.count("/private");
      app.change({});
      await tab.until(requests, "a refetch");
      await tab.keeps({ ...LIVE, ...OLD });
    },
  },
  {
    name: "a GET that was given a body is repeated",
    frontEnd: pageWith(({ connectPage, url, show }) => {
      connectPage({ url });
      const request = new XMLHttpRequest();
      request.open("GET", "/record");
      request.onload = () => show("h1", JSON.parse(request.response).title);
      request.send("{}");
    }),
    run: expectReload,
  },
  ...Object.entries(QUERIES).map(([name, query]) => ({
    name: `${name} is followed`,
    frontEnd: graphql,
    settings: { query },
    run: expectReload,
  })),
  ...Object.entries(MUTATIONS).map(([name, mutation]) => ({
    name: `${name} is neither recorded nor repeated`,
    frontEnd: graphql,
    settings: { query: { query: "{ title }" }, mutation },
    async run({ app, tab }) {
      const requests = app.count("/graphql");
      app.change({});
      await tab.until(requests, "a refetch");
      await tab.keeps(LIVE);
      const writes = app.requests.filter(({ url }) => url === "/graphql?write");
      assert.deepEqual(
        writes.map(({ id }) => id),
        [undefined],
      );
    },
  })),
  {
    name: "a slow first load causes no warning, and no request counts as a refetch",
    frontEnd: pageWith(
      async ({ connectPage, url, drafts, post, readRecord, show }) => {
        connectPage({ url, drafts });
        await new Promise((resolve) => addEventListener("load", resolve));
        show("h1", (await readRecord()).title);
        for (const seconds of [1, 2, 3, 4, 5]) {
          setTimeout(() => post("/unrelated", {}).then(readRecord), 1000 * seconds);
        }
      },
      { "/": () => html(EARLY_DOCUMENT) },
    ),
    async run({ app, tab }) {
      await tab.elapse(10_000, 250);
      const refetches = app.requests.filter(({ headers }) => headers["tidings-refetch"]);
      assert.deepEqual([...tab.warnings, ...refetches.map(({ url }) => url)], []);
      // Nothing follows the responses of `/unrelated`.
      await tab.keeps({ ...LIVE, state: "partial" });
    },
  },
];
