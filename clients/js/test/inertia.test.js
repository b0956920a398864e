/** The Laravel guide's recipe for Inertia, with its real clients. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";

import { build } from "esbuild";

import { launch, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { InertiaSite } from "./support/inertia-site.js";
import { isMatrix } from "./support/matrix.js";
import { ScriptedTidings } from "./support/page-site.js";

const CLIENTS = [
  { name: "Inertia 3 with React", entry: "inertia-react.js", alias: {} },
  {
    name: "Inertia 2 with Vue",
    entry: "inertia-vue.js",
    alias: { "@inertiajs/react": "inertia-vue3-2" },
  },
];

async function bundle({ entry, alias }) {
  const { outputFiles } = await build({
    entryPoints: [fileURLToPath(new URL(`support/${entry}`, import.meta.url))],
    absWorkingDir: fileURLToPath(new URL("..", import.meta.url)),
    alias,
    bundle: true,
    // The repository's package.json would declare the recipe free of side effects.
    ignoreAnnotations: true,
    minify: true,
    write: false,
  });
  return outputFiles[0].text;
}

let browser;
before(async () => {
  if (!skip) browser = await launch();
});
after(() => browser?.close());

async function open(t, script) {
  const tidings = await new ScriptedTidings().start();
  const site = await new InertiaSite(tidings, script).start();
  const page = await browser.newPage();
  const errors = [];
  page.on("pageerror", (error) => errors.push(error.message));
  t.after(async () => {
    await page.close();
    site.stop();
    tidings.stop();
    assert.deepEqual(errors, []);
  });
  const shows = (text) => page.getByText(text, { exact: true }).waitFor();
  /** Signals the latest recording, which the page must be following. */
  const signal = () => tidings.signal(site.reads.findLast(({ id }) => id).id);
  const refetches = () => site.reads.filter(({ isRefetch }) => isRefetch);
  await page.goto(`${site.url}/home`);
  await shows("home,milk,total 2");
  return { page, site, tidings, shows, signal, refetches };
}

for (const client of isMatrix ? CLIENTS : CLIENTS.slice(0, 1)) {
  describe(client.name, { skip, concurrency: true }, () => {
    let script;
    before(async () => {
      script = await bundle(client);
    });

    test("one request renews every kind of prop, and keeps input and scroll", async (t) => {
      const { page, site, tidings, shows, refetches } = await open(t, script);
      await page.getByText("More").click();
      await shows("home,milk,total 2,extra 2");
      await page.getByRole("textbox").fill("draft");
      const scrollY = await page.evaluate(() => scrollY);
      site.lists.home.push("tea");
      await until(() => site.reads.every(({ id }) => tidings.subscribed.has(id)));
      await Promise.all(site.reads.map(({ id }) => tidings.signal(id)));
      await shows("home,milk,tea,total 3,extra 3");
      const state = await page.evaluate(() => [document.activeElement.value, scrollY]);
      assert.deepEqual(state, ["draft", scrollY]);
      assert.ok(scrollY > 0);
      assert.equal(refetches().length, 1);
    });

    test("a form's errors and flash data outlast a refresh", async (t) => {
      const { page, site, shows, signal } = await open(t, script);
      await page.getByText("Add").click();
      await shows("home,milk,total 2,required");
      site.lists.home.push("tea");
      await signal();
      await shows("home,milk,tea,total 3,required");

      await page.getByRole("textbox").fill("jam");
      await page.getByText("Add").click();
      await shows("home,milk,tea,jam,total 4,added,toast");
      site.lists.home.shift();
      await signal();
      await shows("home,tea,jam,total 3,added,toast");
    });

    test("a link's page is followed, and Back shows current data", async (t) => {
      const { page, site, shows, signal } = await open(t, script);
      await page.getByText("Work").click();
      await shows("work,report,total 2");
      site.lists.work.push("memo");
      await signal();
      await shows("work,report,memo,total 3");
      site.lists.home.push("tea");
      await page.goBack();
      await shows("home,milk,tea,total 4");
    });

    test("a 502 opens no dialog, and the page recovers", async (t) => {
      const { page, site, shows, signal, refetches } = await open(t, script);
      site.isDown = true;
      site.lists.home.push("tea");
      await signal();
      await until(() => refetches().length);
      site.isDown = false;
      await shows("home,milk,tea,total 3");
      assert.equal(await page.locator("iframe").count(), 0);
    });

    test("new assets load the page once, and it stays live", async (t) => {
      const { site, shows, signal, refetches } = await open(t, script);
      site.version = "2";
      site.lists.home.push("tea");
      await signal();
      await shows("home,milk,tea,total 3");
      site.lists.home.push("jam");
      await signal();
      await shows("home,milk,tea,jam,total 4");
      assert.deepEqual(
        refetches().map(({ status }) => status),
        [409, 200],
      );
    });
  });
}
