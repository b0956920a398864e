/** What the page's script does with differences that no signal has announced. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { launch, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { openPage } from "./support/page-site.js";

const MAIN = "<main data-live><p>Rows</p></main>";
const JSON_TYPE = { "Content-Type": "application/json" };

describe("a page with the page's script", { skip, concurrency: 2 }, () => {
  let browser;
  before(async () => {
    browser = await launch();
  });
  after(() => browser.close());

  /** `pageOf` gets 1 at first, and a higher number after each `verify` or `write`. */
  async function open(t, pageOf, options) {
    let version = 1;
    const render = (request) => pageOf(version, request);
    const opened = await openPage(browser, t, render, {
      hasLoader: true,
      hasFakeClock: true,
      ...options,
    });
    const { page, site, tidings, elapse } = opened;
    await page.clock.runFor(3000);
    const refetchFor = async (signal, count = 1) => {
      const expected = site.refetches.length + count;
      version++;
      await signal();
      await elapse(() => site.refetches.length >= expected);
    };
    const screen = () =>
      page.evaluate(() => ({
        state: document.documentElement.dataset.tidings,
        hasNotice: Boolean(document.querySelector("[data-tidings-notice]")),
        // biome-ignore lint/performance/useDomNodeTextContent: scripts must not count.
        text: document.body.innerText.replace(/\s+/g, " ").trim(),
      }));
    const loadCount = () =>
      site.requests.filter((own) => own.path === "/" && !site.refetches.includes(own)).length;
    /** Waits for that state and text, and expects them to last without a notice or a reload. */
    const rests = async (state, text) => {
      const isShown = (own) => own.state === state && own.text === text;
      await until(() => page.clock.runFor(250).then(screen).then(isShown), `${state}: ${text}`);
      await page.clock.runFor(40_000);
      assert.deepEqual([await screen(), loadCount()], [{ state, hasNotice: false, text }, 1]);
    };
    const verify = (count) => refetchFor(() => tidings.verify(), count);
    const write = () => refetchFor(() => tidings.signal(opened.latest()));
    return { ...opened, verify, write, rests, loadCount };
  }

  const UNSAFE = {
    "data in a script": (version) => `${MAIN}<script>const total = ${version}</script>`,
    "a region that reloads": (version) => `<p data-live=reload title=${version}>Rows</p>`,
    "an ended session": (version) => (version === 2 ? { status: 401, body: "Sign in" } : MAIN),
  };
  for (const [name, pageOf] of Object.entries(UNSAFE)) {
    test(`a verification that finds ${name} only makes it stale`, async (t) => {
      const { verify, rests } = await open(t, pageOf);
      await verify();
      await rests("stale", "Rows");
    });
  }

  test("a change reloads a page that a verification has made stale", async (t) => {
    const { verify, write, rests, settled, elapse, loadCount, shows } = await open(
      t,
      (version) => `<p data-live=reload>${version}</p>`,
    );
    await verify();
    await rests("stale", "1");
    await settled();
    await write();
    await elapse(() => loadCount() === 2);
    await shows("3");
  });

  test("a clock in a script or in its data does not make it stale", async (t) => {
    let time = 0;
    const fill = "fetch('/rows').then((r) => r.json()).then((data) => rows.append(data.title))";
    const { site, tidings, elapse, verify, rests } = await open(
      t,
      (_version, { path, headers }) => {
        if (path === "/") {
          return `<main data-live id=rows></main><script>now = ${++time}</script><script>${fill}</script>`;
        }
        const fragment = JSON.stringify({ title: "Rows", time: ++time });
        return { fragment, isLive: "tidings-record" in headers, headers: JSON_TYPE };
      },
    );
    await elapse(() => site.refetches.length === 2 && tidings.subscribed.has(site.refetches[1].id));
    await verify(4);
    await rests("live", "Rows");
    assert.deepEqual(tidings.different, []);
  });

  test("a verification leaves the messages that follow a redirect", async (t) => {
    const pageOf = (version, { path }) => {
      if (path === "/save") return { status: 302, headers: { Location: "/" } };
      const message = (text) => (version === 1 ? `<div class=message>${text}</div>` : "");
      return `${message("Saved")}<main data-live><h1>Rows</h1>${message("Password")}</main>`;
    };
    // A fake clock would hide the redirect from the page as it loads.
    const options = { path: "/save", hasFakeClock: false };
    const { verify, rests, settled } = await open(t, pageOf, options);
    for (const _round of [1, 2]) {
      await verify();
      await settled();
    }
    await rests("live", "Saved Rows Password");
  });

  const OUTSIDE = {
    "is updated": [(version) => `<header>Inbox <b>${version}</b></header>`, "live", "Inbox 2"],
    "is added": [(version) => (version > 1 ? "<aside>Offer</aside>" : ""), "live", "Offer"],
    "stays with `data-keep`": [(version) => `<header data-keep>${version}</header>`, "live", "1"],
    "makes it stale if a script has changed it": [
      (version) => `<header id=own>${version}</header><script>own.textContent = "One"</script>`,
      "stale",
      "One",
    ],
  };
  for (const [name, [outsideOf, state, text]] of Object.entries(OUTSIDE)) {
    test(`text outside \`data-live\` ${name}`, async (t) => {
      const pageOf = (version) => `${outsideOf(version)}<main data-live>Rows ${version}</main>`;
      const { write, rests } = await open(t, pageOf);
      await write();
      await rests(state, `${text} Rows 2`);
    });
  }

  test("a read by POST makes it partial, but a save does not", async (t) => {
    const post = "fetch('/total', { method: 'POST' }).then((r) => r.text())";
    for (const [markup, state] of [
      [`<button onclick="${post}.then((n) => total.append(n))">Go</button>`, "live"],
      [`<button>Go</button><script>${post}.then((n) => total.append(n))</script>`, "partial"],
    ]) {
      const { page, rests } = await open(t, (_version, { path }) =>
        path === "/"
          ? `<main data-live><p id=total></p>${markup}</main>`
          : { fragment: "10", headers: JSON_TYPE },
      );
      await page.click("button");
      await rests(state, "10 Go");
    }
  });
});
