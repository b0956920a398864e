/** How to call each method, and how to see its effect without the client. */

import assert from "node:assert/strict";

import { live, preload } from "../../dist/backend/adapters/server.js";
import { connectEventLog } from "../../dist/events.js";
import { connect } from "../../dist/index.js";
import { createOfflineStore, keyValueStorage } from "../../dist/persist.js";
import { createStore, queryPages } from "../../dist/store.js";
import { until } from "../support/clock.js";
import { tokenOf } from "../support/tasks.js";

const transports = ["socket", "sse"];
const OPAQUE_EVENTS = "The server stores an event's JSON without a schema.";
/** The statuses of a query and of a channel. */
const READY = ["ready", "live"];
const FAILED = ["failed", "refused"];

const cart = (trial) => `${trial.ann}/carts/1`;
const inboxScope = (trial) => `channel:inbox?owner=${trial.ann}`;

// Clients. `transports` marks those of a page, which can also sign in with a cookie.

const client = { transports, connect: (trial) => trial.own(connect(trial.options())) };
export const store = { transports, connect: (trial) => trial.own(createStore(trial.options())) };
export const offlineStore = {
  transports,
  /** `items` is the device's storage. */
  connect(trial, items = new Map(), options = {}) {
    const storage = keyValueStorage({
      getItem: (key) => items.get(key),
      setItem: (key, value) => items.set(key, value),
      removeItem: (key) => items.delete(key),
      getAllKeys: () => [...items.keys()],
    });
    return trial.own(createOfflineStore({ ...trial.options(), ...options, storage }));
  },
  pauseError: (store) => store.queue().get().pending[0]?.error,
};
export const eventLog = { connect: (trial) => connectEventLog(trial.options()) };
/** A backend passes the current token with each call. */
const backend = { connect: () => ({ setToken() {} }) };

// Sources. `add` makes a change that only Ann can read.

export const notes = {
  add({ server, ann }, text) {
    return server.call("POST", "mutations/add", { topic: ann, text, colour: "red" }, tokenOf(ann));
  },
};

const inbox = {
  hasNoSchema: OPAQUE_EVENTS,
  add({ server, ann }, text) {
    return server.call("POST", `channels/inbox?owner=${ann}`, { event: "message", data: { text } });
  },
};

export const events = {
  hasNoSchema: OPAQUE_EVENTS,
  refusesOthers: true,
  /** Each change has an aggregate of its own, so that lists and notifications show it too. */
  add: ({ server, ann }, text) =>
    server.call("POST", `events/${ann}/notes/${text}`, [{ type: text }]),
};

const versions = {
  ...events,
  add: (trial, text) => trial.server.call("POST", `events/${cart(trial)}`, [{ type: text }]),
};

// Writes. `authors` has the user of each effect.

export const publish = (kind) => ({
  ...kind,
  takesKey: true,
  hasNoSchema: OPAQUE_EVENTS,
  async open(client, trial) {
    const channel = client.channel("chat", { topic: trial.ann });
    if (channel.open) await channel.open();
    else await untilReady(channel);
  },
  async untilDisconnected(client, trial) {
    const channel = client.channel("chat", { topic: trial.ann }, {}, () => {});
    const state = () => channel.get?.().status ?? channel.state;
    await until(() => state() !== "live", "the server has ended the subscription");
  },
  send(client, trial) {
    const channel = client.channel("chat", { topic: trial.ann });
    return (channel.get?.() ?? channel).publish("message", {}, { idempotencyKey: trial.ann });
  },
  async authors({ server, ann }) {
    const { events } = await server.call("GET", `channels/chat/history?topic=${ann}`);
    return events.map(({ actor }) => actor);
  },
});
export const clientPublish = publish(client);

export const mutate = (kind) => ({
  ...kind,
  /** The server accepts no mutation with a JWT cookie. */
  needsToken: true,
  open: (store) => untilReady(store.query("notes")),
  send: (store, { ann }) => store.mutate("add", { topic: ann, text: "mine", colour: "red" }),
  async authors({ server, ann }) {
    const { rows } = await server.call("GET", `queries/authors?topic=${ann}`);
    return rows.map(({ row }) => row.owner);
  },
});

/** The log keeps no author, so it is the sender of the last request. */
const logWrite = {
  ...eventLog,
  takesKey: true,
  hasNoSchema: OPAQUE_EVENTS,
  open: (log, trial) => log.readLog(trial.user),
  async authors(trial) {
    const { batches } = await trial.server.call("GET", `event-log?scope=events:${trial.ann}`);
    return batches.map(() => trial.lastSender);
  },
};

const ADDED = [{ type: "added" }];

export const append = {
  ...logWrite,
  send: (log, trial) => log.append(cart(trial), ADDED, { idempotencyKey: trial.ann }),
};

export const appendAtomically = {
  ...logWrite,
  send: (log, trial) =>
    log.appendAtomically([{ name: cart(trial), events: ADDED }], { idempotencyKey: trial.ann }),
};

/** Its effect is that the cart lacks its first version. `recreate` gives it a new one. */
const removal = {
  ...logWrite,
  async prepare(trial) {
    await versions.add(trial, "first");
    await versions.add(trial, "second");
  },
  async authors(trial) {
    const path = `events/${cart(trial)}?from=1`;
    return trial.server.call("GET", path).then(
      () => [],
      (error) => {
        assert.match(error.message, /events-trimmed|aggregate-deleted/);
        return [trial.lastSender];
      },
    );
  },
};

