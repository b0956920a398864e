/** `connectPage` with imitations of front ends, on a clock that the tests move. */

import "./support/query-page.js";

import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { connectPage } from "@tidings/client/page";

import { hasGraphQLErrors } from "../dist/pages/refetch/verdict.js";
import { FakeClock } from "./support/clock.js";
import { APP, capturedFetch, get, SCRIPTED, scripted, site } from "./support/query-page.js";

const clock = new FakeClock();
performance.now = clock.now;
globalThis.setTimeout = (run, delayMs = 0) => clock.schedule(delayMs, run);
globalThis.clearTimeout = (cancel) => typeof cancel === "function" && cancel();
globalThis.navigation = new EventTarget();

/** Longer than any delay of the scheduler. */
const rest = () => clock.advance(130_000);

let warnings;
beforeEach((t) => {
  scripted.reset();
  scripted.ended.clear();
  location.href = `${APP}/`;
  document.body = { innerText: "", innerHTML: "" };
  document.querySelector = () => null;
  warnings = [];
  t.mock.method(console, "warn", (...parts) => warnings.push(parts.join(" ")));
});

function connect(t, options) {
  const refreshes = [];
  const refresh = (keys) => {
    refreshes.push(keys);
    return options.refresh(keys);
  };
  const stop = connectPage({ url: SCRIPTED, ...options, refresh });
  t.after(() => {
    stop();
    return rest();
  });
  return { refreshes, stop };
}

function navigate(path, isBack = false) {
  dispatchEvent(new Event(isBack ? "popstate" : "click"));
  location.href = APP + path;
  navigation.dispatchEvent(new Event("currententrychange"));
}

/** A store that shows each path's value, or the error of its last request. */
async function openStore(t, paths, options = {}) {
  const shown = {};
  const read = options.read ?? (async (path) => (await get(path)).value);
  const load = async (path) => {
    shown[path] = await read(path).catch((error) => error.message);
  };
  const refresh = (keys) => Promise.all((keys ?? paths).map(load));
  const connection = connect(t, { refresh, ...options });
  await Promise.all(paths.map(load));
  await rest();
  return { shown, load, ...connection };
}

const byPath = ({ url }) => new URL(url).pathname;

/** Makes requests fail as they do without a network, until the returned function is called. */
function cutNetwork() {
  const { respond } = site;
  site.respond = () => Promise.reject(new TypeError("network error"));
  return () => Object.assign(site, { respond });
}

function post(path, query) {
  return get(path, { method: "POST", body: JSON.stringify({ query }) });
}

test("a commit causes one refresh, and an idle page none", async (t) => {
  const { shown, refreshes } = await openStore(t, ["/a", "/b"]);
  assert.deepEqual(refreshes, []);
  const [first] = scripted.requests;
  scripted.write("/a");
  scripted.write("/b");
  await rest();
  assert.deepEqual(shown, { "/a": 1, "/b": 1 });
  assert.deepEqual(refreshes, [undefined]);
  const { replaces, cache } = scripted.requests[2];
  assert.deepEqual([replaces, cache], [first.id, "no-store"]);
  assert.deepEqual(scripted.takeRefetches(), ["/a", "/b"]);
  assert.equal(scripted.subscribed.length, 2);
  assert.deepEqual(warnings, []);
});

test("with `key`, a refresh learns what has changed", async (t) => {
  const { shown, refreshes } = await openStore(t, ["/a", "/b", "/c"], { key: byPath });
  scripted.write("/a");
  scripted.write("/c");
  await rest();
  scripted.write("/b");
  await rest();
  assert.deepEqual(refreshes, [["/a", "/c"], ["/b"]]);
  assert.deepEqual(shown, { "/a": 1, "/b": 1, "/c": 1 });
});

test("data that came with the document gets one refresh, unless it has a recording", async (t) => {
  document.body = { innerText: "rendered by the server", innerHTML: "" };
  const hydrated = await openStore(t, ["/a"], { key: byPath });
  assert.deepEqual(hydrated.refreshes, [[]]);
  hydrated.stop();

  const [{ id }] = scripted.requests;
  document.querySelector = () => ({ content: id });
  const { refreshes } = connect(t, { refresh: () => get("/a") });
  await rest();
  assert.equal(refreshes.length, 0);
  scripted.write("/a");
  await rest();
  assert.equal(refreshes.length, 1);
});

