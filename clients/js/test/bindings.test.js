/** One scenario for both bindings: rendered in Node, then run in Chromium with a real server. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { live } from "@tidings/client/server";
import { build } from "esbuild";
import { renderToString } from "react-dom/server";
import { launch, skip } from "./support/browser.js";
import { FakeClock, settle, until } from "./support/clock.js";
import { reactApp } from "./support/handles-app.js";
import { startTasks } from "./support/tasks.js";

for (const name of ["react", "solid"]) {
  const module = new URL(`support/${name}-app.js`, import.meta.url);
  const { toHtml } = await import(module);

  test(`${name}: server rendering is pending and opens nothing`, async (t) => {
    const [clock, open] = [new FakeClock(), t.mock.fn()];
    assert.equal(toHtml({ clock, fetch: open, WebSocket: open, token: open }), "pending idle");
    await settle();
    assert.deepEqual([clock.pending, open.mock.callCount()], [0, 0]);
  });

  test(`${name}: every hook works over one socket`, { skip }, async (t) => {
    const site = createServer((_, response) => response.end(`<!doctype html><p>${toHtml({})}</p>`));
    await once(site.listen(0, "127.0.0.1"), "listening");
    t.after(() => site.close());
    const origin = `http://127.0.0.1:${site.address().port}`;
    const browser = await launch();
    t.after(() => browser.close());
    const page = await browser.newPage();
    const [errors, sockets] = [[], []];
    page.on("pageerror", (error) => errors.push(error));
    page.on("websocket", (socket) => sockets.push(socket));
    await page.goto(origin);
    const bundle = await build({
      entryPoints: [fileURLToPath(module)],
      bundle: true,
      globalName: "app",
      write: false,
    });
    await page.addScriptTag({ content: bundle.outputFiles[0].text });
    const server = await startTasks(t, `[serve]\norigins = ["${origin}"]`);
    await page.evaluate((url) => {
      window.shown = [];
      window.unmount = app.mount(document.querySelector("p"), { url }, (hooks) => {
        window.hooks = hooks;
        const likes = hooks.query.rows.map((row) => row.likes).join();
        if (shown.at(-1) !== likes) shown.push(likes);
      });
    }, server.url);

    await page.getByText("ready live").waitFor();
    await page.waitForFunction(() => hooks.record?.owner === "one" && hooks.channel.total === 1);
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
}

test("a backend's query is hydrated, renewed by new props and kept live", { skip }, async (t) => {
  let html;
  const site = createServer((_, response) =>
    response.end(`<!doctype html><p>${html}</p><div></div>`),
  );
  await once(site.listen(0, "127.0.0.1"), "listening");
  t.after(() => site.close());
  const origin = `http://127.0.0.1:${site.address().port}`;
  const server = await startTasks(t, `[live]\ntables = ["*"]\n[serve]\norigins = ["${origin}"]`);
  const { url } = server;
  const next = await live("select likes from tasks order by id", { url, public: true });
  const props = { url, first: { ...next, handle: next.handle.slice(0, -8) }, next };
  html = renderToString(reactApp(props));
  assert.equal(html, "ready 2,0,0");
  const browser = await launch();
  t.after(() => browser.close());
  const page = await browser.newPage();
  const errors = [];
  page.on("pageerror", (error) => errors.push(error));
  await page.goto(origin);
  const entryPoints = [fileURLToPath(new URL("support/handles-app.js", import.meta.url))];
  const bundle = await build({ entryPoints, bundle: true, globalName: "app", write: false });
  await page.addScriptTag({ content: bundle.outputFiles[0].text });
  const mountSolid = await page.evaluateHandle((props) => app.mount(props), props);
  await server.sql("update tasks set likes = 5 where id = 2");
  await page.locator("p", { hasText: "ready 2,5,0" }).waitFor();
  await mountSolid.evaluate((mount) => void mount());
  await page.locator("div", { hasText: "ready 2,5,0" }).waitFor();
  assert.deepEqual(errors, []);
});