export const trim = {
  ...removal,
  send: (log, trial) => log.trim(cart(trial), 2, { expect: 2, idempotencyKey: trial.ann }),
  async recreate(trial) {
    await trial.server.call("DELETE", `events/${cart(trial)}?recreate=true`);
    await removal.prepare(trial);
  },
};

export const remove = {
  ...removal,
  send: (log, trial) =>
    log.delete(cart(trial), { expect: 2, recreate: true, idempotencyKey: trial.ann }),
  recreate: removal.prepare,
};

// Reads and subscriptions. Their items have a `text`.

const ofBatch = (batch) => ({ text: batch.events[0].type });
const ofName = ({ name }) => ({ text: name.split("/").at(-1) });
const logRead = (source, read) => ({ ...eventLog, source, read });

export const readPage = logRead(versions, async (log, trial) =>
  (await log.read(cart(trial))).batches.map(ofBatch),
);
export const readAll = logRead(versions, async (log, trial) =>
  (await collect(log.readAll(cart(trial), { limit: 1 }))).map(ofBatch),
);
export const list = logRead(events, async (log, { ann }) =>
  (await log.list(`${ann}/notes`)).items.map(ofName),
);
export const listAll = logRead(events, async (log, { ann }) =>
  (await collect(log.listAll(`${ann}/notes`, { limit: 1 }))).map(ofName),
);
export const readLog = logRead(events, async (log, { ann }) =>
  (await log.readLog(ann)).entries.map(ofBatch),
);

const declaredRows = {
  source: notes,
  checkDeployed: (rows) => assert.ok(rows.every(({ label }) => label === "new")),
};

export const preloadQuery = {
  ...backend,
  ...declaredRows,
  async read(_backend, trial) {
    const { rows } = await preload("notes", {}, { url: trial.proxy.url, token: trial.token() });
    return rows.map(({ row }) => row);
  },
};

/** The statement belongs to the backend's code, so its result keeps its columns. */
export const postedRows = {
  source: notes,
  checkDeployed: (rows) => assert.deepEqual(Object.keys(rows[0]), ["id", "text"]),
};

export function postStatement(trial, token = trial.server.backendToken) {
  const sql = "select id, text from notes where owner = ? order by id";
  return live({ sql, params: [trial.user] }, { url: trial.proxy.url, user: trial.user, token });
}

export const liveStatement = {
  ...backend,
  ...postedRows,
  read: async (_backend, trial) => (await postStatement(trial)).rows.map(({ row }) => row),
};

/** A subscription's view has `items`, and the `failure` that has ended it. */
export async function viewOf(observable, items = () => observable.get().rows) {
  await untilReady(observable);
  const failure = () => FAILED.includes(observable.get().status) && observable.get().error;
  return { items, failure, isReady: () => READY.includes(observable.get().status) };
}

export const inStore = (kind, rest, subscribe) => ({
  ...kind,
  ...rest,
  holdsItems: true,
  subscribe,
});

export const query = (kind) => inStore(kind, declaredRows, (store) => viewOf(store.query("notes")));

export const pages = inStore(store, declaredRows, (store) =>
  viewOf(queryPages(store, "paged", {}, { by: ["id"] })),
);

export const handle = inStore(store, postedRows, async (store, trial) =>
  viewOf(store.query(await postStatement(trial))),
);

export const records = (kind) =>
  inStore(kind, declaredRows, (store) => {
    const notes = store.query("notes");
    return viewOf(notes, () => notes.get().rows.map(({ id }) => store.record("note", id).get()));
  });

export const storeChannel = (kind) =>
  inStore(kind, { source: inbox }, (store, { ann }) => {
    const channel = store.channel("inbox", { owner: ann }, { last: 10 });
    return viewOf(channel, () => channel.get().events.map(({ data }) => data));
  });

function clientSubscription(open) {
  async function subscribe(client, trial) {
    const items = [];
    let refusal;
    await open(client, trial, (notice) => {
      if (notice.kind === "event") items.push(notice.data);
      if (notice.kind === "state") refusal = notice.state === "refused" && notice.error;
    }).open();
    return { items: () => items, failure: () => refusal };
  }
  return { ...client, source: inbox, subscribe };
}

export const watch = clientSubscription((client, trial, listener) =>
  client.watch(inboxScope(trial), {}, listener),
);
export const channel = clientSubscription((client, { ann }, listener) =>
  client.channel("inbox", { owner: ann }, {}, listener),
);

function logSubscription(open, itemsOf) {
  async function subscribe(log, trial) {
    const controller = new AbortController();
    trial.own({ close: () => controller.abort() });
    const updates = await open(log, trial.ann, { signal: controller.signal });
    const items = [];
    let failure;
    const consume = async () => {
      for await (const update of updates) items.push(...itemsOf(update).map(ofName));
    };
    consume().catch((error) => (failure = error));
    return { items: () => items, failure: () => failure };
  }
  return { ...eventLog, source: events, subscribe };
}

export const logWatch = logSubscription(
  (log, scope, options) => log.watch(`${scope};op=write`, options),
  (notice) => (notice.name ? [notice] : []),
);
export const project = logSubscription(
  (log, scope, options) => log.project(scope, options),
  (step) => step.entries,
);

/** Subscribes for the rest of the store's life, and waits for the server's data. */
export function untilReady(observable) {
  observable.subscribe(() => {});
  return until(() => {
    const { status, error } = observable.get();
    if (FAILED.includes(status)) throw error;
    return READY.includes(status);
  }, `${observable.id} is ready`);
}

async function collect(iterator) {
  const items = [];
  for await (const item of iterator) items.push(item);
  return items;
}
