/** A page that has both the page's script and a framework. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { launch, skip } from "./support/browser.js";
import { bundlePage } from "./support/bundle.js";
import { until } from "./support/clock.js";
import { openPage } from "./support/page-site.js";

describe("a hydrated page", { skip }, () => {
  let browser;
  let scripts;
  before(async () => {
    browser = await launch();
    scripts = { "/app.js": await bundlePage("hydrated-page.js") };
  });
  after(() => browser.close());

  /** Opens a page that shows "old", connects it if asked, and changes that word to "new". */
  async function change(t, layout, isConnected) {
    let word = "old";
    const render = ({ path }) => {
      if (path === "/word") return { fragment: word };
      const root = `<div id=root><button type=button>${word}</button></div>`;
      return `${layout(root, word)}<script src=/app.js></script>`;
    };
    const opened = await openPage(browser, t, render, { scripts, hasLoader: true });
    const { page, tidings, latest } = opened;
    await page.waitForFunction(() => Object.keys(document.querySelector("button")).length);
    if (isConnected) await page.evaluate((url) => app.connect(url), tidings.url);
    const messages = [];
    page.on("console", (message) => messages.push(message.text()));
    word = "new";
    await tidings.signal(latest());
    return { ...opened, messages };
  }

  async function assertClickShows(page, word) {
    const messages = [];
    page.on("dialog", (dialog) => messages.push(dialog.message()) && dialog.dismiss());
    await page.getByRole("button", { name: word }).click();
    assert.deepEqual(messages, [word]);
  }

  const pathsOf = (requests) => requests.map(({ path }) => path).sort();

  test("without connectPage, the console names it", async (t) => {
    const { messages } = await change(t, (root) => root, false);
    await until(() => /belongs to React.*connectPage/.test(messages.join()), "the advice");
  });

  test("connectPage takes over a page that marks nothing else", async (t) => {
    const { page, site } = await change(t, (root) => root, true);
    await assertClickShows(page, "new");
    assert.deepEqual(pathsOf(site.requests), ["/", "/word"]);
  });

  test("the script still morphs what is around the framework's element", async (t) => {
    const layout = (root, word) => `<main data-live><p>${word} text</p>${root}</main>`;
    const { page, site, shows, messages } = await change(t, layout, true);
    await shows("new text");
    await assertClickShows(page, "new");
    assert.deepEqual([pathsOf(site.refetches), messages], [["/", "/word"], []]);
  });
});
