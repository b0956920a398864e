/** The page's script in a browser, with a Tidings whose frames the test chooses. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { BROWSER, launch, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { mainMarkup, openPage } from "./support/page-site.js";

const live = (html) => `<main data-live>${html}</main>`;

describe("the page's script", { skip }, () => {
  let browser;
  before(async () => {
    browser = await launch();
  });
  after(() => browser.close());

  const open = (t, render, options) => openPage(browser, t, render, options);

  test("a refetch updates the regions and the title, and bypasses caches", async (t) => {
    let count = 0;
    const { page, site, change } = await open(t, () => ({
      head: `<title>${++count}</title>`,
      body: `<h1>${count}</h1>${live(count)}<p id=p data-live>${count}</p>`,
      headers: { "Cache-Control": "max-age=3600" },
    }));
    await page.evaluate(() => {
      location.hash = "end";
      globalThis.events = [];
      for (const type of ["tidings:refetch", "tidings:updated"]) {
        addEventListener(type, ({ detail }) => events.push(detail?.reason ?? type));
      }
    });
    await change();
    assert.deepEqual([await page.textContent("body"), await page.title()], ["222", "2"]);
    // The second is for the heading, which is outside the regions.
    assert.deepEqual(await page.evaluate(() => events), [
      "changed",
      "tidings:updated",
      "tidings:updated",
    ]);
    assert.deepEqual([site.requests.length, site.refetches.length], [2, 1]);
    assert.equal(site.refetches[0].headers["tidings-record"], site.requests[0].id);
  });

  test("only a refetch that has changed nothing is reported", async (t) => {
    let text = "old";
    const { site, tidings, latest, change } = await open(t, () => live(text));
    text = "new";
    await change();
    const needless = latest();
    await change();
    await until(() => tidings.unchanged.length);
    assert.deepEqual([tidings.unchanged, site.requests.length], [[needless], 3]);
  });

  test("the old subscription is held until the new one is acknowledged", async (t) => {
    const { tidings, latest } = await open(t, () => live(""));
    const first = latest();
    tidings.isAcknowledging = false;
    await tidings.signal(first, "unsure");
    await until(() => tidings.subscribed.size === 2);
    assert.deepEqual([...tidings.subscribed], [first, latest()]);
    tidings.ack(latest());
    await tidings.follows(latest());
  });

  test("without data-live the body is updated, and a script's search box stays", async (t) => {
    const items = ["b"];
    const box = `document.body.prepend(Object.assign(document.createElement("input"), { id: "q" }))`;
    const row = (item) => `<li><input type=checkbox value=${item}>${item}</li>`;
    const render = () => `<ul>${items.map(row).join("")}</ul><script>${box}</script>`;
    const { page, change } = await open(t, render);
    await page.check("[value=b]");
    await page.fill("#q", "tea");
    await page.locator("#q").blur();
    items.unshift("a");
    await change();
    assert.equal(await page.inputValue("#q"), "tea");
    assert.deepEqual(await page.locator("li").allTextContents(), ["a", "b"]);
    assert.deepEqual(await page.locator("li:has(:checked)").allTextContents(), ["b"]);
  });

  test("a page that varies by Accept is found in the cache", async (t) => {
    let count = 0;
    const widget = `document.querySelector("main").append(document.createElement("input"))`;
    const { page, change } = await open(t, ({ headers }) => ({
      body: `${live(`<p>${++count}</p>`)}
        <script data-tidings-accept="${headers.accept}">${widget}</script>`,
      headers: { Vary: "Accept" },
    }));
    await change();
    assert.equal(await mainMarkup(page), "<p>2</p><input>");
  });

  test("a loader's early copy keeps the work of scripts on a page that is not cached", async (t) => {
    if (BROWSER === "webkit") return t.skip("WebKitGTK sends only-if-cached requests on a miss");
    let count = 0;
    const copy = `globalThis[Symbol.for("tidings.copy")] = document.documentElement.cloneNode(true);
      document.querySelector("main").append(document.createElement("input"));
      document.head.append(Object.assign(document.createElement("script"), { src }))`;
    const { page, change, site } = await open(t, () => live(""));
    site.render = () => ({
      fragment: `<meta name=tidings-recording content=same>${live(`<p>${++count}</p>`)}
        <script>const src = "${site.tidings.url}/v1/recordings/script.js"; ${copy}</script>`,
      headers: { "Cache-Control": "no-store" },
    });
    await page.reload();
    await site.tidings.signal("same");
    await page.getByText("2").waitFor();
    await change();
    assert.equal(await mainMarkup(page), "<p>3</p><input>");
  });

  test("a region that appears is shown", async (t) => {
    const { site, change, shows } = await open(t, () => live("a"));
    site.render = () => `${live("a")}<p id=alert data-live>b</p>`;
    await change();
    await shows("b");
  });

  test("a hidden tab waits, and so does a page that cancels the event", async (t) => {
    const { page, site, tidings, latest, elapse, warnings } = await open(t, () => live(""), {
      hasFakeClock: true,
    });
    await page.evaluate(() => {
      Object.defineProperty(document, "hidden", { value: true, writable: true });
      globalThis.asked = 0;
      addEventListener("tidings:refetch", (event) => ++asked === 1 && event.preventDefault());
    });
    await tidings.signal(latest());
    tidings.send({ t: "warnings", warnings: ["not followed"] });
    await until(() => warnings.includes("Tidings: not followed"));
    await page.clock.runFor(120_000);
    const counts = await page.evaluate(() => {
      const whileHidden = asked;
      document.hidden = false;
      document.dispatchEvent(new Event("visibilitychange"));
      return [whileHidden, asked];
    });
    assert.deepEqual(counts, [0, 1]);
    await elapse(() => site.refetches.length);
    assert.equal(await page.evaluate(() => asked), 2);
  });

  for (const status of [302, 401, 403, 404, 410]) {
    test(`after a ${status} the old content goes`, async (t) => {
      const { page, site, tidings, latest, shows } = await open(t, () => live("secret"), {
        path: "/#part",
      });
      const refusal = { status, body: "Sign in", headers: { Location: "/login" } };
      site.render = ({ path }) => (path === "/" ? refusal : { body: "Sign in", isLive: false });
      await tidings.signal(latest());
      await shows("Sign in");
      assert.equal(await page.textContent("body"), "Sign in");
      assert.deepEqual([site.refetches.length, site.requests[2].method], [1, "GET"]);
    });
  }

  test("a refusal does not cancel the user's own navigation", async (t) => {
    if (BROWSER !== "chromium") return t.skip("a navigation aborts this browser's fetches");
    const form = "<form method=post><button>Delete</button></form>";
    const { page, site, tidings, latest, shows } = await open(t, () => live(form));
    const refetched = page.waitForResponse((response) => response.status() === 404);
    site.render = async ({ method, path }) => {
      if (path === "/list") return "List";
      if (method === "GET") {
        await until(() => site.requests.some((request) => request.method === "POST"));
        return { status: 404 };
      }
      await refetched;
      // The page has handled the response by the time that it reports a later frame.
      const warned = page.waitForEvent("console", (message) => message.type() === "warning");
      tidings.send({ t: "warnings", warnings: ["later"] });
      await warned;
      return { status: 303, headers: { Location: "/list" } };
    };
    await tidings.signal(latest());
    await until(() => site.refetches.length);
    await page.click("button", { noWaitAfter: true });
    await shows("List");
  });

  test("a server that refuses only refetches causes one reload, not a loop", async (t) => {
    const render = ({ headers }) => (headers["tidings-refetch"] ? { status: 403 } : live("a"));
    const { site, tidings, latest, change, shows } = await open(t, render);
    await change();
    await tidings.signal(latest());
    await until(() => site.refetches.length === 3);
    assert.equal(site.requests.length - site.refetches.length, 2);
    await shows("a");
  });

  test("after errors the content stays, until a retry succeeds", async (t) => {
    const { page, site, tidings, latest, elapse, shows } = await open(t, () => live("old"), {
      hasFakeClock: true,
    });
    const seen = [];
    const responses = [
      { status: 500, body: live("error") },
      { status: 429, headers: { "Retry-After": "5" } },
      // WebKitGTK accepts a body that it cannot decode.
      {
        headers:
          BROWSER === "webkit" ? { "Content-Length": "99999" } : { "Content-Encoding": "gzip" },
      },
      live("new"),
    ];
    site.render = async () => {
      seen.push(await page.textContent("body"));
      return responses.shift();
    };
    await tidings.signal(latest());
    await elapse(() => !responses.length);
    await shows("new");
    assert.deepEqual(seen, ["old", "old", "old", "old"]);
  });

  test("a chunked response that is cut off is not shown", async (t) => {
    const { page, site, change, shows } = await open(t, () => live("old"));
    await page.evaluate(() => {
      // Other browsers imitate WebKitGTK, and get a response that ends normally.
      Object.defineProperty(navigator, "vendor", { value: "Apple Computer, Inc." });
      Object.defineProperty(navigator, "platform", { value: "Linux x86_64" });
    });
    const half = { body: "<main data-live>ne", isChunked: true, isCutOff: BROWSER === "webkit" };
    const whole = (text, end = "") => ({ body: live(text) + end, isChunked: true });
    for (const [text, ...responses] of [
      ["second", half, whole("second")],
      ["closed", whole("closed", "</html>")],
      ["first", whole("first"), { ...half, isLive: false }],
    ]) {
      site.render = () => responses.shift();
      await change();
      await shows(text);
    }
    assert.equal(site.refetches.length, 5);
  });

  test("a response without a recording is shown, and the page keeps asking for one", async (t) => {
    const { site, tidings, latest, shows, warnings } = await open(t, () => live("a"));
    const responses = [{ body: live("b"), isLive: false }];
    site.render = () => responses.shift() ?? live("c");
    await tidings.signal(latest());
    await shows("c");
    await tidings.follows(latest());
    assert.match(warnings.join(), /has no recording/);
  });

  test("the socket returns after a drop, a reconnect frame, an error and silence", async (t) => {
    const { tidings, settled, elapse } = await open(t, () => live(""), { hasFakeClock: true });
    const causes = [
      () => tidings.sockets.at(-1).terminate(),
      () => tidings.send({ t: "reconnect", delay_ms: 1200, reason: "draining" }),
      () => tidings.send({ t: "error", id: "subscribe", code: "busy", retry: true }),
      () => tidings.send({ t: "hello", v: 1, heartbeat_ms: 1000 }),
    ];
    for (const [index, cause] of causes.entries()) {
      cause();
      await elapse(() => tidings.sockets.length === index + 2);
      await settled();
    }
  });

  test("a page that Back restores subscribes again", async (t) => {
    const caching = await launch({ backForwardCache: true });
    const render = ({ path }) => ({ isLive: path === "/" });
    const { page, site, tidings, latest } = await openPage(caching, t, render);
    t.after(() => caching.close());
    await page.evaluate(() => addEventListener("pageshow", () => console.log("restored")));
    await page.goto(`${site.url}/other`);
    await until(() => !tidings.subscribed.size);
    await page.evaluate(() => history.back());
    await tidings.follows(latest());
    assert.equal(site.requests.length, 2);
  });

  test("a pushed URL is followed if the server has it, and else left alone", async (t) => {
    const render = ({ path }) => (path === "/modal" ? { status: 404 } : live(path));
    const { page, site, tidings, settled, shows } = await open(t, render);
    const push = (url) =>
      page.evaluate((url) => {
        history.pushState(null, "", url);
        // Without the Navigation API, the script notices the URL at the next mutation.
        if (!globalThis.navigation) document.body.append("");
      }, url);
    await push("/modal");
    await until(() => site.refetches.length && !tidings.subscribed.size);
    await shows("/");
    await push("/?page=2");
    await shows("/?page=2");
    await settled();
    assert.equal(site.requests.length, 3);
  });

  test("a strict CSP with Trusted Types is not violated", async (t) => {
    let count = 0;
    const render = () => {
      const nonce = `nonce${++count}`;
      const policy = `default-src 'none'; script-src 'nonce-${nonce}'; style-src 'nonce-${nonce}';
        connect-src 'self' ws://127.0.0.1:*; require-trusted-types-for 'script';
        trusted-types tidings; img-src 'self'`;
      const style = `<style nonce="${nonce}" id=s${count}>p { order: ${count} }</style>`;
      return {
        nonce,
        head: `<script nonce="${nonce}">violations = [];
          addEventListener("securitypolicyviolation", (e) => violations.push(e.violatedDirective))
          </script>`,
        body: live(`${style}<p>${count}</p>`),
        headers: { "Content-Security-Policy": policy.replaceAll("\n", "") },
      };
    };
    const { page, change } = await open(t, render);
    await change();
    const order = await page.$eval("p", (element) => getComputedStyle(element).order);
    assert.deepEqual([order, await page.evaluate(() => violations)], ["2", []]);
  });

  for (const library of ["turbo", "htmx2", "htmx4"]) {
    let count = 0;
    const render = ({ path, method }) => ({
      head: `<script src=/lib/${library}></script><meta name=turbo-prefetch content=false>`,
      body: `<div hx-boost=true hx-boost:inherited=true><a href=/a>To a</a> <a href=/b>To b</a>
        <form method=post><button>Post</button></form></div>
        ${live(`<h1>${method} ${path}</h1><p>${++count}</p>`)}`,
      status: method === "POST" && library === "turbo" ? 422 : 200,
    });

    test(`${library}: each visit is followed on one socket, but not a POST`, async (t) => {
      const { page, site, tidings, settled, change, shows } = await open(t, render);
      for (const name of ["a", "b"]) {
        await page.click(`text=To ${name}`);
        await shows(`GET /${name}`);
        await settled();
        await change();
        await shows(String(count));
      }
      const paths = site.requests.map((request) => request.path);
      assert.deepEqual(paths, ["/", "/a", "/a", "/b", "/b"]);

      await page.evaluate(() => history.back());
      await shows("GET /a");
      await until(() => [...tidings.subscribed].length === 1);
      const followed = () => site.requests.find(({ id }) => tidings.subscribed.has(id));
      await until(() => followed()?.path === "/a");

      await page.click("text=Post");
      await shows("POST /a");
      await until(() => !tidings.subscribed.size);
      assert.equal(tidings.sockets.length, 1);
    });

    test(`${library}: a form is live again once its submission has succeeded`, async (t) => {
      let version = 1;
      let status = 500;
      const { page, change, shows } = await open(t, ({ method }) => {
        if (method === "POST") {
          return {
            status,
            fragment: " ",
            headers: { "Content-Type": "text/vnd.turbo-stream.html" },
          };
        }
        return {
          head: `<script src=/lib/${library}></script>`,
          body: live(`<form method=post hx-post=/ hx-swap=none><input name=tag>
            <input name=title value=t${version}><p>Version ${version}</p></form>`),
        };
      });
      const submit = () =>
        page.evaluate(() => {
          const ended = new Promise((resolve) => {
            for (const type of ["turbo:submit-end", "htmx:afterRequest", "htmx:finally:request"]) {
              addEventListener(type, () => resolve());
            }
          });
          document.forms[0].requestSubmit();
          return ended;
        });
      const values = () => page.$eval("form", (form) => [...new FormData(form).values()]);
      await page.fill("[name=tag]", "red");
      await page.fill("[name=title]", "mine");
      await submit();
      version = 2;
      await change();
      assert.deepEqual(await values(), ["red", "mine"]);
      status = 200;
      await submit();
      await shows("Version 2");
      assert.deepEqual(await values(), ["red", "t2"]);
      await page.fill("[name=tag]", "blue");
      version = 3;
      await change();
      assert.deepEqual(await values(), ["blue", "t2"]);
    });

    test(`${library}: the page can do the refresh itself`, async (t) => {
      const { page, site, change, shows } = await open(t, render);
      await page.evaluate(() => {
        document.addEventListener("tidings:refetch", (event) => {
          event.preventDefault();
          const { url } = event.detail;
          if (globalThis.Turbo) Turbo.visit(url, { action: "replace" });
          else htmx.ajax("GET", url, { target: "main", select: "main", swap: "outerHTML" });
        });
      });
      for (let round = 0; round < 2; round++) {
        await change();
        await shows(String(count));
      }
      const byLibrary = site.refetches.filter(
        ({ headers }) => headers["hx-request"] || headers["x-turbo-request-id"],
      );
      assert.deepEqual([site.requests.length, byLibrary.length], [3, 2]);
    });
  }

  test("a Turbo frame with a src follows its own recording", async (t) => {
    const head = "<script src=/lib/turbo></script>";
    const { page, site, tidings, latest, shows } = await open(t, () => ({ head, body: live("") }));
    const texts = { "/": "top", "/a": "first", "/b": "second" };
    const frame = (id) => `<turbo-frame id=${id} src=/${id}><li>Loading</li></turbo-frame>`;
    const form = () => `<form><input name=q value="${texts["/a"]}"></form>`;
    const contents = { "/a": () => form() + frame("b"), "/b": () => "" };
    site.render = ({ path, headers }) => {
      const text = `<p>${texts[path]}</p>`;
      if (path === "/list") return { head, body: live(`<p>${texts["/"]}</p>${frame("a")}`) };
      if (!contents[path]) return { head, body: live("<p>elsewhere</p>") };
      if (!texts[path]) return { status: 403, fragment: "<turbo-frame id=b>denied</turbo-frame>" };
      const id = headers["turbo-frame"];
      const isLive = Boolean(headers["tidings-record"] || headers["tidings-refetch"]);
      return { isLive, fragment: `<turbo-frame id=${id}>${text}${contents[path]()}</turbo-frame>` };
    };
    const change = async (path, text) => {
      texts[path === "/list" ? "/" : path] = text;
      const outdated = site.requests.filter((request) => request.path === path).map(({ id }) => id);
      await until(async () => {
        for (const id of outdated) if (tidings.subscribed.has(id)) await tidings.signal(id);
        // The notice of a conflict, which is outside the body, quotes the same text.
        const body = page.locator("body");
        return body.getByText(text || "denied", { exact: true }).isVisible();
      }, `${path} is updated`);
    };
    const shown = () => page.locator("p, li").allTextContents();

    await page.evaluate(() => Turbo.visit("/list"));
    await shows("second");
    await page.fill("input", "mine");
    await change("/b", "second 2");
    await change("/a", "first 2");
    await change("/list", "top 2");
    assert.deepEqual(await shown(), ["top 2", "first 2", "second 2"]);
    assert.equal(await page.inputValue("input"), "mine");
    assert.equal(site.refetches.filter(({ path }) => path === "/list").length, 1);

    await page.evaluate(() => Turbo.visit("/other"));
    await shows("elsewhere");
    await tidings.follows(latest());
    Object.assign(texts, { "/a": "first 3", "/b": "second 3" });
    await page.goBack();
    await shows("first 3");
    await shows("second 3");
    await change("/b", "");
    assert.deepEqual(await shown(), ["top 2", "first 3"]);
  });

  for (const library of ["htmx2", "htmx4"]) {
    test(`${library}: a new element has its behaviour`, async (t) => {
      const head = `<script src=/lib/${library}></script>`;
      const { page, site, change, shows } = await open(t, () => ({ head, body: live("<input>") }));
      await page.fill("input", "mine");
      const body = live("<input><button hx-post=/done>Do</button>");
      site.render = ({ path }) => (path === "/" ? { head, body } : { fragment: "Done" });
      await change();
      await page.click("button");
      await shows("Done");
    });
  }
});
