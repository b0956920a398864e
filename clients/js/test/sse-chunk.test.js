/** A store's SSE transport as a separate chunk, in a browser that loads native modules. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { basename } from "node:path";
import { test } from "node:test";

import { build } from "esbuild";

import { launch, skip } from "./support/browser.js";
import { startTasks } from "./support/tasks.js";

/** Serves the split bundle. The first two requests for the SSE chunk fail. */
async function servePage(t) {
  const { outputFiles } = await build({
    entryPoints: [new URL("../dist/store.js", import.meta.url).pathname],
    bundle: true,
    splitting: true,
    format: "esm",
    outdir: "out",
    write: false,
  });
  const chunkRequests = [];
  const server = createServer((request, response) => {
    const name = basename(request.url).split("?")[0];
    if (name.startsWith("sse-") && chunkRequests.push(name) <= 2) {
      return response.writeHead(503).end();
    }
    const file = outputFiles.find(({ path }) => basename(path) === name);
    response.writeHead(200, { "Content-Type": file ? "text/javascript" : "text/html" });
    response.end(file?.text);
  });
  t.after(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  return { origin: `http://127.0.0.1:${server.address().port}`, chunkRequests };
}

/** Runs in the page. Resolves with the first rows, and the errors that came before them. */
async function readRows({ url, isBlocked }) {
  const { createStore } = await import("/store.js");
  const errors = [];
  const blocked = class {
    constructor() {
      throw new Error("blocked");
    }
  };
  const store = createStore({
    url,
    WebSocket: isBlocked ? blocked : WebSocket,
    // Negative jitter removes the retry delays.
    random: () => -1,
    onError: (error) => errors.push(error.code),
  });
  const rows = await new Promise((resolve, reject) => {
    store.query("page", { n: 1 }).subscribe((result) => {
      if (result.rows.length > 0) resolve(result.rows);
      if (errors.length > 2) reject(new Error("the chunk was not requested again"));
    });
  }).finally(() => store.close());
  return { rows, errors };
}

test("the chunk loads only if WebSocket is blocked, and is retried", { skip }, async (t) => {
  const { origin, chunkRequests } = await servePage(t);
  const { url } = await startTasks(t, `[serve]\norigins = ["${origin}"]\n`);
  const browser = await launch();
  t.after(() => browser.close());
  const page = await browser.newPage();
  await page.goto(origin);
  const rows = [{ id: 1, likes: 2 }];

  assert.deepEqual(await page.evaluate(readRows, { url }), { rows, errors: [] });
  assert.equal(chunkRequests.length, 0);

  const errors = ["dial-failed", "dial-failed"];
  assert.deepEqual(await page.evaluate(readRows, { url, isBlocked: true }), { rows, errors });
  assert.equal(chunkRequests.length, 3);
});
