/** The page's script as the server serves it, following real recordings. */

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";

import { DatabaseSync } from "@photostructure/sqlite";

import { launch, skip } from "./support/browser.js";
import { Site } from "./support/page-site.js";
import { Tidings } from "./support/tidings.js";

const CONFIG = `
[database]
url = "sqlite:app.db"
[recordings]
tables = ["*"]
[[recordings.routes]]
name = "/verified"
verify_after = "1s"
`;
const SELECT = "select id, title from tasks order by id";

describe("a live page", { skip }, () => {
  const server = new Tidings(CONFIG);
  const site = new Site();
  let browser;
  let database;

  /** The smallest recorder. */
  async function record(run) {
    const url = `${server.url}/v1/recordings`;
    const started = await fetch(url, { method: "POST" }).catch(() => undefined);
    if (!started?.ok) return [await run(), "unavailable"];
    const { id } = await started.json();
    const result = await run();
    const name = site.requests.at(-1).path;
    const body = JSON.stringify({ name, statements: [{ sql: SELECT, params: [] }] });
    const headers = { "Content-Type": "application/json" };
    await fetch(`${url}/${id}`, { method: "PUT", headers, body }).catch(() => undefined);
    return [result, id];
  }

  before(async () => {
    await server.start("create table tasks (id integer primary key, title text not null)");
    database = new DatabaseSync(join(server.data, "../app.db"), { timeout: 60_000 });
    const row = ({ id, title }) => `<li><input type=checkbox value=${id}>${title}</li>`;
    site.render = () => `<ul data-live>${database.prepare(SELECT).all().map(row).join("")}</ul>`;
    site.tidings = { url: server.url, record };
    await site.start();
    browser = await launch();
  });

  after(async () => {
    await browser?.close();
    site.stop();
    database?.close();
    await server.stop();
  });

  test("any origin can load the script, and browsers keep it", async () => {
    const url = `${server.url}/v1/recordings/script.js?attempt=1`;
    const response = await fetch(url);
    const header = (name) => response.headers.get(name);
    assert.match(await response.text(), /^"use strict"/);
    assert.equal(header("Content-Encoding"), "gzip");
    assert.equal(header("Access-Control-Allow-Origin"), "*");
    assert.equal(header("Cross-Origin-Resource-Policy"), "cross-origin");
    const cached = await fetch(url, { headers: { "If-None-Match": header("ETag") } });
    assert.equal(cached.status, 304);
  });

  test("a verification shows a value that is not in the database", async (t) => {
    const { render } = site;
    let cached = 10;
    site.render = (request) => `<header>Total ${cached}</header>${render(request)}`;
    const page = await browser.newPage();
    t.after(() => page.close().then(() => Object.assign(site, { render })));
    await page.goto(`${site.url}/verified`);
    // The first refetch can be for a table that was not followed yet.
    for (cached of [20, 30]) await page.getByText(`Total ${cached}`).waitFor();
  });

  test("it shows writes, also those during an outage in which it was opened", async (t) => {
    const page = await browser.newPage();
    t.after(() => page.close());
    database.exec("insert into tasks values (2, 'Tea')");
    await page.goto(site.url);
    await page.check("input");
    database.exec("insert into tasks values (1, 'Milk')");
    await page.getByText("Milk").waitFor();
    assert.equal(await page.innerText("li:has(:checked)"), "Tea");

    await server.kill();
    await page.goto(`${site.url}/again`);
    assert.equal(site.requests.at(-1).id, "unavailable");
    database.exec("insert into tasks values (3, 'Cups')");
    await server.restart();
    await page.getByText("Cups").waitFor();
    database.exec("update tasks set title = 'Mugs' where id = 3");
    await page.getByText("Mugs").waitFor();
  });
});
