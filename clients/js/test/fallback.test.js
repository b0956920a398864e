/** When a page counts as showing an old response. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { hasLastingChange } from "../dist/pages/texts/members.js";
import { shownReads } from "../dist/pages/texts/shown-reads.js";
import { allOf, normalize, showsOlder, textsOf } from "../dist/pages/texts/texts.js";

const tasks = (...titles) => ({ tasks: titles.map((title) => ({ title, id: "a9f3" })) });

/** Before, after, the page's text, and whether that is out of date. */
const PAGES = {
  "a renamed row": [tasks("Milk"), tasks("Tea"), "MILK", true],
  "a renamed row that is shown": [tasks("Milk"), tasks("Tea"), "Tea", false],
  "a name that has grown": [tasks("Milk"), tasks("Milk tea"), "Milk tea", false],
  "a name that has grown unseen": [tasks("Milk"), tasks("Milk tea"), "Milk", true],
  "a deleted row": [tasks("Milk", "Tea"), tasks("Tea"), "Milk Tea", true],
  "a deleted row that is gone": [tasks("Milk", "Tea"), tasks("Tea"), "Tea", false],
  "a new row": [tasks("Milk"), tasks("Milk", "Tea"), "Milk", true],
  "a new row beyond the page": [tasks("Milk", "Jam"), tasks("Milk", "Jam", "Tea"), "Milk", false],
  "a state that is also a tab": [{ state: "open" }, { state: "done" }, "Open Done", false],
  "a member that is not shown": [{ token: "abc" }, { token: "xyz" }, "Milk", false],
  "text in markup": [{ html: "<b>Milk</b>" }, { html: "<b>Tea</b>" }, "Milk", true],
};

for (const [name, [before, after, text, expected]] of Object.entries(PAGES)) {
  test(`${name} is ${expected ? "" : "not "}out of date`, () => {
    const old = textsOf(JSON.stringify(before));
    const now = textsOf(JSON.stringify(after));
    const shown = normalize(text);
    assert.equal(showsOlder(shown, old, now, allOf(now)), expected);
  });
}

test("a text that another response explains is not out of date", () => {
  const shown = "signed in as ann";
  assert.equal(showsOlder(shown, textsOf('["Ann"]'), textsOf("[]"), ["ann"]), false);
  assert.equal(showsOlder(shown, textsOf('["Ann"]'), textsOf("[]"), []), true);
});

test("the lines of a router's stream are read", () => {
  assert.deepEqual(allOf(textsOf('["Milk"]\nP5:["Tea"]\n')), ["milk", "tea"]);
});

test("a member that differs in every response is no change", () => {
  const response = (at, isDone) => JSON.stringify({ at, rows: [{ isDone }] });
  assert.equal(hasLastingChange(response(1, false), response(2, false), response(3, false)), false);
  assert.equal(hasLastingChange(response(1, false), response(2, true), response(3, true)), true);
  assert.equal(hasLastingChange('{"rows": [1]}', '{"rows":[]}'), true);
  assert.equal(hasLastingChange('{"rows": [1]}', '{"rows":[1]}'), false);
});

test("an earlier page of a list is not shown just because a later text contains its text", () => {
  const request = { url: "http://app.test/tasks", body: "" };
  const reads = new Set(
    ["Task 1", "Task 19"].map((title, batch) => ({ request, batch, shownBody: `["${title}"]` })),
  );
  assert.equal(shownReads(reads, "/", "task 19").length, 1);
  assert.equal(shownReads(reads, "/", "task 1 task 19").length, 2);
});

test("an earlier read is not shown because of its search term, or a name from newer parts", () => {
  const read = (route, query, texts, batch) => {
    const request = { url: `http://app.test${route}${query}`, body: "" };
    return { request, route, batch, shownBody: JSON.stringify(texts) };
  };
  const list = read("/people", "?q=Create", ["Create", "Cy Young"], 0);
  const reads = new Set([list, read("/people/1", "", ["Cy", "Young"], 1)]);
  assert.equal(shownReads(reads, "/people/1", "create cy young").length, 1);
  list.shownBody = '["Ann Young"]';
  assert.equal(shownReads(reads, "/people/1", "ann young").length, 2);
});
