/** What a stopped write does to the response and to the application. It needs no Tidings. */

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer, request as httpRequest } from "node:http";
import { json } from "node:stream/consumers";
import { after, afterEach, before, beforeEach, test } from "node:test";
import { promisify } from "node:util";
import { Worker } from "node:worker_threads";

import { getRequestListener } from "@hono/node-server";
import { initTRPC } from "@trpc/server";
import { fetchRequestHandler } from "@trpc/server/adapters/fetch";
import Database from "better-sqlite3";
import compression from "compression";
import express from "express";
import { Hono } from "hono";

import { instrument, liveHandler, liveMiddleware, liveRouter } from "../dist/record.js";
import { captureWarnings } from "./record/support.js";
import { until } from "./support/clock.js";
import { listen } from "./support/recorder-proxy.js";

const REFETCH = { "Tidings-Refetch": "1" };
const RECORD = { "Tidings-Record": "1" };
const LOOKUP = { "Tidings-Lookup": "true" };

const database = instrument(new Database(":memory:"));
database.exec("create table notes (id); create table sessions (sid)");
const save = () => database.exec("insert into notes values (1)");
const takeNotes = () => database.prepare("delete from notes").run().changes;

/** The bodies of the `PUT`s, by ID. */
const recordings = new Map();
let allowed;
let isOff = false;
const tidings = createServer(async (request, response) => {
  const body = await json(request);
  if (request.method === "PUT") recordings.set(request.url.split("/").at(-1), body);
  response.statusCode = isOff ? 404 : 200;
  response.end(JSON.stringify({ id: crypto.randomUUID(), allow_writes: allowed }));
});
before(async () => {
  Object.assign(process.env, { TIDINGS_URL: await listen(tidings), TIDINGS_TIMEOUT_S: "60" });
});
beforeEach(() => (allowed = undefined));
afterEach(() => assert.equal(takeNotes(), 0));
after(() => tidings.close().closeAllConnections());

function serve(t, listener) {
  const server = createServer(listener);
  t.after(() => server.close().closeAllConnections());
  return listen(server);
}

const call = (handler, headers = REFETCH, init = {}) =>
  handler(new Request("http://app.test/", { headers, ...init }));

async function recordingOf({ headers }) {
  const id = headers.get("Tidings-Stopped") ?? headers.get("Tidings-Recording");
  await until(() => recordings.has(id));
  return recordings.get(id);
}

async function assertWithheld(response, status = 503) {
  const { headers } = response;
  assert.deepEqual([response.status, await response.text()], [status, ""]);
  assert.deepEqual(
    [headers.get("Cache-Control"), headers.get("Tidings-Recording")],
    ["no-store", null],
  );
  const recording = await recordingOf(response);
  assert.equal(recording.stopped, true);
  return recording;
}

/** Each takes `view`, which returns a text, and the wrapper's options. */
const FRAMEWORKS = {
  "node:http": (view, options) =>
    liveHandler(async (_request, response) => response.end(await view()), options),
  Express: (view, options) =>
    express()
      .use(liveMiddleware(options), compression({ threshold: 0 }))
      .use(async (_request, response) => response.send(await view()))
      .use((error, _request, _response, _next) => console.error(`reported ${error.name}`)),
  Hono(view, options) {
    const app = new Hono().all("*", async (context) => context.text(await view()));
    const handler = liveHandler(liveHandler(app.fetch), options);
    return getRequestListener(handler, { overrideGlobalObjects: false });
  },
};