test("a first refresh that the framework ignores is repeated", async (t) => {
  let isHydrated = false;
  connect(t, { refresh: () => isHydrated && get("/a") });
  await clock.advance(5000);
  isHydrated = true;
  await rest();
  assert.deepEqual([scripted.takeRefetches(), scripted.subscribed.length], [["/a"], 1]);
});

test("a refresh waits for reads, writes, `isBusy` and a visible tab", async (t) => {
  let isBusy = false;
  const { shown, load } = await openStore(t, ["/a"], { isBusy: () => isBusy });
  const holdRequest = (send) => () => {
    const release = scripted.hold();
    send();
    return release;
  };
  const obstacles = [
    holdRequest(() => load("/other")),
    holdRequest(() => fetch("/save", { method: "PUT" })),
    () => {
      isBusy = true;
      return () => (isBusy = false);
    },
    () => {
      document.hidden = true;
      return () => {
        document.hidden = false;
        document.dispatchEvent(new Event("visibilitychange"));
      };
    },
  ];
  for (const [index, begin] of obstacles.entries()) {
    const end = begin();
    scripted.write("/a");
    await clock.advance(1500);
    assert.deepEqual(scripted.takeRefetches(), []);
    end();
    await rest();
    assert.deepEqual([shown["/a"], scripted.takeRefetches()], [index + 1, ["/a"]]);
  }
});

test("the page's own reload after its write replaces the refresh", async (t) => {
  const { load, refreshes } = await openStore(t, ["/a"]);
  const saving = fetch("/save", { method: "POST" });
  scripted.write("/a");
  await saving;
  await load("/a");
  await rest();
  assert.deepEqual(refreshes, []);
});

test("a request for a part of the data does not replace the whole", async (t) => {
  const { shown } = await openStore(t, ["/a"]);
  const [whole] = scripted.requests;
  await get("/a", { headers: { "X-Only": "count" } });
  await rest();
  assert.ok(scripted.subscribed.includes(whole.id));
  scripted.write("/a");
  await rest();
  assert.deepEqual([shown["/a"], scripted.subscribed.length], [1, 1]);
});

for (const [name, begin] of Object.entries({
  "a network error": cutNetwork,
  "status 502": () => {
    scripted.statuses["/a"] = 502;
    return () => delete scripted.statuses["/a"];
  },
})) {
  test(`a refresh hides ${name} for as long as it lasts`, async (t) => {
    const { shown, refreshes } = await openStore(t, ["/a"]);
    const end = begin();
    scripted.write("/a");
    await rest();
    assert.equal(shown["/a"], 0);
    end();
    await rest();
    assert.deepEqual([shown["/a"], refreshes.length], [1, 1]);
  });
}

test("a broken route neither stops the others nor multiplies its retries", async (t) => {
  const { shown } = await openStore(t, ["/a", "/b"]);
  scripted.statuses["/a"] = 500;
  for (let write = 1; write <= 5; write++) {
    scripted.write("/b");
    await rest();
    assert.deepEqual(shown, { "/a": 0, "/b": write });
  }
  scripted.takeRefetches();
  await clock.advance(60_000);
  assert.ok(scripted.takeRefetches().length <= 6);
});

test("a refresh that was overtaken while it was held does not leave older data", async (t) => {
  let shown;
  const refresh = async () => {
    shown = (await Promise.all([get("/a"), get("/b")])).map(({ value }) => value);
  };
  connect(t, { refresh });
  await refresh();
  scripted.statuses["/a"] = 500;
  for (let write = 0; write < 2; write++) {
    scripted.write("/b");
    await rest();
  }
  delete scripted.statuses["/a"];
  await rest();
  assert.deepEqual(shown, [0, 2]);
});

test("a read that has always failed is neither held nor polled", async (t) => {
  scripted.statuses["/a"] = 500;
  const { shown, refreshes } = await openStore(t, ["/a", "/b"]);
  scripted.write("/b");
  await rest();
  assert.deepEqual(shown, { "/a": "status 500", "/b": 1 });
  assert.deepEqual([refreshes.length, scripted.requests.length], [1, 4]);
});

test("a refusal reaches the page at once, and is not repeated", async (t) => {
  const { shown } = await openStore(t, ["/a"]);
  scripted.statuses["/a"] = 403;
  scripted.write("/a");
  await rest();
  assert.deepEqual([shown["/a"], scripted.takeRefetches()], ["status 403", ["/a"]]);
});

