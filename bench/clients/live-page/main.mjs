/**
 * Measures a live page in Chromium: the update of one row beside Idiomorph, and a load with and
 * without the loader. Prints each figure as a line of JSON.
 *
 * Usage: node bench/clients/live-page/main.mjs [--quick]
 */

import { gzipSync } from "node:zlib";
import { launch } from "../../../clients/js/test/support/browser.js";
import { LOADER, Site } from "./site.mjs";

const IS_QUICK = process.argv.includes("--quick");
const ROWS = 1000;
const TABS = IS_QUICK ? 1 : 7;
const UPDATES_PER_TAB = 4;
const LOADS = IS_QUICK ? 3 : 31;
const LOADER_TARGET_KIB = 2;
const SCRIPTS_TARGET = 1.05;

const WRITES = {
  changed: (tickets, title) => Object.assign(tickets[ROWS / 2], { title }),
  inserted: (tickets, title) => tickets.splice(ROWS / 2, 0, { id: tickets.length, title }),
};

/**
 * Runs in the page, and times each update from the response's body to the mutation of the rows.
 * A listener to `tidings:updated` would turn off some of the script's checks.
 */
function timeUpdates() {
  let receivedAt;
  for (const method of ["text", "arrayBuffer"]) {
    const read = Response.prototype[method];
    Response.prototype[method] = async function () {
      const body = await read.call(this);
      receivedAt = performance.now();
      return body;
    };
  }
  globalThis.durations = [];
  const observer = new MutationObserver(() => durations.push(performance.now() - receivedAt));
  observer.observe(document.body, { subtree: true, childList: true, characterData: true });
}

/** Runs in the page. */
async function updateWithIdiomorph() {
  const response = await fetch("/");
  const next = new DOMParser().parseFromString(await response.text(), "text/html");
  Idiomorph.morph(document.querySelector("main"), next.querySelector("main"));
}

/** Returns the milliseconds of each update in a new tab. */
async function measureUpdates(write, hasTidings) {
  const page = await context.newPage();
  await site.load(page, ROWS, [hasTidings ? "tidings" : "idiomorph"]);
  await page.evaluate(timeUpdates);
  const waitUntilLive = () => hasTidings && page.waitForSelector("html[data-tidings=live]");
  await waitUntilLive();
  for (let update = 0; update < UPDATES_PER_TAB; update++) {
    write(site.tickets, `Update ${update}`);
    if (hasTidings) site.signal();
    else await page.evaluate(updateWithIdiomorph);
    // This throws if the page has reloaded.
    await page.waitForFunction((count) => durations.length === count, update + 1);
    await page.getByText(`Update ${update}`).waitFor();
    await waitUntilLive();
  }
  const [first, ...later] = await page.evaluate(() => durations);
  await page.close();
  return { "first update": first, "later updates": later };
}

/** Returns the milliseconds of a load in a new tab. */
async function measureLoad(rows, hasLoader) {
  const page = await context.newPage();
  const session = await context.newCDPSession(page);
  await session.send("Performance.enable", { timeDomain: "threadTicks" });
  await site.load(page, rows, hasLoader ? ["loader-alone", "datatables"] : ["datatables"]);
  const { metrics } = await session.send("Performance.getMetrics");
  const cpuMs = (name) => metrics.find((metric) => metric.name === name).value * 1000;
  const setup = await page.evaluate(() => performance.getEntriesByName("setup")[0].duration);
  await page.close();
  return { setup, "all scripts": cpuMs("ScriptDuration"), "whole load": cpuMs("TaskDuration") };
}

/** Alternates `measure(true)` with its floor, `measure(false)`, and prints the medians. */
async function compare(title, rounds, targets, measure) {
  const values = [];
  const floors = [];
  for (let round = 0; round < rounds; round++) {
    for (const isOurs of round % 2 ? [true, false] : [false, true]) {
      (isOurs ? values : floors).push(await measure(isOurs));
    }
  }
  for (const name of Object.keys(values[0])) {
    const value = median(values.flatMap((sample) => sample[name]));
    const floor = median(floors.flatMap((sample) => sample[name]));
    const aim = targets[name] && targets[name] * floor;
    console.log(JSON.stringify({ name: `${title}, ${name}`, unit: "ms", value, floor, aim }));
  }
}

function median(values) {
  return values.toSorted((left, right) => left - right)[values.length >> 1];
}

const value = gzipSync(LOADER).length / 1024;
console.log(JSON.stringify({ name: "gzipped loader", unit: "KiB", value, aim: LOADER_TARGET_KIB }));

const site = await new Site().start();
const browser = await launch();
const context = await browser.newContext();
try {
  for (const [name, write] of Object.entries(WRITES)) {
    const targets = { "first update": 0.5, "later updates": 0.5 };
    await compare(`one ${name} row`, TABS, targets, (isOurs) => measureUpdates(write, isOurs));
  }
  for (const rows of [100, ROWS]) {
    const targets = { setup: SCRIPTS_TARGET, "all scripts": SCRIPTS_TARGET };
    await compare(`loading ${rows} rows`, LOADS, targets, (isOurs) => measureLoad(rows, isOurs));
  }
} finally {
  await browser.close();
}
