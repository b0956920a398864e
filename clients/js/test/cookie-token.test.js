/** A JWT in a cookie that the browser renews, loses or replaces, against a real server. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { connect } from "@tidings/client";
import { connectEventLog } from "@tidings/client/events";
import { createStore } from "@tidings/client/store";
import { WebSocket } from "ws";
import { until } from "./support/clock.js";
import { startNotes, User } from "./support/offline.js";
import { tokenOf } from "./support/tasks.js";
import { noBinary } from "./support/tidings.js";

/** The server accepts a JWT for this long after its `exp`. */
const LEEWAY_S = 30;

/** A token that the server accepts for two to three more seconds. */
const expiring = (name) => tokenOf(name, { exp: Math.ceil(Date.now() / 1_000) + 2 - LEEWAY_S });

describe("a JWT in a cookie", { skip: noBinary, concurrency: true }, () => {
  let server;
  before(async () => {
    server = await startNotes(`[limits.web]
      heartbeat_ms = 200
      [events.policy]
      read = "claims.sub == params.org"
      append = "claims.sub != null"
    `);
  });
  after(() => server?.stop());

  /** A client or a store, whose requests carry `page.cookie`. */
  function open(t, create, transport, cookie) {
    const page = { cookie, errors: [], greetings: 0, connections: 0 };
    const headers = () => ({ Origin: server.url, Cookie: `session=${page.cookie}` });
    page.client = create({
      url: server.url,
      transport,
      WebSocket: class extends WebSocket {
        constructor(url) {
          super(url, { headers: headers() });
          page.connections += 1;
        }
      },
      fetch(url, init) {
        if (String(url).includes("/v1/watch")) page.connections += 1;
        return fetch(url, {
          ...init,
          headers: [...new Headers(init.headers), ...Object.entries(headers())],
        });
      },
      onError: ({ code }) => page.errors.push(code),
      onPhase: (phase) => phase === "live" && page.greetings++,
    });
    t.after(() => page.client.close?.());
    return page;
  }

  async function openNotes(t, transport, name) {
    const user = new User(server.url, `${name}-${transport}`);
    await user.call("add", { id: user.id("a"), title: "a" });
    const page = open(t, createStore, transport, expiring(user.name));
    const notes = page.client.query("notes");
    const view = ({ status, rows, error }) =>
      [status, ...rows.map(({ title }) => title), error?.code].filter(Boolean).join(" ");
    const seen = [];
    notes.subscribe((state) => seen.push(view(state)));
    const shows = (expected) => until(() => view(notes.get()) === expected, expected);
    await shows("ready a");
    return { user, page, seen, shows };
  }

  for (const transport of ["socket", "sse"]) {
    test(`a query continues with the renewed cookie (${transport})`, async (t) => {
      const { user, page, seen, shows } = await openNotes(t, transport, "renewed");
      page.cookie = user.token;
      await until(() => page.greetings > 1 || page.errors.length > 0);
      assert.deepEqual(page.errors, []);
      await user.call("add", { id: user.id("b"), title: "b" });
      await shows("ready a b");
      assert.ok(
        seen.every((view) => view.split(" ").includes("a")),
        seen.join(),
      );
    });

    test(`a projection continues with the renewed cookie, but not without (${transport})`, async (t) => {
      const user = new User(server.url, `projector-${transport}`);
      const page = open(t, connectEventLog, transport, expiring(user.name));
      const steps = page.client.project(user.name, { signal: t.signal });
      await steps.next();
      const connections = page.connections;
      page.cookie = tokenOf(user.name, { exp: Math.ceil(Date.now() / 1_000) + 8 - LEEWAY_S });
      const types = [];
      const reading = (async () => {
        for await (const { entries } of steps) {
          types.push(...entries.flatMap(({ events }) => events.map(({ type }) => type)));
        }
      })().catch((error) => types.push(error.code));
      await until(() => page.connections > connections || types.length > 0);
      const writer = connectEventLog({ url: server.url, token: user.token });
      await writer.append(`${user.name}/carts/1`, [{ type: "after" }]);
      await until(() => types.length > 0);
      assert.equal(types[0], "after");
      await reading;
      assert.match(types[1], /^(signed-out|unauthorized)$/);
    });

    for (const fate of ["deleted", "left to expire"]) {
      test(`a cookie that is ${fate} is reported, and awaited (${transport})`, async (t) => {
        const { user, page, seen, shows } = await openNotes(t, transport, fate.slice(0, 4));
        if (fate === "deleted") page.cookie = "";
        await until(() => /^(failed|ready$)/.test(seen.at(-1)));
        assert.equal(seen.at(-1), "failed signed-out");
        assert.ok(page.errors.includes("signed-out"));
        page.cookie = user.token;
        await shows("ready a");
      });
    }

    test(`a channel continues with the renewed cookie, but not without (${transport})`, async (t) => {
      const name = `member-${transport}`;
      const page = open(t, connect, transport, expiring(name));
      const chat = page.client.channel("chat", { owner: name }, {}, () => {});
      await chat.open();
      const first = chat.roster.self;
      page.cookie = tokenOf(name, { exp: Math.ceil(Date.now() / 1_000) + 5 - LEEWAY_S });
      await until(() => chat.roster.self !== first || chat.state === "refused");
      assert.equal(chat.roster.members.get(chat.roster.self).actor, name);
      assert.deepEqual([chat.state, page.errors], ["live", []]);
      const second = chat.roster.self;
      page.cookie = "";
      await until(() => chat.roster.self !== second || chat.state === "refused");
      assert.equal(chat.error?.code, "signed-out");
    });

    test(`an event that waits is not sent with another user's cookie (${transport})`, async (t) => {
      const page = open(t, connect, transport, tokenOf("ann"));
      const chat = page.client.channel("chat", { owner: `switch-${transport}` }, {}, () => {});
      await chat.open();
      page.cookie = tokenOf("bob");
      page.client.reconnectNow();
      await assert.rejects(chat.publish("message"), { code: "signed-out" });
      await chat.publish("message");
    });

    test(`an event with an idempotency key is published once (${transport})`, async (t) => {
      const page = open(t, connect, transport, tokenOf("ann"));
      const chat = page.client.channel("chat", { owner: `key-${transport}` });
      const publish = (idempotencyKey) => chat.publish("message", 1, { idempotencyKey });
      const first = await publish(`first-${transport}`);
      assert.deepEqual(await publish(`first-${transport}`), first);
      assert.notDeepEqual(await publish(`second-${transport}`), first);
    });
  }
});
