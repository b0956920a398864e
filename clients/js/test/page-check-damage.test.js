/** The page check finds each kind of damage, and does none itself. */

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, describe, test } from "node:test";

import { compare, madeSince } from "../dist/page-check/differences.js";
import { probeSource } from "../dist/page-check/probe/index.js";
import { lostInput, mixedForms } from "../dist/page-check/reader.js";
import { comesToRest } from "../dist/page-check/rest.js";
import { Tab } from "../dist/page-check/tab.js";
import { formatReport } from "../dist/page-check.js";
import { GALLERY } from "./gallery/index.js";
import { JQUERY } from "./gallery/markup.js";
import { GallerySite } from "./gallery/site.js";
import { launch, setVisible, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { openPage } from "./support/page-site.js";

const onUpdate = (source) => `document.addEventListener("tidings:updated", () => { ${source} });`;

/** Pages of the gallery, a write that a morph gets wrong, and what the report must say. */
const MORPH_DAMAGE = [
  ["select all", "insert", /click, missing: .* shows input "ids" \(7\) of 7 = ticked/],
  ["Bootstrap tooltips", "insert", /listener, missing: click on button "Stock" of 7/],
  ["Chart.js in an inline script", "restock", /graphic, missing: canvas/],
  ["Masonry", "lengthen", /overlap, unexpected: ".*" overlaps/],
  ["local times", "insert", /text, unexpected: .*2020-01-17T23:00Z/],
];

/** Each handler sends a request in another way. */
const SENDERS = [
  "fetch('/write', { method: 'DELETE' })",
  "const request = new XMLHttpRequest(); request.open('GET', '/write'); request.send()",
  "navigator.sendBeacon('/write')",
  "document.forms[0].submit()",
  "window.open('/write')",
  "location.href = '/write'",
  "history.replaceState(null, '', '/write')",
  "new Image().src = '/write'",
];

describe("in a browser", { skip, concurrency: 4 }, () => {
  let browser;
  before(async () => {
    browser = await launch();
  });
  after(() => browser?.close());

  async function assertFinds(context, page, write, options, ...patterns) {
    const site = await new GallerySite({ mode: "morph", ...page }).serve(context);
    const report = await site.check(browser, write, { actions: [], clicks: 1, ...options });
    for (const pattern of patterns) assert.match(formatReport(report), pattern);
    assert.equal(report.isPassed, false);
  }

  for (const [name, write, pattern] of MORPH_DAMAGE) {
    test(`a forced morph of ${name} fails`, (context) =>
      assertFinds(context, GALLERY[name], write, {}, pattern));
  }

  test("a misleading widget, doubled handlers and an error fail", (context) => {
    const page = {
      files: [JQUERY],
      body: () => `<select hidden name="who"><option>Ada<option>Ben</select><p>Ada</p>
        <button>Star</button>`,
      script: `const setUp = () => $("button").on("click", () => $.post("/stars"));
        setUp(); ${onUpdate('setUp(); $("select").val("Ben"); throw new Error("broken");')}`,
    };
    const patterns = [
      /form, unexpected: select "who" = Ben/,
      /widget, unexpected: select "who" holds "Ben"/,
      /listener, unexpected: click \(jQuery\) on button/,
      /click, unexpected: button "Star" sends POST \/stars/,
      /error, unexpected: .*broken/,
    ];
    return assertFinds(context, page, "visit", {}, ...patterns);
  });

  test("lost text, a lost choice and a tick on another record fail", (context) => {
    const page = {
      body: (data) => `${GALLERY["a list with ticks"].body(data)}<form><input name="note">
        <select name="who"><option>Ada<option>Ben</select></form>`,
      script: onUpdate(`const [first, second] = document.getElementsByName("ids");
        second.checked = first.checked;
        first.checked = false;
        document.forms[1].reset();`),
    };
    const patterns = [
      /was "draft"/,
      /was "Ben"/,
      /of 1 was "ticked"/,
      /unexpected: .* of 2 = ticked/,
    ];
    return assertFinds(context, page, "visit", { actions: undefined, clicks: 0 }, ...patterns);
  });

  test("a notice fails in an untouched tab", (context) => {
    const page = { mode: "notify", body: () => "" };
    return assertFinds(context, page, "visit", {}, /nobody has touched it/);
  });

  test("an untouched tab may wait for its reload without a notice", async (context) => {
    const script = onUpdate(`const root = document.documentElement;
      root.getAttribute = (name) => name === "data-tidings" ? "stale" : null;
      setTimeout(() => location.reload(), 1500);`);
    const site = await new GallerySite({ body: () => "", script }).serve(context);
    const report = await site.check(browser, "visit", { actions: [] });
    assert.ok(report.isPassed, formatReport(report));
  });

  test("a page that keeps refetching fails", (context) => {
    const refetch = 'fetch("/", { headers: { "Tidings-Refetch": "1" } })';
    const page = { body: () => "", script: `setInterval(() => ${refetch}, 1000);` };
    return assertFinds(context, page, "visit", { restMs: 60_000 }, /rest, unexpected/);
  });

  /** Opens a page with the probe. In `restsAfter`, each step takes the place of one wait. */
  async function openProbed(context, render) {
    const newPage = async () => {
      const page = await browser.newPage();
      await page.addInitScript(probeSource("[data-tidings-notice]"));
      return page;
    };
    const opened = await openPage({ newPage }, context, render, { hasLoader: true });
    const tab = new Tab(opened.page);
    const restsAfter = async (...steps) => {
      const statusAfterStep = async (isDone, timeoutMs) => {
        if (timeoutMs > 0) await steps.shift()?.();
        return tab.until(isDone, 0);
      };
      const isAtRest = await comesToRest({ until: statusAfterStep }, 1);
      if (isAtRest) assert.deepEqual(steps, []);
      return isAtRest;
    };
    const signalUnsure = async () => {
      await opened.tidings.signal(opened.latest(), "unsure");
      await until(async () => (await tab.call("status")).isUpdateDue);
    };
    return { ...opened, restsAfter, signalUnsure };
  }

  test("single refetches of a page and of its script's data are no loop", async (context) => {
    let releaseData;
    const released = new Promise((resolve) => {
      releaseData = resolve;
    });
    // The data differs in its first three responses, so the script needs two to follow it.
    const times = [1, 2, 3, 3];
    const render = async ({ path, headers }) => {
      const load = 'fetch("/data").then((data) => data.json()).then(([row]) => rows.append(row))';
      if (path === "/") return `<main id="rows" data-live></main><script>${load}</script>`;
      await released;
      return {
        fragment: JSON.stringify(["First row", times.shift()]),
        headers: { "Content-Type": "application/json" },
        isLive: "tidings-record" in headers,
      };
    };
    const { site, tidings, latest, change, restsAfter } = await openProbed(context, render);
    const followsData = (count) =>
      until(() => {
        const ids = site.requests.flatMap(({ path, id }) => (path === "/data" && id) || []);
        return tidings.subscribed.has(ids[count - 1]);
      });
    const refetchPage = () => change("unsure");
    const loadData = () => {
      releaseData();
      return followsData(2);
    };
    const refetchData = () => tidings.signal(latest(), "unsure").then(() => followsData(3));
    assert.equal(await restsAfter(refetchPage, loadData, refetchData), true);
  });

  test("a second refetch or a reload of the same page is a loop", async (context) => {
    const { page, change, restsAfter } = await openProbed(context, () => "");
    const reload = () => page.reload();
    assert.equal(await restsAfter(change, change), false);
    assert.equal(await restsAfter(change, reload), false);
  });

  test("a loop that has backed off for longer than the check waits is found", async (context) => {
    const { page, signalUnsure, restsAfter } = await openProbed(context, () => "");
    // A hidden tab keeps its refetch due, as a long delay does.
    await setVisible(page, false);
    assert.equal(await restsAfter(signalUnsure), false);
  });

  test("a loop with a new URL in each request is found", async (context) => {
    const { page, restsAfter } = await openProbed(context, () => "");
    const request = (index) =>
      fetch(`/?${index}`, { headers: { "Tidings-Refetch": "1" } }).then(({ ok }) => ok);
    const steps = Array.from({ length: 20 }, (_, index) => () => page.evaluate(request, index));
    assert.equal(await restsAfter(...steps), false);
  });

  test("tokens, clocks and text outside the live regions pass", async (context) => {
    const body = (data) => `<p>At ${new Date().toTimeString()}</p><p>Request ${randomUUID()}</p>
      </main><footer>Outside: ${data.visits}</footer>`;
    const site = await new GallerySite({ body }).serve(context);
    const report = await site.check(browser, "visit", { actions: [] });
    assert.ok(report.isPassed, formatReport(report));
    assert.deepEqual(report.writes[0].idle.outside, [], "the footer is updated too");
  });

  test("a kept message, and a renewed token in an outdated form, pass", async (context) => {
    const body = ({ visits }) => `<p id="flash" data-keep>${visits ? "" : "<button>1</button>"}</p>
      <form><input name="note" value="${visits}"><ul><li>Version ${visits}
      <input type="hidden" name="csrf_token" value="${randomUUID()}"></ul></form>`;
    const site = await new GallerySite({ body }).serve(context);
    const report = await site.check(browser, "visit", { clicks: 0 });
    assert.ok(report.isPassed, formatReport(report));
  });

  test("a token passes in a page that the browser revalidates", async (context) => {
    const site = await new GallerySite({ body: () => `<p>${randomUUID()}</p>` }).serve(context);
    const { render } = site;
    site.render = (request) => {
      const headers = { ETag: `"${site.data.visits}"`, "Cache-Control": "no-cache" };
      const isCached = request.headers["if-none-match"] === headers.ETag;
      return isCached ? { status: 304, headers } : { ...render(request), headers };
    };
    const report = await site.check(browser, "visit", { actions: [] });
    assert.ok(report.isPassed, formatReport(report));
  });

  for (const [write, isNeedless] of Object.entries({ visit: true, insert: false })) {
    test(`a reload is reported as ${isNeedless ? "needless" : "needed"}`, async (context) => {
      const page = { ...GALLERY["local times"], mode: "reload" };
      const site = await new GallerySite(page).serve(context);
      const { writes } = await site.check(browser, write, { actions: [], tryMorph: true });
      assert.equal(writes[0].idle.outcome, "reloaded");
      assert.ok(writes[0].idle.cause);
      assert.equal(writes[0].isReloadNeedless, isNeedless);
    });
  }

  test("the tick of a clock is not the effect of a click", async (context) => {
    // Only the updated tab has a clock, and its clicks last until that has been due.
    const start = `const tick = () => { clock.textContent++; };
      button.onclick = () => { setTimeout(tick, 1000); setTimeout(() => setTimeout(() => {}, 600), 600); };`;
    const page = {
      body: () => '<p id="clock">0</p><button id="button">Wait</button>',
      script: `button.onclick = () => {}; ${onUpdate(start)}`,
    };
    const site = await new GallerySite(page).serve(context);
    const report = await site.check(browser, "visit", { actions: [] });
    assert.ok(report.isPassed, formatReport(report));
  });

  test("clicks and automatic input never reach the application", async (context) => {
    const buttons = SENDERS.map((source) => `<button onclick="${source}">Send</button>`);
    const page = {
      body: () => `<form method="post" action="/write"><button>Save</button></form>
        <a href="/write">Delete</a>
        <a href="/write" target="_blank" onclick="event.stopPropagation()">Open</a>
        <textarea oninput="fetch('/write')"></textarea>${buttons.join("")}`,
      // The errors of the updated tab count its clicks.
      script: onUpdate('addEventListener("click", () => { throw new Error("clicked"); }, true);'),
    };
    const site = await new GallerySite(page).serve(context);
    const { writes } = await site.check(browser, "visit", { clicks: 20 });
    assert.equal(writes[0].idle.differences[0].unexpected.length, SENDERS.length + 3);
    assert.equal(writes[0].reader.actions.length, 1);
    assert.deepEqual(
      site.requests.filter(({ path }) => path === "/write"),
      [],
    );
  });
});

test("a token does not hide a difference in the same line", () => {
  const sent = (id, token) => ({ click: [`POST /stars id=${id}&token=${token}`] });
  assert.deepEqual(compare(sent(9, "a"), sent(9, "b"), sent(9, "c")), []);
  assert.equal(compare(sent(1, "a"), sent(9, "b"), sent(9, "c")).length, 1);
});

test("an age may grow until the fresh load, but may not be that of another event", () => {
  const differs = (shown, fresh) => compare({ text: [shown] }, { text: [fresh] }).length > 0;
  assert.equal(differs("Fed 1 hour, 59 minutes ago", "Fed 2 hours ago"), false);
  assert.equal(differs("Fed a minute ago", "Fed 2 minutes ago"), false);
  for (const recent of ["now", "just now", "less than a minute ago", "a few seconds ago"]) {
    assert.equal(differs(`Fed ${recent}`, "Fed 2 minutes ago"), false, recent);
    assert.equal(differs(`Fed ${recent}`, "Fed 20 minutes ago"), true, recent);
  }
  assert.equal(differs("Buy now", "Buy"), true);
  assert.equal(differs("Fed 5 minutes ago", "Fed 4 minutes ago"), true);
  assert.equal(differs("Fed 5 minutes ago", "Fed 20 minutes ago"), true);
  assert.equal(differs("Fed 5 minutes ago", "Slept 6 minutes ago"), true);
  assert.equal(differs("Slept 5 minutes", "Slept 6 minutes"), true);
});

test("the minutes of a running clock may differ, but not a number beside it", () => {
  const line = (text) => ({ text: [text] });
  const fresh = [line("2 naps 1h 17m 1s"), line("2 naps 1h 17m 5s")];
  const differs = (shown) => compare(line(shown), fresh[0], fresh[1]);
  assert.equal(differs("2 naps 1h 16m 57s").length, 0);
  assert.equal(differs("3 naps 1h 17m 1s").length, 1);
  assert.equal(differs("2 naps 1h 12m 57s").length, 1);
});

test("rows in another order differ, unless fresh loads shuffle them", () => {
  const rows = (letters) => ({ text: [...letters] });
  assert.equal(compare(rows("bac"), rows("abc"), rows("abc")).length, 1);
  assert.deepEqual(compare(rows("bac"), rows("abc"), rows("cab")), []);
});

test("a notice excuses outdated rows, but not an undone search", () => {
  const actual = { text: ["odd 1", "even 2"] };
  const found = compare(actual, { text: ["odd 1", "odd 3"] });
  assert.deepEqual(madeSince({ text: ["odd 1"] }, actual, found), [
    { kind: "text", unexpected: ["even 2"], missing: [] },
  ]);
});

test("a notice does not excuse a new lock version beside old text", () => {
  const form = (version, text) => ({ form: [`form > lock = ${version}`, `form > text = ${text}`] });
  const fresh = form(2, "new");
  const find = (actual) => mixedForms(form(1, "old"), actual, fresh, compare(actual, fresh));
  assert.deepEqual(find(form(1, "old")), []);
  assert.equal(find(form(2, "old")).length, 1);
});

test("a tick may go with its record, but typed text may not", () => {
  const entered = { tick: "ticked", note: "draft" };
  const [{ unexpected }] = lostInput({ entered }, entered, {});
  assert.deepEqual(unexpected, ['note was "draft", and is gone']);
});
