/** `tidings demo`: its tabs in Chromium, and the database of an earlier release. */

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdir, mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { launch, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { ServerLog } from "./support/server-log.js";
import { freePort, LAUNCHER, noBinary } from "./support/tidings.js";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));
const DATABASE = "tidings-data/.tidings/demo.db";
const run = promisify(execFile);

/** An empty directory, in which one server runs at a time. */
async function createProject(t) {
  const cwd = await mkdtemp(join(tmpdir(), "tidings-demo-"));
  const program = resolve(process.env.TIDINGS_BIN);
  const address = `127.0.0.1:${await freePort()}`;
  const ports = ["--http", address, "--mark", "127.0.0.1:0", "--admin", "127.0.0.1:0"];
  const log = new ServerLog();
  let stop = async () => {};
  t.after(async () => {
    await stop();
    await rm(cwd, { recursive: true, force: true });
    log.check();
  });
  return {
    cwd,
    log,
    url: `http://${address}`,
    stop: () => stop(),
    sql: (...args) => run(program, ["sql", "--database", DATABASE, ...args], { cwd }),
    async start(...command) {
      const [launcher, ...args] = [...LAUNCHER, program, ...command, ...ports];
      const server = spawn(launcher, args, { cwd, stdio: ["ignore", "ignore", "pipe"] });
      const closed = once(server, "close");
      stop = async () => {
        server.kill("SIGKILL");
        await closed;
      };
      log.record(server.stderr);
      const isServing = () =>
        fetch(`http://${address}/v1/queries/tasks`).then(
          (response) => response.ok,
          () => false,
        );
      await until(isServing, "the server reads its database");
    },
  };
}

/** Starts the demo, and opens `path` in a window as narrow as a phone's. */
async function openDemo(t, path) {
  const project = await createProject(t);
  const [browser] = await Promise.all([launch(), project.start("demo")]);
  t.after(() => browser.close());
  const page = await browser.newPage({ viewport: { width: 390, height: 844 } });
  const errors = [];
  page.setDefaultTimeout(60_000);
  page.on("pageerror", (error) => errors.push(error));
  page.on("console", (line) => /Content Security/.test(line.text()) && errors.push(line.text()));
  await page.goto(project.url + path);
  return { project, page, errors };
}

function shows(scope, selector, hasText) {
  return scope.locator(selector, { hasText }).waitFor();
}

test("the demo's two pages are live endpoints, and it says why each refetched", {
  skip,
}, async (t) => {
  const { project, page, errors } = await openDemo(t, "/demo");
  const [ann, bob] = ["ann", "bob"].map((user) => page.frameLocator(`.${user} iframe`));
  const bothShow = (...args) => Promise.all([ann, bob].map((pane) => shows(pane, ...args)));
  const bothAreLive = () => bothShow("html[data-tidings=live]", "My open tasks");

  await bothShow(".mine", /^3$/);
  await bothAreLive();
  await shows(page, ".ann .state", "live");
  await bob.getByLabel("Add a task").fill("<b>Half");
  await ann.getByRole("button", { name: /Write the release notes/ }).click();
  await bothShow("li:first-child .chip", "Bob");
  await shows(ann, ".mine", /^2$/);
  await shows(bob, ".mine", /^4$/);
  await shows(page, "#refetches", /Ann reassigned a task.*from click to update/);
  await shows(page, "#refetches tr", /^Bob’s.*list, mine$/);
  await shows(page, "#code-mine.read", "assignee = ?");
  assert.equal(await bob.getByLabel("Add a task").inputValue(), "<b>Half");

  const command = await page.locator(".command code").first().textContent();
  assert.ok(project.log.text.includes(`  ${project.url}/demo\n`), project.log.text);
  assert.ok(project.log.text.includes(`  ${command}\n`), project.log.text);
  await run("sh", ["-c", command]);
  await bothShow("li:first-child", "Hello from SQL");
  // A write that precedes a page's subscription can be signalled without its columns.
  let edits = 0;
  await until(async () => {
    if (/from outside this page.*tasks\.title/.test(await page.textContent("#refetches")))
      return true;
    await project.sql(`update tasks set title = 'Edit ${++edits}' where id = '1'`);
    await bothShow("li:first-child", `Edit ${edits}`);
    return false;
  }, "the demo names the column");

  await bob.getByLabel("Add a task").press("Enter");
  await bothShow("li:first-child .check", "<b>Half");
  await bothAreLive();
  await ann.getByRole("checkbox", { name: "Export invoices as CSV" }).press("Space");
  await bothShow(".progress", "4 of 10");
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);

  await bothAreLive();
  await project.stop();
  await shows(page, "#outage", "Not live");
  await project.sql("delete from tasks");
  await project.start("demo");
  await bothShow(".progress", "0 of 0");
  await page.locator("#outage").waitFor({ state: "hidden" });

  await page.locator("#frameworks").getByText("Rails").click();
  await shows(page, "#additions pre", 'gem "tidings"');
  for (const guide of await page
    .locator(".guides a")
    .evaluateAll((all) => all.map((a) => a.href))) {
    assert.match(await (await fetch(guide)).text(), /<h1/, guide);
  }
  assert.equal(await page.locator("#sources a").count(), 5);
  await page.getByRole("link", { name: /^Django/ }).click();
  await page.getByRole("link", { name: "check your scripts" }).click();
  await page.locator("#check-your-scripts").waitFor({ state: "attached" });
  await page.goto(`${project.url}/console/pages`);
  await shows(page, "main a", "/demo/tasks/bob");
  assert.deepEqual(errors, []);
});

