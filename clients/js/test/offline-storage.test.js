/** The offline store on a key-value store, without tabs or IndexedDB, against a real server. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";

import { createOfflineStore, keyValueStorage } from "@tidings/client/persist";
import { WebSocket } from "ws";
import { Relay } from "./support/browser.js";
import { until } from "./support/clock.js";
import { startNotes, User } from "./support/offline.js";
import { tokenOf } from "./support/tasks.js";
import { skip } from "./support/tidings.js";

// React Native lacks these.
delete globalThis.BroadcastChannel;
delete globalThis.navigator;
delete AbortSignal.prototype.throwIfAborted;

/** Behaves like AsyncStorage. Some calls overtake others, unless the caller waits for each. */
class Items {
  map = new Map([["theme", "dark"]]);
  #calls = 0;

  getItem(key) {
    return this.#later(() => this.map.get(key) ?? null);
  }

  setItem(key, value) {
    assert.equal(typeof value, "string");
    return this.#later(() => this.map.set(key, value));
  }

  removeItem(key) {
    return this.#later(() => this.map.delete(key));
  }

  getAllKeys() {
    return this.#later(() => [...this.map.keys()]);
  }

  /** All keys and values. */
  get text() {
    return [...this.map].join();
  }

  async #later(action) {
    for (let turns = ++this.#calls % 3; turns > 0; turns--) await setImmediate();
    return action();
  }
}

/** Subscribes to the notes. Returns a function that waits for their status and rows. */
function watchNotes(store) {
  const notes = store.query("notes");
  notes.subscribe(() => {});
  const view = ({ status, rows }) => [status, ...rows.map((row) => row.title + row.votes)];
  return (...expected) => until(() => isDeepStrictEqual(view(notes.get()), expected), expected);
}

function vote(store, id) {
  const local = (tx) => tx.update("note", id, ({ votes }) => ({ votes: votes + 1 }));
  const call = store.mutate("vote", { id, by: 1 }, { local });
  // Closing the store rejects it.
  call.catch(() => {});
  return call;
}

test("unusable storage options name their fix", (t) => {
  assert.throws(() => keyValueStorage({ getItem() {} }), /no setItem method/);
  assert.throws(() => createOfflineStore({ storage: new Items() }), /keyValueStorage/);
  t.mock.getter(globalThis, "crypto", () => ({}));
  assert.throws(() => keyValueStorage(new Items()), /crypto\.subtle\.digest/);
});

