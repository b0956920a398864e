/** WebTransport in Chromium against real servers. Their metrics show which transport is in use. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, before, describe, test } from "node:test";

import { build } from "esbuild";

import { launch, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { createTasks, SCHEMA, SECRET, tokenOf } from "./support/tasks.js";
import { freePort, Tidings } from "./support/tidings.js";
import { UdpProxy } from "./support/udp.js";

const ENTRY = `
  export * from "./index.js";
  export * from "./store.js";
  export * from "./events.js";
  export * from "./webtransport.js";`;

describe("WebTransport in Chromium", { skip }, () => {
  let browser, script, pages, origin;

  before(async () => {
    const stdin = { contents: ENTRY, resolveDir: new URL("../dist", import.meta.url).pathname };
    const { outputFiles } = await build({
      stdin,
      bundle: true,
      globalName: "tidings",
      write: false,
    });
    script = `${outputFiles[0].text}; window.tidings = tidings; 0`;
    pages = createServer((_, response) => response.end("page")).listen(0, "127.0.0.1");
    await once(pages, "listening");
    origin = `http://127.0.0.1:${pages.address().port}`;
    browser = await launch({ quic: true });
  });

  after(async () => {
    await browser?.close();
    pages?.close();
  });

  async function start(t, server, schema) {
    server.mark = `127.0.0.1:${await freePort()}`;
    server.admin = `127.0.0.1:${await freePort()}`;
    t.after(() => server.stop());
    return server.start(schema);
  }

  /** A server whose UDP port is published through a proxy. */
  async function startProxied(t) {
    const udp = await new UdpProxy().start();
    t.after(() => udp.stop());
    const config = `[serve]\norigins = ["${origin}"]\nwebtransport = ":${udp.port}"\n`;
    const server = await start(t, new Tidings(config));
    udp.target = Number(server.mark.split(":")[1]);
    return { server, udp };
  }

  async function open(t, url, serverUrl, options = {}) {
    const page = await browser.newPage();
    const errors = [];
    page.on("pageerror", (error) => errors.push(error));
    t.after(() => page.close().then(() => assert.deepEqual(errors, [])));
    await page.goto(url);
    await page.evaluate(script);
    await page.evaluate(prepare, { url: serverUrl, options });
    return page;
  }

  test("a server and its relay need no configuration", async (t) => {
    const server = await start(t, new Tidings());
    const relay = new Tidings();
    relay.command = ["relay", "--upstream", `mark://${server.mark}`];
    await start(t, relay);
    const urls = [server.url.replace("127.0.0.1", "localhost"), relay.url];
    const tabs = await Promise.all(urls.map((url) => open(t, `${url}/v1/whoami`, url)));
    for (const page of tabs) await page.evaluate(follow);
    await server.write("/notes/a.md", "a");
    for (const page of tabs) await expectSeen(page, ["/notes/a.md"]);
    for (const each of [server, relay]) assert.deepEqual(await transports(each), ["webtransport"]);
    await tabs[0].evaluate(() => window.client.close());
    await until(async () => (await transports(server)).length === 0);
  });

  test("channels, queries, holds and the event log deliver", async (t) => {
    const server = await start(t, createTasks(`[serve]\norigins = ["${origin}"]\n`), SCHEMA);
    const page = await open(t, origin, server.url);
    await page.evaluate(async (token) => {
      const store = tidings.createStore({ ...window.options, token });
      const client = tidings.connect(store);
      const push = (text) => window.seen.push(text);
      window.tasks = store.query("mine");
      window.tasks.subscribe(() => {});
      await client.watch("hold:news", {}, (it) => it.kind === "event" && push(it.data)).open();
      const chat = client.channel(
        "chat",
        {},
        {},
        (it) => it.kind === "event" && push(it.data.length),
      );
      await chat.open();
      await chat.publish("ping", "é".repeat(10_000));
      const log = await tidings.connectEventLog(window.options).watch("acme");
      void (async () => {
        for await (const it of log) if (it.op === "write") push(it.name);
      })();
    }, tokenOf("one"));
    await expectSeen(page, [10_000]);
    await post(server, "holds/news", { data: "extra" });
    await expectSeen(page, [10_000, "extra"]);
    await post(server, "events/acme/order/1", [{ type: "placed", data: 1 }]);
    await expectSeen(page, [10_000, "extra", "acme/order/1"]);
    await server.sql("update tasks set owner = 'one' where id = 3");
    await page.waitForFunction(
      () =>
        window.tasks
          .get()
          .rows?.map(({ id }) => id)
          .join() === "1,3",
    );
    assert.deepEqual(await transports(server), ["webtransport"]);
  });

  test("a dead session falls back to a WebSocket and then SSE without loss", async (t) => {
    const { server, udp } = await startProxied(t);
    const page = await open(t, origin, server.url);
    await page.evaluate(follow);
    const names = [];
    async function write() {
      names.push(`/notes/${names.length}.md`);
      await server.write(names.at(-1), "x");
    }
    await write();
    await expectSeen(page, names);
    assert.deepEqual(await transports(server), ["webtransport"]);

    udp.isBlocked = true;
    await write();
    // Makes the client probe now, rather than after two heartbeats.
    await page.evaluate(() => dispatchEvent(new Event("online")));
    await expectSeen(page, names);
    assert.ok((await transports(server)).includes("websocket"));
    assert.match((await fallbacks(page))[0], /WebTransport failed: liveness probe timed out/);

    await page.evaluate(() => window.blockSockets());
    await write();
    await expectSeen(page, names);
    assert.ok((await transports(server)).includes("sse"));
    await write();
    await expectSeen(page, names);
  });

  test("a drain keeps WebTransport, and a crash loses nothing", async (t) => {
    const server = await start(t, new Tidings(`[serve]\norigins = ["${origin}"]\n`));
    const page = await open(t, origin, server.url);
    await page.evaluate(follow);
    await server.kill("SIGTERM");
    await server.restart();
    await server.write("/notes/a.md", "a");
    await page.evaluate(() => window.client.reconnectNow());
    await expectSeen(page, ["/notes/a.md"]);
    await until(async () => (await transports(server)).join() === "webtransport");

    await server.kill();
    await server.restart();
    await server.write("/notes/b.md", "b");
    await page.evaluate(() => dispatchEvent(new Event("online")));
    await expectSeen(page, ["/notes/a.md", "/notes/b.md"]);
    assert.deepEqual(await transports(server), ["websocket"]);
  });

  test("a blocked port or a missing API gives a WebSocket", async (t) => {
    const { server, udp } = await startProxied(t);
    udp.isBlocked = true;
    const blocked = await open(t, origin, server.url, { timeoutMs: 500 });
    const old = await open(t, origin, server.url);
    await old.evaluate(() => delete window.WebTransport);
    for (const page of [blocked, old]) await page.evaluate(follow);
    await server.write("/notes/a.md", "a");
    for (const page of [blocked, old]) await expectSeen(page, ["/notes/a.md"]);
    assert.match((await fallbacks(blocked))[0], /timed out/);
    assert.match((await fallbacks(old))[0], /not available/);
    assert.deepEqual(await transports(server), ["websocket"]);
  });

  test("another origin is refused, even if it knows the certificate", async (t) => {
    const server = await start(t, new Tidings(`[serve]\norigins = ["${origin}"]\n`));
    const { port, hashes } = await (await fetch(`${server.url}/v1/webtransport`)).json();
    const target = { port, hash: [...Buffer.from(hashes[0], "hex")] };
    const connect = ({ port, hash }) => {
      const serverCertificateHashes = [{ algorithm: "sha-256", value: Uint8Array.from(hash) }];
      const session = new WebTransport(`https://127.0.0.1:${port}/v1/socket`, {
        serverCertificateHashes,
      });
      session.closed.catch(() => {});
      return session.ready.then(
        () => "ready",
        ({ name }) => name,
      );
    };
    const listed = await open(t, origin, server.url);
    const foreign = await open(t, origin.replace("127.0.0.1", "localhost"), server.url);
    assert.equal(await listed.evaluate(connect, target), "ready");
    assert.equal(await foreign.evaluate(connect, target), "WebTransportError");
    assert.match(await metrics(server), /^tidings_web_foreign_total 1$/m);
  });

  test("discovery declines when a session would be anonymous or unreachable", async (t) => {
    const server = await start(t, new Tidings(`[auth]\njwt_secret = "${SECRET}"\ncookie = "t"\n`));
    const off = await start(t, new Tidings('[serve]\nwebtransport = "off"\n'));
    for (const [{ url }, headers, detail] of [
      [server, { Cookie: `t=${tokenOf("one")}` }, /cookies/],
      [server, { "X-Forwarded-For": "192.0.2.1" }, /loopback/],
      [off, {}, /is off/],
    ]) {
      const response = await fetch(`${url}/v1/webtransport`, { headers });
      assert.equal(response.status, 404);
      assert.match((await response.json()).error.detail, detail);
    }
  });
});

