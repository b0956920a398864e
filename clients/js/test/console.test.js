/** The console in Chromium, on a server that enforces access control. */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { resolve } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";

import { launch, skip } from "./support/browser.js";
import { Tidings } from "./support/tidings.js";

const TEAMS = 20;

const SCHEMA = `
create table tasks (id integer primary key, team integer, owner text, title text);
create table notes (id integer primary key, task integer);
create table words (id integer primary key, word text);
create index tasks_team on tasks (team);
insert into tasks values (1, 1, 'ann', '<i>Tea</i>'), (2, 1, 'bob', 'Milk')`;

const CONFIG = `
[database]
url = "sqlite:app.db"
[auth]
jwt_secret = "a secret of at least thirty-two bytes"
[live]
tables = ["tasks"]
[limits.web]
rate_per_second = 0
[pusher.shop]
id = "17"
key = "shop-key"
secret = "shop-secret"
[queries.board]
sql = """select t.id, t.title, (select count(*) from notes n where n.task = t.id) as notes
from tasks t where t.team = :team"""
policy = "t.owner = claims.sub"
[queries.flagged]
sql = """select t.id from tasks t
where t.team = :team and exists (select 1 from words w where t.title like w.word)"""
policy = "true"
[mutations.add]
sql = "insert into tasks (team, owner, title) values (:team, claims.sub, :title)"
policy = "claims.sub != null"
`;

