/** The client and the stores learn from the server which claim names a tenant. */

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { test } from "node:test";

import { createOfflineStore, keyValueStorage } from "@tidings/client/persist";
import { createStore } from "@tidings/client/store";
import { until } from "./support/clock.js";
import { Network } from "./support/network.js";
import { entry, observe } from "./support/store.js";

// Each store is the only tab.
delete globalThis.BroadcastChannel;
delete globalThis.navigator;
// The real one finishes on another thread, which the fake clock would not wait for.
crypto.subtle.digest = async (_, bytes) =>
  new Uint8Array(createHash("sha256").update(bytes).digest()).buffer;

const jwt = (claims) => `h.${Buffer.from(JSON.stringify(claims)).toString("base64url")}.s`;
const orgOf = (token) => JSON.parse(Buffer.from(token.split(".")[1], "base64url")).org;
const ACME = jwt({ sub: "ann", org: "acme" });
const RENEWED = jwt({ sub: "ann", org: "acme", session: 2 });
const GLOBEX = jwt({ sub: "ann", org: "globex" });

/** A device, and a server on which each tenant has one row, whose ID is the tenant. */
class Site extends Network {
  claim = "org";
  items = new Map();
  /** The tenant and the ID of each write, in order. */
  saved = [];

  constructor(t, isOfflineStore) {
    super();
    this.isOfflineStore = isOfflineStore;
    t.after(() => this.store.close());
  }

  async start(token, options) {
    this.store?.close();
    const { items } = this;
    const storage = keyValueStorage({
      getItem: (key) => items.get(key),
      setItem: (key, value) => items.set(key, value),
      removeItem: (key) => items.delete(key),
      getAllKeys: () => [...items.keys()],
    });
    const fetch = (url, init) => this.#respond(url, init);
    const create = this.isOfflineStore ? createOfflineStore : createStore;
    this.store = this.connect({ token, fetch, storage, ...options }, create);
    this.tasks = observe(this.store.query("tasks"));
    await this.#settle();
  }

  async #respond(url, { headers, body }) {
    if (!this.accepts) throw new TypeError("offline");
    if (url.pathname === "/v1/whoami") {
      return Response.json({ anonymous: false, tenant_claim: this.claim });
    }
    const org = orgOf(new Headers(headers).get("Authorization"));
    this.saved.push(`${org}:${JSON.parse(body).id}`);
    return Response.json({ cursor: "h.r:1", records: {} });
  }

  handle(socket, frame) {
    const { t, id, scope, token, since } = frame;
    const say = (reply) => queueMicrotask(() => socket.say(reply));
    if (token) socket.org = orgOf(token);
    if (t === "hello") say({ t, v: 1, tenant_claim: this.claim });
    if (t === "publish") this.saved.push(`${socket.org}:${frame.event}`);
    if (t !== "subscribe") return;
    say({ t: "ack", id, scope, cursor: "h.r:1", resumed: !!since });
    const rows = [entry({ id: socket.org })];
    const snapshot = { type: "task", plan: "incremental", persist: true, rows };
    if (!since) say({ t: "snapshot", scope, cursor: "h.r:1", ...snapshot });
  }

  #settle() {
    return this.clock.advance(1_200);
  }

  async goOffline() {
    this.accepts = false;
    this.last?.cut();
    await this.#settle();
  }

  /** Without `hasSockets`, only requests get through. */
  async goOnline(hasSockets = true) {
    this.accepts = true;
    if (hasSockets) this.store.connection().get().reconnect();
    await this.#settle();
    await this.clock.advance(5_000);
    await this.#settle();
  }

  async setToken(token) {
    this.store.setToken(token);
    await this.#settle();
  }

  async add(id) {
    this.outcome = undefined;
    const local = (tx) => tx.list("tasks").insert(id, { id });
    this.store.mutate("add", { id }, { local }).catch((error) => (this.outcome = error.code));
    await this.#settle();
  }

  shows(...ids) {
    const shown = () => this.tasks.get().rows.map(({ id }) => id);
    return until(() => shown().join() === ids.join(), `the rows are [${ids}]`);
  }

  async hasSaved(...writes) {
    await until(() => this.saved.length >= writes.length);
    assert.deepEqual(this.saved, writes);
  }
}

