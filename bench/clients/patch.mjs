/**
 * Measures the CPU time that a store in Chromium spends on a one-row patch in 20,000 rows, from the
 * socket's message to the listener. Prints each figure as a line of JSON.
 *
 * Usage: node bench/clients/patch.mjs [--quick]
 */

import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";
import { launch } from "../../clients/js/test/support/browser.js";

const CLIENT = new URL("../../clients/js/", import.meta.url);
const DIST = fileURLToPath(new URL("dist", CLIENT));
const ROWS = 20_000;
const PATCHES = process.argv.includes("--quick") ? 10 : 200;
const TARGET_MS = 2;

/** Runs in the page: opens a list on a stand-in socket, and defines `patch`. */
async function open([kind, count]) {
  const socket = { close() {} };
  const say = (frame) => socket.onmessage({ data: JSON.stringify(frame) });
  const entry = (id, row) => ({ key: [String(id)], row });
  const create = (id) => entry(id, { id, title: `Issue ${id}`, due: "2026-01-02" });
  const rows = Array.from({ length: count }, (_, id) => create(id));
  const scope = kind === "handle" ? "live:issues" : "query:issues";
  let seq = 1;
  const subscribed = new Promise((resolve, reject) => {
    setTimeout(reject, 30_000, new Error("the store did not subscribe"));
    socket.send = (text) => {
      const { t, id, since } = JSON.parse(text);
      if (t === "hello") say({ t, v: 1, session: "s", heartbeat_ms: 600_000, server: "bench" });
      if (t !== "subscribe") return;
      say({ t: "ack", id, scope, cursor: since ?? "h.r:0", resumed: !!since });
      if (!since) say({ t: "snapshot", scope, cursor: "h.r:1", type: "issue", rows });
      setTimeout(resolve);
    };
  });
  function createSocket() {
    setTimeout(() => socket.onopen({}));
    return socket;
  }
  const handle = {
    handle: "issues",
    id: "issues",
    cursor: "h.r:1",
    ttl_s: 3_600,
    columns: [{ name: "id" }, { name: "title" }, { name: "due" }],
    mapping: { version: 1, row: { object: { id: 0, title: 1, due: [2, "date"] } } },
    rows,
  };
  const store = tidings.createStore({ transport: "socket", WebSocket: createSocket });
  const list = store.query(kind === "handle" ? handle : "issues");
  list.subscribe(() => {});
  await subscribed;

  const sets = {
    update: (id) => entry(id, { title: `Title ${seq}` }),
    move: (id) => ({ ...entry(id, { title: `Title ${seq}` }), at: 0 }),
    insert: (at) => ({ ...create(count + seq), at }),
  };
  globalThis.patch = (change) => {
    seq += 1;
    say({ t: "patch", scope, cursor: `h.r:${seq}`, set: [sets[change]((seq * 7_919) % count)] });
  };
  globalThis.countNewRows = (change) => {
    const before = new Set(list.get().rows);
    patch(change);
    return list.get().rows.filter((row) => !before.has(row)).length;
  };
}

const { outputFiles } = await createRequire(CLIENT)("esbuild").build({
  stdin: { contents: 'import "./live.js"; export * from "./store.js"', resolveDir: DIST },
  bundle: true,
  globalName: "tidings",
  ignoreAnnotations: true,
  write: false,
});
const browser = await launch();
try {
  for (const kind of ["declared", "handle"]) {
    const page = await browser.newPage();
    await page.route("**", (route) => route.fulfill({ contentType: "text/html", body: "" }));
    await page.goto("http://bench.test/");
    const session = await page.context().newCDPSession(page);
    await session.send("Performance.enable");
    const threadMs = async () => {
      const { metrics } = await session.send("Performance.getMetrics");
      return metrics.find(({ name }) => name === "ThreadTime").value * 1_000;
    };
    await page.addScriptTag({ content: outputFiles[0].text });
    await page.evaluate(open, [kind, ROWS]);
    for (const change of ["update", "move", "insert"]) {
      const started = await threadMs();
      await page.evaluate(
        ([change, count]) => {
          for (let index = 0; index < count; index++) patch(change);
        },
        [change, PATCHES],
      );
      const millis = ((await threadMs()) - started) / PATCHES;
      const newRows = await page.evaluate((change) => countNewRows(change), change);
      for (const figure of [
        { name: `${kind}, ${change}, CPU`, unit: "ms", value: millis, aim: TARGET_MS },
        { name: `${kind}, ${change}, new row objects`, unit: "rows", value: newRows, aim: 1 },
      ]) {
        console.log(JSON.stringify(figure));
      }
    }
    await page.close();
  }
} finally {
  await browser.close();
}
