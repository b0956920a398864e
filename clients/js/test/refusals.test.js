/** Only the server's own verdict ends a write, with success or failure. All clocks are simulated. */

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { connectEventLog } from "@tidings/client/events";
import { createOfflineStore } from "@tidings/client/persist";
import { createStore } from "@tidings/client/store";
import { FakeClock, settle } from "./support/clock.js";
import { Network } from "./support/network.js";
import { Page } from "./support/store.js";
import { tokenOf } from "./support/tasks.js";

const html = (status) => () => new Response("<html>\n<h1>Error</h1>\n</html>", { status });
const error = (status, code) => () => Response.json({ error: { code } }, { status });
const committed = () => Response.json({ cursor: "h:1", records: {} });

const INCONCLUSIVE = {
  "a 200 page": html(200),
  "a 401 page": html(401),
  "a 403 page": html(403),
  "a 404 page": html(404),
  "a 500 page": html(500),
  "a 200 with null": () => Response.json(null),
  "a gateway's JSON error": error(403, "Forbidden"),
  "a gateway's numeric error": error(404, 404),
  "slow-body": error(408, "slow-body"),
  internal: error(500, "internal"),
  "storage-full": error(507, "storage-full"),
  "action-unavailable": error(503, "action-unavailable"),
  "database-unavailable": error(503, "database-unavailable"),
};

const WRITERS = {
  "the store": (options) => createStore(options).mutate("m"),
  "the offline store": (options) => createOfflineStore(options).mutate("m"),
  "the event log": (options) =>
    connectEventLog(options).append("a/b/1", [{ type: "t" }], { idempotencyKey: "k" }),
};

/** Makes one write, whose requests get `responses`. Returns its outcome and each request's key. */
async function attempt(write, responses) {
  const clock = new FakeClock();
  const keys = [];
  const fetch = async (_url, { method, headers }) =>
    method === "POST"
      ? responses[keys.push(headers.get("Idempotency-Key")) - 1]()
      : Response.json({ anonymous: true });
  const outcome = write({ url: "http://server.test", clock, fetch, onError() {} }).then(
    ({ cursor }) => cursor,
    ({ code }) => code,
  );
  await clock.advance(15_000);
  return { outcome: await Promise.race([outcome, "pending"]), keys };
}

for (const [writer, write] of Object.entries(WRITERS)) {
  describe(writer, () => {
    const otherJson = () => Response.json({ status: "ok" });
    for (const [name, response] of Object.entries({ ...INCONCLUSIVE, "other JSON": otherJson })) {
      test(`repeats a write after ${name}`, async () => {
        const { outcome, keys } = await attempt(write, [response, committed]);
        assert.deepEqual([outcome, keys], ["h:1", [keys[0], keys[0]]]);
      });
    }

    for (const [status, code] of [
      [403, "not-permitted"],
      [409, "mutation-rejected"],
      [500, "mutation-failed"],
      [500, "log-damaged"],
    ]) {
      test(`fails a write after ${code}`, async () => {
        const { outcome, keys } = await attempt(write, [error(status, code)]);
        assert.deepEqual([outcome, keys.length], [code, 1]);
      });
    }
  });
}

for (const [name, response] of Object.entries(INCONCLUSIVE)) {
  test(`a publish over SSE is neither acknowledged nor refused by ${name}`, async () => {
    const fetch = async (_url, { method }) => (method === "POST" ? response() : Response.json({}));
    const client = new Network().connect({ transport: "sse", fetch });
    const expected = response().ok ? { code: "connection-lost" } : { retry: true };
    await assert.rejects(client.channel("room").publish("message"), expected);
  });
}

for (const body of ["<html>\n</html>", "Bad Gateway", '{"error":"down"}']) {
  test(`a token function that returns ${JSON.stringify(body)} has not changed the user`, async () => {
    const token = tokenOf("ada", { iat: 0, exp: 10 });
    const results = [token, body, body];
    const page = new Page({ token: () => results.shift() ?? token });
    const list = await page.open("one", [{ id: 1 }]);
    const written = page.store.mutate("m");
    await page.clock.advance(8_000);
    await page.respond({ cursor: "h:2", records: {} });
    await written;
    await settle();
    assert.deepEqual(list.get().rows, [{ id: 1 }]);
    assert.deepEqual(page.last.of("token"), [{ t: "token", token }]);
    assert.deepEqual(
      page.errors.map(({ code }) => code),
      ["token-renewal-failed", "token-renewal-failed"],
    );
  });
}
