/** The Laravel package's script for Livewire, beside the page's script. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";

import { launch, skip } from "./support/browser.js";
import { bundlePage } from "./support/bundle.js";
import { until } from "./support/clock.js";
import { openPage } from "./support/page-site.js";

const SCRIPT = readFileSync(new URL("../../php/src/livewire.js", import.meta.url), "utf8");

let browser;
let imitation;
before(async () => {
  if (skip) return;
  browser = await launch();
  imitation = await bundlePage("livewire-imitation.js");
});
after(() => browser?.close());

/** Each render has a new ID, as in Livewire. */
function component(name, text) {
  const id = `${Math.random()}`;
  const snapshot = JSON.stringify({ data: {}, memo: { id, name } });
  return `<div wire:id="${id}" wire:snapshot='${snapshot}'><p>${text}</p><input id=${name}></div>`;
}

/** `state.texts` has each component's text, and `state.status` decides on each update. */
async function open(t, version, layout = (html) => html) {
  const state = { title: "old title", texts: { list: "old list", count: "old count" } };
  state.status = () => 200;
  const render = ({ method, path }) => {
    if (method === "POST") {
      const status = state.status(path);
      return { status, isLive: status === 200, fragment: JSON.stringify(state.texts) };
    }
    const html = Object.entries(state.texts).map(([name, text]) => component(name, text));
    return `<main data-live data-version=${version}><h1>${state.title}</h1>
      ${layout(html.join(""))}</main><script src=/livewire.js></script>`;
  };
  const scripts = { "/livewire.js": imitation };
  const opened = await openPage(browser, t, render, { scripts, hasLoader: true });
  const { page, site, tidings } = opened;
  await page.evaluate(SCRIPT.replace('"SERVER_URL"', `"${tidings.url}"`));
  const updates = () => site.requests.filter(({ method }) => method === "POST");
  /** Says of each update which components it has, and whether it is a refetch. */
  const log = () =>
    updates().map(({ path, headers }) => {
      const kind = headers["tidings-refetch"] ? "refetch" : "action";
      return `${kind} ${path.split("?")[1]}`;
    });
  const change = (changes, { id } = site.requests[0]) => {
    Object.assign(state.texts, changes);
    return tidings.signal(id);
  };
  return { ...opened, state, updates, log, change };
}

/** By default, a refresh would wait for this text. */
async function typeWithoutWaiting(page, selector) {
  const meta = '<meta name="tidings-drafts" content="off">';
  await page.evaluate((markup) => document.head.insertAdjacentHTML("beforeend", markup), meta);
  await page.fill(selector, "draft");
}

for (const version of [3, 4]) {
  describe(`Livewire ${version}`, { skip, concurrency: true }, () => {
    test("a write refreshes the components, and morphs what is around them", async (t) => {
      const { page, state, shows, log, change, warnings } = await open(t, version);
      await typeWithoutWaiting(page, "#list");
      state.title = "new title";
      await change({ list: "new list" });
      await Promise.all([shows("new list"), shows("new title")]);
      assert.equal(await page.inputValue("#list"), "draft");
      assert.doesNotMatch(await page.evaluate(() => JSON.stringify(app.sent)), /draft/);
      assert.deepEqual([log(), warnings], [["refetch list,count"], []]);
    });

    test("an action's response is followed in the place of the document", async (t) => {
      const { page, state, shows, updates, log, change } = await open(t, version);
      state.texts.list = "filtered";
      await page.evaluate(() => app.call("list", "filter"));
      await change({ count: "new count" });
      await shows("new count");
      await change({ list: "filtered and new" }, updates()[0]);
      await shows("filtered and new");
      assert.deepEqual(log(), ["action list", "refetch count", "refetch list"]);
    });

    test("an action that renders nothing leaves the earlier recording followed", async (t) => {
      const { page, state, shows, change } = await open(t, version);
      state.texts.list = undefined;
      await page.evaluate(() => app.call("list", "log"));
      await change({ list: "new list" });
      await shows("new list");
    });

    test("a failed refresh is repeated unseen, and a failed action is only shown", async (t) => {
      const { page, state, shows, updates, log, change } = await open(t, version);
      state.status = () => (updates().length > 2 ? 200 : 502);
      await page.evaluate(() => void app.call("list", "save").catch(() => {}));
      await until(() => updates().length);
      await change({ list: "new list" });
      await shows("new list");
      assert.equal(await page.locator("dialog").count(), 1);
      assert.deepEqual(log(), ["action list", "refetch list,count", "refetch list,count"]);
    });

    test("a component that is refused does not hold up the others", async (t) => {
      const { state, shows, log, change, warnings } = await open(t, version);
      state.status = (path) => (path.includes("list") ? 404 : 200);
      await change({ count: "new count" });
      await shows("new count");
      assert.deepEqual(log(), ["refetch list,count", "refetch list", "refetch count"]);
      assert.match(warnings.join(), /component list is not live: .* 404/);
    });
  });
}

describe("the page around Livewire", { skip, concurrency: true }, () => {
  test("a new component takes the place of another, and the rest stay", async (t) => {
    const { page, state, shows, change } = await open(t, 4);
    await typeWithoutWaiting(page, "#count");
    state.texts = { chart: "old list", count: "new count" };
    await change({});
    await Promise.all([page.locator("#chart").waitFor(), shows("new count")]);
    assert.equal(await page.locator("#list").count(), 0);
    assert.equal(await page.inputValue("#count"), "draft");
  });

  test("components in data-keep are neither refreshed nor recorded", async (t) => {
    const layout = (html) => `<div data-keep>${html}</div>`;
    const { page, state, shows, updates, change } = await open(t, 4, layout);
    state.title = "new title";
    await change({ list: "new list" });
    await Promise.all([shows("new title"), shows("old list")]);
    await page.evaluate(() => app.call("count", "save"));
    const asked = updates().map(({ path, headers }) => [path, headers["tidings-record"]]);
    assert.deepEqual(asked, [["/update?count", undefined]]);
  });
});
