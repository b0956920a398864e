/**
 * A seeded reader aims at a row while the list changes. `TIDINGS_ACTIONS` sets the number of actions
 * for each kind of list. `scenarios/table.js` checks that every front end uses this guard.
 */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { BROWSER, launch, skip } from "./support/browser.js";
import { bundlePage } from "./support/page-site.js";

const ACTIONS = Number(process.env.TIDINGS_ACTIONS ?? 25);
const GUARD = await bundlePage("../refetch/pointer/guard.js", "morph/index.js");
const ROWS = {
  links: "<li>Item ID <a class=act href=/delete/ID>Delete</a></li>",
  forms:
    "<li><form><input type=hidden name=id value=ID><button class=act>Delete</button></form> ID</li>",
  "bare checkboxes": "<li><input class=act type=checkbox> Item ID</li>",
  "icons in cards":
    "<div><b>Item ID</b><span><button></button><button class=act></button></span></div>",
};

/** Runs in the page. */
function start(row) {
  const list = document.querySelector("main");
  const reuse = (node, next) => {
    node.nodeValue = next.nodeValue;
    for (const { name, value } of next.attributes ?? []) node.setAttribute(name, value);
    for (const [index, child] of node.childNodes.entries()) reuse(child, next.childNodes[index]);
  };
  const renderers = [(node, next) => node.replaceChildren(...next.children), script.morph, reuse];
  globalThis.show = (ids, renderer) => {
    const next = document.createElement("main");
    next.innerHTML = ids.map((id) => row.replaceAll("ID", id)).join("");
    const end = script.guardUpdate();
    renderers[renderer](list, next);
    end();
  };
  globalThis.outcomes = [];
  script.watchPointer(() => outcomes.push("ignored"));
  list.onclick = ({ target }) => {
    if (target.matches(".act")) outcomes.push(+target.closest("main > *").textContent.match(/\d+/));
    return false;
  };
}

