/** Which input postpones a refresh. */

import assert from "node:assert/strict";
import { createServer } from "node:http";
import { after, before, describe, test } from "node:test";

import { launch, skip } from "./support/browser.js";
import { bundlePage } from "./support/bundle.js";
import { until } from "./support/clock.js";
import { listen } from "./support/recorder-proxy.js";

const PAGE = `<!doctype html>
  <form id=edit onsubmit="return false">
    <input id=title value=Tea><textarea id=notes></textarea><input id=done type=checkbox>
    <button id=save>Save</button>
  </form>
  <form><textarea id=comment></textarea><input aria-hidden=true value=10><input type=color></form>
  <input id=search type=search value=old><input id=toggle type=checkbox>
  <div role=dialog><input id=name value=Ann><div id=bio contenteditable></div></div>
  <h2 id=heading onclick="list.append(list.firstChild)">Sort</h2>
  <ul id=list><li>One</li><li id=two onclick="list.insertBefore(this, this.previousSibling)">Two</li></ul>`;

const NONE = [false, false];
const DRAFT = [true, false];
const EDIT = [true, true];

describe("unsent input", { skip }, () => {
  const server = createServer((_request, response) => response.end(PAGE));
  let browser;
  let page;
  let url;
  let content;
  before(async () => {
    [browser, url, content] = await Promise.all([
      launch(),
      listen(server),
      bundlePage("../../dist/editing.js"),
    ]);
    page = await browser.newPage();
  });
  after(async () => {
    await browser.close();
    server.close().closeAllConnections();
  });

  const state = () => page.evaluate(() => [app.hasUnsentInput(), app.isEditing()]);
  const type = (id, text) => () => page.locator(id).pressSequentially(text);
  const click = (id) => () => page.click(id);
  const run = (script) => () => page.evaluate(script);
  const start = () => page.addScriptTag({ content });
  const rename = () => page.fill("#name", "Ann & Bo");

  const STEPS = {
    "a changed field counts until its form is submitted": [
      [start, NONE],
      [type("#title", "x"), EDIT],
      [click("#save"), NONE],
      [type("#notes", "x"), EDIT],
    ],
    "undoing a change ends it": [
      [start, NONE],
      [type("#title", "x"), EDIT],
      [() => page.keyboard.press("Backspace"), NONE],
    ],
    "a new comment is not an edit, and ends when the page empties it": [
      [start, NONE],
      [type("#comment", "Hi"), DRAFT],
      [run("comment.value = ''"), NONE],
    ],
    "a tick counts only in a form that is submitted, and a search never": [
      [start, NONE],
      [click("#toggle"), NONE],
      [type("#search", "x"), NONE],
      [click("#done"), EDIT],
      [run("edit.reset()"), NONE],
    ],
    "an editor in a dialog counts until that is removed": [
      [start, NONE],
      [type("#bio", "Hi"), EDIT],
      [run("bio.parentNode.remove()"), NONE],
    ],
    "only a request with the text saves it": [
      [start, NONE],
      [rename, EDIT],
      [run("fetch('/', { method: 'POST', body: '{\"name\":\"Ann\"}' }).then(String)"), EDIT],
      [run("fetch('/', { method: 'PUT', body: '{\"name\":\"Ann & Bo\"}' }).then(String)"), NONE],
      [() => page.fill("#name", "A & B"), EDIT],
      [run("x = new XMLHttpRequest(); x.open('GET', '/?q=A+%26+B'); x.send()"), NONE],
    ],
    "a row that the reader has moved counts until a write, or until it is back": [
      [start, NONE],
      [click("#two"), EDIT],
      [run("fetch('/', { method: 'POST' }).then(String)"), NONE],
      [click("#two"), EDIT],
      [run("list.prepend(two)"), NONE],
    ],
    "sorting by a heading does not count": [
      [start, NONE],
      [click("#heading"), NONE],
    ],
    "a value that a script has set does not count": [
      [() => page.evaluate("edit.notes.value = 'Hot'").then(start), NONE],
    ],
    "text that was typed before the script loaded counts": [[() => rename().then(start), EDIT]],
  };

  /** Refreshes, and lets `edit` run before the first response, which has `status`. */
  async function refreshDuring(edit, status, finish) {
    await page.goto(url);
    await start();
    await state();
    const held = [];
    await page.route("**/data", (route) => held.push(route));
    const refreshing = page.evaluate(async () => {
      const response = await fetch("/data", { headers: { "Tidings-Refetch": "1" } });
      return response.text();
    });
    await until(() => held.length === 1);
    await edit();
    const isAnswered = page.waitForEvent("requestfinished");
    await held[0].fulfill({ status, body: "during the edit" });
    await isAnswered;
    await finish();
    await until(() => held.length === 2);
    await held[1].fulfill({ body: "after the edit" });
    await page.unrouteAll();
    return refreshing;
  }

  test("a refresh that is in flight when an edit begins is repeated after it", async () => {
    const body = await refreshDuring(type("#title", "x"), 200, click("#save"));
    assert.equal(body, "after the edit");
  });

  test("a refusal waits for any input, also a new comment", async () => {
    const body = await refreshDuring(type("#comment", "Hi"), 409, () => page.fill("#comment", ""));
    assert.equal(body, "after the edit");
  });

  for (const [name, steps] of Object.entries(STEPS)) {
    test(name, async () => {
      await page.goto(url);
      for (const [index, [step, expected]] of steps.entries()) {
        await step();
        assert.deepEqual(await state(), expected, `step ${index}`);
      }
    });
  }
});