for (const [name, framework] of Object.entries(FRAMEWORKS)) {
  test(`${name} withholds the response, whatever the view does with the error`, async (t) => {
    const errors = t.mock.method(console, "error", () => {}).mock;
    const saving = async () => save();
    for (const view of [
      saving,
      () => saving().catch(() => "caught"),
      () => saving() && "unawaited",
    ]) {
      const url = await serve(t, framework(view, { routes: ["/live"] }));
      for (const [path, headers] of [
        ["/live", REFETCH],
        ["/unlisted", REFETCH],
        ["/live", LOOKUP],
      ]) {
        const { statements } = await assertWithheld(await fetch(url + path, { headers }));
        const sql = "insert into notes values (NULL)";
        assert.deepEqual(statements, [{ sql, connection: 0, rows: 0 }]);
      }
    }
    assert.equal(errors.callCount(), 0);
  });

  test(`${name} responds for a view that never does`, async (t) => {
    t.mock.timers.enable({ apis: ["setTimeout"] });
    const hasStopped = Promise.withResolvers();
    const mayEnd = Promise.withResolvers();
    const view = () => {
      assert.throws(save);
      hasStopped.resolve();
      return mayEnd.promise;
    };
    const responding = fetch(await serve(t, framework(view)), { headers: REFETCH });
    await hasStopped.promise;
    t.mock.timers.tick(5000);
    t.mock.timers.reset();
    assert.equal((await responding).status, 503);
    mayEnd.resolve("late");
  });

  test(`${name} lets no header reveal whether an unlisted path writes`, async (t) => {
    const options = { routes: ["/live"], postReads: ["/live"] };
    const url = await serve(
      t,
      framework(() => save() && "saved", options),
    );
    for (const init of [
      { method: "POST", headers: { ...RECORD, ...REFETCH } },
      { method: "PUT", headers: LOOKUP },
      { headers: { ...RECORD, "HX-Request": "true" } },
    ]) {
      const { status, headers } = await fetch(`${url}/forgot`, init);
      assert.deepEqual([status, headers.get("Tidings-Wrote"), takeNotes()], [200, null, 1]);
    }
    await assertWithheld(await fetch(`${url}/live`, { method: "POST", headers: REFETCH }));
  });
}

test("a reload keeps its document, and a cookie is still set", async (t) => {
  const app = express().use(liveMiddleware({ pages: true }), (_request, response) => {
    response.cookie("token", "new");
    save();
  });
  const headers = { Cookie: "tidings-reload=1", Accept: "text/html" };
  // `fetch` would add `Sec-Fetch-Mode`.
  const [response] = await once(httpRequest(await serve(t, app), { headers }).end(), "response");
  assert.deepEqual([response.statusCode, response.headers["set-cookie"].length], [204, 1]);
});

test("a response that has begun is aborted, and one that is complete is left", async (t) => {
  const mayWrite = Promise.withResolvers();
  const app = express().use(liveMiddleware(), compression({ threshold: 0 }));
  app.get("/complete", (_request, response) => response.send("complete") && save());
  app.get("/begun", async (_request, response) => {
    response.type("text").write("begun");
    response.flush();
    await mayWrite.promise.then(save).catch(() => response.end());
  });
  const url = await serve(t, app);
  const complete = await fetch(`${url}/complete`, { headers: REFETCH });
  assert.equal(await complete.text(), "complete");

  const pull = (controller) => mayWrite.promise.then(save).catch(() => controller.close());
  const begun = [
    await fetch(`${url}/begun`, { headers: REFETCH }),
    await call(liveHandler(() => new Response(new ReadableStream({ pull })))),
  ];
  mayWrite.resolve();
  for (const response of begun) await assert.rejects(response.text());
  for (const response of [complete, ...begun]) assert.ok((await recordingOf(response)).stopped);
});

test("tRPC reports no error", async () => {
  const trpc = initTRPC.create();
  const router = liveRouter(trpc.router({ read: trpc.procedure.query(save) }));
  const errors = [];
  const onError = (error) => errors.push(error);
  const handler = liveHandler((req) => fetchRequestHandler({ endpoint: "", req, router, onError }));
  await assertWithheld(await handler(new Request("http://app.test/read", { headers: REFETCH })));
  assert.deepEqual(errors, []);
});

test("an uncaught stop does not end the process, unlike any other error", async () => {
  const script = `
    import { DatabaseSync } from "node:sqlite";
    import { instrument, liveHandler } from "@tidings/client/record";
    const database = instrument(new DatabaseSync(":memory:"));
    database.exec("create table notes (id)");
    const save = async () => database.exec("insert into notes values (1)");
    process.on("uncaughtExceptionMonitor", (error) => console.log(error.message));
    await liveHandler(async () => {
      save();
      save().catch(() => Promise.reject(new Error("replaced")));
      setImmediate(() => database.exec("delete from notes"));
      await new Promise(setImmediate);
    })(new Request("http://app.test", { headers: { "Tidings-Refetch": "1" } }));
    throw new Error("unrelated");`;
  const args = ["--input-type=module", "--eval", script];
  const running = promisify(execFile)(process.execPath, args, { cwd: import.meta.dirname });
  await assert.rejects(running, { stdout: "unrelated\n" });
});

