/**
 * The recipes of docs/guide/front-ends.md, with the real libraries, recorder and server. All pages
 * go through each step of one scenario together, since most of a step is a wait for a retry.
 */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";

import Database from "better-sqlite3";

import { buildWith, bundle, copyClient, install } from "./front-ends/build.js";
import { Gateway } from "./front-ends/gateway.js";
import { Tab } from "./front-ends/tab.js";
import { launch, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { isMatrix } from "./support/matrix.js";
import { listen } from "./support/recorder-proxy.js";
import { freePort, LAUNCHER, Tidings } from "./support/tidings.js";

/** `reads` is the number of requests in a refresh after a change to the notes. */
const FRONT_ENDS = [
  { name: "react-router", builder: "react-router", server: "react-router/server.js", reads: 1 },
  { name: "sveltekit", builder: "vite", server: "sveltekit/build/index.js", reads: 1 },
  { name: "nuxt", builder: "nuxt", server: "nuxt/.output/server/index.mjs", reads: 2 },
  { name: "apollo", file: "apollo.jsx", reads: 2, hasCache: true },
  { name: "apollo-keys", file: "apollo-keys.jsx", reads: 1, hasCache: true },
  { name: "urql", file: "urql.jsx", reads: 2, hasCache: true },
  { name: "rtk-query", file: "rtk-query.jsx", reads: 2, hasCache: true },
  { name: "angular", file: "angular.js", reads: 2 },
  { name: "zustand", file: "zustand.jsx", reads: 1, hasCache: true, hasOtherOrigin: true },
  { name: "components", file: "components.jsx", reads: 2 },
  { name: "no-bundler", file: "no-bundler.html", reads: 2 },
];

/** One of each kind: a framework with loaders, a cache, another origin, and no library at all. */
const BY_DEFAULT = ["sveltekit", "apollo", "zustand", "no-bundler"];
const NAMED = process.env.TIDINGS_FRONT_ENDS?.split(",");

/** Nuxt takes longer to install and build than all the others, so it runs only if it is named. */
function isChosen({ name }) {
  if (NAMED) return NAMED.includes(name);
  return isMatrix ? name !== "nuxt" : BY_DEFAULT.includes(name);
}

const SITES = FRONT_ENDS.filter(isChosen).map(
  // Each has the teams `team` to `team + 2`: its first page, its next page and its archive.
  (frontEnd, index) => ({ ...frontEnd, team: 10 * (index + 1), tab: new Tab() }),
);

const SCHEMA = `
  create table teams (id integer primary key, name text not null);
  create table notes (id integer primary key, team integer not null, title text not null)`;
const CONFIG = `
[database]
url = "sqlite:app.db"
[recordings]
tables = ["*"]
# Under load, requests are slow, and the default would hold signals back for seconds.
refetch_budget = 1000
# The tests count requests.
verify_after = "off"
`;

const tidings = new Tidings(CONFIG);
const servers = [];
let db;
let browser;
let apiUrl;

function addNote(team, title) {
  db.prepare("insert into notes (team, title) values (?, ?)").run(team, title);
}

async function startServer(script) {
  const port = await freePort();
  const env = {
    ...process.env,
    NODE_ENV: "production",
    DATABASE: db.name,
    TIDINGS_URL: tidings.url,
    // Under load, the default would leave a response without a recording.
    TIDINGS_TIMEOUT_S: "30",
    HOST: "127.0.0.1",
    PORT: port,
    PROTOCOL_HEADER: "x-forwarded-proto",
  };
  const [program, ...args] = [...LAUNCHER, process.execPath, "--import", "./data.js", script];
  const cwd = join(import.meta.dirname, "front-ends");
  const child = spawn(program, args, { cwd, env, stdio: ["ignore", "ignore", "pipe"] });
  const server = { child, log: "" };
  servers.push(server);
  child.stderr.on("data", (text) => (server.log += text));
  const url = `http://127.0.0.1:${port}`;
  await until(() => {
    assert.equal(child.exitCode, null, server.log);
    return fetch(url).catch(() => false);
  });
  return url;
}

async function openSite(site) {
  const { name, team } = site;
  for (const id of [team, team + 1, team + 2]) {
    db.prepare("insert into teams values (?, 'Team')").run(id);
    addNote(id, `first of ${id}`);
  }
  await (site.builder ? buildWith(site.builder, name) : bundle(site.file));
  site.gateway = new Gateway(site.server ? await startServer(site.server) : apiUrl);
  await site.gateway.listen();
  const origin = site.hasOtherOrigin ? apiUrl : site.gateway.url;
  const url = `${origin}${site.file ? `/${name}` : ""}/teams/${team}`;
  await site.tab.open(browser, url, { TIDINGS_URL: tidings.url, OTHER_ORIGIN: site.gateway.url });
  await site.tab.shows(`first of ${team}`);
  await site.tab.becomesLive();
}

before(async () => {
  if (skip) return;
  await install();
  if (NAMED?.includes("nuxt")) await install("nuxt");
  await copyClient();
  await tidings.start(SCHEMA);
  db = new Database(join(tidings.data, "../app.db"));
  browser = await launch();
  apiUrl = await startServer("api.js");
  await Promise.all(SITES.map(openSite));
});

after(async () => {
  if (skip) return;
  await browser?.close();
  for (const { gateway } of SITES) gateway?.close();
  for (const { child } of servers) child.kill("SIGKILL");
  db?.close();
  await tidings.stop();
});

/** Runs `check` for each site at once. It must leave nothing in the browser's console. */
function step(title, check, { sites = SITES, prepare = () => {} } = {}) {
  describe(title, { skip, concurrency: true }, () => {
    before(prepare);
    for (const site of sites) {
      test(site.name, async () => {
        site.gateway.requests = [];
        await check(site);
        await site.tab.rest();
        assert.deepEqual(site.tab.problems.splice(0), []);
      });
    }
  });
}

step("a write shows after exactly one refresh", async ({ tab, gateway, team, reads }) => {
  await tab.staysIntact(async () => {
    addNote(team, "written");
    await tab.shows("written");
  });
  const requests = gateway.requests.filter(({ method }) => method !== "OPTIONS");
  const refetches = requests.map(({ isRefetch }) => isRefetch);
  assert.deepEqual(refetches, Array(reads).fill(true), JSON.stringify(requests));
});

step("the page's own mutation is sent once", async ({ tab, gateway }) => {
  await tab.page.getByText("Add", { exact: true }).click();
  await tab.shows("written,added");
  await tab.rest();
  const isWrite = ({ method, body }) => method === "POST" && !body.includes('"query ');
  assert.equal(gateway.requests.filter(isWrite).length, 1);
});

step("a link and Back are current after a change elsewhere", async ({ tab, team }) => {
  const followLink = () => tab.page.getByText("Next").click();
  await followLink();
  await tab.shows(`first of ${team + 1}`);
  await tab.rest();
  addNote(team, "before Back");
  await tab.rest();
  await tab.page.goBack();
  await tab.shows("before Back");
  addNote(team + 1, "before the link");
  await tab.rest();
  await followLink();
  await tab.shows("before the link");
  await tab.page.goBack();
  await tab.shows("before Back");
});

step(
  "cached data is current when it reappears without a navigation",
  async ({ tab, team }) => {
    const toggle = () => tab.page.getByText("Archive", { exact: true }).click();
    await toggle();
    await tab.shows(`first of ${team + 2}`, "aside");
    await toggle();
    addNote(team + 2, "while closed");
    // Signals arrive in order, so the first one has been handled once this shows.
    addNote(team, "afterwards");
    await tab.shows("afterwards");
    await tab.rest();
    await toggle();
    await tab.shows("while closed", "aside");
    addNote(team + 2, "while open");
    await tab.shows("while open", "aside");
    await toggle();
  },
  { sites: SITES.filter(({ hasCache }) => hasCache) },
);

step(
  "a form that copies its data keeps an edit, and the page catches up afterwards",
  async ({ tab, team, gateway }) => {
    await tab.page.fill("textarea", "Edited");
    await tab.signalledBy(() => addNote(team, "during the edit"));
    await tab.runTimers(20);
    assert.deepEqual([await tab.page.inputValue("textarea"), gateway.requests], ["Edited", []]);
    await tab.page.fill("textarea", "Team");
    await tab.shows("during the edit");
  },
  { sites: SITES.filter(({ name }) => name === "sveltekit") },
);

/** `fail` starts the outage, and returns a function that ends it. No write follows its end. */
function outageStep(what, fail, options) {
  const check = async (site) => {
    const { tab, gateway, team, reads } = site;
    await tab.staysIntact(async () => {
      const repair = await fail(site);
      tab.failedRequests = 0;
      addNote(team, `during ${what}`);
      const attempts = () => gateway.requests.filter(({ isRefetch }) => isRefetch).length;
      // A request that fails in the network is tried once more, without our headers.
      await until(() => attempts() >= reads || tab.failedRequests >= 2 * reads);
      await repair();
      await tab.shows(`during ${what}`);
    });
  };
  step(`the page survives ${what}, and recovers`, check, options);
}

outageStep("a 502", ({ gateway }) => {
  gateway.isBroken = true;
  return () => (gateway.isBroken = false);
});

outageStep("a refused connection", ({ gateway }) => {
  gateway.close();
  return () => gateway.listen();
});

async function breakRead(name, team) {
  const file = `${db.name}.fault-${name}-${team}`;
  await writeFile(file, "");
  return () => rm(file);
}

// The routers stream the notes, and GraphQL reports faults in a 200. The others respond with 500.
outageStep("a fault in a stream or a resolver", ({ team }) => breakRead("notes", team));

// SvelteKit reports this in a 200 too.
outageStep("a fault in a loader", ({ team }) => breakRead("team", team), {
  sites: SITES.filter(({ builder }) => builder),
});

step(
  "a write during a restart of Tidings shows, and so does the next",
  async ({ tab, team }) => {
    await tab.staysIntact(async () => {
      await tab.shows("during the restart");
      await tab.rest();
      addNote(team, "after the restart");
      await tab.shows("after the restart");
    });
  },
  {
    async prepare() {
      await tidings.kill();
      for (const { team } of SITES) addNote(team, "during the restart");
      await tidings.restart();
    },
  },
);

describe("the fallback", { skip, concurrency: true }, () => {
  before(() => bundle("fallback.js"));

  /** With `hasReload`, a refresh updates the heading, but not the form or the notes. */
  async function openPage(team, hasReload = false) {
    db.prepare("insert into teams values (?, 'Badgers')").run(team);
    addNote(team, "first");
    const tab = new Tab();
    const globals = { TIDINGS_URL: tidings.url, hasReload };
    await tab.open(browser, `${apiUrl}/fallback/teams/${team}`, globals);
    await tab.shows("first");
    await tab.becomesLive();
    const loads = () => tab.page.evaluate(() => sessionStorage.loads.length);
    const notice = tab.page.locator("[data-tidings-notice]");
    return { tab, page: tab.page, loads, notice };
  }

  const rename = (team) => db.prepare("update teams set name = 'Otters' where id = ?").run(team);

  for (const hasReload of [false, true]) {
    const team = hasReload ? 1000 : 2000;
    const kind = hasReload ? "that its own reload leaves out" : "without a reload of its own";

    test(`a page ${kind} is reloaded once, and rests`, async () => {
      const { tab, page, loads } = await openPage(team, hasReload);
      const isReloaded = page.waitForEvent("load");
      addNote(team, "second");
      await isReloaded;
      await tab.shows("first,second");
      await tab.becomesLive();
      assert.deepEqual([await loads(), tab.problems], [2, []]);
    });

    test(`a page ${kind} keeps a draft, and offers the reload`, async () => {
      const { tab, page, loads, notice } = await openPage(team + 1, hasReload);
      await page.fill("#draft", "Unsent");
      addNote(team + 1, "second");
      await notice.getByText("Reload").waitFor();
      assert.deepEqual([await page.inputValue("#draft"), await loads()], ["Unsent", 1]);
      page.on("dialog", (dialog) => dialog.accept());
      await Promise.all([page.waitForEvent("load"), notice.getByText("Reload").click()]);
      await tab.shows("first,second");
    });

    test(`a page ${kind} is left alone after its own write`, async () => {
      const { tab, page, loads, notice } = await openPage(team + 2, hasReload);
      await tab.signalledBy(() => page.getByText("Add").click());
      await tab.shows("first,added");
      await tab.rest();
      assert.deepEqual([await loads(), await notice.count(), tab.problems], [1, 0, []]);
    });

    test(`a page ${kind} is left alone while its own write awaits its response`, async () => {
      const { tab, page, loads, notice } = await openPage(team + 3, hasReload);
      let respond;
      await page.route("**/api/notes/*", async (route) => {
        if (route.request().method() !== "POST") return route.continue();
        const response = await route.fetch();
        respond = () => route.fulfill({ response });
      });
      await tab.signalledBy(() => page.getByText("Add").click());
      await until(() => respond);
      await tab.rest({ heldRequests: 1 });
      assert.deepEqual([await loads(), await notice.count()], [1, 0]);
      await respond();
      await tab.shows("first,added");
      await tab.rest();
      assert.deepEqual([await loads(), await notice.count(), tab.problems], [1, 0, []]);
    });
  }

  test("a form that has copied its data catches up with the heading", async () => {
    const { page, loads } = await openPage(3000, true);
    const isReloaded = page.waitForEvent("load");
    rename(3000);
    await isReloaded;
    await until(async () => (await page.inputValue("#name")) === "Otters");
    assert.equal(await loads(), 2);
  });

  test("a form that a slow response fills is no input of the reader", async () => {
    const { tab, page } = await openPage(3003);
    await page.evaluate(() => (document.querySelector("#draft").value = "Filled late"));
    const isReloaded = page.waitForEvent("load");
    addNote(3003, "second");
    await isReloaded;
    await tab.shows("first,second");
  });

  test("a route in the fragment leaves the previous route's data behind", async () => {
    const { tab, page, loads, notice } = await openPage(3002);
    await page.evaluate(() => {
      document.querySelector("main").remove();
      location.hash = "/editor";
    });
    await page.fill("#draft", "Unsent");
    await tab.rest();
    await tab.signalledBy(() => addNote(3002, "second"));
    await tab.runTimers(100);
    assert.deepEqual([await loads(), await notice.count()], [1, 0]);
  });

  test("input from an earlier step, which is no longer shown, prevents the reload", async () => {
    const { page, loads, notice } = await openPage(3001);
    await page.locator("#draft").pressSequentially("Step one");
    await page.evaluate(() => document.querySelector("#draft").remove());
    rename(3001);
    await notice.getByText("Reload").waitFor();
    assert.equal(await loads(), 1);
  });
});

// These count refreshes, so no other test writes during their requests.
describe("XMLHttpRequest", { skip }, () => {
  before(() => bundle("xhr.js"));

  /** Opens a page that reads `path` with axios, and lists its `results` and `errors`. */
  async function openReader(t, path) {
    const gateway = new Gateway(apiUrl);
    await gateway.listen();
    t.after(() => gateway.close());
    const tab = new Tab();
    const globals = { TIDINGS_URL: tidings.url, path, results: [], errors: [] };
    await tab.open(browser, `${gateway.url}/xhr/teams/0`, globals);
    await tab.page.evaluate(() => {
      globalThis.load = () => {
        globalThis.controller = new AbortController();
        return axios.get(path, { signal: controller.signal }).then(
          ({ data }) => results.push(data.length),
          (error) => errors.push(error.code),
        );
      };
      connectPage({ url: TIDINGS_URL, refresh: load });
      return load();
    });
    const outcome = () => tab.page.evaluate(() => ({ results, errors }));
    return { gateway, tab, outcome };
  }

  test("a request that is aborted in flight ends, and the page stays live", async (t) => {
    const { tab, outcome } = await openReader(t, "/api/notes/1");
    await tab.becomesLive();
    await tab.page.evaluate(() => {
      const request = new XMLHttpRequest();
      request.open("GET", path);
      request.onloadend = () => errors.push("loadend");
      request.send();
      request.abort();
    });
    addNote(1, "first");
    await until(async () => (await outcome()).results.includes(1));
    await tab.rest();
    assert.deepEqual([(await outcome()).errors, tab.problems], [["loadend"], []]);
  });

  test("a request that is aborted while it waits to be repeated ends", async (t) => {
    const { gateway, tab, outcome } = await openReader(t, "/api/notes/2");
    await tab.becomesLive();
    gateway.isBroken = true;
    gateway.requests = [];
    // The page can have refreshed already, if the server was unsure about its first read.
    const { results } = await outcome();
    addNote(2, "first");
    await until(() => gateway.requests.filter(({ isRefetch }) => isRefetch).length === 2);
    await tab.page.evaluate(() => controller.abort());
    gateway.isBroken = false;
    await until(async () => (await outcome()).results.includes(1));
    await tab.rest();
    assert.deepEqual(await outcome(), { results: [...results, 1], errors: ["ERR_CANCELED"] });
    assert.deepEqual(tab.problems, []);
  });

  test("a read that is redirected to another origin works without our headers", async (t) => {
    const received = [];
    const other = createServer(({ method, headers }, response) => {
      if (method === "GET") received.push(...Object.keys(headers));
      response.writeHead(200, { "Access-Control-Allow-Origin": "*" }).end("[1, 2, 3]");
    });
    t.after(() => other.close().closeAllConnections());
    const { tab, outcome } = await openReader(t, `/api/moved?to=${await listen(other)}`);
    await tab.rest();
    // One refresh distinguishes the redirect from a short outage.
    assert.deepEqual(await outcome(), { results: [3, 3], errors: [] });
    assert.doesNotMatch(`${received}`, /tidings/);
    assert.match(`${tab.problems}`, /^Tidings: GET \S+\/api\/moved is not live[^,]*$/);
  });
});
