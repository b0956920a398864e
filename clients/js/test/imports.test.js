/** The layout of `src`, which DEVELOPING.md draws. Imports of types and dynamic imports count. */

import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";

const SOURCE = join(import.meta.dirname, "../src");
const FILES = readdirSync(SOURCE, { recursive: true }).filter((path) => /\.[jt]s$/.test(path));

/**
 * The folders and files that each folder may import besides itself. The public entries at the top
 * of `src` combine the folders, and no folder imports an entry.
 */
const ALLOWED = {
  "connection/": [],
  "store/": ["connection/"],
  "pages/texts/": ["pages/refetch/"],
  "pages/refetch/": [],
  "pages/script/": ["pages/refetch/", "pages/texts/"],
  "pages/reads/": ["pages/refetch/", "pages/texts/"],
  "pages/queries/": ["pages/refetch/", "pages/texts/"],
  "pages/livewire/": ["pages/refetch/", "pages/texts/"],
  "backend/adapters/": ["connection/", "store/", "backend/record/sql-text.ts"],
  "backend/record/": [
    "connection/",
    "store/",
    "backend/adapters/",
    "pages/queries/parts.ts",
    "pages/refetch/crc32.ts",
  ],
  "backend/next/": ["pages/reads/", "pages/refetch/", "pages/texts/"],
  "page-check/": [],
};

const read = (path) => readFileSync(join(SOURCE, path), "utf8");
const folderOf = (path) => Object.keys(ALLOWED).find((folder) => path.startsWith(folder));

function importsOf(path) {
  return [...read(path).matchAll(/(?:from |import[ (]\s*)"(\.[^"]+)"/g)].map(([, relative]) => {
    const target = join(dirname(path), relative);
    return existsSync(join(SOURCE, target)) ? target : target.replace(/\.js$/, ".ts");
  });
}

/** Returns one circle for each import that leads back to a file on the way to it. */
function findCircles() {
  const circles = [];
  const visited = new Set();
  const visit = (path, trail) => {
    if (trail.includes(path)) circles.push([...trail.slice(trail.indexOf(path)), path]);
    if (visited.has(path)) return;
    visited.add(path);
    for (const target of importsOf(path)) visit(target, [...trail, path]);
  };
  for (const path of FILES) visit(path, []);
  return circles.map((circle) => circle.join(" -> "));
}

test("every file is an entry, or in a folder of the layout", () => {
  assert.deepEqual(
    FILES.filter((path) => path.includes("/") && !folderOf(path)),
    [],
  );
});

test("imports between folders point one way", () => {
  const wrong = FILES.filter(folderOf).flatMap((path) => {
    const folder = folderOf(path);
    const allowed = [folder, ...ALLOWED[folder]];
    return importsOf(path)
      .filter((target) => !allowed.some((prefix) => target.startsWith(prefix)))
      .map((target) => `${path} imports ${target}`);
  });
  assert.deepEqual(wrong, []);
});

test("no files import each other in a circle", () => {
  assert.deepEqual(findCircles(), []);
});

test("live pages have one refetch loop, and one wrapper of fetch besides the loader's", () => {
  const inBrowser = FILES.filter((path) => !/^(backend\/record|record|page-check)/.test(path));
  const matching = (pattern) => inBrowser.filter((path) => pattern.test(read(path))).sort();
  assert.deepEqual(matching(/new Scheduler\(/), ["pages/refetch/refetcher.ts"]);
  assert.deepEqual(matching(/(globalThis|window)\.fetch = /), [
    "pages/refetch/requests.ts",
    "pages/script/data/requests.ts",
  ]);
});

test("the comparisons of texts are frozen", () => {
  const files = FILES.filter((path) => path.startsWith("pages/texts/"));
  const lineCount = files.map(read).join("").split("\n").length;
  assert.ok(lineCount <= 740, `${lineCount} lines: add a fact or the notice, and no comparison`);
});
