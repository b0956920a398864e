/** A page that changes often: what stays in place, and what is neither reloaded nor announced. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { launch, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { openPage } from "./support/page-site.js";

const NOTICE = "[data-tidings-notice]";
const rows = (count) =>
  Array.from({ length: count }, (_, id) => `<li id=row${id}>${id} <i class=copy></i></li>`).join(
    "",
  );
const SETUP = "document.querySelectorAll('.copy').forEach((icon) => (icon.onclick = () => {}))";

describe("a busy page", { skip, concurrency: 3 }, () => {
  let browser;
  before(async () => {
    browser = await launch();
  });
  after(() => browser.close());

  /** `render` takes a version, which starts at 1, and the request. */
  async function open(t, render, options) {
    let version = 1;
    const settings = { hasLoader: true, scripts: { "/app.js": SETUP }, ...options };
    const tab = await openPage(browser, t, (request) => render(version, request), settings);
    const { page, site, tidings } = tab;
    const followed = () => [...tidings.subscribed].at(-1);
    const signal = () => {
      version++;
      return tidings.signal(followed());
    };
    const update = async () => {
      await signal();
      await until(followed);
    };
    const reaches = (state) => page.waitForSelector(`html[data-tidings=${state}]`);
    const loads = () => site.requests.length - site.refetches.length;
    return { ...tab, signal, update, reaches, loads };
  }

  test("the event and the mark name what is new or different", async (t) => {
    const { page, update, reaches } = await open(
      t,
      (version) => `<h1 id=count>${version}</h1><ul id=list>${rows(version)}</ul>`,
    );
    await page.evaluate(() =>
      document.addEventListener("tidings:updated", ({ detail: { added, changed } }) => {
        const lists = [added, changed, document.querySelectorAll("[data-tidings-changed]")];
        globalThis.seen = lists.map((list) => Array.from(list, ({ id }) => id).join());
      }),
    );
    await update();
    assert.deepEqual(await page.evaluate(() => seen), ["row1", "count,list", "count,row1"]);
    await page.waitForSelector("body:not(:has([data-tidings-changed]))");
    await reaches("live");
  });

  test("the console prints a listener, with which the list is updated in place", async (t) => {
    let listener = "";
    const render = (version) =>
      `<ul>${rows(version)}</ul><script src=/app.js></script><script>${listener}</script>`;
    const { page, signal, update, loads, settled, reaches } = await open(t, render);
    let printed = "";
    page.on("console", (message) => {
      if (message.text().includes("reloaded the page")) printed = message.text();
    });
    await signal();
    await until(() => printed);
    assert.match(printed, /querySelectorAll\("\.copy"\).*as in app\.js:1/);
    assert.doesNotMatch(printed, /your scripts/);

    listener = printed
      .slice(printed.indexOf("document.add"))
      .replace(/\/\*.*\*\//, "element.id = 'new'");
    await page.reload();
    await settled();
    await update();
    await page.waitForSelector("#row2 #new", { state: "attached" });
    await reaches("live");
    assert.equal(loads(), 3);
  });

  test("that listener also sets up a new element that has the selector itself", async (t) => {
    const render = (version) =>
      `<ul>${rows(version).replaceAll("<li", "<li class=copy")}</ul><script src=/app.js></script>`;
    const { page, signal } = await open(t, render);
    const printed = page.waitForEvent("console", (message) => /reloaded the/.test(message.text()));
    await signal();
    const text = (await printed).text();
    const listener = text.slice(text.indexOf("document.add"));
    await page.evaluate(listener.replace(/\/\*.*\*\//, "setUp.push(element.localName)"));
    const setUp = await page.evaluate(() => {
      globalThis.setUp = [];
      const detail = { added: [document.querySelector("li")], changed: [] };
      document.dispatchEvent(new CustomEvent("tidings:updated", { detail }));
      return globalThis.setUp;
    });
    assert.deepEqual(setUp, ["li", "i"]);
  });

  test("that listener names the file of a library that only uses native queries", async (t) => {
    // jQuery before 3.7 makes this test, and otherwise walks through all elements.
    const setup = `const isNative = /native code/.test(document.querySelectorAll);
      const icons = isNative ? document.querySelectorAll("i.copy") : document.all;
      for (const icon of icons) if (icon.matches("i.copy")) icon.onclick = () => {};`;
    const render = (version) => `<ul>${rows(version)}</ul><script src=/app.js></script>`;
    const { page, signal } = await open(t, render, { scripts: { "/app.js": setup } });
    let printed = "";
    page.on("console", (message) => {
      if (message.text().includes("reloaded the page")) printed = message.text();
    });
    await signal();
    await until(() => printed);
    assert.match(printed, /querySelectorAll\("i\.copy"\).*as in app\.js:2/);
  });

  test("a filter that a script has set does not hold back its form", async (t) => {
    const render = (
      version,
    ) => `<form><input name=from><select><option>All (${version})</select></form>
      <script>document.forms[0].from.value = "today"</script>`;
    const { page, update, loads } = await open(t, render);
    await update();
    assert.equal(await page.textContent("option"), "All (2)");
    assert.deepEqual([await page.inputValue("input"), loads()], ["today", 1]);
  });

  test("a choice in one row does not hold back new rows", async (t) => {
    const row = (_, id) => `<tr><td><input type=radio name=vote${id} value=yes>`;
    const render = (length) =>
      `<form method=post><table>${Array.from({ length }, row).join("")}</table></form>`;
    const { page, update } = await open(t, render);
    await page.check("input");
    await update();
    const states = await page.$$eval("input", (inputs) => inputs.map((input) => input.checked));
    assert.deepEqual(states, [true, false]);
  });

  test("a page that nobody uses waits for its reload without a notice", async (t) => {
    const render = (version) => `<main data-live=reload>${version}</main><input>`;
    const { page, update, reaches } = await open(t, render, { hasFakeClock: true });
    await page.clock.setFixedTime(0);
    const pace = JSON.stringify({ at: 0, intervalMs: 30_000, unconfirmed: 0 });
    await page.evaluate((text) => sessionStorage.setItem("tidings:reloads", text), pace);
    await update();
    await reaches("stale");
    assert.equal(await page.locator(NOTICE).count(), 0);
    await page.locator("input").pressSequentially("used");
    await page.getByText("This page has changed.").waitFor();
  });

  test("after a reload, the loader ignores one click until the script has arrived", async (t) => {
    const render = (version) =>
      `<main data-live=reload><input type=checkbox value=${version}></main>`;
    const { page, site, tidings, signal } = await open(t, render);
    await page.hover("input");
    site.tidings = { url: "data:,//", record: (run) => tidings.record(run) };
    await signal();
    await page.waitForSelector("[value='2']");
    for (const isChecked of [false, true]) {
      await page.click("input");
      assert.equal(await page.isChecked("input"), isChecked);
    }
  });

  test("the focused field stays where it is, and a chat at its end", async (t) => {
    const box = (version) => `<ul style="height: 50px; overflow: auto">${rows(10 * version)}</ul>`;
    const render = (version) => `<header>${"<p>Banner".repeat(version)}</header>
      <div id=end>${box(version)}</div><div id=up>${box(version)}</div><input><p style="height: 200vh">`;
    const { page, update } = await open(t, render);
    await page.focus("input");
    await page.locator("#end ul").evaluate((list) => list.scrollTo(0, 1000));
    await page.locator("#up ul").evaluate((list) => list.scrollTo(0, 20));
    const measure = () =>
      page.evaluate(() => {
        const [chat, other] = [end.firstChild, up.firstChild];
        const { top } = document.activeElement.getBoundingClientRect();
        return [top, chat.scrollHeight - chat.scrollTop, other.scrollTop].map(Math.round);
      });
    const expected = await measure();
    await update();
    assert.equal(await page.locator("header p").count(), 2);
    assert.deepEqual(await measure(), expected);
  });

  test("a clock in a script causes no reload, and hides no data beside it", async (t) => {
    let time = 0;
    const render = (version) =>
      `<p>Same</p><script>var s = {at: ${time++}, big: ${version > 2}}</script>`;
    const { page, site, update, reaches, loads } = await open(t, render);
    await update();
    await until(() => site.refetches.length === 2);
    await reaches("live");
    await update();
    await page.getByText("This page may have changed.").waitFor();
    assert.equal(loads(), 1);
  });

  for (const [name, script] of [
    ["that a script has read", () => "globalThis.saved?.textContent"],
    ["beside a clock in a script", (time) => `var at = ${time}`],
  ]) {
    test(`a one-time message ${name} stays until there is something new`, async (t) => {
      let time = 0;
      const render = (version, { path }) => {
        if (path === "/save") return { status: 303, headers: { Location: "/" } };
        const message = time++ ? "" : "<p id=saved>Saved</p>";
        return `${message}<h1>${version > 2 ? "New" : "Old"}</h1><script>${script(time)}</script>`;
      };
      const { signal, update, shows } = await open(t, render, { path: "/save" });
      await update();
      await shows("This page may have changed.");
      await shows("Saved");
      await signal();
      await shows("New");
    });
  }

  test("scripts without data are neither compared nor run", async (t) => {
    const render = (version) => ({
      head: '<meta name="tidings-scripts" content="ignore">',
      body: `<p>Version ${version}</p><script>var ran = ${version}</script>`,
    });
    const { page, update, shows } = await open(t, render);
    await update();
    await shows("Version 2");
    assert.equal(await page.evaluate(() => ran), 1);
  });

  test("a redirect leaves a page in use whole, until its user signs out", async (t) => {
    let user = "ann";
    const render = (version, { path }) => {
      if (path !== "/") return { user, body: "<p>Basket</p>" };
      if (version > 1) return { status: 302, headers: { Location: "/basket" } };
      return { user, body: "<h1>Checkout</h1><form method=post><input name=street></form>" };
    };
    const { page, signal } = await open(t, render);
    await page.locator("input").pressSequentially("Main");
    await signal();
    await page.getByRole("button", { name: "Continue" }).waitFor();
    assert.equal(await page.textContent("h1"), "Checkout");

    user = undefined;
    await page.evaluate(() => void fetch("/sign-out", { method: "POST" }));
    await page.locator("h1").waitFor({ state: "detached" });
    assert.equal(await page.inputValue("input"), "Main");
  });

  const PUBLIC = '<meta name="tidings-guests" content="public">';
  for (const [name, head, user, isWhole] of [
    ["leaves a guest's public page whole", PUBLIC, undefined, true],
    ["empties a page whose user may only be unknown", "", undefined, false],
    ["empties a user's page, although those of guests are public", PUBLIC, "ann", false],
  ]) {
    test(`a redirect to a page without a user ${name}`, async (t) => {
      const render = (version, { path }) => {
        if (path !== "/") return { head, body: "<p>Basket</p>" };
        if (version > 1) return { status: 302, headers: { Location: "/basket" } };
        return { head, user, body: "<h1>Checkout</h1><form method=post><input></form>" };
      };
      const { page, signal } = await open(t, render);
      await page.locator("input").pressSequentially("Main");
      await signal();
      await page.locator(NOTICE).waitFor({ state: "attached" });
      assert.equal(await page.locator("h1").count(), Number(isWhole));
    });
  }
});