test("a refresh that throws is reported and repeated", async (t) => {
  let isBroken = true;
  const refresh = () => (isBroken ? assert.fail("no router yet") : get("/a"));
  connect(t, { refresh });
  await get("/a");
  scripted.write("/a");
  await clock.advance(5000);
  assert.match(warnings[0], /no router yet/);
  isBroken = false;
  await rest();
  assert.deepEqual(scripted.takeRefetches(), ["/a"]);
});

const GRAPHQL = {
  isRead: ({ url }) => url.endsWith("/graphql"),
  read: async (path) => (await post(path, "{ value }")).data.value,
};

test("a fault in a 200 is hidden briefly, then shown, and then overcome", async (t) => {
  const { shown } = await openStore(t, ["/graphql"], GRAPHQL);
  for (const [durationMs, expected] of [
    [4000, 0],
    [60_000, null],
  ]) {
    scripted.errors["/graphql"] = "value";
    scripted.write("/graphql");
    await clock.advance(durationMs);
    assert.equal(shown["/graphql"], expected);
    delete scripted.errors["/graphql"];
    await rest();
    assert.equal(shown["/graphql"], scripted.values["/graphql"]);
  }
  scripted.takeRefetches();
  await rest();
  assert.deepEqual(scripted.takeRefetches(), []);
});

test("masked GraphQL errors are a fault, and a record's own errors are not", () => {
  const bodies = [
    { errors: [{ message: "Internal server error" }], data: null },
    [{ data: { list: null }, errors: [{ message: "failed", path: ["list"] }] }],
    { data: { job: { errors: [{ message: "timeout" }] } } },
    { errors: [], path: "/" },
  ];
  for (const indent of [0, 2]) {
    const faults = bodies.map((body) => hasGraphQLErrors(JSON.stringify(body, null, indent)));
    assert.deepEqual(faults, [true, true, false, false]);
  }
});

test("a client that has captured `fetch` is reported, also with `key`", async (t) => {
  location.href = `${APP}/captured`;
  connect(t, { key: byPath, refresh: () => capturedFetch("/a") });
  await clock.advance(1000);
  assert.deepEqual(warnings, ["Tidings: page /captured is not live: refresh sent no read"]);
});

test("a response that has always had partial errors is live, and rests", async (t) => {
  scripted.errors["/graphql"] = "secret";
  const { shown } = await openStore(t, ["/graphql"], GRAPHQL);
  scripted.write("/graphql");
  await rest();
  assert.deepEqual([shown["/graphql"], scripted.requests.length], [1, 2]);
  const [first, refetch] = scripted.requests;
  assert.equal(refetch.replaces, first.id);
});

test("a mutation is never recorded or repeated, even if `isRead` accepts it", async (t) => {
  const outcomes = [];
  const mutate = () => post("/graphql", "\nmutation Add($n: Int) { add(n: $n) }");
  const refresh = () => mutate().catch((error) => outcomes.push(error.message));
  scripted.statuses["/graphql"] = 502;
  connect(t, { ...GRAPHQL, refresh });
  await rest();
  assert.deepEqual(outcomes, ["status 502"]);
  assert.deepEqual(
    scripted.requests.map(({ isRecorded }) => isRecorded),
    [false],
  );
});

test("a read that is not live says why, once", async (t) => {
  scripted.skipped["/search"] = "post_reads";
  const isRead = ({ method, url }) => method === "GET" || url.endsWith("/search");
  const refresh = () => Promise.all([get("/a"), post("/search"), post("/rpc")]);
  connect(t, { isRead, refresh });
  await refresh();
  scripted.write("/a");
  await rest();
  assert.deepEqual(warnings, [
    `Tidings: POST ${APP}/search is not live: add it to the middleware's post_reads`,
  ]);
});

test("a read stays live if its client aborts after reading the body, as urql does", async (t) => {
  const aborted = { text: () => Promise.reject(new DOMException("", "AbortError")) };
  t.mock.method(Response.prototype, "clone", () => aborted, { times: 1 });
  const { shown, refreshes } = await openStore(t, ["/a"]);
  assert.equal(refreshes.length, 0);
  scripted.write("/a");
  await rest();
  assert.equal(shown["/a"], 1);
});

