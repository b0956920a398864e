/** The status of a page with the page's script is true, and its notice has a reason. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";

import { launch, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { openPage } from "./support/page-site.js";

const NOTICE = '[data-tidings-notice=""]';
const live = (html) => `<input id=draft><main data-live>${html}</main>`;
const script = (code) => `<script>${code}</script>`;
const onUpdate = (code) =>
  script(`document.addEventListener("tidings:updated", ({ detail }) => { ${code} })`);
const installed = (path) =>
  readFileSync(new URL(`../node_modules/${path}`, import.meta.url), "utf8");
const SCRIPTS = { "/select.js": installed("tom-select/dist/js/tom-select.base.js") };

const HIGHLIGHT = `document.body.classList.add("updated");
  for (const element of [...detail.added, ...detail.changed]) element.classList.add("new")`;
const names = (version) => [...(version > 1 ? ["Aaron"] : []), "Bob", "Cy", "Di"];
const rows = (version) =>
  `<ul>${names(version)
    .map((name) => `<li data-id=${name}>${name}`)
    .join("")}</ul>`;

/** By name: the cause, the content for a version, and the setup of the page. */
const SETUPS = {
  "a formatted price": [
    "modified",
    (version) => `<b id=price>${1200 + version}</b>`,
    "if (!price.textContent.includes('EUR')) price.textContent = price.textContent / 100 + ' EUR'",
  ],
  "a rewritten link": [
    "modified",
    (version) => `<a id=link href=/${version}>Open</a>`,
    "link.hash = 'top'",
  ],
  "a paged list": [
    "list",
    rows,
    `const list = document.querySelector("ul");
    list.replaceChildren(...[...list.children].slice(0, 2))`,
  ],
  "a select with a widget": [
    "modified",
    (version) => `<script src=/select.js></script><form><select id=owner>
      <option ${version === 1 ? "selected" : ""}>Ann<option ${version === 2 ? "selected" : ""}>Bob</select></form>`,
    "if (owner.tomselect) owner.tomselect.sync(); else new TomSelect(owner)",
  ],
};