test("an operator diagnoses two queries, and acts as a user", { skip }, async (t) => {
  const server = Object.assign(new Tidings(CONFIG), { isDev: false });
  const [browser] = await Promise.all([launch(), server.start(SCHEMA)]);
  t.after(() => Promise.all([browser.close(), server.stop()]));
  const add = ["token", "--data", server.data, "add", "--console", "--sql", "--publish", "/**"];
  add.push("--read", "/.holds/**", "--publish", "/.pusher/shop");
  for (const path of ["/.channels/*", "/.events*/**", "/.holds/**"]) add.push("--publish", path);
  const { stdout } = await promisify(execFile)(resolve(process.env.TIDINGS_BIN), add);
  const token = stdout.trim();
  const call = async (path, body, method = "POST") => {
    const response = await fetch(server.url + path, {
      headers: { authorization: `Bearer ${token}` },
      ...(body && { method, body: JSON.stringify(body) }),
    });
    assert.ok(response.ok, await response.text());
  };

  const page = await browser.newPage();
  const errors = [];
  page.setDefaultTimeout(60_000);
  page.on("pageerror", (error) => errors.push(error));
  page.on("console", (line) => /Content Security/.test(line.text()) && errors.push(line.text()));
  const shown = (selector, text) => page.locator(selector).getByText(text).first().waitFor();
  const follow = (name) => page.getByRole("link", { name, exact: true }).first().click();
  const press = (name) => page.locator("main").getByRole("button", { name }).first().click();

  await page.goto(`${server.url}/console/queries`);
  await page.getByLabel("Token").fill(token);
  await press("Sign in");
  await shown("table", "Missing index");

  // A write to `words` reaches every result of `flagged`.
  const stop = new AbortController();
  const subscriptions = await Promise.all(
    Array.from({ length: TEAMS }, (_, team) => {
      const scope = encodeURIComponent(`query:flagged?team=${team}`);
      return fetch(`${server.url}/v1/watch?scope=${scope}`, { signal: stop.signal });
    }),
  );
  assert.ok(subscriptions.every((response) => response.ok));
  await server.sql("insert into words (word) values ('Coffee')");
  await follow("flagged");
  await shown(".notice", "Reads all results");
  await shown(".notice", "words w");
  stop.abort();

  await follow("Mutations");
  await page.getByLabel("Run as").fill("ann");
  await page.locator("summary").click();
  await page.getByLabel("team").fill("1");
  await page.getByLabel("title").fill("007");
  await press("Run and commit");
  await shown("main", "Committed");

  await follow("Live results");
  const board = page.locator("#query-board");
  await board.getByLabel("team").fill("1");
  await press("Watch");
  await shown("#query-board", "2 rows");
  const titles = board.locator("td:nth-child(2)");
  assert.deepEqual((await titles.allInnerTexts()).sort(), ["007", "<i>Tea</i>"]);
  await page.getByLabel("Run as").fill('{"sub": "bob"}');
  await page.keyboard.press("Enter");
  await shown("#query-board", "Milk");
  await server.sql("update tasks set title = 'Cream' where id = 2");
  await shown("#query-board", "Cream");
  assert.equal(await titles.count(), 1);

  await follow("Overview");
  await shown("#cards", "Live queries");
  await shown("#cards", "streaming");
  await shown(".notice", "flagged: Reads all results");
  await shown(".title", "Needs attention");
  server.log.expect("JWTs were all rejected");
  const forged = { headers: { authorization: "Bearer not.a.jwt" } };
  await Promise.all(Array.from({ length: 5 }, () => fetch(`${server.url}/v1/whoami`, forged)));
  await shown(".notice", "Fix: check the tokens that your application issues");
  await follow("board");
  await shown(".plan .scan", "SCAN n");
  await server.sql(await page.locator(".notice pre").innerText());
  await press("Explain again");
  await shown(".plan", "notes_task_idx");
  assert.equal(await page.locator(".notice").count(), 0);

  const name = "<i>`Titles`</i>";
  await call("/v1/live", { sql: "select title from tasks where id in (1, 2)", public: true, name });
  await call("/v1/live", { sql: "select owner from tasks where id = 1", public: true });
  await follow("Queries");
  await shown("table", "query on tasks");
  await shown("table", "select owner from tasks");
  await follow(name);
  await shown("h1", name);
  await shown(".sql", /select title from tasks where id in \([$?]1?\)/);

  await call("/v1/channels/room?id=7", { event: "message", data: "Earlier" });
  await follow("Channels");
  await page.getByLabel("id").fill("7");
  await press("Observe");
  await shown("table", "Earlier");
  await call("/v1/channels/room?id=7", { event: "message", data: "Later" });
  await shown("table", "Later");
  await shown("main", "0 members");

  await call("/v1/events/acme/orders/42", [{ type: "placed", data: { total: 30 } }]);
  for (const name of ["Event log", "acme", "orders", "42"]) await follow(name);
  await shown("table", '{"total":30}');

  const stream = `<i>answer</i>-${"7".repeat(60)}`;
  const streamPath = `/v1/holds/${encodeURIComponent(stream)}`;
  await call(streamPath, { idle_ms: 600_000 }, "PUT");
  await call(streamPath, [{ data: "Green" }, { data: "tea" }]);
  const reader = await fetch(`${server.url}/v1/watch?scope=hold:prices`, {
    headers: { authorization: `Bearer ${token}` },
  });
  await follow("Overview");
  await page.locator("#cards .card", { hasText: "Subscribers" }).getByRole("link").click();
  await shown("table", stream);
  const cells = (name) => page.locator("tr", { hasText: name }).locator("td").allInnerTexts();
  assert.deepEqual(await cells("prices"), ["prices", "1"]);
  assert.match((await cells(stream)).slice(1).join(" "), /^open 0 2 [1-9]\d* B$/);
  await reader.body.cancel();
  await call(streamPath, { fail: true });
  await shown("table", "failed");
  await shown("main", "No hold channel to show");
  const desktop = page.viewportSize();
  await page.setViewportSize({ width: 360, height: 740 });
  const overflow = (box) => box.scrollWidth - box.clientWidth;
  for (const selector of ["html", ".scroll"]) {
    assert.equal(await page.locator(selector).evaluate(overflow), 0, `${selector} fits a phone`);
  }
  await page.setViewportSize(desktop);

  server.log.expect("refused a Pusher client");
  await follow("Overview");
  const app = page.locator(".card", { hasText: "Pusher applications" }).locator("tbody tr");
  await app.getByText("none").waitFor();
  await call("/v1/pusher/shop/orders", { event: "Paid", data: {} });
  await call("/v1/pusher/shop/orders", { event: "Shipped", data: {} });
  await page.evaluate(() => {
    const socket = new WebSocket(`ws://${location.host}/app/shop-key?protocol=7`);
    const data = { channel: "private-orders", auth: "shop-key:00" };
    socket.onopen = () => socket.send(JSON.stringify({ event: "pusher:subscribe", data }));
  });
  await app.getByText("signature: 1").waitFor();
  const figures = await app.locator("td").allInnerTexts();
  assert.deepEqual(figures, ["shop", "17", "off", "1", "2", "off", "0", "signature: 1"]);
  await shown("#cards", "Pusher sockets");

  await follow("API");
  await follow("Append events, or trim an aggregate");
  await shown("#appendEvents", "curl");
  assert.deepEqual(errors, []);
});