test("a click or an outside write changes both panes of live queries", { skip }, async (t) => {
  const { project, page, errors } = await openDemo(t, "/demo/queries");
  const [ann, bob] = ["Ann", "Bob"].map((name) => page.getByRole("region", { name }));
  const bothShow = (...args) => Promise.all([ann, bob].map((pane) => shows(pane, ...args)));

  await shows(ann, ".mine", /^3$/);
  await shows(bob, ".mine", /^3$/);
  await ann.getByRole("button", { name: /Write the release notes/ }).click();
  await bothShow("li:first-child .chip", "Bob");
  await shows(ann, ".mine", /^2$/);
  await shows(bob, ".mine", /^4$/);
  await shows(page, "#reads", /Ann gave a task to Bob.*ms from click to update/);
  await shows(page, "#reads tr", /^list\d+ reads?1 row for Ann and Bob/);
  await shows(page, "#code-list.read", "left join people");

  await bob.getByRole("checkbox", { name: "Export invoices as CSV" }).press("Space");
  await bothShow(".progress", "4 of 9");
  await shows(ann, ".mine", /^1$/);
  await shows(page, "#reads", "Bob finished a task");

  const command = await page.locator(".command code").first().textContent();
  await run("sh", ["-c", command]);
  await bothShow("li:first-child", "Hello from SQL");
  await shows(page, "#reads", "A write from outside this page");

  await project.sql("update people set name = '<i>Robert</i>' where id = 'bob'");
  await bothShow("li:first-child .chip", "<i>Robert</i>");
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);

  await project.stop();
  await shows(page, "#outage", "Not live");
  await project.sql("delete from tasks");
  await project.start("demo");
  await bothShow(".progress", "0 of 0");
  await ann.getByLabel("Add a task").fill("Start again");
  await ann.getByRole("button", { name: "Add", exact: true }).click();
  await bothShow("li", "Start againAnn");
  await page.locator("#outage").waitFor({ state: "hidden" });
  assert.deepEqual(errors, []);
});

test("a streamed answer survives a reload, and either device stops it", { skip }, async (t) => {
  const { project, page, errors } = await openDemo(t, "/demo/answer");
  const start = "This is where the team stands today.";
  await project.sql("delete from tasks where id <> '1'; update tasks set title = '<i>Tea</i>'");
  await page.click("#ask");
  await shows(page, "#laptop .answer", "This is");
  await page.reload();
  await shows(page, "#laptop .state", "finished");
  await page.click("#open");
  await shows(page, "#phone .state", "finished");
  const whole = `${start} Ann is working on “<i>Tea</i>”. `;
  assert.deepEqual(await page.locator(".answer").allTextContents(), [whole, whole]);

  // This answer would take several minutes.
  await project.sql(`
    with recursive numbers (n) as (select 2 union all select n + 1 from numbers where n < 50)
    insert into tasks (id, title, rank) select n, '${"a ".repeat(99)}', n from numbers`);
  await page.click("#ask");
  await shows(page, "#laptop .state", "streaming");
  await page.click("#open");
  await shows(page, "#phone .answer", start);
  await page.click("#phone .stop");
  await shows(page, "#laptop .state", "stopped");
  await shows(page, "#phone .state", "stopped");
  const [laptop, phone] = await page.locator(".answer").allTextContents();
  assert.equal(laptop, phone);
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);
  assert.deepEqual(errors, []);
});

