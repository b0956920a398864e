/**
 * Measures the TCP bytes with which Chromium receives a snapshot of 1,000 rows of the tracker's
 * board, with and without compression. Prints each figure as a line of JSON.
 *
 * Usage: TIDINGS_BIN=PATH node bench/clients/snapshot.mjs
 */

import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { live } from "../../clients/js/dist/backend/adapters/server.js";
import { startDatabase } from "../../clients/js/test/orm/databases.js";
import { launch } from "../../clients/js/test/support/browser.js";

const ROWS = 1_000;
const TARGET = 0.2;
const workload = (name) => readFileSync(new URL(`../workloads/${name}`, import.meta.url), "utf8");
const BOARD = /"""(.*?)"""/s
  .exec(workload("tracker.toml"))[1]
  .replace("i.project_id = :project", `i.id <= ${ROWS}`)
  .replace("limit 25", `limit ${ROWS}`);

/** Replaces "Issue 7" by a line of a commit message, and "User 7" by two words of those lines. */
async function varyText(database) {
  const log = execFileSync("git", ["log", "--reverse", "--format=%B"], { encoding: "utf8" });
  const titles = [...new Set(log.match(/^[A-Z].{15,70}(?=\s)/gm))].slice(0, ROWS);
  if (titles.length < ROWS) throw new Error(`the Git history has fewer than ${ROWS} lines`);
  const words = [...new Set(titles.join(" ").match(/\b[a-z]{4,9}\b/g))];
  await database.execute(`update tracker.issues set title = ($1::text[])[id] where id <= ${ROWS}`, [
    titles,
  ]);
  await database.execute(
    `update tracker.users set name = initcap(
      ($1::text[])[id % $2 + 1] || ' ' || ($1::text[])[id * 31 % ($2 - 1) + 1])`,
    [words, words.length],
  );
}

/** Runs in the page: resolves with the number of rows in the snapshot. */
function subscribe([url, scope]) {
  const socket = new WebSocket(url);
  socket.onopen = () => {
    socket.send(JSON.stringify({ t: "hello", v: 1 }));
    socket.send(JSON.stringify({ t: "subscribe", id: "1", scope }));
  };
  return new Promise((resolve, reject) => {
    socket.onclose = () => reject(new Error("the socket closed"));
    socket.onmessage = ({ data }) => {
      const frame = JSON.parse(data);
      if (frame.t === "error") reject(new Error(data));
      if (frame.t === "snapshot") resolve(frame.rows.length);
    };
  });
}

/** Counts all that the server sends, including the handshake. */
async function bytesOf(browser, serverUrl, handle, isCompressed) {
  let upstream;
  const relay = createServer((near) => {
    upstream = connect(new URL(serverUrl).port, "127.0.0.1");
    near.once("data", (handshake) => {
      const omitted = isCompressed ? /Origin:.*\r\n/ : /(Origin|Sec-WebSocket-Extensions):.*\r\n/g;
      upstream.write(String(handshake).replace(omitted, ""));
      near.pipe(upstream).pipe(near);
    });
    for (const socket of [near, upstream]) socket.on("error", () => {});
  }).listen(0, "127.0.0.1");
  await once(relay, "listening");
  const page = await browser.newPage();
  try {
    await page.goto(`${serverUrl}/v1/whoami`);
    const url = `ws://127.0.0.1:${relay.address().port}/v1/socket`;
    const rows = await page.evaluate(subscribe, [url, `live:${handle}`]);
    if (rows !== ROWS) throw new Error(`the snapshot has ${rows} rows`);
    return upstream.bytesRead;
  } finally {
    await page.close();
    relay.close();
  }
}

const database = await startDatabase("Postgres");
const browser = await launch();
try {
  const { url } = database.server;
  await database.execute(`create schema tracker; set search_path = tracker;
    ${workload("tracker.sql")}`);
  for (const text of ["numbered", "varied"]) {
    if (text === "varied") await varyText(database);
    const options = { url, public: true, schema: "tracker", key: ["id"], connection: {} };
    const { handle } = await live({ sql: BOARD, params: [] }, options);
    const floor = (await bytesOf(browser, url, handle, false)) / 1024;
    const value = (await bytesOf(browser, url, handle, true)) / 1024;
    const name = `snapshot of ${text} text`;
    console.log(JSON.stringify({ name, unit: "KiB", value, floor, aim: TARGET * floor }));
  }
} finally {
  await browser.close();
  await database.stop();
}