for (const isOfflineStore of [false, true]) {
  const kind = isOfflineStore ? "an offline store" : "a store";

  test(`${kind} sends no write to the tenant that its user has switched to`, async (t) => {
    const site = new Site(t, isOfflineStore);
    await site.start(ACME);
    await site.shows("acme");
    await site.goOffline();
    await site.add("a");
    await site.setToken(GLOBEX);
    assert.deepEqual(site.tasks.get().rows, []);
    await site.goOnline();
    await site.shows("globex");
    await site.add("b");
    await site.hasSaved("globex:b");
    if (!isOfflineStore) return;
    await site.setToken(ACME);
    await site.hasSaved("globex:b", "acme:a");
  });

  test(`${kind} takes neither the claim nor a renewal for a change of user`, async (t) => {
    const site = new Site(t, isOfflineStore);
    site.accepts = false;
    await site.start(ACME);
    await site.add("a");
    await site.setToken(RENEWED);
    await site.goOnline();
    await site.hasSaved("acme:a");
    await site.shows("acme");
    const { length } = site.tasks.seen;
    await site.setToken(ACME);
    assert.ok(site.tasks.seen.slice(length).every(({ rows }) => rows.length === 1));
    assert.equal(site.outcome, undefined);
  });

  for (const hasSockets of [true, false]) {
    const first = hasSockets ? "a socket" : "a write";

    test(`${kind} notices a switch from before ${first} first reached the server`, async (t) => {
      const site = new Site(t, isOfflineStore);
      site.accepts = false;
      await site.start(ACME);
      await site.add("a");
      await site.setToken(GLOBEX);
      await site.goOnline(hasSockets);
      await site.goOnline();
      await site.shows("globex");
      assert.deepEqual([site.saved, site.outcome], [[], "signed-out"]);
      if (!isOfflineStore) return;
      await site.start(ACME);
      await site.hasSaved("acme:a");
    });
  }
}

const SWITCHES = {
  "a reload": (site) => site.start(GLOBEX),
  "a reload with a token function": (site) => site.start(() => GLOBEX),
  "a reload that adds the option": (site) => site.start(GLOBEX, { tenantClaim: "org" }),
  setToken: (site) => site.setToken(GLOBEX),
  "setToken with a function": (site) => site.setToken(() => GLOBEX),
};

for (const [name, switchTenant] of Object.entries(SWITCHES)) {
  for (const hasSockets of [true, false]) {
    const first = hasSockets ? "a socket" : "a write";

    test(`writes keep their tenants across ${name} before ${first} gets through`, async (t) => {
      const site = new Site(t, true);
      site.accepts = false;
      await site.start(name === "setToken" ? ACME : () => ACME);
      await site.add("a");
      await switchTenant(site);
      await site.add("b");
      await site.goOnline(hasSockets);
      await site.goOnline();
      await site.hasSaved("globex:b");
      await site.shows("globex");
      const { pending, failed } = observe(site.store.queue()).get();
      assert.deepEqual([pending, failed], [[], []]);
      await site.start(RENEWED);
      await site.hasSaved("globex:b", "acme:a");
    });
  }
}

test("what was stored without a tenant stays with the tenant that had the device", async (t) => {
  const site = new Site(t, true);
  site.claim = undefined;
  await site.start(ACME);
  await site.shows("acme");
  site.claim = "org";
  await site.start(ACME);
  await site.goOffline();
  await site.add("a");
  for (const options of [{}, { tenantClaim: "org" }]) {
    await site.start(() => RENEWED, options);
    await site.shows("acme", "a");
  }
  for (const token of [GLOBEX, jwt({ sub: "ann" })]) {
    await site.start(token);
    assert.deepEqual(site.tasks.get().rows, []);
    await site.goOnline();
    assert.deepEqual(site.saved, []);
    await site.goOffline();
  }
  await site.start(ACME);
  await site.goOnline();
  await site.hasSaved("acme:a");
});

async function readItems(fixture) {
  const text = await readFile(new URL(`fixtures/${fixture}`, import.meta.url), "utf8");
  return Object.entries(JSON.parse(text));
}

test("a store that was saved with an unknown user shows no rows without a token", async (t) => {
  const site = new Site(t, true);
  const unreachable = () => Promise.reject(new TypeError("offline"));
  site.items = new Map(await readItems("offline-key-value-tenants.json"));
  site.accepts = false;
  await site.start(unreachable);
  await site.shows("acme", "a");
  const marker = await readItems("offline-key-value-user-unknown.json");
  site.items = new Map([...site.items, ...marker]);
  await site.start(unreachable);
  assert.deepEqual(site.tasks.get().rows, []);
  await site.start(ACME);
  await site.shows("acme", "a");
});

test("a store with a remembered claim is restored for its tenant alone", async (t) => {
  const site = new Site(t, true);
  site.items = new Map(await readItems("offline-key-value-tenants.json"));
  site.accepts = false;
  await site.start(ACME);
  await site.shows("acme", "a");
  await site.start(GLOBEX);
  assert.deepEqual(site.tasks.get().rows, []);
  await site.goOnline();
  await site.start(ACME);
  await site.hasSaved("globex:b", "acme:a");
});

for (const isOfflineStore of [false, true]) {
  const kind = isOfflineStore ? "an offline store" : "a store";
  test(`${kind} whose option contradicts the server neither reads nor writes`, async (t) => {
    const site = new Site(t, isOfflineStore);
    await site.start(ACME, { tenantClaim: "team" });
    assert.match(site.tasks.get().error.message, /`tenantClaim` is "team".* is "org"/);
    assert.deepEqual(site.tasks.get().rows, []);
    await site.add("a");
    assert.deepEqual(site.saved, []);
    await site.start(ACME, { tenantClaim: "org" });
    await site.hasSaved(...(isOfflineStore ? ["acme:a"] : []));
  });
}
