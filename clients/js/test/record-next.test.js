/** A Next.js application that is live through `liveServer` and `<Live />`, in Chromium. */

import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";

import Database from "better-sqlite3";

import { launch, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { NextApp } from "./support/next-app.js";
import { RecorderProxy } from "./support/recorder-proxy.js";

describe("Next.js", { skip }, () => {
  const proxy = new RecorderProxy();
  const app = new NextApp();
  let browser;
  let database;
  let url;
  let version = 0;

  /** Returns the new word. */
  function write(key, word = `${key} v${++version}`) {
    database.prepare("insert or replace into words values (?, ?)").run(key, word);
    return word;
  }

  /** Makes the application throw before it reads `key`. Returns a function that repairs it. */
  function breakRead(t, key) {
    const file = join(app.folder, `fault in ${key}`);
    const repair = () => rmSync(file, { force: true });
    writeFileSync(file, "");
    t.after(repair);
    return repair;
  }

  const shows = (tab, word) => tab.getByText(word, { exact: true }).waitFor();

  /** Opens a tab, which notes its refetches and prefetches. An error or a reload fails the test. */
  async function open(t, path) {
    const tab = await browser.newPage();
    const problems = [];
    tab.refetches = 0;
    tab.on("pageerror", (error) => problems.push(error));
    tab.on("request", (request) => {
      if (!request.headers()["tidings-refetch"]) return;
      tab.refetches += 1;
      const named = request.headers()["tidings-record"];
      if (named !== "1") tab.replaces = named;
    });
    tab.prefetched = "";
    tab.prefetches = 0;
    await tab.route(/_rsc=/, async (route) => {
      if (!route.request().headers()["next-router-prefetch"]) return route.continue();
      tab.prefetches += 1;
      const response = await route.fetch();
      const payload = await response.text();
      await route.fulfill({ response });
      tab.prefetched += payload;
    });
    await tab.goto(url + path);
    tab.on("load", () => problems.push("reloaded"));
    t.after(async () => {
      await tab.unrouteAll({ behavior: "ignoreErrors" });
      await tab.close();
      assert.deepEqual(problems, []);
    });
    return tab;
  }

  before(async () => {
    await proxy.start();
    database = new Database(proxy.database);
    await app.install({
      DATABASE_URL: `file:${proxy.database}`,
      TIDINGS_URL: proxy.url,
      TIDINGS_PUBLIC_URL: proxy.tidings.url,
      NEXT_PUBLIC_TIDINGS_URL: proxy.tidings.url,
      TIDINGS_TIMEOUT_S: "60",
      TIDINGS_POST_READS: "/form",
    });
    await app.build();
    assert.equal(proxy.starts, 0);
    url = await app.start();
    browser = await launch();
  });

  after(async () => {
    await browser?.close();
    await app.stop();
    database?.close();
    await proxy.stop();
  });

  test("each kind of route makes one recording, with its pattern as the name", async () => {
    const routes = [
      ["/api/teams/acme", "/api/teams/[id]"],
      ["/rewritten/acme", "/api/teams/[id]"],
      ["/api/teams/guarded", "/api/teams/[id]", ["proxy", "team guarded"]],
      ["/guarded/7", "/guarded/:id", ["proxy", "team acme"]],
      ["/api/wrapped/acme", "/api/wrapped/[id]"],
      ["/api/legacy/acme", "/api/legacy/[id]"],
    ];
    for (const [path, pattern, expected = ["team acme"]] of routes) {
      const { starts } = proxy;
      const response = await fetch(url + path, { headers: { "Tidings-Record": "1" } });
      const { name, keys, warnings } = await proxy.recordingOf(response);
      assert.deepEqual([name, keys, warnings], [pattern, expected, undefined]);
      assert.equal(proxy.starts, starts + 1);
    }
  });

  test("liveHandler works alone, and Next.js does not cache its calls", async () => {
    const alone = await app.start({ WITHOUT_LIVE_SERVER: "1" });
    const record = (path) => fetch(alone + path, { headers: { "Tidings-Record": "1" } });
    assert.equal((await record("/api/teams/acme")).headers.get("Tidings-Recording"), null);
    const { starts } = proxy;
    for (const [path, pattern] of [
      ["/api/wrapped/acme", "/api/wrapped/:id"],
      ["/api/wrapped/acme", "/api/wrapped/:id"],
      ["/api/legacy/acme", "/api/legacy/[id]"],
    ]) {
      const { name, keys } = await proxy.recordingOf(await record(path));
      assert.deepEqual([name, keys], [pattern, ["team acme"]]);
    }
    assert.equal(proxy.starts, starts + 3);
  });

  test("a prerendered page has no ID, and counts as a cache hit", async () => {
    const response = await fetch(`${url}/fixed`, { headers: { "Tidings-Record": "1" } });
    assert.ok(!(await response.text()).includes(proxy.tidings.url));
    assert.equal((await proxy.recordingOf(response)).cache_hits, 1);
  });

  test("a cached value is named, with its expiry", async () => {
    const headers = { "Tidings-Refetch": "1" };
    for (const kind of ["directive", "expiring", "lasting"]) {
      let hit;
      await until(async () => {
        hit = await proxy.recordingOf(await fetch(`${url}/api/cached/${kind}`, { headers }));
        return hit.keys.length === 0 && hit.cache_expires_s !== 60;
      });
      assert.match(hit.warnings.join(), kind === "directive" ? /use cache/ : /unstable_cache/);
      assert.equal(hit.cache_expires_s > 60 && hit.cache_expires_s <= 901, kind !== "lasting");
      assert.doesNotMatch(JSON.stringify(hit), /hunter2|cache_hits|max_age_s/);
    }
  });

  test("layouts, pages, streamed components and metadata are live", async (t) => {
    const tab = await open(t, "/teams/1");
    await tab.getByLabel("draft").fill("unsaved");
    for (const key of ["ann", "team 1", "streamed"]) await shows(tab, write(key));
    const title = write("title 1");
    await until(async () => (await tab.title()) === title);
    assert.equal(await tab.getByLabel("draft").inputValue(), "unsaved");
    assert.equal(await tab.locator("#team").getAttribute("data-refetch"), "true");
    assert.ok(proxy.recordings.has(tab.replaces));
  });

  test("a change to what a client component has fetched shows the notice", async (t) => {
    const fetched = write("team fetched");
    const tab = await open(t, "/client");
    await shows(tab, fetched);
    await shows(tab, write("ann"));
    await tab.locator("html[data-tidings=live]").waitFor();
    write("team fetched");
    await shows(tab, "This page has changed.");
    assert.equal(await tab.getAttribute("html", "data-tidings"), "stale");
  });

  test("beside connectPage, only a change that no refresh shows reloads the page", async (t) => {
    write("team indexed", "First name");
    const shown = write("team shown");
    const tab = await browser.newPage();
    t.after(() => tab.close());
    await tab.goto(`${url}/paired`);
    await shows(tab, shown);
    let reloadCount = 0;
    tab.on("load", () => reloadCount++);
    await shows(tab, write("ann"));
    await shows(tab, write("team indexed", "Second name"));
    await tab.locator("html[data-tidings=stale]").waitFor();
    await shows(tab, write("ann"));
    assert.equal(reloadCount, 0);
    await shows(tab, write("team shown"));
    await until(() => reloadCount === 1);
  });

  test("a navigation and Back keep everything followed, without a refresh", async (t) => {
    const second = write("team 2");
    const tab = await open(t, "/teams/1");
    const first = write("team 1");
    await shows(tab, first);
    const { refetches } = tab;
    await tab.getByText("second").click();
    await shows(tab, second);
    await tab.goBack();
    await shows(tab, first);
    await tab.goForward();
    await shows(tab, second);
    assert.equal(tab.refetches, refetches);
    await shows(tab, write("ann"));
    const third = write("team 1");
    await tab.goBack();
    await shows(tab, third);
    await tab.getByText("second").click();
    await shows(tab, second);
    await shows(tab, write("team 2"));
  });

  test("metadata and a layout from a prefetch are live", async (t) => {
    const layout = write("prefetched");
    const oldTitle = write("title 4");
    const tab = await open(t, "/teams/3");
    await until(() => tab.prefetched.includes(layout));
    await tab.getByText("slow").click();
    await shows(tab, layout);
    await shows(tab, write("prefetched"));

    const other = await open(t, "/teams/1");
    await until(() => other.prefetched.includes(oldTitle));
    const title = write("title 4");
    await other.getByText("fourth").click();
    await until(async () => (await other.title()) === title);
  });

  test("what a navigation into the layout or a Server Action renders is live", async (t) => {
    const bob = write("bob");
    const tab = await open(t, "/plain");
    await tab.getByText("enter").click();
    await tab.locator("#team").waitFor();
    await shows(tab, write("ann"));
    await tab.getByText("switch").click();
    await shows(tab, bob);
    await shows(tab, write("bob"));
  });

  test("a page stays while the application is down, and then catches up", async (t) => {
    const tab = await open(t, "/teams/1");
    await shows(tab, write("team 1"));
    const isRefresh = ({ pathname }) => pathname === "/teams/1";
    for (const status of [502, 500]) {
      await tab.route(isRefresh, (route) => route.fulfill({ status }), { times: 1 });
      await shows(tab, write("team 1"));
    }
  });

  for (const [place, path, key, broken] of [
    ["a page", "/teams/1", "team 1", "team 1"],
    ["a layout", "/teams/1", "team 1", "ann"],
    ["a streamed component", "/teams/1", "team 1", "streamed"],
    ["metadata", "/teams/1", "team 1", "title 1"],
    ["a page with error.jsx", "/caught", "caught", "caught"],
  ]) {
    test(`the content outlasts a fault in ${place}, and recovers without a write`, async (t) => {
      const tab = await open(t, path);
      await tab.getByLabel("draft").fill("unsaved");
      await shows(tab, write(broken === "title 1" ? key : broken));
      const element = await tab.getByText(`${key} v`).elementHandle();
      const repair = breakRead(t, broken);
      const { refetches } = tab;
      const word = write(key);
      await until(() => tab.refetches >= refetches + 2);
      assert.ok(await element.isVisible());
      repair();
      await shows(tab, word);
      assert.equal(await tab.getByLabel("draft").inputValue(), "unsaved");
      await shows(tab, write(key));
    });
  }

  test("a link leads away from a page whose refresh keeps failing", async (t) => {
    for (const fail of [
      () => breakRead(t, "team 1"),
      (tab) => tab.route(/teams\/1\?_rsc/, (route) => route.fulfill({ status: 500 })),
    ]) {
      const second = write("team 2");
      const tab = await open(t, "/teams/1");
      await shows(tab, write("ann"));
      const repair = await fail(tab);
      const { refetches } = tab;
      write("team 1");
      await until(() => tab.refetches >= refetches + 2);
      await tab.getByText("second").click();
      await shows(tab, second);
      await shows(tab, write("team 2"));
      if (typeof repair === "function") repair();
    }
  });

  test("a layout is live around an error that the page has always shown", async (t) => {
    breakRead(t, "caught");
    const tab = await open(t, "/caught");
    await shows(tab, "caught");
    await shows(tab, write("ann"));
    await shows(tab, write("ann"));
  });

  test("a refresh that would write keeps the content, and shows the notice", async (t) => {
    for (const path of ["/inbox", "/inbox?delayMs=200"]) {
      write("message", "none");
      const tab = await open(t, path);
      await tab.locator("html[data-tidings=live]").waitFor();
      write("message");
      await tab.getByText(/^This page (has|may have) changed/).waitFor();
      await shows(tab, "inbox: none");
    }
    assert.equal(database.prepare("select word from words where key = 'seen'").get(), undefined);
  });

  test("a server action reports whether it wrote", async (t) => {
    for (const [word, expected] of Object.entries({ no: "0", longer: "1" })) {
      const tab = await open(t, "/form");
      // Before hydration, the browser would submit the form itself.
      await tab.waitForFunction(() => Object.keys(document.forms[0]).join().includes("__react"));
      await tab.locator("[name=word]").fill(word);
      const [response] = await Promise.all([
        tab.waitForResponse((response) => "next-action" in response.request().headers()),
        tab.keyboard.press("Enter"),
      ]);
      assert.deepEqual([response.status(), response.headers()["tidings-wrote"]], [200, expected]);
    }
  });

  test("notFound() and redirect() take effect in a refresh", async (t) => {
    const second = write("team 2");
    for (const [id, state, expected] of [
      [5, "deleted", "This page could not be found."],
      [6, "moved", second],
    ]) {
      const tab = await open(t, `/teams/${id}`);
      await shows(tab, write(`team ${id}`));
      write(`team ${id}`, state);
      await shows(tab, expected);
    }
  });

  test("a commit costs one request, and a link still leads to current content", async (t) => {
    const layout = write("prefetched");
    const title = write("title 4");
    const tab = await open(t, "/teams/3");
    await until(() => tab.prefetched.includes(layout) && tab.prefetched.includes(title));
    await shows(tab, write("team 3"));
    const { refetches, prefetches } = tab;
    for (let commit = 0; commit < 2; commit++) await shows(tab, write("team 3"));
    assert.deepEqual([tab.refetches, tab.prefetches], [refetches + 2, prefetches]);
    const current = write("prefetched");
    await tab.getByText("slow").click();
    await shows(tab, current);
    await shows(tab, write("prefetched"));
  });
});