test("a console token alone shows idle topics and the log's recent events", { skip }, async (t) => {
  const config = "[events]\nshards = 3\n[limits.web]\nrate_per_second = 0";
  const server = Object.assign(new Tidings(config), { isDev: false });
  const [browser] = await Promise.all([launch(), server.start()]);
  t.after(() => Promise.all([browser.close(), server.stop()]));
  const addToken = async (...flags) => {
    const add = ["token", "--data", server.data, "add", ...flags];
    return (await promisify(execFile)(resolve(process.env.TIDINGS_BIN), add)).stdout.trim();
  };
  const operator = await addToken("--console");
  const backend = await addToken("--publish", "/.channels/*", "--publish", "/.events*/**");
  const send = (token, path, options) =>
    fetch(server.url + path, { headers: { authorization: `Bearer ${token}` }, ...options });
  const write = async (path, body, method = "POST") => {
    const response = await send(backend, path, { method, body: JSON.stringify(body) });
    assert.ok(response.ok, await response.text());
  };
  const page = await browser.newPage({ viewport: { width: 360, height: 740 } });
  page.setDefaultTimeout(60_000);
  const column = (title) => page.locator(`td[data-title="${title}"]`);
  const overflow = () =>
    page.locator(".records").evaluate((box) => box.scrollWidth - box.clientWidth);

  for (const id of [1, 2, 2, 3]) {
    await write(`/v1/channels/room?id=${id}`, { event: "message", data: "Tea" });
  }
  const subscription = await send(operator, "/v1/watch?scope=channel:room%3Fid%3D1");
  assert.equal((await send(backend, "/v1/console/topics?name=room")).status, 403);
  await page.goto(`${server.url}/console/channels`);
  await page.getByLabel("Token").fill(operator);
  await page.keyboard.press("Enter");
  await column("Topic").first().waitFor();
  assert.deepEqual(await column("Topic").allInnerTexts(), ["room?id=1", "room?id=3", "room?id=2"]);
  assert.deepEqual(await column("Subscriptions").allInnerTexts(), ["1", "0", "0"]);
  assert.deepEqual(await column("Events in history").allInnerTexts(), ["1", "1", "2"]);
  assert.equal(await overflow(), 0);
  await subscription.body.cancel();

  const names = ["acme/orders/1", "acme/orders/2", "other/carts/3"];
  for (const name of names) await write(`/v1/events/${name}`, [{ type: "placed", data: 1 }]);
  await page.getByRole("link", { name: "Event log" }).click();
  await column("Aggregate").first().waitFor();
  assert.deepEqual((await column("Aggregate").allInnerTexts()).sort(), names);

  const note = { type: "<b>noted</b>", data: `<i>${"x".repeat(1000)}</i>` };
  await write("/v1/events/acme/orders/2", Array(25).fill(note));
  await column("Type").getByText(note.type).nth(10).waitFor();
  assert.equal(await column("Type").count(), 20);
  assert.match(await column("Data").last().innerText(), /^"<i>x{196}…$/);
  assert.equal(await overflow(), 0);

  await write("/v1/events/acme/orders/2", undefined, "DELETE");
  await column("Type").getByText(note.type).first().waitFor({ state: "detached" });
  await page.getByRole("link", { name: "other/carts/3" }).click();
  await page.getByText("Events, newest first").waitFor();
});
