/** A page stops repeating a request that cannot help, and survives one that rotates its token. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { crc32 } from "node:zlib";

import { launch, setVisible, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { openPage } from "./support/page-site.js";

const OPTIONS = { hasLoader: true, hasFakeClock: true };
const tokenOf = (number) => `f00dfeedf00dfeed${number}`;

describe("a repeated request", { skip }, () => {
  let browser;
  before(async () => {
    browser = await launch();
  });
  after(() => browser.close());

  /** Each render replaces the session's token. */
  function rotating(body) {
    let renders = 0;
    return () => {
      const headers = { "Tidings-Rotated": crc32(tokenOf(renders++)).toString(16) };
      return { headers, body: `<h1 data-live>Render ${renders}</h1>${body(renders)}` };
    };
  }

  test("a rotated token is replaced under any name, but a version is not", async (t) => {
    const form = (number) => `<form method=post action="/save?key=${tokenOf(number)}">
      <input type=hidden name=seal value=${tokenOf(number)}>
      <input type=hidden name=stamp value=abcdefabcdefabcd${number}><textarea name=text></textarea>`;
    const { page, change, shows } = await openPage(browser, t, rotating(form), OPTIONS);
    await page.locator("textarea").pressSequentially("draft");
    await change();
    await change();
    await shows("Render 3");
    const read = () => [
      document.forms[0].action.split("=")[1],
      ...new FormData(document.forms[0]).values(),
    ];
    assert.deepEqual(await page.evaluate(read), [
      tokenOf(3),
      tokenOf(3),
      "abcdefabcdefabcd1",
      "draft",
    ]);
  });

  test("a rotated token in a script makes the page stale", async (t) => {
    const body = (number) =>
      `<textarea></textarea><script>var csrf = "${tokenOf(number)}"</script>`;
    const { page, change } = await openPage(browser, t, rotating(body), OPTIONS);
    await page.locator("textarea").pressSequentially("draft");
    await change();
    await page.locator("html[data-tidings=stale]").waitFor();
  });

  test("a hidden tab declines its signal, and refetches when it is shown", async (t) => {
    const { page, site, tidings, latest } = await openPage(browser, t, () => "<p>a", OPTIONS);
    await setVisible(page, false);
    await tidings.signal(latest());
    await until(() => tidings.reports.includes(`declined/${latest()}`));
    assert.equal(site.refetches.length, 0);
    await setVisible(page, true);
    await until(() => site.refetches.length === 1);
  });

  test("a page stops once its recorder has been removed", async (t) => {
    const { page, site, tidings, latest, elapse } = await openPage(
      browser,
      t,
      () => "<p>a",
      OPTIONS,
    );
    site.render = () => ({ body: "<p>b", isLive: false, isFromProxy: true });
    await tidings.signal(latest());
    await elapse(() => site.refetches.length === 5);
    await page.locator("html[data-tidings=stale]").waitFor();
    await page.clock.runFor(180_000);
    assert.equal(site.refetches.length, 5);
  });

  test("a reload that the recorder stops ends in the notice", async (t) => {
    const isReload = ({ headers }) => headers.cookie?.includes("tidings-reload=1");
    let version = 0;
    const render = (request) =>
      isReload(request) ? { status: 204 } : `<p data-live="reload">${++version}</p>`;
    const { page, site, tidings, latest, elapse } = await openPage(browser, t, render, OPTIONS);
    await tidings.signal(latest());
    await elapse(() => site.requests.some(isReload));
    await page.clock.runFor(180_000);
    await page.getByText("has changed").waitFor();
    assert.equal(site.requests.filter(isReload).length, 1);
  });

  test("a `notify` page stays so when a restarted server does not know it", async (t) => {
    const { page, site, tidings, latest } = await openPage(browser, t, () => "<p>a", OPTIONS);
    tidings.send({ t: "mode", scope: `recording:${latest()}`, mode: "notify" });
    await tidings.signal(latest(), "expired");
    await page.getByText("may have changed").waitFor();
    await page.clock.runFor(180_000);
    assert.equal(site.refetches.length, 0);
  });
});
