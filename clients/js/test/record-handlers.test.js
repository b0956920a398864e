/** The Node recorder's wrappers and its two calls, with Hono, Express and a real server. */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, before, describe, test } from "node:test";
import { Worker } from "node:worker_threads";

import { createAdaptorServer } from "@hono/node-server";
import Database from "better-sqlite3";
import compression from "compression";
import express from "express";
import { Hono } from "hono";
import { cors } from "hono/cors";
import { etag } from "hono/etag";
import { streamText } from "hono/streaming";

import { guessPattern } from "../dist/backend/record/handlers/names.js";
import { Server } from "../dist/backend/record/server.js";
import {
  follow,
  instrument,
  isRefetch,
  liveHandler,
  liveMiddleware,
  liveServer,
  scriptTag,
} from "../dist/record.js";
import { settle, until } from "./support/clock.js";
import { listen, RecorderProxy } from "./support/recorder-proxy.js";
import { freePort, noBinary } from "./support/tidings.js";

const RECORD = { "Tidings-Record": "1" };
const REFETCH = { "Tidings-Refetch": "1" };

const recorded = (path = "/", init = {}) =>
  new Request(`http://app.test${path}`, { headers: RECORD, ...init });

function deferred() {
  let resolve;
  const promise = new Promise((fulfil) => (resolve = fulfil));
  return { promise, resolve };
}

