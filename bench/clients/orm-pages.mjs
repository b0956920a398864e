/** Opens results in the JavaScript store, and compares them with the database. */

import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { live as liveDrizzle } from "./drizzle.mjs";
import { db } from "./orm-queries.mjs";
import { live as liveSql } from "./server.mjs";
import { createStore } from "./store.mjs";

/** A page that lacks a commit for this long is wrong. */
const PATIENCE_MS = 20_000;

const url = process.env.TIDINGS_URL;
const stores = process.argv.slice(3).map((token) => createStore({ url, token, onError() {} }));
let opened = 0;

/** `query` is a Drizzle query, or `{ sql, params }`. */
export async function post(query, user = 1) {
  const result = await (query.toSQL ? liveDrizzle : liveSql)(query, { user });
  if (result.stale) throw new Error("Tidings is unavailable");
  return result;
}

/** One subscription. */
export class Page {
  /** True once it has had an error. */
  hasEnded = false;

  /** The users take turns. */
  static async open(query) {
    const index = opened++ % stores.length;
    return new Page(query, stores[index].query(await post(query, index + 1)));
  }

  constructor(query, list) {
    this.query = query;
    this.list = list;
    list.subscribe(({ error }) => {
      this.hasEnded ||= error !== undefined;
    });
  }

  get rows() {
    return this.list.get().rows;
  }

  /** Waits until `isDone` or the subscription ends. Returns false if neither has happened in time. */
  async until(isDone, deadline = performance.now() + PATIENCE_MS) {
    while (!this.hasEnded && !isDone(this.rows)) {
      if (performance.now() > deadline) return false;
      await sleep(1);
    }
    return true;
  }

  /** The rows that the application reads itself. */
  async read() {
    const { query } = this;
    return query.toSQL ? query.execute() : (await db.$client.query(query.sql, query.params)).rows;
  }
}

/** Commits `writes`, which must change every page. Counts the open pages that do not follow. */
export async function countWrong(pages, writes) {
  const before = pages.map((page) => page.rows);
  for (const write of writes) await db.$client.query(write);
  const deadline = performance.now() + PATIENCE_MS;
  let wrong = 0;
  for (const [index, page] of pages.entries()) {
    const expected = await page.read();
    if (isDeepStrictEqual(expected, before[index]))
      throw new Error("the writes have missed a page");
    if (!(await page.until((rows) => isDeepStrictEqual(rows, expected), deadline))) wrong += 1;
  }
  return wrong;
}

/** The number of reads so far, by the name of each statement's statistics. */
export async function readCounts() {
  const { queries } = await (await fetch(`${process.env.ADMIN_URL}/queries`)).json();
  return new Map(queries.map(({ name, reads }) => [name, reads]));
}

/** Opens queries of one new statement. `reads()` counts that statement's reads so far. */
export async function openAll(queries) {
  const known = await readCounts();
  const pages = [];
  for (const query of queries) pages.push(await Page.open(query));
  const [name, ...more] = [...(await readCounts()).keys()].filter((name) => !known.has(name));
  if (!name || more.length > 0) throw new Error("the queries are not one new statement");
  return { pages, reads: async () => (await readCounts()).get(name) };
}

export async function metric(name) {
  const text = await (await fetch(`${process.env.ADMIN_URL}/metrics`)).text();
  return Number(new RegExp(`^tidings_queries_${name} (.*)`, "m").exec(text)[1]);
}
