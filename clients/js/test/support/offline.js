/** Chromium and a real server for the offline store. Each test has its own user and profile. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { fileURLToPath } from "node:url";
import { isDeepStrictEqual } from "node:util";

import { build } from "esbuild";
import { launch, launchOnDisk, Relay } from "./browser.js";
import { until } from "./clock.js";
import { SECRET, tokenOf } from "./tasks.js";
import { Tidings } from "./tidings.js";

const CONFIG = `
[auth]
jwt_secret = "${SECRET}"
cookie = "session"
[database]
url = "sqlite:notes.db"
[entities.note]
table = "notes"
persist = true
[queries.notes]
sql = "select id, title, votes from notes order by title"
policy = "owner = claims.sub"
[queries.total]
sql = "select 'all' as id, sum(votes) as votes from notes"
key = ["id"]
policy = "owner = claims.sub"
[queries.log]
sql = "select seq, tag from log order by seq"
policy = "owner = claims.sub"
[queries.restricted]
sql = "select id, title from notes where owner = claims.sub order by id"
policy = "claims.role = 'editor'"
[queries.titled]
sql = "select id, title from notes order by id"
policy = "owner = claims.sub and title = claims.title"
[mutations.overflow]
sql = ["update notes set votes = abs(-9223372036854775807 - 1) where owner = claims.sub"]
policy = "true"
[mutations.add]
sql = ["insert into notes values (:id, claims.sub, :title, 0)"]
policy = "true"
[mutations.rename]
sql = ["update notes set title = :title where id = :id and owner = claims.sub"]
policy = "true"
require_rows = false
[mutations.remove]
sql = ["delete from notes where id = :id and owner = claims.sub"]
policy = "true"
require_rows = false
[mutations.vote]
sql = ["update notes set votes = votes + :by where id = :id and owner = claims.sub"]
policy = "true"
require_rows = false
[mutations.append]
sql = [
  "insert into log (owner, tag) values (claims.sub, :tag)",
  "update notes set votes = votes + 1 where owner = claims.sub",
]
policy = "true"
require_rows = false
[channels.chat]
params = { owner = "string" }
policy = "true"
publish = "true"
events = ["message"]
history = 10
presence = true
records = ["note"]
[channels.desk]
params = { owner = "string" }
policy = "true"
publish = "true"
events = ["ping"]
presence = true
records = ["note"]
`;

const SCHEMA = `
create table notes (
  id text not null primary key, owner text, title text, votes integer check (votes >= 0)
);
create table log (seq integer primary key, owner text, tag text);
`;

export async function startNotes(config = "") {
  const server = new Tidings(config + CONFIG);
  server.isDev = false;
  await server.start(SCHEMA);
  return server;
}

export class Site {
  #browser;
  #pages;
  #users = 0;

  /** Serves `module`, bundled, as the page's script. */
  async start(module = "offline-page.js") {
    const entryPoints = [fileURLToPath(new URL(module, import.meta.url))];
    const { outputFiles } = await build({ entryPoints, bundle: true, write: false });
    this.#pages = createServer(({ url }, response) => {
      const isPage = !url.endsWith(".js");
      response.setHeader("Content-Type", isPage ? "text/html" : "text/javascript");
      if (url === "/sign-out") response.setHeader("Clear-Site-Data", '"storage"');
      if (isPage) response.end('<!doctype html><main></main><script src="page.js"></script>');
      else response.end(url === "/page.js" ? outputFiles[0].text : WORKER);
    });
    await once(this.#pages.listen(0, "127.0.0.1"), "listening");
    this.url = `http://127.0.0.1:${this.#pages.address().port}`;
    this.server = await startNotes(`[serve]\norigins = ["${this.url}"]`);
    this.#browser = await launch();
  }

  async stop() {
    await this.#browser?.close();
    this.#pages?.close();
    await this.server?.stop();
  }

  /** A user who owns one note for each title. Its ID is the user's name and the title. */
  async user(...titles) {
    const user = new User(this.server.url, `user${++this.#users}`);
    for (const title of titles) await user.call("add", { id: user.id(title), title });
    return user;
  }

  /** A browser profile that lasts until the test `t` ends. */
  async device(t, isOnDisk = false) {
    const relay = new Relay(Number(new URL(this.server.url).port));
    await relay.mend();
    const context = await (isOnDisk ? launchOnDisk() : this.#browser.newContext());
    const device = new Device(this.url, context, relay);
    await context.addInitScript(`globalThis.serverUrl = "${relay.url}"`);
    t.after(async () => {
      await context.close();
      await device.disconnect();
      assert.deepEqual(device.uncaught, []);
    });
    return device;
  }
}

const WORKER = "onmessage = ({ source, data }) => source.postMessage(data)";

/** Calls the server directly, as another device would. */
export class User {
  constructor(url, name) {
    Object.assign(this, { url, name, token: tokenOf(name) });
  }

  id(title) {
    return `${this.name}-${title}`;
  }

  call(name, params) {
    return this.#request(`mutations/${name}`, { method: "POST", body: JSON.stringify(params) });
  }

  async rows(query) {
    return (await this.#request(`queries/${query}`)).rows.map(({ row }) => row);
  }

  async #request(path, init) {
    const headers = { Authorization: `Bearer ${this.token}` };
    const response = await fetch(`${this.url}/v1/${path}`, { ...init, headers });
    assert.ok(response.ok, await response.clone().text());
    return response.json();
  }
}

class Device {
  uncaught = [];
  /** Every WebSocket of every tab, with the frames that it `sent` and `received`. */
  sockets = [];
  #isConnected = true;

  constructor(url, context, relay) {
    Object.assign(this, { url, context, relay });
  }

  /** Opens a tab and, given options, starts its store. */
  async open(options) {
    const tab = await this.context.newPage();
    tab.on("pageerror", (error) => this.uncaught.push(error.stack));
    tab.on("websocket", (socket) => {
      this.sockets.push(Object.assign(socket, { sent: [], received: [] }));
      socket.on("framesent", ({ payload }) => socket.sent.push(JSON.parse(payload)));
      socket.on("framereceived", ({ payload }) => socket.received.push(JSON.parse(payload)));
    });
    await tab.goto(this.url);
    if (options) await tab.evaluate((options) => start(options), options);
    return tab;
  }

  /** Makes the server unreachable. The page itself still loads. */
  async disconnect() {
    if (this.#isConnected) await this.relay.cut();
    this.#isConnected = false;
  }

  async connect() {
    if (!this.#isConnected) await this.relay.mend();
    this.#isConnected = true;
    // As a browser does. It saves waiting for the retry timers.
    for (const tab of this.context.pages()) {
      await tab.evaluate(() => dispatchEvent(new Event("online")));
    }
  }
}

export async function reload(tab, options) {
  await tab.reload();
  await tab.evaluate((options) => start(options), options);
}

/** Waits until `read`, run in the tab, returns `expected`. */
export async function expect(tab, read, expected) {
  let actual;
  const isMet = async () => {
    actual = await tab.evaluate(read);
    return isDeepStrictEqual(actual, expected);
  };
  await until(isMet).catch((error) => {
    assert.deepEqual(actual, expected);
    throw error;
  });
}

/** Waits until the `notes` query has this status and these rows. */
export const shows = (tab, expected) => expect(tab, () => view(), expected);

/** Calls `mutate` in the tab for each `[name, params]`, and waits until they are stored. */
export function mutate(tab, ...calls) {
  return tab.evaluate((calls) => {
    for (const call of calls) mutate(...call);
    return store.countPendingWrites();
  }, calls);
}
