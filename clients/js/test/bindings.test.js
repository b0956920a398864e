/** One scenario for all bindings: rendered in Node, then run in Chromium with a real server. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";

import { live, preload } from "@tidings/client/server";
import { renderToString } from "react-dom/server";
import { launch, skip } from "./support/browser.js";
import { bundlePage, importForServer } from "./support/bundle.js";
import { FakeClock, settle, until } from "./support/clock.js";
import { reactApp } from "./support/handles-app.js";
import { startTasks, tokenOf } from "./support/tasks.js";

const COMPILED = ["vue", "svelte"];

const LISTS = `
[live]
tables = ["*"]
[queries.paged]
sql = """select id from tasks
  where (:after_id is null or id > :after_id) and (:through_id is null or id <= :through_id)
  order by id limit :limit"""
policy = "true"
`;

/** Without the comments that guide hydration. */
const visible = (html) => html.replaceAll(/<!--.*?-->/g, "");

/** Serves what `render` returns, and starts a server that accepts that origin. */
async function startSite(t, render, config = "") {
  const site = createServer(async (_, response) =>
    response.end(`<!doctype html>${await render()}`),
  );
  await once(site.listen(0, "127.0.0.1"), "listening");
  t.after(() => site.close());
  const origin = `http://127.0.0.1:${site.address().port}`;
  return { origin, server: await startTasks(t, `${config}\n[serve]\norigins = ["${origin}"]`) };
}

