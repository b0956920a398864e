/** Refetches yield to the writes of every tab, so that they cannot overwrite a newer cookie. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { BROWSER, launch, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { librarySource, ScriptedTidings, Site } from "./support/page-site.js";

const CONTROLS = `<form method=post action=/out><button id=form>out</button></form>
  <button id=submit onclick="document.forms[0].submit()">out</button>
  <a id=link href=/out>out</a>
  <button id=fetch onclick="window.fetch('/out', { method: 'DELETE' })">out</button>
  <button id=xhr onclick="x = new XMLHttpRequest(); x.open('POST', '/out'); x.send()">out</button>`;

/** As in earlier releases of Turbo 8. */
const CAPTURING_TURBO = `const captured = fetch;
  ${librarySource("turbo").replace("window.fetch(", "captured(")}`;

// The pages of the WebKit harness share no cookies.
describe("a refetch and a write", { skip: skip || BROWSER === "webkit" }, () => {
  let browser;
  before(async () => {
    browser = await launch();
  });
  after(() => browser.close());

  /**
   * Opens two tabs of a site that renews its cookie in each response. Refetches, `/out` and `/poll`
   * wait for `respond()`. The clock of both tabs stands still until `elapse` moves it.
   */
  async function open(t, head) {
    const tidings = await new ScriptedTidings().start();
    const site = Object.assign(await new Site().start(), { tidings, head });
    site.scripts = { "/turbo.js": CAPTURING_TURBO, "/new.js": ";" };
    site.render = async (request) => {
      const { path, headers } = request;
      request.isReload = /tidings-reload/.test(headers.cookie);
      if (headers["tidings-refetch"] || request.isReload || ["/out", "/poll"].includes(path)) {
        await new Promise((respond) => Object.assign(request, { respond }));
      }
      const cookie = { "/in": "user=ann", "/out": "user=nobody" }[path] ?? headers.cookie;
      const body = `<p>${cookie}</p>${CONTROLS}`;
      return { head: site.head, body, isLive: path !== "/out", headers: { "Set-Cookie": cookie } };
    };
    const context = await browser.newContext();
    t.after(async () => {
      await context.close();
      site.stop();
      tidings.stop();
    });
    await context.addInitScript("window.time = 0; performance.now = () => time");
    const tabs = [];
    for (const path of ["/in", "/"]) {
      const tab = await context.newPage();
      await tab.goto(site.url + path);
      await tidings.follows(site.requests.at(-1).id);
      tabs.push(tab);
    }
    const [writer, reader] = tabs;
    const { id } = site.requests.at(-1);
    const arrival = async (find) => {
      await until(find);
      return find();
    };
    return {
      site,
      reload: () => arrival(() => site.requests.find((request) => request.isReload)),
      writer,
      reader,
      id,
      signal: () => tidings.signal(id),
      follows: (refetch) => until(() => tidings.subscribed.has(refetch.id)),
      refetch: (index) => arrival(() => site.refetches[index]),
      write: (path) => arrival(() => site.requests.find((request) => request.path === path)),
      elapse: (ms) => reader.evaluate(`time += ${ms}`),
    };
  }

  const post = (tab, path) =>
    tab.evaluate((url) => window.fetch(url, { method: "POST" }).then(() => {}), path);

  for (const control of ["form", "submit", "link", "fetch", "xhr"]) {
    test(`a sign-out in another tab is not undone: ${control}`, async (t) => {
      const { writer, reader, id, signal, refetch, write, elapse } = await open(t);
      await signal();
      const early = await refetch(0);
      const clicked =
        control === "link"
          ? writer.click("#link")
          : writer.evaluate((name) => document.getElementById(name).click(), control);
      await until(() => early.isClosed);
      (await write("/out")).respond();
      await clicked;
      if (!["fetch", "xhr"].includes(control)) {
        // A browser need not deliver the last message of a document.
        await writer.waitForURL("**/out");
        await elapse(5000);
      }
      const { headers, respond } = await refetch(1);
      assert.deepEqual([headers.cookie, headers["tidings-record"]], ["user=nobody", id]);
      early.respond();
      respond();
      await reader.getByText("user=nobody").waitFor();
    });
  }

  test("a form counts even if Turbo has captured `fetch`", async (t) => {
    const { writer, signal, refetch, write } = await open(t, "<script src=/turbo.js></script>");
    await signal();
    const early = await refetch(0);
    await writer.click("#form");
    await until(() => early.isClosed);
    (await write("/out")).respond();
    assert.equal((await refetch(1)).headers.cookie, "user=nobody");
  });

  test("a reload is stopped by a write in another tab", async (t) => {
    const { site, writer, signal, refetch, reload, elapse } = await open(t);
    site.head = "<script src=/new.js></script>";
    await elapse(5000);
    await signal();
    (await refetch(0)).respond();
    const request = await reload();
    await post(writer, "/save");
    await until(() => request.isClosed);
  });

  test("an XMLHttpRequest is repeated without an event, unless its owner aborts it", async (t) => {
    const { reader, refetch, write } = await open(t);
    await reader.evaluate(() => {
      globalThis.events = [];
      globalThis.requests = ["/kept", "/dropped"].map((path) => {
        const request = new XMLHttpRequest();
        request.open("GET", path);
        request.setRequestHeader("Tidings-Refetch", "1");
        request.onloadend = () => events.push(`${path} ${request.status}`);
        request.send();
        return request;
      });
    });
    const early = [await refetch(0), await refetch(1)];
    await reader.click("#fetch");
    await until(() => early.every((request) => request.isClosed));
    await reader.evaluate(() => requests[1].abort());
    (await write("/out")).respond();
    const { path, headers, respond } = await refetch(2);
    assert.deepEqual([path, headers.cookie], ["/kept", "user=nobody"]);
    respond();
    await reader.waitForFunction(() => events.length === 2);
    assert.deepEqual(await reader.evaluate(() => events), ["/dropped 0", "/kept 200"]);
  });

  test("a write whose end is never reported holds refetches for 5 s", async (t) => {
    const { writer, signal, refetch, elapse } = await open(t);
    await signal();
    const early = await refetch(0);
    await writer.click("#fetch");
    await until(() => early.isClosed);
    await elapse(5000);
    await refetch(1);
  });

  test("beacons and a repeated long poll neither hold nor abort a refetch", async (t) => {
    const { reader, signal, refetch, write, follows } = await open(t);
    await Promise.all([post(reader, "/poll"), write("/poll").then(({ respond }) => respond())]);
    await post(reader, "/beacon");
    await reader.evaluate(() => void window.fetch("/poll", { method: "POST" }));
    await signal();
    const first = await refetch(0);
    await post(reader, "/beacon?again");
    first.respond();
    await follows(first);
  });

  test("a refetch stops yielding after 10 s of writes", async (t) => {
    const { reader, signal, refetch, elapse, follows } = await open(t);
    await signal();
    await refetch(0);
    await elapse(10_000);
    await post(reader, "/first");
    const last = await refetch(1);
    await post(reader, "/second");
    last.respond();
    await follows(last);
  });
});