describe("the Node recorder", { skip: noBinary }, () => {
  const proxy = new RecorderProxy();
  let database;

  /** Runs a statement that can be recognised by its value. */
  function read(key) {
    database.prepare("select word from words where key = ?").get(key);
    return key;
  }

  async function keysOf(response) {
    await response.arrayBuffer();
    return (await proxy.recordingOf(response)).keys;
  }

  function serve(t, server) {
    t.after(() => server.close().closeAllConnections());
    return listen(server);
  }

  function intercept(t, interceptor) {
    proxy.intercept = interceptor;
    t.after(() => (proxy.intercept = () => false));
  }

  function setVariable(t, name, value) {
    const previous = process.env[name];
    process.env[name] = value;
    t.after(() => {
      if (previous) process.env[name] = previous;
      else delete process.env[name];
    });
  }

  before(async () => {
    await proxy.start();
    Object.assign(process.env, { TIDINGS_URL: proxy.url, TIDINGS_TIMEOUT_S: "60" });
    database = instrument(new Database(proxy.database));
  });

  after(async () => {
    database?.close();
    await proxy.stop();
  });

  // It precedes `liveServer`, which sees every refusal in the process from then on.
  test("a template's tag promises nothing within other middleware", async (t) => {
    const app = express().use(compression(), liveMiddleware({ pages: true }));
    app.use((_request, response) => response.send(scriptTag()));
    const response = await fetch(await serve(t, createServer(app)), { headers: REFETCH });
    assert.match(await response.text(), /<script src="[^"]+">/);
    await proxy.recordingOf(response);
  });

  describe("a handler of requests", () => {
    test("is left alone by requests that do not ask for a recording", () => {
      const response = new Response("plain");
      const handler = liveHandler(() => response);
      assert.equal(handler(recorded("/", { headers: {} })), response);
      assert.equal(handler(recorded("/", { method: "POST", headers: REFETCH })), response);
      assert.equal(handler(recorded("/", { method: "DELETE" })), response);
    });

    test("reads no member of an event from a request", async () => {
      const request = recorded();
      // The edge runtime of Next.js passes such a request.
      for (const name of ["request", "waitUntil"]) {
        Object.defineProperty(request, name, { get: () => assert.fail(name) });
      }
      assert.deepEqual(await keysOf(await liveHandler(() => new Response())(request)), []);
    });

    test("keeps its arguments, and can return immutable headers", async () => {
      const handler = liveHandler((_request, key) => fetch(`data:,${read(key)}`), {
        postReads: ["/"],
      });
      const response = await handler(recorded("/", { method: "POST" }), "second");
      assert.equal(await response.clone().text(), "second");
      assert.equal(response.headers.get("Vary"), "Tidings-Record, Tidings-Refetch");
      assert.deepEqual(await keysOf(response), ["second"]);
    });

    test("awaits a lazy promise within the recording", async () => {
      // biome-ignore lint/suspicious/noThenProperty: Prisma's queries start in `then`
      const lazy = { then: (resolve) => resolve(new Response(read("lazy"), { status: 207 })) };
      assert.deepEqual(await keysOf(await liveHandler(() => lazy)(recorded())), ["lazy"]);
    });

    test("is not live after an error or a redirect, whether returned or thrown", async () => {
      const redirect = Response.redirect("http://app.test/login", 303);
      const returned = await liveHandler(() => redirect)(recorded());
      assert.equal(returned.status, 303);
      assert.deepEqual([...returned.headers], [...redirect.headers]);
      const throwing = liveHandler((_request, value) => Promise.reject(value));
      for (const value of [redirect, new Error("failed"), undefined]) {
        await assert.rejects(throwing(recorded(), value), (thrown) => thrown === value);
      }
      const success = await throwing(recorded(), new Response("")).catch((thrown) => thrown);
      assert.deepEqual(await keysOf(success), []);
    });

    test("records a stream up to its end, cancellation or error", async () => {
      for (const ending of ["close", "cancel", "error"]) {
        let count = 0;
        let isCancelled = false;
        const source = {
          pull(controller) {
            if (count < 5) controller.enqueue(Buffer.from(read(`chunk ${count++}`)));
            else if (ending !== "cancel") controller[ending]();
          },
          cancel: () => (isCancelled = true),
        };
        const body = new ReadableStream(source, { highWaterMark: 0 });
        const response = await liveHandler(() => new Response(body))(recorded());
        const reader = response.body.getReader();
        for (let i = 0; i < 4; i++) await reader.read();
        if (ending === "cancel") await reader.cancel();
        else await reader.read().catch(() => {});
        const { keys } = await proxy.recordingOf(response);
        assert.equal(keys.length, count);
        assert.equal(isCancelled, ending === "cancel");
      }
    });

    test("makes one recording when nested, also of a request within the process", async () => {
      const inner = liveHandler((request) => new Response(read(new URL(request.url).pathname)));
      const outer = liveHandler(async ({ event: { request } }) => {
        await inner(recorded("/internal", { headers: {} }));
        return inner(request);
      });
      const { starts } = proxy;
      const response = await outer({ event: { request: recorded("/7"), route: { id: "/[id]" } } });
      const { keys, name } = await proxy.recordingOf(response);
      assert.deepEqual([keys, name, proxy.starts], [["/7", "/internal"], "/[id]", starts + 1]);
    });

    test("never gives a request the recording of the one that has called it", async () => {
      const other = liveHandler(() => new Response(read("other")));
      let response;
      await liveHandler(async () => {
        response = await other(recorded());
        return new Response();
      })(recorded());
      const id = response.headers.get("Tidings-Recording");
      assert.ok(id);
      const watch = await fetch(`${proxy.tidings.url}/v1/watch?scope=recording:${id}`);
      assert.match(await watch.text(), /"reason":"expired"/);
    });

    test("keeps the recording of a response that it proxies", async () => {
      const headers = { "Tidings-Recording": "upstream" };
      const response = await liveHandler(() => new Response("", { headers }))(recorded());
      assert.equal(response.headers.get("Tidings-Recording"), "upstream");
    });

    test("sends what `follow` names, under a name without values", async () => {
      const handler = liveHandler(() => {
        follow("words", { maxAgeS: 30 });
        follow([], { maxAgeS: 90 });
        return new Response(null, { status: 204 });
      });
      const params = Promise.resolve({ team: "acme", rest: ["a", "b"] });
      const response = await handler(recorded("/v1/teams/acme/7/a/b?key=secret"), { params });
      const { tables, max_age_s, name } = await proxy.recordingOf(response);
      assert.deepEqual([tables, max_age_s, name], [["words"], 30, "/v1/teams/:team/:id/:rest"]);
      assert.throws(() => follow([], { maxAgeS: 0.5 }), /positive integer/);
      assert.throws(() => follow([{}]), /SQL name/);
    });

    test("follows nothing for a whole document without the script", async () => {
      const handler = liveHandler(() => new Response(`<!DOCTYPE html>${read("report")}`));
      assert.deepEqual(await keysOf(await handler(recorded())), []);
    });

    test("warns of another thread or process, unless `follow` covers it", async (t) => {
      t.mock.method(console, "warn", () => {});
      const pooled = new Worker("", { eval: true });
      const post = () => pooled.postMessage("job");
      for (const [work, warns] of [
        [post, true],
        [() => once(new Worker("", { eval: true }), "exit"), true],
        [() => once(execFile("true"), "exit"), true],
        [() => [post(), follow([])], false],
      ]) {
        const response = await liveHandler(async () => Response.json([await work()]))(recorded());
        const { max_age_s, warnings } = await proxy.recordingOf(response);
        assert.deepEqual([max_age_s, /worker thread/.test(warnings)], [undefined, warns]);
      }
    });

    test("serves Hono with its streams, ETags and preflights", async (t) => {
      const app = new Hono().use(cors({ allowHeaders: ["Authorization"] }));
      app.get("/teams/:id", etag(), (context) => context.json([read("team"), isRefetch()]));
      app.get("/stream", (context) =>
        streamText(context, async (stream) => {
          await stream.write(" ");
          await settle();
          await stream.write(read("late"));
        }),
      );
      const options = { fetch: liveHandler(app.fetch), overrideGlobalObjects: false };
      const url = await serve(t, createAdaptorServer(options));
      assert.deepEqual(await keysOf(await fetch(`${url}/stream`, { headers: RECORD })), ["late"]);

      const first = await fetch(`${url}/teams/7`, { headers: REFETCH });
      const headers = { ...REFETCH, "If-None-Match": first.headers.get("ETag") };
      const second = await fetch(`${url}/teams/7`, { headers });
      assert.deepEqual(await second.json(), ["team", true]);
      assert.equal(second.headers.get("Cache-Control"), "no-store");
      assert.equal(second.headers.get("Access-Control-Expose-Headers"), "Tidings-Recording");
      assert.equal((await proxy.recordingOf(second)).name, "/teams/:id");

      const asking = { "Access-Control-Request-Headers": "tidings-record" };
      const preflight = await fetch(url, { method: "OPTIONS", headers: asking });
      const allowed = preflight.headers.get("Access-Control-Allow-Headers");
      assert.equal(allowed, "Authorization, Tidings-Record, Tidings-Refetch");
    });
  });

  describe("on a serverless host", () => {
    const handler = liveHandler(() => new Response(read("serverless")));

    test("the host's waitUntil lasts until the recording is sent", async (t) => {
      const waits = [];
      const context = { waitUntil: (work) => waits.push(work) };
      const vercel = Symbol.for("@vercel/request-context");
      t.after(() => delete globalThis[vercel]);
      const calls = [
        () => handler(recorded(), {}, context),
        () => handler({ request: recorded(), platform: { context } }),
        () => liveHandler(() => new Response("a"), context)(recorded()),
        () => {
          globalThis[vercel] = { get: () => context };
          return handler(recorded());
        },
      ];
      for (const call of calls) {
        const response = await call();
        assert.equal(waits.length, 1);
        await waits.pop();
        assert.ok(proxy.recordings.has(response.headers.get("Tidings-Recording")));
      }
    });

    test("a response ends after the recording is sent only if there is no waitUntil", async (t) => {
      const nodeHandler = liveHandler((_request, response) =>
        response.end(read("serverless")).end(),
      );
      const url = await serve(t, createServer(nodeHandler));
      const calls = [() => handler(recorded()), () => fetch(url, { headers: RECORD })];
      const held = deferred();
      intercept(t, ({ method }) => method === "PUT" && held.promise);
      for (const call of calls) await (await call()).text();
      held.resolve(false);

      setVariable(t, "AWS_LAMBDA_FUNCTION_NAME", "app");
      for (const call of calls) {
        const response = await call();
        assert.equal(await response.text(), "serverless");
        assert.ok(proxy.recordings.has(response.headers.get("Tidings-Recording")));
      }
    });
  });

  describe("a handler of Node's requests", () => {
    test("passes an exception to `next`, since Express 4 ignores a rejection", async (t) => {
      const handler = liveHandler(() => assert.fail("thrown"));
      const server = createServer((request, response) => {
        const next = (error) => response.writeHead(500).end(error.message);
        handler(request, response, next).catch(() => response.end("rejected"));
      });
      const response = await fetch(await serve(t, server), { headers: RECORD });
      assert.equal(await response.text(), "thrown");
    });

    test("reports a stopped write that a refetch has not awaited", async (t) => {
      const handler = liveHandler((_request, response) => {
        process.nextTick(() => database.exec("delete from words where key = 'none'"));
        response.end();
      });
      const response = await fetch(await serve(t, createServer(handler)), { headers: REFETCH });
      const { statements, stopped } = await proxy.recordingOf(response);
      assert.deepEqual([statements[0].rows, stopped], [0, true]);
    });

    test("fails only its response if a delayed `end` throws", async (t) => {
      const warnings = t.mock.method(console, "warn", () => {}).mock;
      const handler = liveHandler((_request, response) => response.end({}), { waitUntil: false });
      await assert.rejects(fetch(await serve(t, createServer(handler)), { headers: RECORD }));
      assert.match(warnings.calls.at(-1).arguments[0], /ERR_INVALID_ARG_TYPE/);
    });

    test("is not called after its client has left, which it would never notice", async (t) => {
      const closed = deferred();
      const handled = deferred();
      const handler = liveHandler(() => "called");
      const server = createServer((request, response) => {
        response.on("close", () => closed.resolve(false));
        handled.resolve(handler(request, response));
        request.socket.destroy();
      });
      intercept(t, () => closed.promise);
      await assert.rejects(fetch(await serve(t, server), { headers: RECORD }));
      assert.equal(await handled.promise, undefined);
    });
  });

  describe("Express", () => {
    test("names a mounted route by its pattern, and compresses it without a 304", async (t) => {
      const notes = express.Router().get("/notes/:note", (request, response) => {
        response.json(read(request.params.note).repeat(2000));
      });
      const app = express().use(liveMiddleware(), compression()).use("/teams/:team", notes);
      const url = `${await serve(t, createServer(app))}/teams/acme/notes/first`;
      const plain = await fetch(url);
      assert.equal(plain.headers.get("Tidings-Recording"), null);
      const conditions = {
        "If-None-Match": plain.headers.get("ETag"),
        "Cache-Control": "max-age=0",
      };
      assert.equal((await fetch(url, { headers: conditions })).status, 304);
      const response = await fetch(url, { headers: { ...conditions, ...REFETCH } });
      assert.equal(response.headers.get("Content-Encoding"), "gzip");
      assert.equal(
        response.headers.get("Vary"),
        "Accept-Encoding, Tidings-Record, Tidings-Refetch",
      );
      const { keys, name } = await proxy.recordingOf(response);
      assert.deepEqual([keys, name], [["first"], "/teams/:team/notes/:note"]);
    });

    test("keeps each scope when middleware resumes requests from another one", async (t) => {
      const queue = [];
      const app = express().use(liveMiddleware(), (_request, _response, next) => {
        if (queue.push(next) === 6) for (const resume of queue) resume();
      });
      app.get("/:key", (request, response) => response.send(read(request.params.key)));
      const url = await serve(t, createServer(app));
      const keys = ["a", "b", "c", "d", "e"];
      const plain = fetch(`${url}/plain`);
      await until(() => queue.length === 1);
      const responses = keys.map((key) => fetch(`${url}/${key}`, { headers: RECORD }).then(keysOf));
      assert.deepEqual((await Promise.all(responses)).map(String), keys);
      await plain;
    });

    test("records only its routes, also in a nested wrapper", async (t) => {
      const app = express().use(liveMiddleware({ routes: ["/teams/*/notes", "/é"] }));
      app.use(liveHandler((request, response) => response.json(isRefetch(request))));
      const url = await serve(t, createServer(app));
      const listed = ["/teams/7/notes?all", "/é"];
      for (const path of [...listed, "/teams/notes", "/teams/7/notes/1", "/teams/7?/notes"]) {
        const response = await fetch(url + path, { headers: REFETCH });
        assert.equal(await response.json(), listed.includes(path), path);
        if (listed.includes(path)) await proxy.recordingOf(response);
        else assert.equal(response.headers.get("Tidings-Recording"), null);
      }
    });

    test("records only the POSTs of postReads, and names the setting across origins", async (t) => {
      const app = new Hono().use(cors({ exposeHeaders: ["X-Total"] }));
      app.post("*", (context) => context.json(isRefetch(context.req.raw)));
      const handler = liveHandler(liveHandler(app.fetch), { postReads: ["/graphql"] });
      const url = await serve(t, createAdaptorServer({ fetch: handler }));
      const init = { method: "POST", headers: { ...RECORD, ...REFETCH } };
      const declared = await fetch(`${url}/graphql`, init);
      assert.equal(await declared.json(), true);
      await proxy.recordingOf(declared);
      const other = await fetch(`${url}/orders`, init);
      assert.equal(await other.json(), false);
      assert.equal(other.headers.get("Tidings-Skipped"), "post_reads");
      assert.equal(other.headers.get("Access-Control-Expose-Headers"), "X-Total, Tidings-Skipped");
    });
  });

  describe("the circuit breaker", () => {
    test("waits once for a server that hangs, and closes without a timer", async (t) => {
      const warnings = t.mock.method(console, "warn", () => {}).mock;
      t.mock.method(console, "info", () => {});
      let now = 0;
      const server = new Server(() => now);
      setVariable(t, "TIDINGS_TIMEOUT_S", "0.02");
      const calls = t.mock.method(globalThis, "fetch").mock;
      const callCount = () => calls.calls.filter((call) => call.arguments[1].next).length;
      intercept(t, () => true);
      for (let i = 0; i < 3; i++) assert.equal(await server.start("/", false), "unavailable");
      assert.equal(callCount(), 1);
      assert.equal(await server.start("/", true), "unavailable");
      assert.equal(warnings.callCount(), 1);
      assert.match(warnings.calls[0].arguments[0], /did not respond within 0.02 s/);

      process.env.TIDINGS_TIMEOUT_S = "60";
      const held = deferred();
      proxy.intercept = () => held.promise;
      now = 1000;
      const probes = [];
      for (let i = 0; i < 3; i++) {
        assert.equal(await server.start("/", false, (probe) => probes.push(probe)), "unavailable");
      }
      assert.equal(probes.length, 1);
      held.resolve(false);
      await probes[0];
      assert.notEqual(await server.start("/", false), "unavailable");
    });

    test("moves on to the next node of a cluster", async (t) => {
      setVariable(t, "TIDINGS_URL", `http://127.0.0.1:${await freePort()}, ${proxy.url}/`);
      assert.notEqual(await new Server().start("/", false), "unavailable");
    });

    test("repeats a call whose connection the only server has closed", async (t) => {
      let calls = 0;
      intercept(t, (request) => ++calls === 1 && request.socket.destroy());
      assert.notEqual(await new Server().start("/", false), "unavailable");
      assert.equal(calls, 2);
    });

    test("names the fix for a bad setting, without the token", async (t) => {
      const warnings = t.mock.method(console, "warn", () => {}).mock;
      setVariable(t, "TIDINGS_TOKEN", "");
      const cases = [
        [" hunter2\n", 401, /tidings token add --record/],
        ["hunter2", 404, /\[recordings\]/],
        ["hunter2", 200, /not from Tidings/],
      ];
      for (const [token, status, fix] of cases) {
        process.env.TIDINGS_TOKEN = token;
        intercept(t, (_request, response) => response.writeHead(status).end("<html>"));
        assert.equal(await new Server().start("/", false), "unavailable");
        const [message] = warnings.calls.at(-1).arguments;
        assert.match(message, fix);
        assert.doesNotMatch(message, /hunter2/);
      }
    });
  });

  // These change the whole process, so they come last.

  test("liveServer records listeners, explicit headers and nested wrappers", async (t) => {
    const named = liveHandler((_request, response) => response.end(read("inner")), { name: "n" });
    const server = createServer((request, response) => {
      if (request.url === "/nested") return named(request, response, read("outer"));
      request.resume().on("end", () => {
        const headers = ["Vary", "Cookie", "Set-Cookie", "a=1", "Set-Cookie", "b=2"];
        response.writeHead(request.url === "/missing" ? 404 : 200, "Fine", headers);
        response.write(read("body"));
        if (request.url !== "/endless") response.end();
      });
    });
    const url = await serve(t, server);
    liveServer({ postReads: ["/query"] });
    liveServer();
    const { starts } = proxy;
    const body = "x".repeat(1_000_000);
    const posted = await fetch(`${url}/query`, { method: "POST", headers: RECORD, body });
    assert.deepEqual(await keysOf(posted), ["body"]);
    assert.equal(posted.statusText, "Fine");
    assert.deepEqual(posted.headers.getSetCookie(), ["a=1", "b=2"]);
    assert.equal(posted.headers.get("Vary"), "Cookie, Tidings-Record, Tidings-Refetch");

    const nested = await proxy.recordingOf(await fetch(`${url}/nested`, { headers: RECORD }));
    assert.deepEqual([nested.keys, nested.name], [["inner", "outer"], "n"]);
    const endless = await fetch(`${url}/endless`, { headers: RECORD });
    await endless.body.cancel();
    assert.deepEqual((await proxy.recordingOf(endless)).keys, ["body"]);
    const missing = await fetch(`${url}/missing`, { headers: RECORD });
    assert.equal(missing.headers.get("Tidings-Recording"), null);
    await fetch(url, { headers: { Accept: "text/html" } });
    assert.equal(proxy.starts, starts + 4);
  });

  test("a template's tag names a recording only in a browser's GET for a page", async (t) => {
    const app = express();
    app.use(liveMiddleware({ pages: true }));
    app.all("/:status", ({ params }, response) => {
      read("page");
      const html = scriptTag({ nonce: '"><b>' });
      response.status(Number(params.status)).send(html);
    });
    app.use((_request, response) => response.status(404).send(scriptTag()));
    const url = await serve(t, createServer(app));
    const headers = { Accept: "text/html" };
    for (const status of [200, 404]) {
      const response = await fetch(`${url}/${status}`, { headers });
      const html = await response.text();
      const [, id] = /content="(.+?)"/.exec(html);
      assert.ok(html.includes('nonce="&#34;&#62;&#60;b&#62;"'), html);
      assert.equal(response.headers.get("Tidings-Recording"), status === 200 ? id : null);
      const named = new Response("", { headers: { "Tidings-Recording": id } });
      assert.deepEqual(await keysOf(named), status === 200 ? ["page"] : []);
    }
    for (const init of [{ method: "POST", headers }, {}]) {
      assert.equal(await (await fetch(`${url}/200`, init)).text(), "");
    }
    assert.equal(await (await fetch(`${url}/no/route`, { headers })).text(), "");
  });

  test("guessed names have no IDs, and are bounded in number", () => {
    const guess = (path) => guessPattern(path, new Map());
    assert.equal(guess("/api/api-keys/board.byId"), "/api/api-keys/board.byId");
    for (const id of ["7", crypto.randomUUID(), "ann@example.com", "xKQzpWmRTe", "%3Cb%3E"]) {
      assert.equal(guess(`/users/${id}/`), "/users/:id/");
    }
    const slug = (i) => [...String(i)].map((digit) => "abcdefghij"[digit]).join("");
    const names = new Set(Array.from({ length: 1000 }, (_, i) => guess(`/${slug(i)}`)));
    assert.ok(names.size <= 201);
  });
});
