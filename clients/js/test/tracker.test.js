/** The issue tracker, started by its own command, with two users in Chromium. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { build } from "../../../examples/tracker/build.mjs";
import { launch, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { startExample } from "./support/example.js";
import { expect } from "./support/offline.js";

/** Runs in the page. */
function listedIds() {
  return [...document.querySelectorAll(".issues li")].map((row) => Number(row.dataset.id));
}

const newestIds = (count, newest = 144) => Array.from({ length: count }, (_, i) => newest - i);
const row = (tab, id) => tab.locator(`[data-id="${id}"]`);

/** Holds back the tab's writes. Returns a function that calls `settle` on each of them. */
async function holdWrites(tab) {
  const held = [];
  await tab.route("**/sync/mutations/*", (route) => held.push(route));
  return async (settle) => {
    await until(() => held.length > 0);
    await Promise.all(held.map(settle));
    await tab.unrouteAll();
  };
}

test("two users see each other's edits until one signs out", { skip }, async (t) => {
  // Apart from the start, because a first build can outlast its deadline. It also runs tsc.
  build();
  const browser = await launch();
  t.after(() => browser.close());
  const { url } = await startExample(t, "examples/tracker");
  const errors = [];
  const open = async (context) => {
    const tab = await context.newPage();
    tab.on("pageerror", (error) => errors.push(error));
    await tab.goto(url);
    return tab;
  };
  const signIn = async (name) => {
    const tab = await open(await browser.newContext());
    await tab.getByRole("button", { name }).click();
    await expect(tab, listedIds, newestIds(40));
    return tab;
  };
  const one = await signIn("Demo 1");
  const two = await signIn("Demo 2");
  for (const tab of [one, two]) await tab.getByText("2 online").waitFor();

  const html = await (await one.request.get(url)).text();
  const rendered = [...html.matchAll(/<li data-id="(\d+)"/g)].map((match) => Number(match[1]));
  assert.deepEqual(rendered, newestIds(40));
  assert.doesNotMatch(await (await fetch(url)).text(), /data-id|keyboard shortcuts/);

  // An edit shows before it is sent, and is rolled back if it is refused.
  const isDone = (tab, id) => row(tab, id).locator(".status.done");
  let release = await holdWrites(one);
  await row(one, 144).getByLabel("Status").selectOption("done");
  await isDone(one, 144).waitFor();
  await release((route) =>
    route.fulfill({ status: 422, json: { error: { code: "mutation-rejected" } } }),
  );
  await one.getByText("could not be saved").waitFor();
  await isDone(one, 144).waitFor({ state: "detached" });
  release = await holdWrites(one);
  await row(one, 144).getByLabel("Assignee").selectOption("Demo 4");
  await row(one, 144).getByTitle("Demo 4").waitFor();
  await release((route) => route.continue());
  await row(two, 144).getByTitle("Demo 4").waitFor();

  // Issue 70 is on the second page.
  await one.locator(".more").scrollIntoViewIfNeeded();
  await expect(one, listedIds, newestIds(80));
  await two.goto(`${url}issues/70`);
  await row(one, 70).getByText("Demo 2 is viewing").waitFor();
  await two.getByLabel("Title").fill("Renamed by Demo 2");
  await two.keyboard.press("Enter");
  await two.getByRole("button", { name: "Docs" }).click();
  await two.getByLabel("Comment").fill("A first comment");
  await two.getByRole("button", { name: "Comment" }).click();
  for (const text of ["Renamed by Demo 2", "Docs"]) await row(one, 70).getByText(text).waitFor();
  await row(one, 70).getByTitle("Comments").getByText("1").waitFor();
  await one.getByLabel("Search issues").pressSequentially("renamed");
  await expect(one, listedIds, [70]);

  // The tab that does not sign out learns of it only from Tidings.
  const other = await open(two.context());
  await other.getByText("2 online").waitFor();
  await two.getByRole("button", { name: "Sign out" }).click();
  await two.getByRole("heading", { name: "Choose a demo account" }).waitFor();
  await one.getByText("1 online").waitFor();
  await expect(other, listedIds, []);

  // The same page then serves another user, without a reload.
  await two.getByRole("button", { name: "Demo 3" }).click();
  await one.locator(".online").getByTitle("Demo 3").waitFor();
  assert.deepEqual(errors, []);
});