describe("the pointer guard", {
  skip: skip || (BROWSER === "webkit" && "its driver cannot hold a key"),
  concurrency: 2,
}, () => {
  let browser;
  before(async () => {
    browser = await launch();
  });
  after(() => browser.close());

  async function open(t, row) {
    const page = await browser.newPage({ hasTouch: BROWSER === "chromium" });
    t.after(() => page.close());
    await page.clock.install({ time: 0 });
    await page.goto(`data:text/html,<!doctype html><style>main > * { height: 60px; font: 1em monospace }
      .act { min-width: 30px; min-height: 30px }</style><main></main>`);
    await page.clock.pauseAt(3_600_000);
    await page.addScriptTag({ content: GUARD });
    await page.evaluate(start, row);
    const show = (ids, renderer = 0) => page.evaluate((args) => show(...args), [ids, renderer]);
    const centreOf = (index) =>
      page.evaluate((own) => {
        const box = document.querySelectorAll(".act")[own].getBoundingClientRect();
        return [box.x + box.width / 2, box.y + box.height / 2];
      }, index);
    const takeOutcomes = () => page.evaluate(() => [...new Set(outcomes.splice(0))]);
    return { page, show, centreOf, takeOutcomes };
  }

  for (const [name, row] of Object.entries(ROWS)) {
    test(`${name}: an action reaches the record that was aimed at, or none`, async (t) => {
      const { page, show, centreOf, takeOutcomes } = await open(t, row);
      const { mouse, keyboard, clock } = page;
      let seed = name.length;
      const random = (limit) => {
        seed = (seed * 48_271) % 0x7fffffff;
        return seed % limit;
      };
      const ids = [1000, 1001, 1002, 1003, 1004];
      const counts = { acted: 0, ignored: 0 };
      await show(ids);
      for (let action = 0; action < ACTIONS; action++) {
        await clock.fastForward(1000);
        await mouse.click(600, 600);
        const index = random(ids.length);
        const aimed = ids[index];
        const point = await centreOf(index);
        const renderer = random(3);
        const update = async (pauseMs = [10, 400, 20_000][random(3)]) => {
          const [removed] = ids.splice(random(ids.length), 1);
          ids.splice(random(ids.length + 1), 0, random(2) ? removed : 1005 + action);
          await show(ids, renderer);
          await clock.fastForward(pauseMs);
        };
        const move = () => mouse.move(...point);
        const focus = () => page.locator(".act").nth(index).focus();
        const key = name === "links" ? "Enter" : "Space";
        const gestures = {
          rest: [move, update, () => mouse.down(), () => mouse.up()],
          hold: [move, () => mouse.down(), update, () => mouse.up()],
          double: [move, update, () => mouse.dblclick(...point)],
          key: [focus, update, () => keyboard.press(key)],
          heldKey: [focus, () => keyboard.down(key), update, () => keyboard.up(key)],
          tap: [() => update(400), () => page.touchscreen.tap(...point)],
        };
        const [gesture, steps] = Object.entries(gestures)[random(BROWSER === "chromium" ? 6 : 5)];
        // The reader can aim at once after an earlier click.
        await clock.fastForward(gesture === "tap" || action % 2 ? 5000 : 100);
        for (const step of steps) await step();
        const outcomes = await takeOutcomes();
        const what = `action ${action}: ${gesture} on ${aimed} with renderer ${renderer}`;
        const wrong = outcomes.filter((outcome) => outcome !== aimed && outcome !== "ignored");
        assert.deepEqual(wrong, [], what);
        if (ids[index] === aimed) assert.ok(!outcomes.includes("ignored"), `${what} was ignored`);
        if (outcomes.includes(aimed)) counts.acted++;
        if (outcomes.includes("ignored")) counts.ignored++;
      }
      t.diagnostic(JSON.stringify(counts));
      assert.ok(counts.acted > 0 && counts.ignored > 0, JSON.stringify(counts));
    });
  }

  test("a second click acts, as does one after the pointer has left", async (t) => {
    const { page, show, centreOf, takeOutcomes } = await open(t, ROWS.links);
    await show([1, 2]);
    const point = await centreOf(0);
    await page.mouse.move(...point);
    await show([2, 1]);
    await page.mouse.click(...point);
    await page.clock.fastForward(600);
    await page.mouse.click(...point);
    assert.deepEqual(await takeOutcomes(), ["ignored", 2]);

    await page.clock.fastForward(5000);
    await show([1, 2]);
    await page.clock.fastForward(1000);
    await page.mouse.move(600, 600);
    await page.mouse.click(...point);
    assert.deepEqual(await takeOutcomes(), [1]);
  });

  test("a drawn checkbox is guarded, but not for a new age in its row", async (t) => {
    const { page, show, centreOf, takeOutcomes } = await open(
      t,
      "<li><input type=checkbox hidden><div class=act></div>ID <time datetime=2020>now</time>",
    );
    await show([1, 2]);
    const point = await centreOf(0);
    await page.mouse.move(...point);
    await page.evaluate(() => document.querySelector("time").append(" or earlier"));
    for (const ids of [
      [1, 2],
      [2, 1],
    ]) {
      await show(ids);
      await page.mouse.click(...point);
      await page.clock.fastForward(5000);
    }
    assert.deepEqual(await takeOutcomes(), [1, "ignored"]);
  });

  test("a click acts in a dialog that has opened over the updated rows", async (t) => {
    const { page, show, takeOutcomes } = await open(t, ROWS.links);
    await show([1, 2]);
    await page.mouse.move(400, 90);
    await show([1, 2], 2);
    await page.evaluate(() => {
      const dialog = `<dialog open style="top: 0"><button onclick="outcomes.push('yes')">Yes`;
      document.body.insertAdjacentHTML("beforeend", dialog);
    });
    await page.getByText("Yes").click();
    assert.deepEqual(await takeOutcomes(), ["yes"]);
  });

  test("Back ends the guard", async (t) => {
    const { page, show, centreOf, takeOutcomes } = await open(t, ROWS.links);
    await show([1, 2]);
    const point = await centreOf(0);
    await page.mouse.move(...point);
    await show([2, 1]);
    await page.evaluate(() => dispatchEvent(new PopStateEvent("popstate")));
    await page.mouse.click(...point);
    assert.deepEqual(await takeOutcomes(), [2]);
  });

  test("an ignored click does not swallow a later arrow key", async (t) => {
    const { page, show, centreOf, takeOutcomes } = await open(
      t,
      "<li><input class=act type=radio name=one>ID",
    );
    await show([1, 2]);
    const point = await centreOf(0);
    await page.mouse.move(...point);
    await show([3, 4]);
    await page.mouse.click(...point);
    await page.locator(".act").first().focus();
    await page.keyboard.press("ArrowDown");
    assert.deepEqual(await takeOutcomes(), ["ignored", 4]);
  });

  test("the reader can go on clicking a counter, unless its row has moved", async (t) => {
    const { page, show, centreOf, takeOutcomes } = await open(t, ROWS["icons in cards"]);
    await show([1, 8]);
    const point = await centreOf(0);
    for (const ids of [
      [2, 8],
      [3, 8],
      [8, 3],
      [8, 3],
    ]) {
      await page.mouse.click(...point);
      await show(ids, 2);
    }
    assert.deepEqual(await takeOutcomes(), [1, 2, 3, "ignored"]);
  });
});
