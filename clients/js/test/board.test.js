/** The task board, started by its own command, in two Chromium tabs. */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";

import { launch, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { startExample } from "./support/example.js";
import { expect as expectIn } from "./support/offline.js";

async function startBoard(t) {
  const database = process.env.BOARD_TEST_DATABASE;
  const settings = database ? { TIDINGS_DATABASE_URL: database } : {};
  const { url, env, cwd } = await startExample(t, "examples/board", settings);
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

/** Runs in the page. Counts the stored rows and writes. */
async function storedCounts() {
  const result = (request) =>
    new Promise((resolve) => request.addEventListener("success", () => resolve(request.result)));
  const [{ name }] = await indexedDB.databases();
  const tx = (await result(indexedDB.open(name))).transaction(["rows", "writes"]);
  const read = (store) => result(tx.objectStore(store).getAll());
  return (await Promise.all(["rows", "writes"].map(read))).map((values) => values.flat().length);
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

test("offline edits survive a reload, and converge with another user's", { skip }, async (t) => {
  const browser = await launch();
  t.after(() => browser.close());
  const { url } = await startBoard(t);
  const [away, other] = [await browser.newPage(), await browser.newPage()];
  const errors = [];
  for (const tab of [away, other]) {
    tab.on("pageerror", (error) => errors.push(error));
    await tab.goto(url);
    await expectIn(tab, layout, "4:1234 2:56 3:789");
  }
  const card = (tab, id) => tab.locator(`[data-id="${id}"]`);
  const rename = async (tab, id, title) => {
    await card(tab, id).locator(".title").click();
    await tab.keyboard.type(`${title}\n`);
  };
  const moveRight = (tab, id) => card(tab, id).getByLabel("Move").press("ArrowRight");
  await away.evaluate(() => navigator.serviceWorker.ready.then(() => {}));

  await away.context().setOffline(true);
  await moveRight(away, 1);
  await rename(away, 2, "Mine");
  await rename(away, 3, "Too late");
  for (const votes of [0, 1]) await card(away, 4).getByLabel(`(${votes})`).click();
  await away.getByLabel("Add a task to Done").fill("Made offline");
  await away.keyboard.press("Enter");
  await away.getByText("Offline, 6 unsaved").waitFor();
  await rename(other, 2, "Theirs");
  await card(other, 3).getByLabel("Delete").click();
  await card(other, 4).getByLabel("Vote").click();
  await moveRight(other, 5);
  await expectIn(other, layout, "3:124 1:6 4:5789");
  await other.getByText("Live").waitFor();

  await expectIn(away, storedCounts, [9 + 3, 6]);
  await away.reload();
  await away.getByText("Offline, 6 unsaved").waitFor();
  await expectIn(away, layout, "3:234 3:156 4:789*");
  for (const text of ["Mine", "Too late", "Made offline"]) await away.getByText(text).waitFor();
  await card(away, 4).getByLabel("(2)").waitFor();

  await away.context().setOffline(false);
  for (const tab of [away, other]) {
    await tab.getByText("Live").waitFor();
    await expectIn(tab, layout, "2:24 2:16 5:5789*");
    await card(tab, 4).getByLabel("(3)").waitFor();
    await card(tab, 2).getByText("Mine").waitFor();
  }
  // The other user has deleted the task that was renamed to "Too late".
  await away.getByRole("alert").getByText("changed no row").waitFor();
  await away.getByRole("button", { name: "Discard" }).click();
  await away.getByRole("alert").waitFor({ state: "detached" });
  assert.equal(await away.locator("main").innerText(), await other.locator("main").innerText());
  assert.deepEqual(errors, []);
});
