/** Who sets up what an update brings: the page's listener, a library or a component. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";

import { launch, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { librarySource, mainMarkup, openPage } from "./support/page-site.js";

const live = (html) => `<input id=draft><main data-live>${html}</main>`;
const script = (code) => `<script>${code}</script>`;
const each = (selector, code) =>
  `for (const element of document.querySelectorAll("${selector}")) { ${code} }`;
const list = (count, html) =>
  `<ul>${Array.from({ length: count }, (_, id) => `<li data-id=${id}>${html}</li>`).join("")}</ul>`;
const listen = (selector) => script(each(selector, "element.addEventListener('click', () => {})"));
const installed = (path) =>
  readFileSync(new URL(`../node_modules/${path}`, import.meta.url), "utf8");

/** By name: the content for a version, and the setup that the page repeats. */
const REPEATED = {
  "a formatted time": [
    (version) => list(version, `<time datetime=200${version}>${version}</time>`),
    each("time", "element.textContent = 'in ' + element.dateTime"),
  ],
  "a canvas": [
    (version) => `<canvas data-n=${version}></canvas>`,
    each("canvas", "element.width = element.dataset.n"),
  ],
  "a sorted list": [
    (version) => list(version + 1, version),
    each("[data-id='0']", "element.parentNode.append(element)"),
  ],
  "a filtered list": [
    (version) => list(version + 1, version),
    each("li", "element.hidden = element.dataset.id !== '1'"),
  ],
};

/** By name: the source, and a row's content with the selector of its button. */
const LIBRARIES = {
  "htmx 2": [librarySource("htmx2"), "<button hx-get=/a>Open</button>", "[hx-get]"],
  "htmx 4": [librarySource("htmx4"), "<button hx-get=/a>Open</button>", "[hx-get]"],
  Alpine: [
    installed("alpinejs/dist/cdn.js"),
    '<button x-data @click="1">Open</button>',
    "button[x-data]",
  ],
  Stimulus: [
    `${installed("@hotwired/stimulus/dist/stimulus.umd.js")}
    Stimulus.Application.start().register("row", class extends Stimulus.Controller {})`,
    "<p data-controller=row><button data-action=row#connect>Open</button></p>",
    "[data-action]",
  ],
};

const component = (mode, source, members = "") =>
  script(`customElements.define("x-stock", class extends HTMLElement {
    #root = this.attachShadow({ mode: "${mode}" });
    connectedCallback() { this.#root.innerHTML = ${source} }
    ${members} })`);
const COUNT = "'<b>Stock: ' + this.getAttribute('count')";
const declared = (html, mode = "open") =>
  `<div> <template shadowrootmode=${mode}>${html}</template> </div>`;

const OUTDATED_SHADOWS = {
  "an attribute that a component has read once": (version) =>
    live(`<x-stock count=${version}></x-stock>`) + component("open", COUNT),
  "a title that a component has read once": (version) =>
    live(`<x-stock title=${version}></x-stock>`) + component("open", "this.title"),
  "an attribute of a closed component": (version) =>
    live(`<x-stock count=${version}></x-stock>`) + component("closed", COUNT),
  "a child that a component has read once": (version) =>
    live(`<x-stock><data value=${version}></data></x-stock>`) +
    component("open", "this.firstChild.value"),
  "a declared shadow root": (version) => live(declared(version)),
  "a closed declared shadow root": (version) => live(declared(version, "closed")),
  "a nested declared shadow root": (version) => live(declared(declared(version))),
  "a new row with a declared shadow root": (version) => live(list(version, declared("a"))),
};

const CURRENT_SHADOWS = {
  "an observed attribute": (version) =>
    live(`<x-stock count=${version}></x-stock>`) +
    component(
      "open",
      COUNT,
      "static observedAttributes = ['count']; attributeChangedCallback() { this.connectedCallback() }",
    ),
  "text in a slot": (version) =>
    live(`<x-stock>Stock: ${version}</x-stock>`) + component("open", "'<slot></slot>'"),
  "text beside declared shadow roots": (version) =>
    live(`${declared(`<b>a</b>${declared("b")}`)}<p>Stock: ${version}</p>`),
};

