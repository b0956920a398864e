/** The direction of imports between the folders of `src`, which DEVELOPING.md draws. */

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";

const SOURCE = join(import.meta.dirname, "../src");
const FILES = readdirSync(SOURCE, { recursive: true }).filter((path) => /\.[jt]s$/.test(path));
const read = (path) => readFileSync(join(SOURCE, path), "utf8");

/** These import each other, and their entries. */
const STORE = /^(bindings|channels|chunks|core|events|live|paging|persist|store|transports)\b/;

/** What each part imports besides itself. The entries at the top of `src` combine the parts. */
const ALLOWED = {
  refetch: [],
  page: ["refetch"],
  reads: ["refetch"],
  queries: ["refetch"],
  next: ["refetch"],
  livewire: ["refetch"],
  "page-check": ["page-check.js"],
  store: [],
  adapters: ["store", "record/sql-text.js"],
  record: ["adapters", "store", "queries/parts.js", "refetch/crc32.js"],
};

const partOf = (path) => (STORE.test(path) ? "store" : path.split("/")[0]);

test("imports between folders point one way", () => {
  const wrong = FILES.filter((path) => path.includes("/")).flatMap((path) => {
    const allowed = [partOf(path), ...ALLOWED[partOf(path)]];
    return [...read(path).matchAll(/(?:from |import[ (])"(\.[^"]+)"/g)]
      .map(([, relative]) => join(dirname(path), relative))
      .filter((target) => !allowed.includes(partOf(target)) && !allowed.includes(target))
      .map((target) => `${path} imports ${target}`);
  });
  assert.deepEqual(wrong, []);
});

test("live pages have one refetch loop, and one wrapper of fetch besides the loader's", () => {
  const inBrowser = FILES.filter((path) => !/^(record|page-check)/.test(path));
  const matching = (pattern) => inBrowser.filter((path) => pattern.test(read(path))).sort();
  assert.deepEqual(matching(/new Scheduler\(/), ["refetch/refetcher.ts"]);
  assert.deepEqual(matching(/(globalThis|window)\.fetch = /), [
    "page/data/requests.ts",
    "refetch/requests.ts",
  ]);
});
