/** A write with a login cookie is made as the user and tenant who began it, on a real server. */

import assert from "node:assert/strict";
import { createServer } from "node:http";
import { after, before, describe, test } from "node:test";

import { createOfflineStore, keyValueStorage } from "@tidings/client/persist";
import { createStore } from "@tidings/client/store";
import { until } from "./support/clock.js";
import { listen } from "./support/recorder-proxy.js";
import { observe } from "./support/store.js";
import { noBinary, Tidings } from "./support/tidings.js";

const ORIGIN = "http://app.test";
const SCHEMA = "create table notes (id text not null primary key, owner text)";
const USERS = {
  ann: { id: "Änn, 1", tenant: "acme" },
  "ann-at-globex": { id: "Änn, 1", tenant: "globex" },
  bob: { id: "bob", tenant: "acme" },
};
const ANN = "Änn, 1@acme";

const configOf = (application) => `
[serve]
origins = ["${ORIGIN}"]
[auth.session]
url = "${application}"
cookies = ["login"]
subject = "id"
claims = { tenant = "tenant" }
[database]
url = "sqlite:notes.db"
[entities.note]
table = "notes"
persist = true
[queries.notes]
sql = "select id, owner from notes"
policy = "true"
[mutations.add]
sql = "insert into notes values (:id, claims.sub || '@' || claims.tenant)"
policy = "true"
`;

describe("a write with a cookie", { skip: noBinary }, () => {
  const application = createServer(({ headers }, response) => {
    const user = USERS[headers.cookie?.replace("login=", "")] ?? {};
    response.writeHead(200, { "Content-Type": "application/json" }).end(JSON.stringify(user));
  });
  let server;
  before(async () => {
    server = new Tidings(configOf(await listen(application)));
    server.isDev = false;
    await server.start(SCHEMA);
  });
  after(async () => {
    await server?.stop();
    application.close().closeAllConnections();
  });

  /** A browser whose cookie is that of `login`, with its storage. */
  function openBrowser(t) {
    const items = new Map();
    const browser = { login: "ann", isOnline: true, errors: [], items };
    const options = {
      url: server.url,
      transport: "sse",
      onError: (error) => browser.errors.push(error),
      async fetch(url, init) {
        if (!browser.isOnline) throw new TypeError("offline");
        const headers = new Headers(init.headers);
        headers.set("Origin", ORIGIN);
        if (browser.login) headers.set("Cookie", `login=${browser.login}`);
        return fetch(url, { ...init, headers });
      },
    };
    const storage = keyValueStorage({
      getItem: (key) => items.get(key),
      setItem: (key, value) => items.set(key, value),
      removeItem: (key) => items.delete(key),
      getAllKeys: () => [...items.keys()],
    });
    const keep = (store) => {
      t.after(() => store.close());
      return store;
    };
    browser.open = () => keep(createStore(options));
    browser.openOffline = (userOf) => keep(createOfflineStore({ ...options, storage, userOf }));
    return browser;
  }

  async function ownersOf(id) {
    const { rows } = await (await fetch(`${server.url}/v1/queries/notes`)).json();
    return rows.filter(({ row }) => row.id === id).map(({ row }) => row.owner);
  }

  async function connect(store) {
    const notes = observe(store.query("notes"));
    await until(() => notes.get().status === "ready");
    return notes;
  }

  const pendingOf = (store) => store.queue().get().pending;

  for (const [login, code] of [
    ["bob", "user-changed"],
    ["ann-at-globex", "user-changed"],
    [undefined, "unauthorized"],
  ]) {
    test(`is refused once the cookie is that of ${login ?? "nobody"}`, async (t) => {
      const browser = openBrowser(t);
      const store = browser.open();
      const notes = await connect(store);
      const room = observe(store.channel("room", { id: 1 }));
      await until(() => room.get().status === "live");
      const id = `refused-${login}`;
      browser.login = login;
      await assert.rejects(store.mutate("add", { id }), { code });
      await assert.rejects(room.get().publish("message", {}), { code });
      // The page keeps its rows, and with them its form.
      assert.equal(notes.get().status, "ready");
      browser.login = "ann";
      await store.mutate("add", { id });
      await room.get().publish("message", {});
      assert.deepEqual(await ownersOf(id), [ANN]);
    });
  }

  test("waits in the outbox for its user, although `userOf` has missed the change", async (t) => {
    const browser = openBrowser(t);
    const first = browser.openOffline(() => "ann");
    await connect(first);
    await until(() => [...browser.items.keys()].some((key) => key.endsWith("/cookieUser")));
    first.close();
    browser.isOnline = false;
    const store = browser.openOffline(() => "ann");
    const written = store.mutate("add", { id: "queued" });
    await until(() => pendingOf(store)[0]?.error);
    Object.assign(browser, { login: "bob", isOnline: true });
    store.queue().get().retry();
    await until(() => pendingOf(store)[0]?.error.code === "user-changed");
    browser.login = "ann";
    store.queue().get().retry();
    await written;
    assert.deepEqual(await ownersOf("queued"), [ANN]);
  });

  test("needs `userOf` in an offline store, and is kept until that is passed", async (t) => {
    const browser = openBrowser(t);
    const refused = browser.openOffline();
    refused.mutate("add", { id: "unnamed" }).catch(() => {});
    await until(() => pendingOf(refused)[0]?.error);
    assert.match(pendingOf(refused)[0].error.message, /pass `userOf`/);
    assert.match(browser.errors[0].message, /pass `userOf`/);
    const notes = observe(refused.query("notes"));
    await until(() => notes.get().error?.message.includes("pass `userOf`"));
    assert.deepEqual([notes.get().rows, await ownersOf("unnamed")], [[], []]);
    refused.close();

    const store = browser.openOffline(() => "ann");
    await until(async () => (await store.countPendingWrites()) === 0);
    assert.deepEqual(await ownersOf("unnamed"), [ANN]);
  });

  test("is a guest's in an offline store without a cookie or `userOf`", async (t) => {
    const browser = Object.assign(openBrowser(t), { login: undefined });
    await browser.openOffline().mutate("add", { id: "guest" });
    assert.deepEqual(await ownersOf("guest"), [null]);
  });

  test("is refused if it was first sent so long ago that its key can have expired", async () => {
    const send = (id, firstSent) =>
      fetch(`${server.url}/v1/mutations/add`, {
        method: "POST",
        headers: { "Idempotency-Key": id, "Tidings-First-Sent": firstSent },
        body: JSON.stringify({ id }),
      });
    const daysAgo = (days) => String(Date.now() - days * 86_400_000);
    for (const [firstSent, code] of [
      [daysAgo(5), undefined],
      [daysAgo(7), "write-expired"],
      [daysAgo(-7), "write-expired"],
      ["yesterday", "bad-parameter"],
    ]) {
      const id = `sent-${firstSent}`;
      const { error } = await (await send(id, firstSent)).json();
      assert.deepEqual([error?.code, (await ownersOf(id)).length], [code, code ? 0 : 1]);
    }
  });
});
