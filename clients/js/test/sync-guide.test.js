/** The application of the guide to `defineSync`: Hono, Drizzle, Postgres and React, in Chromium. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { join } from "node:path";
import { test } from "node:test";
import { serve } from "@hono/node-server";
import { build } from "esbuild";
import { noPostgres, startDatabase } from "./orm/databases.js";
import { launch, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { expect } from "./support/offline.js";
import { SECRET } from "./support/tasks.js";
import { freePort } from "./support/tidings.js";

const SCHEMA = `
  create table members (user_id text, org_id text, primary key (user_id, org_id));
  create table jobs (id integer primary key, org_id text not null, title text not null);
  create table notes (id text primary key, job_id integer not null, created_at timestamptz not null);
  insert into members values ('ann', 'acme'), ('bob', 'acme'), ('eve', 'globex');
  insert into jobs values (1, 'acme', 'Boiler'), (2, 'acme', 'Pump'), (3, 'globex', 'Lift');
  insert into notes values ('a', 1, '2026-06-01');`;

async function bundlePage(url) {
  const { outputFiles, metafile } = await build({
    entryPoints: [join(import.meta.dirname, "sync/guide/page.tsx")],
    bundle: true,
    define: { url: JSON.stringify(url) },
    jsx: "automatic",
    metafile: true,
    write: false,
  });
  assert.doesNotMatch(Object.keys(metafile.inputs).join(), /drizzle|zod|adapters|sync\.ts/);
  return `<!doctype html><body><script>${outputFiles[0].text.replaceAll("</script", "<\\/script")}</script>`;
}

/** Runs in the page. */
function lines() {
  return [...document.querySelectorAll("p, button")].map((line) => line.textContent.trim());
}

test("a list is live, works offline, and ends with its permission", {
  skip: skip || noPostgres,
}, async (t) => {
  const port = await freePort();
  const url = `http://127.0.0.1:${port}/`;
  process.env.TIDINGS_SERVE_ORIGINS = new URL(url).origin;
  const database = await startDatabase("Postgres");
  const { server, execute } = database;
  const settings = { DATABASE_URL: database.url, TIDINGS_URL: server.url };
  Object.assign(process.env, settings, { TIDINGS_AUTH_JWT_SECRET: SECRET });
  await execute(SCHEMA);
  const { app } = await import("./sync/guide/sync.ts");
  const { db } = await import("./sync/guide/db.ts");
  const listener = serve({ fetch: app.fetch, hostname: "127.0.0.1", port });
  await once(listener, "listening");
  const browser = await launch();
  database.cleanups.push(
    () => db.$client.end(),
    () => listener.close(),
    () => browser.close(),
  );
  t.after(() => database.stop());

  const body = await bundlePage(server.url);
  const errors = [];
  const open = async (context) => {
    const tab = await context.newPage();
    tab.on("pageerror", (error) => errors.push(error));
    await tab.goto(url);
    return tab;
  };
  const signIn = async (value) => {
    const context = await browser.newContext();
    await context.addCookies([{ name: "session", value, url }]);
    // It stands in for a service worker. Chromium takes such a page for a remote one.
    await context.grantPermissions(["local-network-access"]);
    await context.route(url, (route) => route.fulfill({ contentType: "text/html", body }));
    return open(context);
  };
  const rename = async (tab, index, title) => {
    await tab.locator("input").nth(index).fill(title);
    await tab.locator("input").nth(index).blur();
  };
  const [ann, bob, eve] = [
    await signIn("ann.acme"),
    await signIn("bob.acme"),
    await signIn("eve.globex"),
  ];
  const secondTab = await open(ann.context());
  await expect(eve, lines, ["Lift"]);
  for (const tab of [ann, secondTab, bob]) await expect(tab, lines, ["Boiler 2026", "Pump"]);
  await rename(secondTab, 1, "Valve");
  for (const tab of [ann, secondTab, bob]) await expect(tab, lines, ["Boiler 2026", "Valve"]);
  await secondTab.close();

  await until(() => ann.evaluate(storedRows).then((rows) => rows.includes("Valve")));
  await ann.context().setOffline(true);
  await ann.reload();
  await expect(ann, lines, ["Boiler 2026", "Valve"]);
  await rename(ann, 0, "Heater");
  await rename(ann, 1, "Tap");
  await until(() => ann.evaluate(storedRows, "writes").then((writes) => writes.includes("Tap")));
  await ann.reload();
  await expect(ann, lines, ["Heater 2026", "Tap"]);

  await execute("alter table jobs add column priority integer; delete from jobs where id = 2");
  await ann.context().setOffline(false);
  await expect(ann, lines, ["Heater 2026", "Not saved: This job was deleted"]);
  await expect(bob, lines, ["Heater 2026"]);

  await execute("delete from members where user_id = 'bob'");
  await bob.getByRole("alert").waitFor();
  await until(() => bob.evaluate(storedRows).then((rows) => rows === "[]"));
  await expect(eve, lines, ["Lift"]);
  assert.deepEqual(errors, []);
});

/** Runs in the page, and returns the JSON of one of the object stores. */
async function storedRows(name = "rows") {
  const resultOf = (request) =>
    new Promise((resolve) => {
      request.onsuccess = () => resolve(request.result);
    });
  const [{ name: databaseName }] = await indexedDB.databases();
  const database = await resultOf(indexedDB.open(databaseName));
  const values = await resultOf(database.transaction(name).objectStore(name).getAll());
  database.close();
  return JSON.stringify(values);
}
