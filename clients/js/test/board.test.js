/** The task board, started by its own command, in two Chromium tabs. */

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { launch, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { freePort } from "./support/tidings.js";

const BOARD = fileURLToPath(new URL("../../../examples/board", import.meta.url));

/** Makes the kernel stop the board if the test process is killed at its deadline. */
const LAUNCHER = process.platform === "linux" ? ["setpriv", "--pdeathsig", "TERM"] : [];

async function startBoard(t) {
  const folder = await mkdtemp(join(tmpdir(), "tidings-board-"));
  const env = {
    ...process.env,
    PORT: await freePort(),
    TIDINGS_BIN: resolve(process.env.TIDINGS_BIN),
    TIDINGS_DATABASE_URL: process.env.BOARD_TEST_DATABASE ?? `sqlite:${join(folder, "board.db")}`,
    TIDINGS_SERVE_DATA: join(folder, "data"),
    TIDINGS_SERVE_HTTP: `127.0.0.1:${await freePort()}`,
    TIDINGS_SERVE_MARK: "127.0.0.1:0",
    TIDINGS_SERVE_ADMIN: "127.0.0.1:0",
  };
  const [program, ...args] = [...LAUNCHER, join(BOARD, "run")];
  const run = spawn(program, args, { env, stdio: ["ignore", "pipe", "inherit"] });
  const exited = once(run, "exit");
  t.after(async () => {
    run.kill();
    await exited;
    await rm(folder, { recursive: true });
  });
  const url = `http://127.0.0.1:${env.PORT}/`;
  let output = "";
  run.stdout.on("data", (chunk) => {
    output += chunk;
  });
  await until(() => output.includes(url) || run.exitCode !== null);
  assert.equal(run.exitCode, null, output);
  return { url, sql: (text) => execFileSync(env.TIDINGS_BIN, ["sql", text], { env, cwd: BOARD }) };
}

/** Runs in the page. Each column is its count and its cards' IDs, with `*` for a generated one. */
function layout() {
  const columns = [...document.querySelectorAll("section")].map((section) => {
    const ids = [...section.querySelectorAll("li")].map((card) =>
      card.dataset.id.replace(/..+/, "*"),
    );
    return `${section.querySelector(".count").textContent}:${ids.join("")}`;
  });
  return columns.join(" ");
}

test("two tabs show each other's edits and an outside UPDATE", { skip }, async (t) => {
  const browser = await launch();
  t.after(() => browser.close());
  const { url, sql } = await startBoard(t);
  const [one, two] = [await browser.newPage(), await browser.newPage()];
  const errors = [];
  for (const tab of [one, two]) {
    tab.on("pageerror", (error) => errors.push(error));
    tab.on("console", (message) => message.type() === "error" && errors.push(message.text()));
    await tab.goto(url);
  }
  const expect = async (wanted) => {
    for (const tab of [one, two])
      await until(async () => (await tab.evaluate(layout)) === wanted, wanted);
  };
  const card = (tab, id) => tab.locator(`[data-id="${id}"]`);
  await expect("4:1234 2:56 3:789");
  await one.getByText("2 online").waitFor();

  await card(one, 2).dragTo(card(one, 6), { targetPosition: { x: 50, y: 5 } });
  await expect("3:134 3:526 3:789");
  await card(two, 5).getByLabel("Move").focus();
  for (const key of ["ArrowRight", "ArrowDown", "ArrowDown"]) await two.keyboard.press(key);
  await expect("3:134 2:26 4:7859");
  await one.getByLabel("Add a task to To do").fill("<b>Plain text</b>");
  await one.keyboard.press("Enter");
  await two.getByText("<b>Plain text</b>").click();
  await two.keyboard.type("Renamed\n");
  await one.getByText("Renamed").waitFor();
  for (const tab of [one, two]) await card(tab, 4).getByLabel("Vote").click();
  for (const tab of [one, two]) await card(tab, 4).getByLabel("(2)").waitFor();
  await card(one, 3).getByLabel("Delete").click();
  await expect("3:14* 2:26 4:7859");
  sql("update tasks set status = 'done' where id = '1'");
  await expect("2:4* 2:26 5:17859");

  await two.close();
  await one.getByText("1 online").waitFor();
  assert.deepEqual(errors, []);
});
