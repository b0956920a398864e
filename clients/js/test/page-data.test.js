/** Pages whose own scripts fill a live region from another request. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { launch, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { openPage } from "./support/page-site.js";

const LOADERS = {
  fetch: "const get = (url) => fetch(url).then((response) => response.json());",
  XMLHttpRequest: `const get = (url) => new Promise((resolve) => {
    const request = new XMLHttpRequest();
    request.open("GET", url);
    request.responseType = "json";
    request.onload = () => resolve(request.response);
    request.send();
  });`,
};
const FILL = `const fill = (url, target = rows) => get(url).then(({ titles }) => {
  target.textContent = titles.join() || "Nothing";
});`;

describe("a page that requests its data", { skip }, () => {
  let browser;
  before(async () => {
    browser = await launch();
  });
  after(() => browser.close());

  /** `state.titles` is what each path other than the page's responds with. */
  async function open(t, setup, { loader = "fetch", titles = ["Tea"], onData } = {}) {
    const state = { titles };
    const render = ({ path, method, headers }) => {
      if (path === "/") {
        return `<p id=badge></p><input id=draft><main data-live><p id=rows>Loading</p>
          <button onclick="fill('/rows?page=2')">Next</button></main>
          <script>${LOADERS[loader]}${FILL}${setup}</script>`;
      }
      const fragment = JSON.stringify({ ...state }, null, 1);
      onData?.(state);
      const isLive = method === "GET" && "tidings-record" in headers;
      return { isLive, fragment, headers: { "Content-Type": "application/json" } };
    };
    const opened = await openPage(browser, t, render, { hasLoader: true });
    const { site, tidings, page } = opened;
    const follows = (path) =>
      until(() => {
        const id = site.refetches.findLast((request) => request.path === path)?.id;
        return tidings.subscribed.has(id) && tidings.subscribed.size === 2;
      }, `the page follows ${path}`);
    const write = async (path, next) => {
      await follows(path);
      const { id } = site.refetches.at(-1);
      state.titles = next;
      await tidings.signal(id);
      await until(() => site.refetches.at(-1).id !== id);
    };
    const loads = () =>
      site.requests.filter((request) => request.path === "/" && !site.refetches.includes(request));
    const stateOfPage = () => page.evaluate(() => document.documentElement.dataset.tidings);
    return { ...opened, follows, write, loads, stateOfPage };
  }

  for (const loader of Object.keys(LOADERS)) {
    test(`${loader}: it is reloaded when that changes, and only then`, async (t) => {
      const { write, follows, shows, loads, stateOfPage } = await open(t, "fill('/rows')", {
        loader,
      });
      await write("/rows", ["Tea"]);
      await follows("/rows");
      assert.deepEqual([await stateOfPage(), loads().length], ["live", 1]);
      await write("/rows", ["Thé"]);
      await shows("Thé");
      assert.equal(loads().length, 2);
    });
  }

  test("an empty list gets its first row", async (t) => {
    const { write, shows } = await open(t, "fill('/rows')", { titles: [] });
    await write("/rows", ["Milk"]);
    await shows("Milk");
  });

  test("a write just after its request is not missed", async (t) => {
    const onData = (state) => Object.assign(state, { titles: ["Milk"] });
    const { shows } = await open(t, "fill('/rows')", { onData });
    await shows("Milk");
  });

  test("a response with a counter in it is no change", async (t) => {
    const onData = (state) => Object.assign(state, { count: (state.count ?? 0) + 1 });
    const { site, follows, loads, stateOfPage } = await open(t, "fill('/rows')", { onData });
    await until(() => site.refetches.length === 2);
    await follows("/rows");
    assert.deepEqual([await stateOfPage(), loads().length], ["live", 1]);
  });

  test("a reader gets the notice, until the script requests that path again", async (t) => {
    const { page, write, shows, stateOfPage } = await open(t, "fill('/rows')");
    await page.fill("#draft", "mine");
    await write("/rows", ["Milk"]);
    await shows("Reload");
    await page.click("text=Next");
    await until(async () => (await stateOfPage()) === "live");
    await write("/rows?page=2", ["Cups"]);
    await shows("Reload");
    assert.equal(await page.inputValue("#draft"), "mine");
  });

  test("a page that does its own setup is told, and stays in place", async (t) => {
    const setup = "fill('/rows'); addEventListener('tidings:updated', () => fill('/rows'))";
    const { write, shows, loads } = await open(t, setup);
    await write("/rows", ["Milk"]);
    await shows("Milk");
    assert.equal(loads().length, 1);
  });

  test("a POST, and a GET that no live region shows, are not repeated", async (t) => {
    // Each request is part of the setup, even if the previous one has outlasted that.
    const setup = `const resumeSetup = () => { globalThis[Symbol.for("tidings.trace")].isOn = true; };
      fetch("/post", { method: "POST" }).then(resumeSetup).then(() => fill("/badge", badge))
        .then(resumeSetup).then(() => fill("/rows"))`;
    const next = [["Badge"], ["Tea"]];
    const { site, follows } = await open(t, setup, {
      onData: (state) => Object.assign(state, { titles: next.shift() ?? ["Tea"] }),
    });
    await follows("/rows");
    assert.deepEqual([...new Set(site.refetches.map(({ path }) => path))], ["/rows"]);
  });
});
