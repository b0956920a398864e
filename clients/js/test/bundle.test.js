/** What is published: a bundle for browsers without anything of Node in it. */

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { gzipSync } from "node:zlib";

import { build } from "esbuild";

import { bundles, ROOT } from "../scripts/server-bundle.js";

const entry = new URL("../dist/index.js", import.meta.url).pathname;

const STORE_PAGE =
  'export { createStore, TidingsProvider, useQuery, useMutation } from "./react.js";';

/**
 * The budgets in gzipped bytes. If an entry exceeds its budget, remove dead code, duplicated logic
 * or an import that it does not need. Do not raise the budget, or split or compress code to fit it.
 */
const LIMITS = [
  ["the loader, which blocks rendering", 2_600, () => served("clients/php/src/loader.js")],
  ["the page's script", 61_700, () => served("crates/web/assets/page.js")],
  ["the Livewire script", 26_700, () => served("clients/php/src/livewire.js")],
  ["/page", 31_600, () => atStart(allOf("page"))],
  ["/tanstack-query with /trpc", 31_300, () => atStart(allOf("tanstack-query", "trpc"))],
  ["/swr", 30_300, () => atStart(allOf("swr"))],
  ["the main entry", 23_300, () => atStart(allOf("index"))],
  ["/react", 35_000, () => atStart(allOf("react"))],
  ["/solid", 34_900, () => atStart(allOf("solid"))],
  ["/persist", 40_200, () => atStart(allOf("persist"))],
  ["a page with useQuery and useMutation", 25_700, () => atStart(STORE_PAGE)],
  ["that page with usePages", 32_400, () => atStart(`${STORE_PAGE} export { usePages } from "./react.js"`)],
  ["the chunk for live()", 4_500, () => onDemand("live/result.js")],
  ["the chunk for SSE", 5_700, () => onDemand("transports/sse-transport.js")],
  ["the chunk for committed writes", 1_400, () => onDemand("store/confirmation.js")],
  ["the chunk for channels", 2_900, () => onDemand("store/topic.js")],
];

function allOf(...entries) {
  return entries.map((name) => `export * from "./${name}.js";`).join("");
}

async function served(path) {
  return gzipSync(await readFile(new URL(path, ROOT))).length;
}

async function atStart(contents) {
  const chunks = await chunksOf(contents);
  return chunks.filter((chunk) => chunk.isAtStart).reduce((sum, chunk) => sum + chunk.bytes, 0);
}

async function onDemand(module) {
  const chunks = await chunksOf(STORE_PAGE);
  const chunk = chunks.find(({ modules }) => modules.some((path) => path.endsWith(module)));
  assert.ok(!chunk.isAtStart, `${module} is loaded at start`);
  return chunk.bytes;
}

/** Bundles a page as an application's build would. Returns its chunks, and which load at start. */
async function chunksOf(contents) {
  const { outputFiles, metafile } = await build({
    stdin: { contents, resolveDir: new URL("../dist", import.meta.url).pathname },
    bundle: true,
    splitting: true,
    format: "esm",
    outdir: "out",
    packages: "external",
    metafile: true,
    minify: true,
    write: false,
  });
  const atStart = new Set(["out/stdin.js"]);
  for (const path of atStart) {
    for (const imported of metafile.outputs[path].imports) {
      if (imported.kind === "import-statement" && !imported.external) atStart.add(imported.path);
    }
  }
  return Object.entries(metafile.outputs).map(([path, { inputs }]) => ({
    isAtStart: atStart.has(path),
    modules: Object.keys(inputs).filter((input) => inputs[input].bytesInOutput > 0),
    bytes: gzipSync(outputFiles.find((file) => file.path.endsWith(path)).contents).length,
  }));
}

function bundle(format) {
  return build({
    entryPoints: [entry],
    bundle: true,
    platform: "browser",
    format,
    globalName: "tidings",
    metafile: true,
    minify: true,
    write: false,
    logLevel: "silent",
  });
}

test("no Node built-in is reached, and nothing but our own files", async () => {
  const { metafile } = await bundle("esm");
  for (const [file, { imports }] of Object.entries(metafile.inputs)) {
    assert.match(file, /dist\//);
    for (const { path, external } of imports)
      assert.ok(!external && !path.startsWith("node:"), path);
  }
});

test("the bundle runs without any global of Node or of a page", async () => {
  const { outputFiles } = await bundle("iife");
  const pageless = { URL, queueMicrotask, Headers, AbortController };
  const state = runInNewContext(
    `${outputFiles[0].text}; tidings.connect({ url: "http://h" }).watch("/a").state()`,
    pageless,
  );
  assert.equal(state, "pending");
});

test("the server and the recorders have the current bundles", async () => {
  for (const [path, text] of Object.entries(await bundles())) {
    const isCurrent = (await readFile(new URL(path, ROOT), "utf8")) === text;
    assert.ok(isCurrent, `${path} is outdated: run \`npm run bundle\``);
  }
});

test("no package is needed at run time, and the lock names no registry", async () => {
  const read = (name) => readFile(new URL(`../${name}`, import.meta.url), "utf8");
  const manifest = JSON.parse(await read("package.json"));
  assert.equal(manifest.dependencies, undefined);
  for (const version of Object.values(manifest.devDependencies)) assert.match(version, /^(npm:.+@)?\d/);
  assert.doesNotMatch(await read("package-lock.json"), /"resolved"/);
});

test("a page with useQuery and useMutation loads no optional feature at start", async () => {
  const chunks = (await chunksOf(STORE_PAGE)).filter((chunk) => chunk.isAtStart);
  for (const module of chunks.flatMap((chunk) => chunk.modules)) {
    assert.doesNotMatch(module, /\/(transports\/(sse-|event-stream)|paging\/|persist\/|store\/(topic|confirmation)|channels\/(roster|catch-up)|live\/mapping)/);
  }
});

for (const [name, bytesMax, measure] of LIMITS) {
  test(`the size of ${name} is within its limit`, async (t) => {
    const bytes = await measure();
    t.diagnostic(`${bytes} bytes`);
    assert.ok(bytes <= bytesMax, `${bytes} bytes gzipped exceed ${bytesMax}`);
  });
}
