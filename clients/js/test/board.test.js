/** The task board, started by its own command, in two Chromium tabs. */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";

import { launch, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { startExample } from "./support/example.js";

async function startBoard(t) {
  const database = process.env.BOARD_TEST_DATABASE;
  const settings = database ? { TIDINGS_DATABASE_URL: database } : {};
  const { url, env, cwd } = await startExample(t, "board", settings);
  return { url, sql: (text) => execFileSync(env.TIDINGS_BIN, ["sql", text], { env, cwd }) };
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