describe("the setup of an update", { skip }, () => {
  let browser;
  before(async () => {
    browser = await launch();
  });
  after(() => browser.close());

  /** Opens version 1 with a draft, which rules out a reload. `update` returns the next state. */
  async function open(t, pageOf, options) {
    let version = 1;
    const render = () => pageOf(version);
    const opened = await openPage(browser, t, render, { hasLoader: true, ...options });
    const state = () =>
      opened.page.evaluate(async () => {
        // The setup is verified in the task after the update.
        await new Promise((resolve) => setTimeout(resolve));
        return document.documentElement.dataset.tidings;
      });
    await until(async () => (await state()) === "live");
    await opened.page.fill("#draft", "mine");
    const update = async () => {
      version++;
      await opened.change();
      return state();
    };
    return { ...opened, update };
  }

  for (const [name, [contentOf, setup]] of Object.entries(REPEATED)) {
    for (const hasLoader of [true, false]) {
      test(`${name} is left to a listener, ${hasLoader ? "with" : "without"} the loader`, async (t) => {
        const code = `${setup}; document.addEventListener("tidings:updated", () => { ${setup} })`;
        const pageOf = (version) => live(contentOf(version)) + script(code);
        const { page, update } = await open(t, pageOf, { hasLoader });
        assert.equal(await update(), "live");
        const updated = await mainMarkup(page);
        await page.reload();
        assert.equal(updated, await mainMarkup(page));
      });
    }
  }

  const withIdiomorph = (callbacks) => (version) =>
    live(`<p id=a title=${version}>${version}</p><b id=b>${version}</b><hr id=row${version}>`) +
    "<script src=/lib/idiomorph></script>" +
    script(`calls = []; Object.assign(Idiomorph.defaults.callbacks, { ${callbacks} })`);

  test("Idiomorph's default callbacks learn of each change", async (t) => {
    const callbacks = ["Added", "Removed", "Morphed"].map(
      (kind) => `afterNode${kind}: (node) => node.id && calls.push("${kind} " + node.id)`,
    );
    const { page, update } = await open(t, withIdiomorph(callbacks.join()));
    assert.equal(await update(), "live");
    const expected = ["Added row2", "Morphed a", "Morphed b", "Removed row1"];
    assert.deepEqual(await page.evaluate(() => calls.sort()), expected);
  });

  test("Idiomorph's default callbacks can prevent each change", async (t) => {
    const callbacks = `beforeNodeAdded: () => false, beforeNodeRemoved: () => false,
      beforeNodeMorphed: (node) => node.id !== "b",
      beforeAttributeUpdated: (name, node, kind) => [name, node.id, kind].join() !== "title,a,update"`;
    const { page, update } = await open(t, withIdiomorph(callbacks));
    await update();
    const expected = '<p id="a" title="1">2</p><b id="b">1</b><hr id="row1">';
    assert.equal(await mainMarkup(page), expected);
  });

  for (const [name, [source, row, selector]] of Object.entries(LIBRARIES)) {
    const openWithLibrary = (t, pageOf) =>
      open(t, (version) => `${pageOf(version)}<script src=/library></script>`, {
        scripts: { "/library": source },
      });

    test(`rows that only ${name} sets up are added in place`, async (t) => {
      const { page, update } = await openWithLibrary(t, (version) => live(list(version - 1, row)));
      assert.deepEqual([await update(), await update()], ["live", "live"]);
      assert.equal(await page.locator("li").count(), 2);
    });

    test(`a row of ${name} that lacks the page's own listener makes it stale`, async (t) => {
      const pageOf = (version) => live(list(version, row)) + listen(selector);
      const { update } = await openWithLibrary(t, pageOf);
      assert.equal(await update(), "stale");
    });

    test(`attributes like those of ${name} exempt nothing on a page without it`, async (t) => {
      const pageOf = (version) => live(list(version - 1, row)) + listen(selector);
      const { update } = await open(t, pageOf);
      assert.equal(await update(), "stale");
    });

    if (!name.startsWith("htmx")) continue;
    test(`a first row of ${name} that the page has looked for makes it stale`, async (t) => {
      const pageOf = (version) => live(list(version - 1, row)) + listen(selector);
      const { update } = await openWithLibrary(t, pageOf);
      assert.equal(await update(), "stale");
    });

    test(`a new URL for ${name} is unsafe only if the page listens too`, async (t) => {
      for (const [setup, state] of [
        ["", "live"],
        [listen("button"), "stale"],
      ]) {
        const pageOf = (version) => live(`<button id=a hx-get=/${version}></button>`) + setup;
        const { update } = await openWithLibrary(t, pageOf);
        assert.equal(await update(), state);
      }
    });
  }

  for (const [name, pageOf] of Object.entries(OUTDATED_SHADOWS)) {
    test(`${name} makes the page stale`, async (t) => {
      const { update } = await open(t, pageOf);
      assert.equal(await update(), "stale");
    });
  }

  for (const [name, pageOf] of Object.entries(CURRENT_SHADOWS)) {
    test(`${name} is updated in place`, async (t) => {
      const { page, update, shows } = await open(t, pageOf);
      assert.deepEqual([await update(), await update()], ["live", "live"]);
      await shows("Stock: 3");
      assert.equal(await page.locator("template").count(), 0);
    });
  }

  for (const hasLoader of [true, false]) {
    test(`a later change of a declared shadow root is found ${hasLoader ? "with" : "without"} the loader`, async (t) => {
      const pageOf = (version) => live(declared(version > 2) + version);
      const { update } = await open(t, pageOf, { hasLoader });
      assert.deepEqual([await update(), await update()], ["live", "stale"]);
    });
  }
});