test("a task that a refetch has started can write again after 5 s", async (t) => {
  const warnings = captureWarnings(t);
  let runTask;
  const handler = liveHandler(() => {
    runTask = AsyncLocalStorage.snapshot();
    return new Response();
  });
  await recordingOf(await call(handler));
  assert.throws(() => runTask(save), /stopped a write/);
  // A server can call a handler in such a context.
  runTask(() => call(liveHandler(save), {}, { method: "POST" }));
  assert.equal(takeNotes(), 1);

  const later = performance.now() + 5001;
  t.mock.method(performance, "now", () => later);
  for (const _write of [1, 2]) runTask(save);
  assert.equal(takeNotes(), 2);
  assert.deepEqual(
    warnings().map((warning) => /after the recording|too long after/.exec(warning)?.[0]),
    ["after the recording", "too long after"],
  );
});

test("a session store's write is routine", async () => {
  const write = () => database.exec("insert into sessions (sid) values (1)");
  const response = await call(liveHandler(() => write() && new Response()));
  const { stopped, statements } = await recordingOf(response);
  assert.deepEqual([response.status, stopped, statements[0].routine], [200, undefined, true]);
});

test("an effect is counted, and stopped in a refetch unless it is allowed", async (t) => {
  captureWarnings(t);
  let received = 0;
  const url = await serve(t, (_request, response) => response.end(String(++received)));
  const echo = "const { parentPort: port } = require('node:worker_threads');";
  const pooled = new Worker(`${echo} port.on('message', () => port.postMessage(0))`, {
    eval: true,
  });
  t.after(() => pooled.terminate());
  const plugins = [];
  const mailer = instrument({
    use: (_step, plugin) => plugins.push(plugin),
    sendMail: () => promisify(plugins[0])({}).then(() => ++received),
  });
  const queue = instrument({ add: async () => ++received, addBulk() {}, waitUntilReady() {} });
  const counted = (promise) => promise.then(() => ++received);
  for (const [effect, cause] of [
    ["request", () => fetch(url, { method: "post" })],
    ["request", () => fetch(new Request(url, { method: "DELETE" }))],
    ["request", () => once(httpRequest(url, { method: "PUT" }).end(), "response")],
    ["worker", () => counted(promisify(execFile)("true"))],
    ["worker", () => counted(once(new Worker("", { eval: true }), "exit"))],
    ["worker", () => pooled.postMessage(0) ?? counted(once(pooled, "message"))],
    ["mail", () => mailer.sendMail()],
    ["job", () => queue.add()],
  ]) {
    const handler = liveHandler(async () => (await cause()) && new Response());
    [allowed, received] = [[], 0];
    assert.deepEqual((await recordingOf(await call(handler, RECORD))).effects, [effect]);
    assert.deepEqual((await assertWithheld(await call(handler))).effects, [effect]);
    allowed = [["*", `$${effect}`, "*"]];
    assert.deepEqual([(await call(handler)).status, received], [200, 2], String(cause));
  }
});

test("reads, calls to Tidings and requests after the response are no effects", async (t) => {
  const url = await serve(t, (_request, response) => response.end());
  let exported;
  const handler = liveHandler(async (_request, response) => {
    await fetch(url);
    await fetch(`${process.env.TIDINGS_URL}/v1/live`, { method: "POST", body: "{}" });
    response.end();
    exported = fetch(url, { method: "POST" });
  });
  const response = await fetch(await serve(t, handler), { headers: REFETCH });
  assert.equal((await exported).status, 200);
  const { effects, stopped } = await recordingOf(response);
  assert.deepEqual([effects, stopped], [undefined, undefined]);
});

// The recorder remembers the refusal for a while, so this comes last.
test("if the server has no recordings, a lookup can write, but a refetch cannot", async (t) => {
  captureWarnings(t);
  isOff = true;
  const handler = liveHandler(() => save() && new Response());
  assert.deepEqual([(await call(handler, LOOKUP)).status, takeNotes()], [200, 1]);
  assert.equal((await call(handler)).headers.get("Tidings-Stopped"), "unavailable");
});
