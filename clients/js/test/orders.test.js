/** The orders example, started by its own command. */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { connectEventLog } from "@tidings/client/events";
import { build } from "esbuild";

import { launch, skip as noBrowser } from "./support/browser.js";
import { until } from "./support/clock.js";
import { startExample } from "./support/example.js";
import { freePort, LAUNCHER, noBinary } from "./support/tidings.js";

const KILLS = 8;

/** Makes many kills land between a step's checkpoint and its rows, which must commit together. */
const SLOW_CHECKPOINT = `
  create trigger slow_checkpoint after update on checkpoint begin
    select count(*) from (
      with recursive n(i) as (select 1 union all select i + 1 from n limit 50000) select i from n
    );
  end`;

async function startOrders(t, shards, workers = 1) {
  const settings = { TIDINGS_EVENTS_SHARDS: shards, PROJECTORS: workers };
  const example = await startExample(t, "examples/orders", settings);
  const log = connectEventLog({ url: `http://${example.env.TIDINGS_SERVE_HTTP}` });
  const projectors = () =>
    [...example.output().matchAll(/process ID (\d+)\./g)].map(([, id]) => Number(id));
  return { ...example, log, projectors };
}

/** Returns a generator of integers below its argument. */
function seeded(seed) {
  let state = seed;
  return (bound) => {
    state = (state * 48_271) % 2_147_483_647;
    return state % bound;
  };
}

test("two projectors that are killed at random points end equal to the log", {
  skip: noBinary,
}, async (t) => {
  const { log, database, projectors } = await startOrders(t, 4, 2);
  const db = new DatabaseSync(database, { timeout: 60_000 });
  db.exec(SLOW_CHECKPOINT);
  const checkpoint = () => db.prepare("select position from checkpoint").get()?.position;

  let [appends, isWriting] = [0, true];
  async function write(writer) {
    const random = seeded(writer + 1);
    for (let order = writer; isWriting; order += 3) {
      const data = {
        customer: `O'Neil ${order}`,
        item: "'); drop table orders; --",
        cents: random(10_000),
      };
      const later = [[], ["paid"], ["paid", "shipped"], ["paid", "cancelled"]][random(4)];
      for (const [expect, event] of [
        { type: "placed", data },
        ...later.map((type) => ({ type })),
      ].entries()) {
        await log.append(`shop/orders/${order}`, [event], { expect });
        appends++;
      }
    }
  }
  const writers = Promise.all([0, 1, 2].map(write));
  const random = seeded(2026);
  try {
    for (let kill = 0; kill < KILLS; kill++) {
      await until(() => projectors().length > kill + 1);
      // A step commits between two kills, so they hit projectors that catch up or follow.
      const before = checkpoint();
      await until(() => checkpoint() !== before);
      const due = appends + random(30);
      await until(() => appends >= due);
      process.kill(projectors()[kill], "SIGKILL");
    }
  } finally {
    isWriting = false;
    await writers;
  }

  const expected = [];
  for await (const { name, version } of log.listAll("shop/orders")) {
    const { batches } = await log.read(name);
    const events = batches.flatMap((batch) => batch.events);
    expected.push({
      id: name.split("/")[2],
      ...events[0].data,
      placed_at: batches[0].at,
      status: events.at(-1).type,
      history: events.map(({ type }) => type).join(" "),
      version,
    });
  }
  const { position } = await log.list("shop/orders");
  await until(() => checkpoint() === position);
  const rows = db.prepare("select * from orders order by id").all();
  db.close();
  assert.deepEqual(
    rows.map((row) => ({ ...row })),
    expected,
  );
  t.diagnostic(`${appends} appends`);
});

test("a projector that starts during an outage keeps trying", { skip: noBinary }, async (t) => {
  const folder = await mkdtemp(join(tmpdir(), "tidings-orders-"));
  t.after(() => rm(folder, { recursive: true }));
  const example = fileURLToPath(new URL("../../../examples/orders", import.meta.url));
  const database = join(folder, "orders.db");
  const db = new DatabaseSync(database);
  db.exec(await readFile(join(example, "schema.sql"), "utf8"));
  db.close();
  const { outputFiles } = await build({
    entryPoints: [join(example, "src/projector.ts")],
    bundle: true,
    write: false,
    format: "esm",
    external: ["node:sqlite", "@tidings/client"],
    define: {
      DATABASE_PATH: JSON.stringify(database),
      TIDINGS_URL: JSON.stringify(`http://127.0.0.1:${await freePort()}`),
    },
  });
  const [program, ...args] = [...LAUNCHER, process.execPath, "--input-type=module"];
  const projector = spawn(program, args, { cwd: new URL("..", import.meta.url) });
  t.after(() => projector.kill("SIGKILL"));
  projector.stdin.end(outputFiles[0].text);
  let output = "";
  projector.stderr.on("data", (chunk) => (output += chunk));
  await until(() => projector.exitCode !== null || output.split("is waiting").length > 2);
  assert.equal(projector.exitCode, null, output);
});

test("the page places, pays, ships and cancels orders", { skip: noBrowser }, async (t) => {
  const browser = await launch();
  t.after(() => browser.close());
  const { url, log, projectors } = await startOrders(t, 1);
  const page = await browser.newPage();
  const errors = [];
  page.on("pageerror", (error) => errors.push(error));
  await page.goto(url);
  // The projector must skip this, and continue.
  await log.append("shop/orders/invalid", [{ type: "placed", data: { cents: "many" } }]);

  async function place(item) {
    await page.getByLabel("Customer").fill("O'Neil");
    await page.getByLabel("Item").fill(item);
    await page.getByLabel("Price").fill("19.99");
    await page.getByRole("button", { name: "Place order" }).click();
    const row = page.getByRole("listitem").filter({ hasText: item });
    await row.getByText("€19.99").waitFor();
    await until(async () => (await page.getByLabel("Item").inputValue()) === "");
    return { row, click: (name) => row.getByRole("button", { name }).click() };
  }
  const tea = await place("<b>Tea</b>");
  await tea.click("Pay");
  await tea.click("Ship");
  await tea.row.getByText("v3: placed → paid → shipped").waitFor();

  // With the projector paused, the page keeps showing version 1.
  const cups = await place("Cups");
  process.kill(projectors()[0], "SIGSTOP");
  try {
    const paid = page.waitForResponse((it) => it.request().method() === "POST");
    await cups.click("Pay");
    await paid;
    await cups.click("Cancel");
    await page.getByRole("alert").getByText("it is at version 2, not 1").waitFor();
  } finally {
    process.kill(projectors()[0], "SIGCONT");
  }
  await cups.row.getByText("v2").waitFor();
  await cups.click("Cancel");
  await cups.row.getByText("v3: placed → paid → cancelled").waitFor();
  assert.equal(await page.getByRole("listitem").count(), 2);
  assert.deepEqual(errors, []);
});
