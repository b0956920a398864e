/** When the recorder sends `Tidings-Wrote`. It needs no Tidings. */

import assert from "node:assert/strict";
import { createServer, request as httpRequest } from "node:http";
import { before, describe, test } from "node:test";
import { setImmediate } from "node:timers/promises";

import { initTRPC } from "@trpc/server";
import { fetchRequestHandler } from "@trpc/server/adapters/fetch";
import Database from "better-sqlite3";
import compression from "compression";
import express from "express";

import { currentScope } from "../dist/backend/record/context.js";
import {
  instrument,
  isRefetch,
  liveHandler,
  liveMiddleware,
  liveRouter,
  scriptTag,
} from "../dist/record.js";
import { listen } from "./support/recorder-proxy.js";

process.env.TIDINGS_POST_READS = "*";

const POST = { method: "POST", body: "{}" };

const wrote = (response) => response.headers.get("Tidings-Wrote");
const post = (path = "/", headers = {}) =>
  new Request(`http://app.test${path}`, { ...POST, headers });
const refuse = () => Response.json({ error: "too short" });

function serve(t, listener) {
  const server = createServer(listener);
  t.after(() => server.close().closeAllConnections());
  return listen(server);
}

test("nothing is reported without an instrumented driver", () => {
  assert.equal(wrote(liveHandler(refuse)(post())), null);
});

describe("with a driver", () => {
  const statements = [];
  const database = new Database(":memory:", { verbose: (sql) => statements.push(sql) });
  const save = () => database.prepare("insert into notes values (1)").run();

  before(() => instrument(database).exec("create table notes (id); create table sessions (sid)"));

  test("a synchronous handler stays synchronous", () => {
    assert.equal(wrote(liveHandler(refuse)(post())), "0");
    assert.throws(() => liveHandler(() => assert.fail("thrown"))(post()), /thrown/);
  });

  test("a session's write does not count, and no statement is kept or added", () => {
    const own = ["select id from notes", "insert into sessions (sid) values (1)"];
    const run = (script) =>
      liveHandler(() => {
        statements.length = 0;
        for (const sql of script) database.prepare(sql).run();
        assert.deepEqual(statements, script);
        assert.ok(currentScope().recording.statements.isEmpty);
        return refuse();
      })(post());
    assert.equal(wrote(run(own)), "0");
    assert.equal(wrote(run([...own, "delete from notes"])), "1");
  });

  test("a write counts only once it is known to have committed", () => {
    const write = "delete from notes";
    for (const [script, expected] of [
      [["begin", write, "commit"], "1"],
      [["savepoint a", write, "release a"], "1"],
      [["begin", write], null],
      [["begin", write, "insert into missing values (1)", "commit"], null],
      [["begin", write, "commit", "rollback"], null],
      [["create temp table scratch (id)"], null],
    ]) {
      const handler = liveHandler(() => {
        for (const sql of script) {
          try {
            database.exec(sql);
          } catch (error) {
            assert.match(error.message, /no such table|no transaction/);
          }
        }
        return refuse();
      });
      assert.equal(wrote(handler(post())), expected, script.join("; "));
      if (database.inTransaction) database.exec("rollback");
    }
  });

  test("a write whose commit fails does not count", () => {
    database.exec(`create table parts (
      id integer primary key, parent references parts deferrable initially deferred)`);
    for (const [parent, expected] of [
      [null, "1"],
      [99, null],
    ]) {
      const handler = liveHandler(() => {
        database.exec("begin");
        database.prepare("insert into parts (parent) values (?)").run(parent);
        if (parent) assert.throws(() => database.exec("commit"), /FOREIGN KEY/);
        else database.exec("commit");
        return refuse();
      });
      assert.equal(wrote(handler(post())), expected);
    }
    database.exec("rollback");
  });

  test("no path reveals whether it wrote unless it is listed", async (t) => {
    delete process.env.TIDINGS_POST_READS;
    t.after(() => {
      process.env.TIDINGS_POST_READS = "*";
    });
    const app = express().use(liveMiddleware({ pages: true }));
    app.post("/forgot", (_request, response) => response.json(save()));
    const url = `${await serve(t, app)}/forgot`;
    const handler = liveHandler(() => Response.json(save()));
    for (const headers of [{}, { "Tidings-Record": "1" }]) {
      assert.equal(wrote(await fetch(url, { ...POST, headers })), null);
      assert.equal(wrote(await handler(post("/forgot", headers))), null);
    }
  });

  test("the outermost wrapper decides", () => {
    const inner = liveHandler(refuse);
    assert.equal(wrote(liveHandler(inner)(post())), "0");
    assert.equal(wrote(liveHandler(inner, { routes: ["/other"] })(post())), null);
    assert.equal(wrote(liveHandler(inner, { postReads: ["/other"] })(post())), null);
    const saving = liveHandler(() => Response.json(save()));
    assert.equal(wrote(liveHandler(() => saving(post("/inner")))(post())), "1");
  });

  test("a compressed form is reported, has no tag and is no refetch", async (t) => {
    // The header makes the recorder ask what the request may write.
    process.env.TIDINGS_URL = await serve(t, (_request, response) => response.end('{"id":"id"}'));
    process.env.TIDINGS_TIMEOUT_S = "60";
    const app = express().use(liveMiddleware({ pages: true }), compression({ threshold: 0 }));
    app.post("/", (_request, response) => response.send(`${scriptTag()}|${isRefetch()}`));
    const headers = { "Tidings-Refetch": "1" };
    const response = await fetch(await serve(t, app), { ...POST, headers });
    assert.deepEqual([wrote(response), await response.text()], ["0", "|false"]);
  });

  test("tRPC is reported unless it streams", async () => {
    const trpc = initTRPC.create();
    const router = liveRouter(
      trpc.router({ check: trpc.procedure.mutation(() => setImmediate()) }),
    );
    const handler = liveHandler((req) => fetchRequestHandler({ endpoint: "", req, router }));
    const call = (headers) =>
      handler(post("/check?batch=1", { "Content-Type": "application/json", ...headers }));
    assert.equal(wrote(await call({})), "0");
    const streamed = await call({ "trpc-accept": "application/jsonl" });
    assert.deepEqual([streamed.status, wrote(streamed)], [200, null]);
  });

  test("a write by another server is not reported as none", async (t) => {
    const origin = await serve(
      t,
      liveHandler((request, response) => {
        request.resume().on("end", () => {
          if (request.url === "/save") save();
          response.setHeader("Content-Type", "application/json").end("{}");
        });
      }),
    );
    const proxy = await serve(
      t,
      liveHandler((request, response) => {
        if (request.url === "/local") save();
        const forward = (upstream) => upstream.pipe(response.writeHead(200, upstream.headers));
        request.pipe(httpRequest(origin + request.url, { method: "POST" }, forward));
      }),
    );
    for (const [path, expected] of Object.entries({ check: "0", save: "1", local: "1" })) {
      assert.equal(wrote(await fetch(`${proxy}/${path}`, POST)), expected, path);
    }
    assert.equal(wrote(await liveHandler(() => fetch(`${origin}/save`, POST))(post())), "1");
  });
});
