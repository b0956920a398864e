/** Better Auth's login, configured as in the guide, with an offline store on another origin. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { betterAuth } from "better-auth";
import { memoryAdapter } from "better-auth/adapters/memory";
import { toNodeHandler } from "better-auth/node";
import { build } from "esbuild";
import { launch, skip } from "./support/browser.js";
import { expect, mutate, shows } from "./support/offline.js";
import { Tidings } from "./support/tidings.js";

const GUIDE = new URL("../../../docs/guide/login.md", import.meta.url);
const SCHEMA =
  "create table notes (id text not null primary key, owner text, title text, votes integer)";
const CONFIG = `
ttl = "2s"
[database]
url = "sqlite:notes.db"
[entities.note]
table = "notes"
persist = true
[queries.notes]
sql = "select id, title, votes from notes order by title"
policy = "owner = claims.sub"
[mutations.add]
sql = "insert into notes values (:id, claims.sub, :title, 0)"
policy = "claims.sub != null"
`;

async function startApplication(t) {
  const server = createServer().listen(0, "127.0.0.1");
  t.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  const url = `http://127.0.0.1:${server.address().port}`;
  const tables = { user: [], session: [], account: [], verification: [] };
  const application = { url, tables, isDown: false };
  const options = {
    baseURL: url,
    database: memoryAdapter(tables),
    emailAndPassword: { enabled: true },
    rateLimit: { enabled: true, max: 1, customRules: { "/get-session": false } },
    secret: "a secret that only these tests use, 0123456789",
    telemetry: { enabled: false },
  };
  const handleAuth = toNodeHandler(betterAuth(options));
  const entryPoints = [fileURLToPath(new URL("support/offline-page.js", import.meta.url))];
  const { outputFiles } = await build({ entryPoints, bundle: true, write: false });
  server.on("request", (request, response) => {
    if (application.isDown) response.writeHead(502).end();
    else if (request.url.startsWith("/api/auth/")) handleAuth(request, response);
    else if (request.url === "/page.js") response.end(outputFiles[0].text);
    else response.end('<!doctype html><script src="page.js"></script>');
  });
  return application;
}

async function startTidings(t, application) {
  const guide = await readFile(GUIDE, "utf8");
  const [, settings] = /## Better Auth\n.*?```toml\n(.*?)```/s.exec(guide);
  const server = new Tidings(settings.replace(/http:[^:]+:3000/g, application.url) + CONFIG);
  server.isDev = false;
  t.after(() => server.stop());
  return server.start(SCHEMA);
}

/** Runs in the page. Each transport has its own user. */
async function signUpAndStart({ url, transport }) {
  const response = await fetch("/api/auth/sign-up/email", {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify({ name: "Ann", email: `${transport}@app.example`, password: "password" }),
  });
  const { user } = await response.json();
  start({ url, transport, userOf: () => user.id });
}

test("a Better Auth login survives an outage, and ends when it is deleted", { skip }, async (t) => {
  const application = await startApplication(t);
  const { url, log } = await startTidings(t, application);
  const browser = await launch();
  t.after(() => browser.close());
  const tabs = [];
  const add = (tab, title) => mutate(tab, ["add", { id: crypto.randomUUID(), title }]);
  for (const transport of ["socket", "sse"]) {
    const tab = await browser.newPage();
    tabs.push(tab);
    await tab.goto(application.url);
    await tab.evaluate(signUpAndStart, { url, transport });
    await add(tab, "a");
    await expect(tab, () => outcomes, ["ok"]);
    await shows(tab, "ready a0");
  }

  log.expect("auth.session.url failed");
  application.isDown = true;
  for (const tab of tabs) {
    await shows(tab, "stale a0");
    await add(tab, "b");
    await expect(tab, () => queued(), ["add:login-unavailable"]);
    assert.equal(await tab.evaluate(() => view()), "stale a0 b0");
  }

  application.isDown = false;
  for (const tab of tabs) {
    await expect(tab, () => outcomes, ["ok", "ok"]);
    await shows(tab, "ready a0 b0");
  }

  application.tables.session.length = 0;
  for (const tab of tabs) {
    await shows(tab, "ready");
    await add(tab, "c");
    await expect(tab, () => queued(), ["add:unauthorized"]);
  }
});