/** Opens a page with the bundle of `module`. `errors` includes hydration mismatches. */
async function openPage(t, origin, module) {
  const browser = await launch();
  t.after(() => browser.close());
  const page = await browser.newPage();
  const errors = [];
  page.on("pageerror", (error) => errors.push(error));
  page.on(
    "console",
    (line) => /hydrat|\[Vue warn|\[svelte/i.test(line.text()) && errors.push(line.text()),
  );
  await page.goto(origin);
  await page.addScriptTag({ content: await bundlePage(module) });
  return { page, errors };
}

for (const name of ["react", "solid", ...COMPILED]) {
  const module = `${name}-app.js`;
  const pages = await (COMPILED.includes(name)
    ? importForServer(module)
    : import(`./support/${module}`));
  const { toHtml } = pages;

  test(`${name}: server rendering is pending and opens nothing`, async (t) => {
    const [clock, open] = [new FakeClock(), t.mock.fn()];
    const html = await toHtml({ clock, fetch: open, WebSocket: open, token: open });
    assert.equal(visible(html), "pending idle");
    await settle();
    assert.deepEqual([clock.pending, open.mock.callCount()], [0, 0]);
  });

  test(`${name}: every hook works over one socket`, { skip }, async (t) => {
    const { origin, server } = await startSite(t, async () => `<p>${await toHtml({})}</p>`);
    const { page, errors } = await openPage(t, origin, module);
    const sockets = [];
    page.on("websocket", (socket) => sockets.push(socket));
    const storeOptions = { url: server.url, token: tokenOf("one") };
    await page.evaluate((options) => {
      window.shown = [];
      window.unmount = app.mount(document.querySelector("p"), options, (hooks) => {
        window.hooks = hooks;
        const likes = hooks.query.rows.map((row) => row.likes).join();
        if (shown.at(-1) !== likes) shown.push(likes);
      });
    }, storeOptions);

    await page.getByText("ready live").waitFor();
    await page.waitForFunction(() => hooks.record?.owner === "one" && hooks.channel.total === 1);
    const presentUsers = () => [hooks.channel.users, hooks.channel.totalUsers];
    assert.deepEqual(await page.evaluate(presentUsers), [[{ actor: "one", connections: 1 }], 1]);
    await page.evaluate(() => hooks.like.mutate({ id: 1, by: 1 }));
    await page.evaluate(() => void hooks.like.mutate({ id: 1, by: -9 }));
    await page.waitForFunction(
      () => hooks.like.error?.code === "mutation-rejected" && !hooks.like.pending,
    );
    await page.evaluate(() => hooks.setLimit(2));
    await page.waitForFunction(() => hooks.query.rows.length === 2 && hooks.record.owner === "two");
    for (const count of [1, 2]) {
      await page.evaluate(() => hooks.channel.publish("ping"));
      await page.waitForFunction((count) => hooks.events === count, count);
    }
    assert.deepEqual(await page.evaluate(() => shown), ["", "2", "3", "-6", "3", "3,0"]);
    await page.evaluate(() => unmount());
    await until(() => sockets[0].isClosed());
    assert.deepEqual([errors, sockets.length], [[], 1]);
  });

  if (COMPILED.includes(name)) testLists(name, module, pages);
}

function testLists(name, module, { listsToHtml, toHtmlWithoutStore }) {
  test(`${name}: a missing store names its fix`, async (t) => {
    t.mock.method(console, "warn", () => {});
    await assert.rejects(toHtmlWithoutStore, /no store: call/);
  });

  test(`${name}: lists are hydrated, paged, kept and edited`, { skip }, async (t) => {
    let html;
    const { origin, server } = await startSite(t, () => `<main>${html}</main><div></div>`, LISTS);
    const { url } = server;
    const props = {
      preloaded: await preload("page", { n: 3 }, { url }),
      handle: await live("select likes from tasks order by id", { url, public: true }),
      firstPage: await preload("paged", { limit: 2 }, { url }),
    };
    html = await listsToHtml(props);
    assert.match(visible(html), /preloaded 2,0,0;.*handle 2,0,0;.*pages 1,2;.*some ;/s);
    const { page, errors } = await openPage(t, origin, module);
    const sees = (text) => page.getByText(text, { exact: true }).waitFor();
    const click = (text) => page.getByText(text).click();
    await page.evaluate(
      ({ url, props }) => {
        window.shown = [[], []];
        window.action = () => new Promise((_, reject) => (window.failAction = reject));
        const onRender = (...lists) => {
          for (const [index, list] of lists.entries()) {
            if (shown[index].at(-1) !== list) shown[index].push(list);
          }
        };
        app.mountLists(document.querySelector("main"), { url }, { ...props, onRender });
      },
      { url, props },
    );

    await sees("some 1;");
    await server.sql("update tasks set likes = 5 where id = 2");
    await sees("preloaded 2,5,0;");
    await sees("handle 2,5,0;");
    await click("More");
    await sees("pages 1,2,3;");
    await click("Filter");
    await sees("some 2;");
    await click("Act");
    await sees("preloaded 9,5,0;");
    await page.evaluate(() => failAction(new Error("refused")));
    await sees("error refused;");
    assert.deepEqual(await page.evaluate(() => shown), [
      ["2,0,0", "2,5,0", "9,5,0", "2,5,0"],
      ["", "1", "2"],
    ]);

    await page.evaluate((url) => app.mountQueue(document.querySelector("div"), { url }), url);
    await click("Fail");
    await click("Discard like");
    await page.getByText("Discard like").waitFor({ state: "detached" });
    assert.deepEqual(errors, []);
  });
}

test("a backend's query is hydrated, renewed by new props and kept live", { skip }, async (t) => {
  let html;
  const { origin, server } = await startSite(t, () => `<p>${html}</p><div></div>`, LISTS);
  const { url } = server;
  const next = await live("select likes from tasks order by id", { url, public: true });
  const props = { url, first: { ...next, handle: next.handle.slice(0, -8) }, next };
  html = renderToString(reactApp(props));
  assert.equal(html, "ready 2,0,0");
  const { page, errors } = await openPage(t, origin, "handles-app.js");
  const mountSolid = await page.evaluateHandle((props) => app.mount(props), props);
  await server.sql("update tasks set likes = 5 where id = 2");
  await page.locator("p", { hasText: "ready 2,5,0" }).waitFor();
  await mountSolid.evaluate((mount) => void mount());
  await page.locator("div", { hasText: "ready 2,5,0" }).waitFor();
  assert.deepEqual(errors, []);
});
