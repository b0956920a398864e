/** Refetches yield to the writes of every tab, so that they cannot overwrite a newer cookie. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { BROWSER, launch, skip } from "./support/browser.js";
import { bundlePage } from "./support/bundle.js";
import { until } from "./support/clock.js";
import { librarySource, ScriptedTidings, Site } from "./support/page-site.js";

const CONTROLS = `<form method=post action=/out><button id=form>out</button></form>
  <button id=submit onclick="document.forms[0].submit()">out</button>
  <a id=link href=/out>out</a>
  <button id=fetch onclick="window.fetch('/out', { method: 'DELETE' })">out</button>
  <p id=key tabindex=0 onkeydown="document.all.fetch.click()">out</p>
  <button id=slow onclick="time += 3000; document.all.fetch.click()">out</button>
  <button id=xhr onclick="x = new XMLHttpRequest(); x.open('POST', '/out'); x.send()">out</button>`;

/** As in earlier releases of Turbo 8. */
const CAPTURING_TURBO = `const captured = fetch;
  ${librarySource("turbo").replace("window.fetch(", "captured(")}`;

/** As in applications that add a token to every request. */
const XHR_WRAPPERS = `<script>for (const name of ["open", "send"]) {
  const original = XMLHttpRequest.prototype[name];
  XMLHttpRequest.prototype[name] = function (...args) {
    if (name === "send") this.setRequestHeader("X-Send", "once");
    original.apply(this, args);
    if (name === "open") this.setRequestHeader("X-Open", "once");
  };
}</script>`;

// The pages of the WebKit harness share no cookies.
describe("a refetch and a write", { skip: skip || BROWSER === "webkit" }, () => {
  let browser;
  let queryApp;
  before(async () => {
    browser = await launch();
    queryApp = await bundlePage("query-session.js");
  });
  after(() => browser.close());

  /**
   * Opens two tabs of a site that renews its cookie in each response. Refetches, `/out` and `/poll`
   * wait for `respond()`. The clock of both tabs stands still until `elapse` moves it. With
   * `library`, they have that query library in place of the script.
   */
  async function open(t, head, library) {
    const tidings = await new ScriptedTidings().start();
    const site = Object.assign(await new Site().start(), { tidings, head });
    site.scripts = { "/turbo.js": CAPTURING_TURBO, "/new.js": ";", "/query.js": queryApp };
    site.render = async (request) => {
      const { path, headers } = request;
      // The requests of the other tab can have this cookie too.
      request.isReload = path === "/" && /tidings-reload/.test(headers.cookie);
      const isHeld = headers["tidings-refetch"] && !site.respondsAtOnce;
      if (isHeld || request.isReload || ["/out", "/poll"].includes(path)) {
        await new Promise((respond) => Object.assign(request, { respond }));
      }
      const cookie = { "/in": "user=ann", "/out": "user=nobody" }[path] ?? headers.cookie;
      const body = `<p>${cookie}</p>${CONTROLS}`;
      const page = { head: site.head, body, headers: { "Set-Cookie": cookie } };
      if (!library) return { ...page, isLive: path !== "/out" };
      if (path === "/session") return { ...page, fragment: cookie };
      const start = `<script src=/query.js></script>
        <script>app.start("${library}", "${tidings.url}")</script>`;
      return { ...page, body: `<main></main>${CONTROLS}${start}`, isLive: false };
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
      await until(() => tidings.subscribed.has(site.requests.at(-1).id));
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

  const cases = ["form", "submit", "link", "fetch", "xhr"].map((control) => [control]);
  for (const [control, library] of [...cases, ["form", "tanstack"], ["fetch", "swr"]]) {
    test(`a sign-out in another tab is not undone: ${library ?? "page"}, ${control}`, async (t) => {
      const tabs = await open(t, "", library);
      const { site, writer, reader, id, signal, refetch, write, elapse } = tabs;
      await signal();
      const early = await refetch(0);
      const clicked =
        control === "link"
          ? writer.click("#link")
          : writer.evaluate((name) => document.getElementById(name).click(), control);
      await until(() => early.isClosed);
      // A message that arrives after the clock has moved aborts the next refetch too.
      site.respondsAtOnce = true;
      (await write("/out")).respond();
      await clicked;
      if (!["fetch", "xhr"].includes(control)) {
        // A browser need not deliver the last message of a document.
        await writer.waitForURL("**/out");
        await elapse(5000);
      }
      const { headers } = await refetch(1);
      assert.deepEqual([headers.cookie, headers["tidings-record"]], ["user=nobody", id]);
      early.respond();
      await reader.getByText("user=nobody").waitFor();
    });
  }

  test("forms in two tabs work after a refetch has replaced the session", async (t) => {
    const { site, writer, reader } = await open(t);
    let sessions = 0;
    let hasEnded = false;
    site.hasLoader = true;
    site.render = ({ headers }) => {
      const isDead = hasEnded && headers.cookie === "user=ann";
      const cookie = isDead ? `user=${++sessions}` : headers.cookie;
      const form = (action) => `<form method=post action=${action}><textarea></textarea>
        <input type=hidden name=authenticity_token value="${cookie}${action}"></form>`;
      return {
        head: `<meta name=csrf-token content="${cookie}">`,
        body: `${form("/a")}<main data-live>${form("/b")}<p>${hasEnded ? "new" : "old"}</p></main>`,
        headers: { "Set-Cookie": cookie },
      };
    };
    const subscriptions = [];
    for (const tab of [writer, reader]) {
      await tab.goto(site.url);
      await site.tidings.follows(site.requests.at(-1).id);
      subscriptions.push([site.tidings.sockets.at(-1), site.requests.at(-1).id]);
      await tab.fill("main textarea", "draft");
      await tab.evaluate("AbortSignal.timeout = () => new AbortController().signal; 0");
    }
    hasEnded = true;
    for (const [socket, recording] of subscriptions) {
      const changes = [{ op: "refetch", reason: "changed" }];
      socket.send(JSON.stringify({ t: "changes", scope: `recording:${recording}`, changes }));
    }
    for (const tab of [writer, reader]) {
      await tab.getByText("new").waitFor();
      const values = await tab.evaluate(() =>
        [...document.querySelectorAll("[name*=token], main textarea")].map(
          (element) => element.content ?? element.value,
        ),
      );
      assert.deepEqual(values, ["user=1", "user=1/a", "draft", "user=1/b"]);
    }
  });

  test("a repeated path counts after Enter, and after a handler that blocks", async (t) => {
    const { site, writer, signal, refetch, write } = await open(t);
    await signal();
    // The first write has no gesture, and makes the others repetitions.
    const actions = [
      () => writer.evaluate(() => document.all.fetch.click()),
      () => writer.focus("#key").then(() => writer.keyboard.press("Enter")),
      () => writer.click("#slow"),
    ];
    for (const [index, act] of actions.entries()) {
      const early = await refetch(index);
      await act();
      await until(() => early.isClosed);
      const request = await write("/out");
      site.requests = site.requests.filter((other) => other !== request);
      request.respond();
    }
  });

  test("`fetch` keeps headers that can be read only once", async (t) => {
    const { reader, write } = await open(t);
    await reader.evaluate(async () => {
      await window.fetch("/save", { method: "POST", headers: [["X-Token", "1"]].values() });
    });
    assert.equal((await write("/save")).headers["x-token"], "1");
  });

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
    const { reader, refetch, write } = await open(t, XHR_WRAPPERS);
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
    assert.deepEqual([headers["x-open"], headers["x-send"]], ["once", "once"]);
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