/** In the page: sets `options` for a client, with WebSockets that the test can block. */
function prepare({ url, options }) {
  Object.assign(window, { seen: [], fallbacks: [] });
  let socket;
  let isBlocked = false;
  window.blockSockets = () => {
    isBlocked = true;
    socket.close();
  };
  class Socket extends WebSocket {
    constructor(url) {
      super(isBlocked ? `${url}-blocked` : url);
      socket = this;
    }
  }
  const onFallback = ({ message }) => window.fallbacks.push(message);
  window.options = {
    url,
    WebSocket: tidings.webTransport({
      timeoutMs: 9_000,
      onFallback,
      WebSocket: Socket,
      ...options,
    }),
    // Skips the backoff between the attempts that precede SSE.
    onPhase: (phase) =>
      isBlocked && phase === "waiting" && setTimeout(() => window.client.reconnectNow()),
  };
}

/** In the page: records the changes and gaps of `/notes/`. */
function follow() {
  window.client = tidings.connect(window.options);
  const record = ({ kind, name }) =>
    ["change", "gap"].includes(kind) && window.seen.push(name ?? kind);
  return window.client.watch("/notes/", {}, record).open();
}

async function expectSeen(page, expected) {
  await until(() => page.evaluate((count) => window.seen.length >= count, expected.length));
  assert.deepEqual(await page.evaluate(() => window.seen), expected);
}

function fallbacks(page) {
  return page.evaluate(() => window.fallbacks);
}

async function metrics(server) {
  return (await fetch(`http://${server.admin}/metrics`)).text();
}

/** The transports that have open connections. */
async function transports(server) {
  const open = (await metrics(server)).matchAll(/^tidings_stream_open\{face="(\w+)"\} [1-9]/gm);
  return Array.from(open, ([, name]) => name);
}

async function post(server, path, body) {
  const response = await fetch(`${server.url}/v1/${path}`, {
    method: "POST",
    body: JSON.stringify(body),
    headers: { "Content-Type": "application/json" },
  });
  assert.ok(response.ok, await response.text());
}