describe("a page with the page's script", { skip, concurrency: 2 }, () => {
  let browser;
  before(async () => {
    browser = await launch();
  });
  after(() => browser.close());

  async function open(t, pageOf, options) {
    let version = 1;
    const render = (request) => pageOf(version, request);
    const defaults = { hasLoader: true, hasFakeClock: true, scripts: SCRIPTS };
    const opened = await openPage(browser, t, render, { ...defaults, ...options });
    const { page, site, tidings, latest } = opened;
    const is = (state) => page.locator(`html[data-tidings=${state}]`).waitFor();
    await is("live");
    await page.evaluate(() =>
      addEventListener("tidings:state", ({ detail }) =>
        Object.assign(globalThis, { cause: detail.cause }),
      ),
    );
    await page.clock.runFor(3000);
    const write = () => {
      version++;
      return opened.change();
    };
    /** The state and its cause, once scripts have had their time. */
    const outcome = async () => {
      await page.clock.runFor(3000);
      return page.evaluate(() => [document.documentElement.dataset.tidings, globalThis.cause]);
    };
    const loadCount = () => site.requests.length - site.refetches.length;
    const send = (frame, id = latest()) => tidings.send({ scope: `recording:${id}`, ...frame });
    return { ...opened, is, write, outcome, loadCount, send };
  }

  for (const [name, [cause, contentOf, setup]] of Object.entries(SETUPS)) {
    const pageWith = (listener) => (version) =>
      live(contentOf(version)) + script(`{ ${setup} }`) + onUpdate(listener);
    for (const hasLoader of [true, false]) {
      const loader = hasLoader ? "with the loader" : "without the loader";
      test(`${name}, ${loader}: a listener that only highlights leaves the page stale`, async (t) => {
        const { page, write, outcome } = await open(t, pageWith(HIGHLIGHT), { hasLoader });
        await page.fill("#draft", "mine");
        await write();
        assert.deepEqual(await outcome(), ["stale", cause]);
      });

      test(`${name}, ${loader}: a listener that repeats the setup keeps it live`, async (t) => {
        const listener = `setTimeout(() => { ${setup} }, 100)`;
        const { write, outcome, loadCount } = await open(t, pageWith(listener), { hasLoader });
        await write();
        assert.deepEqual([await outcome(), loadCount()], [["live", undefined], 1]);
      });
    }
  }

  test("an untouched page whose listener has not repeated its setup is reloaded", async (t) => {
    const [, contentOf, setup] = SETUPS["a formatted price"];
    const pageOf = (version) => live(contentOf(version)) + script(setup) + onUpdate(HIGHLIGHT);
    const { write, elapse, loadCount, shows } = await open(t, pageOf);
    await write();
    await elapse(() => loadCount() === 2);
    await shows("12.02 EUR");
  });

  test("a listener that ignores a changed response of a script leaves the page stale", async (t) => {
    const fill =
      "fetch('/rows').then((response) => response.json()).then((names) => list.append(names))";
    const pageOf = (_version, { path }) =>
      path === "/"
        ? live("<p id=list></p>") + script(fill) + onUpdate(HIGHLIGHT)
        : {
            fragment: JSON.stringify(state.names),
            isLive: state.isRecorded(),
            headers: { "Content-Type": "application/json" },
          };
    let requestCount = 0;
    const state = { names: ["Bob"], isRecorded: () => requestCount++ > 0 };
    const { page, site, tidings, elapse, outcome } = await open(t, pageOf);
    await page.fill("#draft", "mine");
    await elapse(() => tidings.subscribed.size === 2);
    state.names = ["Aaron", "Bob"];
    const { id } = site.refetches.at(-1);
    await tidings.signal(id);
    await until(
      () => site.refetches.at(-1).id !== id && tidings.subscribed.has(site.refetches.at(-1).id),
    );
    assert.deepEqual(await outcome(), ["stale", "data"]);
  });

  const TRUSTED = { "without the loader": [false, ""], "with a listener": [true, onUpdate("")] };
  for (const [name, [hasLoader, listener]] of Object.entries(TRUSTED)) {
    test(`${name}, an editor never has old text beside a new version`, async (t) => {
      const editor = `notes.style.display = "none";
        panel.innerHTML = "<textarea style='width: 1px'></textarea><pre>" + notes.value`;
      const pageOf = (version) =>
        live(`<form method=post><input type=hidden name=version value=${version}>
          <textarea id=notes name=notes>Text ${version}</textarea><div id=panel></div></form>`) +
        script(editor) +
        listener;
      const { page, write, is } = await open(t, pageOf, { hasLoader });
      await page.fill("#draft", "mine");
      await write();
      await is("stale");
      assert.equal(await page.inputValue("[name=version]"), "1");
    });
  }

  describe("with a search that a script shows", () => {
    const found = (version, query) =>
      names(version).filter((name) => name.toLowerCase().includes(query));
    const results = (version, query) =>
      `<ul>${found(version, query)
        .map((name) => `<li data-id=${name}>${name}`)
        .join("")}</ul>`;
    const SEARCH = `search.oninput = async () => {
      matches.innerHTML = await (await fetch("/results?q=" + search.value)).text();
      actions.innerHTML = "<button>Clear</button><button>Export these</button>";
      history.replaceState(null, "", "?q=" + search.value);
    }`;
    function pageOf(version, { path }) {
      const { pathname, searchParams } = new URL(path, "http://app.test");
      const query = searchParams.get("q") ?? "";
      if (pathname === "/results") return { fragment: results(version, query), isLive: false };
      const actions = query
        ? `<a href="/export?q=${query}">Export the matches</a>`
        : "<a href=/new>Add</a>";
      return `<h1>${query ? "Matches" : "People"}</h1><input id=search type=search>
        <header id=actions>${actions}</header><div id=matches>${results(version, query)}</div>${script(SEARCH)}`;
    }

    test("the reader's own search shows no notice, and its results stay live", async (t) => {
      const { page, site, elapse, settled, write, shows, outcome } = await open(t, pageOf);
      await page.locator("#search").pressSequentially("o");
      await elapse(() => site.refetches.length === 1);
      await settled();
      assert.deepEqual(await outcome(), ["live", undefined]);
      await shows("Matches");
      await write();
      await shows("Aaron");
      assert.deepEqual(await outcome(), ["live", undefined]);
    });

    test("after a signalled write, the script's version is not taken for current", async (t) => {
      const { page, site, tidings, latest, elapse, settled, outcome } = await open(t, pageOf);
      const first = latest();
      await page.clock.pauseAt(Date.now() + 60_000);
      await page.locator("#search").pressSequentially("o");
      await page.waitForURL(/q=o/);
      await page.clock.runFor(10);
      await tidings.signal(first);
      await elapse(() => site.refetches.length === 1);
      await settled();
      assert.deepEqual(await outcome(), ["stale", "modified"]);
    });
  });

  test("a conflict that a later change has outdated says so, and offers no merge", async (t) => {
    const pageOf = (
      version,
    ) => `<form method=post><label>Greeting <input name=greeting value=${version}></label>
      <input name=contact></form>`;
    const { page, write, send, is } = await open(t, pageOf);
    await page.locator("[name=contact]").pressSequentially("mine");
    await write();
    await page.locator("[data-tidings-merge]").waitFor();
    send({ t: "changes", changes: [{ op: "refetch", reason: "changed", notify: true }] });
    await page.getByText("There may be later changes").waitFor();
    await is("stale");
    assert.deepEqual(await page.locator(`${NOTICE} :is(dd, button)`).allTextContents(), [
      "2",
      "Reload",
      "×",
    ]);
  });

  test("a `notify` page shows the notice for a doubt, also if the server has seen no write", async (t) => {
    const { page, send, outcome } = await open(t, () => "<p>Gallery");
    const doubt = { op: "refetch", reason: "unsure", notify: true, unconfirmed: true };
    send({ t: "changes", changes: [doubt] });
    await page.getByText("may have changed").waitFor();
    assert.deepEqual(await outcome(), ["stale", "notify"]);
  });

  const GUARDS = {
    "a listener": "addEventListener('beforeunload', (event) => event.preventDefault())",
    "a handler that returns a text": "onbeforeunload = () => 'Unsaved changes'",
  };
  for (const [name, guard] of Object.entries({
    ...GUARDS,
    "": "addEventListener('beforeunload', () => {})",
  })) {
    const title = name
      ? `${name} for beforeunload gets the notice, and no prompt`
      : "a listener that lets the page go does not prevent a reload";
    test(title, async (t) => {
      const pageOf = (version) =>
        `<h1>Title</h1><main data-live=reload>${version}</main>${script(guard)}`;
      const { page, write, elapse, loadCount, shows } = await open(t, pageOf);
      const prompts = [];
      page.on("dialog", (dialog) => prompts.push(dialog.type()) && dialog.dismiss());
      await page.click("h1");
      await page.clock.runFor(4000);
      await write();
      if (name) {
        await page.getByText("This page has changed.").waitFor();
        await page.clock.runFor(30_000);
      } else {
        await elapse(() => loadCount() === 2);
        // The full Chromium can fail to close a tab whose next document is about to commit.
        await shows("2");
      }
      assert.deepEqual([prompts, loadCount()], [[], name ? 1 : 2]);
    });
  }

  for (const hasLoader of [true, false]) {
    test(`the console names the requests that are not followed, ${hasLoader ? "with" : "without"} the loader`, async (t) => {
      const requests = `document.querySelector("button").onclick = async () => {
        await fetch("/save", { method: "POST" });
        await fetch("/panel", { method: "POST" });
        await fetch("/count?page=2");
      }`;
      const pageOf = (_version, { path }) => {
        if (path === "/") return `<button>More</button>${script(requests)}`;
        return {
          fragment: "7",
          isLive: false,
          headers: { "Tidings-Wrote": path === "/save" ? "1" : "0" },
        };
      };
      const { page, site } = await open(t, pageOf, { hasLoader });
      const named = [];
      page.on("console", (message) =>
        named.push(/Tidings: (.*) is not followed/.exec(message.text())?.[1]),
      );
      await page.click("button");
      await until(() => named.length >= 2);
      assert.deepEqual(named, [`POST ${site.url}/panel`, `GET ${site.url}/count`]);
    });
  }
});