test("an outage that ends just before the attempt without our headers blames no middleware", async (t) => {
  const { shown } = await openStore(t, ["/brief"]);
  t.mock.method(site, "respond", () => Promise.reject(new TypeError("refused")), { times: 1 });
  scripted.write("/brief");
  await rest();
  scripted.write("/brief");
  await rest();
  assert.equal(shown["/brief"], 2);
  assert.deepEqual(warnings, []);
});

test("a read that is redirected to another origin works, and is not polled", async (t) => {
  scripted.statuses["/moved"] = 302;
  const { refreshes } = connect(t, { refresh: () => get("/moved") });
  const [result] = await Promise.all([get("/moved"), rest()]);
  assert.deepEqual([result, refreshes.length, warnings.length], [{ value: 0 }, 1, 1]);
});

test("after the disconnection, nothing is subscribed, marked or refreshed", async (t) => {
  const { stop, refreshes, load } = await openStore(t, ["/a"]);
  stop();
  scripted.write("/a");
  await load("/b");
  await rest();
  assert.deepEqual([refreshes, scripted.subscribed], [[], []]);
  assert.equal(scripted.requests.at(-1).isRecorded, false);
});

const PAGES = { "/": ["/user", "/a"], "/one": ["/user", "/b"], "/two": ["/user", "/a", "/c"] };
const pathsShown = () => PAGES[location.pathname];

/** Each has `visit`, which follows a navigation, `value`, which it shows, and its options. */
const FRONT_ENDS = {
  "a router that reloads what differs"() {
    const data = {};
    const load = async (path) => Object.assign(data, { [path]: (await get(path)).value });
    return {
      visit: () =>
        Promise.all(
          pathsShown()
            .slice("/user" in data ? 1 : 0)
            .map(load),
        ),
      value: (path) => data[path],
      refresh: () => Promise.all(pathsShown().map(load)),
    };
  },
  "a router that restores its history"() {
    const history = {};
    const load = async () => {
      const { pathname } = location;
      const read = async (path) => [path, (await get(path)).value];
      history[pathname] = Object.fromEntries(await Promise.all(pathsShown().map(read)));
    };
    return {
      visit: (isBack) => (isBack && history[location.pathname]) || load(),
      value: (path) => history[location.pathname][path],
      refresh: () => void load().catch(() => {}),
    };
  },
  "a cache that shares requests in flight"() {
    const cache = {};
    const inFlight = {};
    const load = (path) => {
      inFlight[path] ??= get(path)
        .then(({ value }) => Object.assign(cache, { [path]: value }))
        .finally(() => delete inFlight[path]);
      return inFlight[path];
    };
    return {
      visit: () => Promise.all(pathsShown().flatMap((path) => (path in cache ? [] : load(path)))),
      value: (path) => cache[path],
      refresh: (keys) =>
        Promise.all(pathsShown().flatMap((path) => (keys.includes(path) ? load(path) : []))),
      key: byPath,
    };
  },
};

for (const [name, create] of Object.entries(FRONT_ENDS)) {
  test(`${name} becomes current after random steps, and rests`, async (t) => {
    let state = Number(process.env.TIDINGS_QUERY_SEED ?? 1);
    const pick = (choices) => {
      state = (state * 48_271) % 0x7fffffff;
      return choices[state % choices.length];
    };
    const frontEnd = create();
    connect(t, frontEnd);
    await frontEnd.visit();
    await rest();
    const write = () => scripted.write(pick(["/user", "/a", "/b", "/c"]));
    const visit = () => {
      const isBack = pick([true, false]);
      navigate(pick(Object.keys(PAGES)), isBack);
      return frontEnd.visit(isBack);
    };
    const writeDuringOutage = async () => {
      const restore = cutNetwork();
      write();
      await clock.advance(pick([100, 5000, 70_000]));
      restore();
    };
    for (let round = 0; round < Number(process.env.TIDINGS_QUERY_STEPS ?? 60); round++) {
      for (let step = 0; step < 4; step++) {
        await pick([write, write, visit, writeDuringOutage])();
        await clock.advance(pick([0, 30, 120, 600, 3000]));
      }
      await rest();
      const expected = pathsShown().map((path) => scripted.values[path] ?? 0);
      assert.deepEqual(pathsShown().map(frontEnd.value), expected, `round ${round}`);
      const requestCount = scripted.requests.length;
      await rest();
      assert.equal(scripted.requests.length, requestCount, `round ${round}`);
    }
  });
}