test("a webhook delivers each change, and first views need no refetch", { skip }, async (t) => {
  const { project, page, errors } = await openDemo(t, "/demo/answer");
  const deliveries = `${project.url}/v1/watch?scope=channel:deliveries&last=1`;
  await page.evaluate(
    (url) => new Promise((resolve) => new EventSource(url).addEventListener("event", resolve)),
    deliveries,
  );
  await page.getByRole("link", { name: "Webhook", exact: true }).click();
  const ann = page.frameLocator(".ann iframe");
  await shows(page, "#requests li", /snapshot.*Write the release notes/s);
  await shows(ann, "html[data-tidings=live]", "My open tasks");

  await project.sql("update tasks set title = '<i>Tea</i>' where id = '1'");
  await shows(page, "#requests li:first-child", /patch.*"<i>Tea<\/i>".*webhook-id: msg_/s);
  await shows(ann, "li:first-child", "<i>Tea</i>");
  const report = await fetch(`${project.url}/v1/console/route?name=/demo/tasks/ann`);
  const causes = (await report.json()).causes.map(({ cause }) => cause);
  assert.ok(causes.length > 0 && !causes.includes("first-use"), causes.join());

  await ann.getByRole("button", { name: /Tea/ }).click();
  await shows(page, "#requests li:first-child", '"assignee":"Bob"');
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);
  assert.deepEqual(errors, []);
});

test("the demo keeps the rows of an earlier release's database", { skip: noBinary }, async (t) => {
  const project = await createProject(t);
  // Before version 0.3, the demo was the board's schema and settings, served in development mode.
  const schema = await readFile(join(ROOT, "examples/board/schema.sql"), "utf8");
  await mkdir(join(project.cwd, "tidings-data/.tidings"), { recursive: true, mode: 0o700 });
  await project.sql("--create", "--", schema);
  const config = join(ROOT, "examples/board/tidings.toml");
  const flags = ["--config", config, "--data", "tidings-data", "--database", DATABASE];
  await project.start("serve", "--dev", ...flags);
  assert.equal((await fetch(`${project.url}/demo`)).status, 404);
  await project.sql(
    "update tasks set title = 'Mine' where id = '1'; delete from tasks where rank > 2",
  );
  await project.stop();

  await project.start("demo");
  const sql = "select title, name from tasks join people on people.id = assignee order by rank";
  const body = JSON.stringify({ sql, public: true });
  const response = await fetch(`${project.url}/v1/live`, { method: "POST", body });
  const { rows } = await response.json();
  assert.deepEqual(
    rows.map(({ row }) => row),
    [
      { title: "Mine", name: "Ann" },
      { title: "Add keyboard shortcuts to search", name: "Bob" },
    ],
  );
});

test("a visitor of the demo causes a conflict, and resolves it", { skip }, async (t) => {
  const { page, errors } = await openDemo(t, "/demo");
  const [ann, bob] = ["ann", "bob"].map((user) => page.frameLocator(`.${user} iframe`));
  await ann.getByRole("link", { name: /Write the release notes/ }).click();
  await shows(ann, "html[data-tidings=live] #edit", "Save");
  await ann.getByLabel("Title").fill("Write less");
  await bob.getByRole("button", { name: /Write the release notes/ }).click();
  await shows(ann, "[role=alert] dl", "AssigneeBob");
  await ann.getByRole("button", { name: "Update, and keep my edits" }).click();
  await ann.getByLabel("Title").press("Enter");
  await shows(bob, "li:first-child", /Write less\s+Bob/);
  assert.deepEqual(errors, []);
});
