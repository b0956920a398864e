/** An application on `defineSync`, whose pages call its handler without a socket in between. */

import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { createOfflineStore, keyValueStorage } from "@tidings/client/persist";
import { createStore, references } from "@tidings/client/store";
import WebSocket from "ws";
import { z } from "zod";
import { until } from "../support/clock.js";
import { SECRET } from "../support/tasks.js";

export const BACKEND = "http://backend.invalid/sync";

/** A team is a tenant, and the `author_id` of its issues. */
export const USERS = {
  ann: { id: 1, tenant: 1, password: "never leaves the backend" },
  bob: { id: 2, tenant: 1 },
  eve: { id: 3, tenant: 2 },
  dan: { id: 4, tenant: 1 },
  fay: { id: 5, tenant: 1 },
};

export async function resetRows({ execute }) {
  await execute("delete from issues");
  await execute("delete from users");
  await execute("insert into users values (1, 'ann', true), (2, 'bob', true), (3, 'eve', true)");
  await execute(`insert into issues (id, title, author_id, votes)
    values (1, 'one', 1, 0), (2, 'two', 1, 0), (3, 'three', 2, 0)`);
}

export class App {
  /** What `onError` has received. */
  errors = [];
  /** Runs inside the transaction of `vote`, after its write. */
  afterVote = () => {};

  constructor(database, orm) {
    this.database = database;
    this.orm = orm;
    this.sync = orm.defineSync({
      db: orm.db,
      url: database.server.url,
      secret: SECRET,
      user: (request) => USERS[request.headers.get("Cookie")] ?? null,
      onError: (error) => this.errors.push(error),
    });
    this.deploy();
  }

  /** Replaces the handler. `changes` replaces some of its definitions. */
  deploy(changes) {
    const { sync, orm } = this;
    const bound = z.number().optional();
    this.api = {
      issues: sync.query({
        while: ({ user }) => orm.member(user.id),
        run: ({ user }) => orm.list(user.tenant),
        offline: true,
      }),
      page: sync.query({
        args: z.object({ limit: z.number(), after_id: bound, through_id: bound }),
        run: ({ user, args: { limit, after_id: after, through_id: through } }) =>
          orm.list(user.tenant, { limit, after, through }),
      }),
      vote: sync.mutation({
        args: z.object({ id: z.number(), note: z.unknown().optional() }),
        run: async (call) => {
          const { tx, user, args } = call;
          const votes = await orm.vote(tx, user.tenant, args.id);
          if (!votes) throw new orm.Refusal("No such issue", { id: args.id });
          await this.afterVote(call);
          return { votes, note: args.note };
        },
      }),
      ...changes,
    };
    this.handle = sync.handler(this.api);
  }

  /** Returns a page of the user `cookie`. With `items`, a `Map`, it has an offline store. */
  open(t, cookie, { items, predictions, ...options } = {}) {
    const page = { cookie, isOffline: false, send: (request) => this.handle(request) };
    page.api = references({
      vote: {
        local: (tx, { id }) => tx.update(this.orm.table, id, (row) => ({ votes: row.votes + 1 })),
        group: ({ id }) => `issue-${id}`,
      },
      ...predictions,
    });
    const common = {
      url: this.database.server.url,
      backend: BACKEND,
      api: page.api,
      WebSocket,
      async fetch(url, init) {
        if (page.isOffline) throw new TypeError("no network");
        if (!String(url).startsWith(BACKEND)) return fetch(url, init);
        const request = new Request(url, init);
        request.headers.set("Cookie", page.cookie);
        return page.send(request);
      },
      ...options,
    };
    const storage = items && keyValueStorage(keyValueStoreOf(items));
    page.store = items ? createOfflineStore({ ...common, storage }) : createStore(common);
    t.after(() => page.store.close());
    return page;
  }
}

const stores = new WeakMap();

function keyValueStoreOf(items) {
  return stores.getOrInsert(items, {
    getItem: (key) => items.get(key),
    setItem: (key, value) => items.set(key, value),
    removeItem: (key) => items.delete(key),
    getAllKeys: () => [...items.keys()],
  });
}

/** Waits until `read` returns `expected`. After the deadline, it shows the difference. */
export async function becomes(read, expected) {
  await until(async () => isDeepStrictEqual(await read(), expected)).catch(() => {});
  assert.deepEqual(await read(), expected);
}

/** A list's status or error code, and its votes. */
export function summary(list) {
  const { status, error, rows } = list.get();
  return [status === "failed" ? error.code : status, rows.map((row) => row.votes)];
}

/** A clock whose timers run `factor` times sooner, so that retries take no time. */
export function fastClock(factor) {
  return {
    now: () => performance.now() * factor,
    wall: () => Date.now(),
    schedule(delayMs, run) {
      const timer = setTimeout(run, delayMs / factor);
      return () => clearTimeout(timer);
    },
  };
}
