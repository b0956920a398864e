/** What is published: a bundle for browsers without anything of Node in it. */

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { gzipSync } from "node:zlib";

import { build } from "esbuild";

import { bundles, ROOT } from "../scripts/server-bundle.js";

const entry = new URL("../dist/index.js", import.meta.url).pathname;

/** Chunks that a page fetches only if it needs them. Each has its own budget. */
const ON_DEMAND = ["../live.js", "../chunks/sse.js", "../chunks/channel.js", "../chunks/confirmation.js", "./paging/pages.js"];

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

test("the bundle stays small enough for a page", async (t) => {
  const { outputFiles } = await bundle("esm");
  const { length } = gzipSync(outputFiles[0].contents);
  t.diagnostic(`${length} bytes`);
  assert.ok(length < 18_550, String(length));
});

test("L74: the bundle runs without any global of Node or of a page", async () => {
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

test("the loader, which blocks rendering, fits in 2,000 bytes gzipped", async (t) => {
  const { length } = gzipSync(await readFile(new URL("clients/php/src/loader.js", ROOT)));
  t.diagnostic(`${length} bytes`);
  assert.ok(length <= 2000, String(length));
});

test("/page fits in 6 KB gzipped", async (t) => {
  const [{ bytes }] = await chunksOf('export { connectPage } from "./page.js"');
  t.diagnostic(`${bytes} bytes`);
  assert.ok(bytes <= 6 * 1_024, String(bytes));
});

test("/page with /fallback fits in 14.5 KB gzipped", async (t) => {
  const [{ bytes }] = await chunksOf('export * from "./fallback.js"; export * from "./page.js"');
  t.diagnostic(`${bytes} bytes`);
  assert.ok(bytes <= 14.5 * 1_024, String(bytes));
});

test("no package is needed at run time, and the lock names no registry", async () => {
  const read = (name) => readFile(new URL(`../${name}`, import.meta.url), "utf8");
  const manifest = JSON.parse(await read("package.json"));
  assert.equal(manifest.dependencies, undefined);
  for (const version of Object.values(manifest.devDependencies)) assert.match(version, /^(npm:.+@)?\d/);
  assert.doesNotMatch(await read("package-lock.json"), /"resolved"/);
});

for (const binding of ["react", "solid"]) {
  test(`the store, its WebSocket transport and the ${binding} binding fit in 22,150 bytes gzipped`, async (t) => {
    const { outputFiles } = await build({
      entryPoints: [new URL(`../dist/${binding}.js`, import.meta.url).pathname],
      bundle: true,
      format: "esm",
      packages: "external",
      external: ON_DEMAND,
      minify: true,
      write: false,
    });
    assert.match(outputFiles[0].text, /\bcreateStore\b/);
    const { length } = gzipSync(outputFiles[0].contents);
    t.diagnostic(`${length} bytes`);
    assert.ok(length <= 22_150, String(length));
  });
}

test("/persist adds at most 8 KB gzipped to the store", async (t) => {
  const sizeWith = async (name, entry) => {
    const { outputFiles } = await build({
      stdin: {
        contents: `export { ${name} as create } from "./${entry}.js"`,
        resolveDir: new URL("../dist", import.meta.url).pathname,
      },
      bundle: true,
      format: "esm",
      external: ON_DEMAND,
      minify: true,
      write: false,
    });
    assert.equal(outputFiles[0].text.includes("indexedDB.open"), entry === "persist");
    return gzipSync(outputFiles[0].contents).length;
  };
  const added = (await sizeWith("createOfflineStore", "persist")) - (await sizeWith("createStore", "store"));
  t.diagnostic(`${added} bytes`);
  assert.ok(added <= 8 * 1_024, String(added));
});

test("/live is a chunk of at most 3.5 KB gzipped that is loaded on demand", async (t) => {
  const { outputFiles } = await build({
    entryPoints: [new URL("../dist/store.js", import.meta.url).pathname],
    bundle: true,
    splitting: true,
    external: ["./paging/pages.js"],
    format: "esm",
    outdir: "out",
    minify: true,
    write: false,
  });
  const chunk = outputFiles.find(({ text }) => text.includes("handle-expired"));
  assert.match(chunk.path, /live-\w+\.js$/);
  const { length } = gzipSync(chunk.contents);
  t.diagnostic(`${length} bytes`);
  assert.ok(length <= 3_584, String(length));
});

test("a page with useQuery and useMutation loads at most 20 KB gzipped at start", async (t) => {
  const chunks = await chunksOf(
    'export { createStore, TidingsProvider, useQuery, useMutation } from "./react.js"',
  );
  const atStart = chunks.filter((chunk) => chunk.isAtStart);
  for (const module of atStart.flatMap((chunk) => chunk.modules)) {
    assert.doesNotMatch(module, /dist\/(transports\/(sse-|event-stream)|paging\/|store\/(topic|confirmation)|channels\/(roster|catch-up)|live\/mapping)/);
  }
  const bytes = atStart.reduce((sum, chunk) => sum + chunk.bytes, 0);
  t.diagnostic(`${bytes} bytes`);
  assert.ok(bytes <= 20 * 1_024, String(bytes));
});

test("usePages adds at most 5.5 KB gzipped to a page, with the row mapping", async (t) => {
  const sizeWith = async (names) => {
    const chunks = await chunksOf(`export { createStore, ${names} } from "./react.js"`);
    return chunks.filter((chunk) => chunk.isAtStart).reduce((sum, chunk) => sum + chunk.bytes, 0);
  };
  const added = (await sizeWith("useQuery, usePages")) - (await sizeWith("useQuery"));
  t.diagnostic(`${added} bytes`);
  assert.ok(added <= 5_632, String(added));
});

for (const [name, module, kilobytes] of [
  ["the SSE fallback", "transports/sse-transport.js", 4.5],
  ["committed writes", "store/confirmation.js", 1.5],
  ["channels", "store/topic.js", 2.5],
]) {
  test(`the code for ${name} is a chunk of at most ${kilobytes} KB gzipped`, async (t) => {
    const chunks = await chunksOf('export { createStore, useMutation } from "./react.js"');
    const chunk = chunks.find(({ modules }) => modules.join().includes(module));
    t.diagnostic(`${chunk.bytes} bytes`);
    assert.ok(!chunk.isAtStart, `${module} is loaded at start`);
    assert.ok(chunk.bytes <= kilobytes * 1_024, String(chunk.bytes));
  });
}
