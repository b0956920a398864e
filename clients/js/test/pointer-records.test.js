/** The click guard goes by what names a record, and not by the counts and progress around it. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { launch, skip } from "./support/browser.js";
import { bundlePage } from "./support/page-site.js";

const GUARD = await bundlePage("../refetch/pointer/guard.js");
const CLICKS = 10;
const table = (rows) => `<table>${rows.join("")}</table>`;

/** By name: the markup for a count. The first `.act` stands for the same record in each. */
const SAME_RECORD = {
  "a button with a count": (count) =>
    `<button class=act>Vote (${count})</button><button>Share</button>`,
  "a link with a badge": (count) =>
    `<ul><li><a class=act href=/inbox>Inbox <b>${count}</b></a></ul>`,
  "a link with a new title": (count) =>
    `<a class=act href=/issues/7>${count % 2 ? "Tea" : "Jam"}</a>`,
  "a button with a data-id, in a row with progress": (count) =>
    table(
      [7, 8].map(
        (id) => `<tr id=j${id}><td><button class=act data-id=${id}>Cancel</button><td>${count}%`,
      ),
    ),
  "a button in a row with a data-id": (count) =>
    table(
      [1, 2].map(
        (id) => `<tr data-id=${id}><td><button class=act>Vote (${count})</button><td>${id}`,
      ),
    ),
  "a button in a row with an id": (count) =>
    table(
      [7, 3].map(
        (id) => `<tr id=job-${id}><td><button class=act>Cancel</button><td>${id}: ${count}%`,
      ),
    ),
  "a button in a row with consecutive IDs": (count) =>
    table(
      [41, 42].map(
        (id) => `<tr id=job_${id}><td><button class=act>Cancel</button><td>${id}: ${count}%`,
      ),
    ),
  "a button in such a row whose state changes": (count) =>
    `<li id=job_41><button class=act>Cancel</button> Export is ${count % 2 ? "queued" : "running"}
    <li id=job_42><button class=act>Cancel</button> Import is queued`,
  "anything in data-tidings-guard=off": (count) =>
    `<ul data-tidings-guard=off><li><button class=act>Cancel</button> ${count}%</ul>`,
};

/** By name: a row, for the number of its record and its position. */
const OTHER_RECORD = {
  "a number in the label": (id) => `<div><button class=act>Delete order ${id}</button></div>`,
  "a number in the label of a sibling": (id) => `<button class=act>Seat ${id}</button>`,
  "a row whose id is its position": (id, index) =>
    `<li id=row-${index}><button class=act>Delete</button> Order ${id}`,
  "a row whose id is its position on a later page": (id, index) =>
    `<li id=row-${20 + index}><button class=act>Delete</button> Order ${id}`,
  "a row with a generated id": (id, index) =>
    `<li id=:r${2 * index}:><button class=act>Delete</button> Order ${id}`,
  "a row with another data-id": (id) => `<li data-id=${id}><button class=act>Delete</button>`,
  "a button with another data-id": (id) => `<li><button class=act data-id=${id}>Delete</button>`,
  "a link that only runs a script": (id) => `<li><a class=act href=javascript:;>Order ${id}</a>`,
};

/** By name: the records in rows that are numbered from 20, for a round, and the row to act on. */
const RENUMBERED = {
  "a row is inserted above": [(round) => [30 - round, 31 - round], 0],
  "the last row is replaced": [(round) => ["Tea", `Jam${"m".repeat(round)}`], 1],
};

/** Runs in the page. Each update reuses the elements by position, as a framework can. */
function start() {
  const main = document.querySelector("main");
  const reuse = (node, next) => {
    node.nodeValue = next.nodeValue;
    for (const { name, value } of next.attributes ?? []) node.setAttribute(name, value);
    for (const [index, child] of node.childNodes.entries()) reuse(child, next.childNodes[index]);
  };
  globalThis.show = (markup) => {
    const next = Object.assign(document.createElement("main"), { innerHTML: markup });
    const end = script.guardUpdate();
    if (main.firstChild) reuse(main, next);
    else main.innerHTML = markup;
    end();
  };
  globalThis.actionCount = 0;
  script.watchPointer(() => {});
  main.onclick = () => {
    actionCount++;
    return false;
  };
}

describe("a click after an update", { skip, concurrency: 2 }, () => {
  let browser;
  before(async () => {
    browser = await launch();
  });
  after(() => browser.close());

  /** Aims at the first control, lets the page change, and acts. Returns how often that has counted. */
  async function countActions(t, markupOf) {
    const page = await browser.newPage();
    t.after(() => page.close());
    await page.clock.install({ time: 0 });
    await page.goto("data:text/html,<!doctype html><main style='font: 1em monospace'></main>");
    await page.clock.pauseAt(3_600_000);
    await page.addScriptTag({ content: GUARD });
    await page.evaluate(start);
    const show = (round) => page.evaluate((markup) => show(markup), markupOf(round));
    await show(0);
    const control = page.locator(".act").first();
    const { x, y } = await control.boundingBox();
    await page.mouse.move(x + 5, y + 5);
    for (let round = 1; round <= CLICKS; round++) {
      const usesKey = round % 2 === 0;
      if (usesKey) await control.focus();
      await page.clock.fastForward(4000);
      await show(round);
      await page.clock.fastForward(3000);
      if (usesKey) await page.keyboard.press("Enter");
      else await page.mouse.click(x + 5, y + 5);
    }
    return page.evaluate(() => actionCount);
  }

  for (const [name, markupOf] of Object.entries(SAME_RECORD)) {
    test(`counts on ${name}`, async (t) => {
      assert.equal(await countActions(t, (round) => markupOf(95 + round)), CLICKS);
    });
  }

  for (const [name, rowOf] of Object.entries(OTHER_RECORD)) {
    test(`is ignored on ${name}`, async (t) => {
      const rowsOf = (round) => [10 + round, 11 + round].map(rowOf).join("");
      assert.equal(await countActions(t, rowsOf), 0);
    });
  }

  for (const [name, [recordsOf, aimed]] of Object.entries(RENUMBERED)) {
    test(`is ignored on a later page if ${name}`, async (t) => {
      const rowOf = (record, index) =>
        `<li id=row-${20 + index}><button class=${index === aimed ? "act" : "other"}>Delete</button> ${record}`;
      assert.equal(await countActions(t, (round) => recordsOf(round).map(rowOf).join("")), 0);
    });
  }
});
