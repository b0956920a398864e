/**
 * Measures how long an offline store takes to restore 10,000 rows in Chromium, beside a bare
 * IndexedDB `getAll` of the same rows. Prints the figure as a line of JSON.
 */

import { skip } from "../../clients/js/test/support/browser.js";
import { expect, Site } from "../../clients/js/test/support/offline.js";

const ROWS = 10_000;
const ROUNDS = process.argv.includes("--quick") ? 1 : 15;
const TARGET = 1.5;

/** Runs in the page: from creating the store until its listener has every row. */
function restore([token, count]) {
  const started = performance.now();
  start({ token });
  return new Promise((resolve) => {
    notes.subscribe(({ rows }) => rows.length === count && resolve(performance.now() - started));
  });
}

/** Runs in the page: opens a database that has only the rows, and reads them. */
async function getAll([, count]) {
  const result = (request) =>
    new Promise((resolve) => request.addEventListener("success", () => resolve(request.result)));
  const started = performance.now();
  const database = await result(indexedDB.open("bare"));
  const rows = await result(database.transaction("rows").objectStore("rows").getAll());
  if (rows.length !== count) throw new Error(`read ${rows.length} rows`);
  return performance.now() - started;
}

/** Runs in the page. */
async function fillBare() {
  const database = await openDB("bare", 1, {
    upgrade: (created) => created.createObjectStore("rows", { keyPath: "id" }),
  });
  const tx = database.transaction("rows", "readwrite");
  await Promise.all([...notes.get().rows.map((row) => tx.store.put(row)), tx.done]);
}

async function main() {
  if (skip) throw new Error(skip);
  const [site, cleanUps] = [new Site(), []];
  try {
    await site.start();
    const user = await site.user();
    await site.server.sql(`
      with recursive n (i) as (select 1 union all select i + 1 from n where i < ${ROWS})
      insert into notes select 'note-' || i, '${user.name}', 'Title of note ' || i, i % 7 from n`);
    const device = await site.device({ after: (cleanUp) => cleanUps.push(cleanUp) }, true);
    const tab = await device.open({ token: user.token });
    await expect(tab, async () => (await stored("queries"))[0]?.ids.length, ROWS);
    await tab.evaluate(fillBare);
    await device.disconnect();

    const times = new Map([getAll, restore].map((measure) => [measure, []]));
    for (let round = 0; round < ROUNDS; round++) {
      for (const [measure, samples] of times) {
        await tab.reload();
        await tab.evaluate(() => (view = () => ""));
        samples.push(await tab.evaluate(measure, [user.token, ROWS]));
      }
    }
    const [bare, store] = [...times.values()].map((it) => it.sort((a, b) => a - b)[ROUNDS >> 1]);
    const name = `restoring ${ROWS} rows, p50`;
    const figure = { name, unit: "ms", value: store, floor: bare, aim: TARGET * bare };
    console.log(JSON.stringify(figure));
  } finally {
    for (const cleanUp of cleanUps) await cleanUp();
    await site.stop();
  }
}

await main();