describe("with a server", { skip }, () => {
  let server;
  before(async () => {
    server = await startNotes();
  });
  after(() => server?.stop());

  /** A user with one note, and a device on which `start` restarts the application. */
  async function setUp(t, name) {
    const user = new User(server.url, name);
    await user.call("add", { id: name, title: "milk" });
    const network = new Relay(Number(new URL(server.url).port));
    await network.mend();
    const items = new Items();
    let store;
    t.after(() => {
      store.close();
      return network.cut();
    });
    const start = (token, options) => {
      store?.close();
      const storage = keyValueStorage(items);
      store = createOfflineStore({ url: network.url, token, storage, WebSocket, ...options });
      return store;
    };
    return { user, network, items, start };
  }

  test("rows and queued writes survive a restart, and are sent once", async (t) => {
    const { user, network, start } = await setUp(t, "ada");
    const first = start(user.token);
    await watchNotes(first)("ready", "milk0");
    await network.cut();
    vote(first, "ada");
    vote(first, "ada");
    assert.equal(await first.countPendingWrites(), 2);

    await watchNotes(start(user.token))("stale", "milk2");
    // The last user is assumed if there is no way to get a token.
    const offlineToken = () => Promise.reject(new Error("offline"));
    await watchNotes(start(offlineToken, { onError() {} }))("stale", "milk2");

    // The queue is sent even if nothing uses the store.
    const last = start(user.token);
    await network.mend();
    await until(async () => (await user.rows("notes"))[0].votes === 2);
    await watchNotes(last)("ready", "milk2");
    await until(async () => (await last.countPendingWrites()) === 0);
    assert.equal(await start(user.token).countPendingWrites(), 0);
  });

  test("a write that was stored without a tenant is kept, and belongs to one tenant", async (t) => {
    const { user, network, start } = await setUp(t, "tess");
    const tokenFor = (tenant) => tokenOf("tess", { tenant });
    await network.cut();
    // The name under which earlier releases stored this user's writes.
    const released = start(tokenFor("a"), { userOf: () => '[null,"tess"]' });
    vote(released, "tess");
    assert.equal(await released.countPendingWrites(), 1);

    const pending = async (store) => {
      assert.equal(await store.countPendingWrites(), 1);
      return store.queue().get().pending.length;
    };
    const store = start(tokenFor("a"));
    assert.equal(await pending(store), 1);
    store.setToken(tokenFor("b"));
    assert.equal(await pending(store), 0);
    assert.equal(await pending(start(tokenFor("b"))), 0);
    start(tokenFor("a"));
    await network.mend();
    await until(async () => (await user.rows("notes"))[0].votes === 1);
  });

  test("another user gets neither, and a sign-out deletes both", async (t) => {
    const { user, network, items, start } = await setUp(t, "bob");
    const first = start(user.token);
    await watchNotes(first)("ready", "milk0");
    await network.cut();
    vote(first, "bob");
    await until(() => /result\/.*milk/.test(items.text) && /write\//.test(items.text));

    const other = start(new User(server.url, "eve").token);
    const shown = [];
    other.query("notes").subscribe(({ rows }) => shown.push(...rows));
    assert.equal(await other.countPendingWrites(), 1);
    await network.mend();
    await watchNotes(other)("ready");
    assert.deepEqual([shown, other.queue().get().pending], [[], []]);
    assert.doesNotMatch(items.text, /milk/);
    assert.equal((await user.rows("notes"))[0].votes, 0);

    const returned = start(user.token);
    await until(async () => (await returned.countPendingWrites()) === 0);
    assert.equal((await user.rows("notes"))[0].votes, 1);
    await watchNotes(returned)("ready", "milk1");
    await network.cut();
    vote(returned, "bob");
    await until(() => /result\/.*milk/.test(items.text) && /write\//.test(items.text));
    returned.setToken(undefined);
    await until(() => items.map.size === 2);
    assert.deepEqual([...items.map.values()], ["dark", '""']);
    await network.mend();
  });

  test("`settled` waits for a write that is retried", async (t) => {
    const { user, start } = await setUp(t, "ray");
    const store = start(user.token);
    await assert.rejects(store.mutate("vote", { id: "ray", by: -1 }));
    await vote(store, "ray");
    const { failed, retry } = store.queue().get();
    retry(failed[0].id);
    await store.settled();
    assert.deepEqual(store.queue().get().failed, []);
    assert.equal((await user.rows("notes"))[0].votes, 0);
  });

  test("rows are stored once a full store has room", async (t) => {
    const { user, network, items, start } = await setUp(t, "dee");
    items.setItem = () => Promise.reject(new Error("disk full"));
    const store = start(user.token, { onError() {} });
    await watchNotes(store)("ready", "milk0");
    const reads = t.mock.method(items, "getItem");
    await until(() => reads.mock.calls.some((call) => call.arguments[0].endsWith("/user")));
    await store.countPendingWrites();
    await network.cut();
    delete items.setItem;
    await until(() => /result\/.*milk/.test(items.text));
    await watchNotes(start(user.token))("stale", "milk0");
    await network.mend();
  });

  test("a write that can be neither stored nor sent is refused", async (t) => {
    const { user, network, items, start } = await setUp(t, "eve");
    items.setItem = () => Promise.reject(new Error("disk full"));
    const store = start(user.token, { onError() {} });
    const shows = watchNotes(store);
    await shows("ready", "milk0");
    await network.cut();
    await until(() => store.connection().get().lastError);
    await assert.rejects(vote(store, "eve"), { code: "storage-unavailable" });
    assert.equal(await store.countPendingWrites(), 0);
    await network.mend();
    await shows("ready", "milk0");
  });

  test("a write with an opaque token needs `userOf`, and then outlasts a renewal", async (t) => {
    const { user, network, items, start } = await setUp(t, "fay");
    await network.cut();
    const onError = () => {};
    for (const token of ["first", () => "first"]) {
      const refusal = { code: "bad-request", message: /opaque token.*`userOf`/ };
      await assert.rejects(vote(start(token, { onError }), "fay"), refusal);
    }
    assert.doesNotMatch(items.text, /write\//);

    const options = { onError, userOf: () => "fay" };
    const store = start("first", options);
    vote(store, "fay");
    assert.equal(await store.countPendingWrites(), 1);
    const renewed = start(user.token, options);
    await network.mend();
    await watchNotes(renewed)("ready", "milk1");
  });

  test("a full store with damaged values is reported once, and writes are still sent", async (t) => {
    const { user, items, start } = await setUp(t, "cy");
    items.map.set("tidings%3Atest/1/write/damaged", "{");
    items.setItem = () => Promise.reject(new Error("disk full"));
    const errors = [];
    const store = start(user.token, { name: "test", onError: ({ code }) => errors.push(code) });
    await vote(store, "cy");
    await watchNotes(store)("ready", "milk1");
    assert.deepEqual(errors, ["storage-unavailable"]);
  });
});
