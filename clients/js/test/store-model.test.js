/** The store against a model server, with frames, responses and failures in a seeded order. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";

import "@tidings/client/live";
import { references } from "@tidings/client/store";
import { withMapping } from "../dist/backend/adapters/connection.js";
import { entry, observe, Page } from "./support/store.js";

/** Only the page changes this row, and only by increments that succeed. */
const COUNTER = 0;

const QUERY_PATH = "/sync/queries/joined";

const QUERIES = {
  all: (rows) => rows.toSorted((a, b) => a.id - b.id),
  top: (rows) =>
    rows
      .toSorted((a, b) => b.rank - a.rank || a.id - b.id)
      .slice(0, 3)
      .map(({ id, rank }) => ({ id, rank })),
  even: (rows) =>
    QUERIES.all(rows)
      .filter(({ rank }) => rank % 2 === 0)
      .map(({ id, likes }) => ({ id, likes })),
  // A join: it renames a column, and nests each row's neighbours as arrays.
  joined: (rows) =>
    QUERIES.all(rows).map(({ id, likes }) => ({
      id,
      total: likes,
      near: QUERIES.even(rows)
        .filter((other) => Math.abs(other.id - id) <= 1)
        .map((other) => [other.id, other.likes]),
    })),
};

const JOIN = {
  type: "query:joined",
  origins: [
    { type: "task", key: [["id"]], columns: [["likes", ["total"]]] },
    { type: "task", key: [["near", null, 0]], columns: [["likes", ["near", null, 1]]] },
  ],
};

/** The same join as a backend's live query, whose rows {@link mapJoined} predicts. */
function liveJoin(rows, more) {
  const live = {
    ...JOIN,
    handle: "joined",
    id: "joined",
    cursor: "h.r:1",
    ttl_s: 3_600,
    columns: [{ name: "id" }, { name: "total" }, { name: "near" }],
    rows: QUERIES.joined(rows).map((row) => entry(row)),
    ...more,
  };
  const task = { object: { id: 0, hearts: 1 } };
  return withMapping({ live }, { object: { task, near: [2, { each: { object: NEAR } }] } });
}
const NEAR = { id: [0, "string"], likes: 1 };
const mapJoined = ({ id, total, near }) => ({
  task: { id, hearts: total },
  near: near.map(([other, likes]) => ({ id: String(other), likes })),
});

const resultOf = (scope, rows) => QUERIES[scope.split(":")[1]](rows);

/** The predictions are deliberately imprecise: the lists must converge all the same. */
const MUTATIONS = {
  like: {
    run: (row) => row && { ...row, likes: row.likes + 1 },
    local: (tx, { id }) => tx.update("task", id, ({ likes }) => ({ likes: likes + 1 })),
  },
  put: {
    run: (_, { id, rank }) => ({ id, rank, likes: 0 }),
    local: (tx, row) => {
      tx.list("top").insert(row.id, row, 0);
      tx.list("even").remove(row.id);
    },
  },
  remove: { run: () => undefined, local: (tx, { id }) => tx.delete("task", id) },
};

class Model {
  rows = [{ id: COUNTER, rank: 0, likes: 0 }];
  seq = 1;
  /** Frames in transit. */
  frames = [];
  /** The rows last sent, by subscribed scope. */
  sent = new Map();
  #past = new Map([[1, this.rows]]);
  #responses = new Map();

  constructor(pick) {
    this.pick = pick;
  }

  write(name, params) {
    const row = MUTATIONS[name].run(
      this.rows.find(({ id }) => id === params.id),
      params,
    );
    this.rows = this.rows.filter(({ id }) => id !== params.id).concat(row ?? []);
    this.#past.set(++this.seq, this.rows);
    for (const scope of this.sent.keys()) this.#patch(scope);
    return { task: [{ key: [String(params.id)], row: row ?? null }] };
  }

  /** Returns the body of a response, or false if the request is rejected. */
  execute(request) {
    const path = request.url.pathname ?? request.url;
    if (path === QUERY_PATH) {
      // It expires several times in a run.
      const handle = { handle: `joined:${this.seq}`, cursor: `h.r:${this.seq}`, ttl_s: 0.5 };
      request.result ??= liveJoin(this.rows, handle);
      return request.result;
    }
    const records = path.endsWith("/cursor") ? {} : this.#mutate(path.split("/").at(-1), request);
    if (!path.startsWith("/sync/mutations/"))
      return records && { cursor: `h:${this.seq}`, records };
    // The backend knows no records, and no position if its call to Tidings fails.
    return records && { cursor: this.pick(4) ? `h:${this.seq}` : null, records: {}, result: path };
  }

  /** Runs once per idempotency key. */
  #mutate(name, { headers, body }) {
    const [key, params] = [headers.get("Idempotency-Key"), JSON.parse(body)];
    if (!this.#responses.has(key)) {
      const isAccepted = params.id === COUNTER || this.pick(4) > 0;
      this.#responses.set(key, isAccepted && this.write(name, params));
    }
    return this.#responses.get(key);
  }

  subscribe({ id, scope, since }) {
    const cursor = `h.r:${this.seq}`;
    if (this.sent.has(scope)) return this.frames.push({ t: "ack", id, scope, cursor });
    const past = this.pick(2) && this.#past.get(Number(since?.split(":")[1]));
    this.frames.push({ t: "ack", id, scope, resumed: !!past, cursor: past ? since : "h.r:0" });
    this.sent.set(scope, resultOf(scope, past || this.rows));
    if (past) return this.#patch(scope);
    if (since) this.frames.push({ t: "gap", scope, reason: "too-old", cursor: "h.r:0" });
    const rows = this.sent.get(scope).map((row) => entry(row));
    const kind = scope.includes("joined") ? JOIN : { type: "task" };
    this.frames.push({ t: "snapshot", scope, cursor, ...kind, plan: "incremental", rows });
  }

  #patch(scope) {
    const [before, after] = [this.sent.get(scope), resultOf(scope, this.rows)];
    if (isDeepStrictEqual(before, after)) return;
    this.sent.set(scope, after);
    const drop = before
      .filter((old) => !after.some(({ id }) => id === old.id))
      .map((row) => entry(row).key);
    const set = after.map((row, at) => {
      const old = before.find(({ id }) => id === row.id);
      const changed = Object.entries(row).filter(([column, value]) => old?.[column] !== value);
      return { ...entry(row, at), row: Object.fromEntries(changed) };
    });
    this.frames.push({
      t: "patch",
      scope,
      cursor: `h.r:${this.seq}`,
      set,
      drop,
      grouped: !this.pick(2),
    });
  }
}

async function simulate(seed) {
  let state = seed;
  const pick = (count) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return Math.floor((state / 2 ** 32) * count);
  };
  const api = references(MUTATIONS);
  const page = new Page({ api, backend: "/sync", token: () => undefined });
  const model = new Model(pick);
  page.onFrame = (_, frame) => {
    if (frame.t === "subscribe") model.subscribe(frame);
    if (frame.t === "unsubscribe") model.sent.delete(frame.scope);
    return frame.t === "subscribe";
  };
  const lists = Object.keys(QUERIES).map((name) => [name, observe(page.store.query(name))]);
  const live = observe(page.store.query(liveJoin(model.rows)));
  const defined = observe(page.store.query(api.joined));
  const deliver = (count) => model.frames.splice(0, count).map((frame) => page.last.say(frame));
  const respond = () => {
    const request = page.requests.shift();
    const body = request && model.execute(request);
    if (body) request.respond(body);
    else request?.respond({ error: { code: "mutation-rejected" } }, 409);
  };
  await page.clock.advance(1);
  deliver(Infinity);

  let likes = 0;
  const wrong = [];
  const stopChecking = page.store.subscribe(() => {
    const [all, , , joined] = lists.map(([, list]) => list.get().rows[0]);
    const mapped = [live.get().rows[0], ...defined.get().rows.slice(0, 1)];
    const shown = [all.likes, joined.total, joined.near[0][1]];
    shown.push(...mapped.flatMap(({ task, near }) => [task.hearts, near[0].likes]));
    if (shown.some((count) => count !== likes)) wrong.push({ shown, likes });
  });
  /** The page's own function. Its application repeats a request whose response was lost. */
  const ownFunction = (name) => (params) =>
    new Promise((resolve, reject) => {
      const request = {
        url: { pathname: name },
        headers: new Headers({ "Idempotency-Key": crypto.randomUUID() }),
        body: JSON.stringify(params),
        respond: ({ error }) => (error ? reject(error) : resolve(name)),
        fail: () => page.requests.push(request),
      };
      page.requests.push(request);
    });
  const mutate = (name, params) => {
    const [target, options, expected] = [
      [name, MUTATIONS[name], undefined],
      [ownFunction(name), MUTATIONS[name], name],
      [api[name], undefined, `/sync/mutations/${name}`],
    ][pick(3)];
    page.store.mutate(target, params, options).then(
      ({ result }) => assert.equal(result, expected),
      ({ code }) => assert.equal(code, "mutation-rejected"),
    );
  };
  const anyWrite = () => [Object.keys(MUTATIONS)[pick(3)], { id: 1 + pick(5), rank: pick(9) }];
  const steps = [
    () => mutate(...anyWrite()),
    () => mutate("like", { id: COUNTER, count: ++likes }),
    () => model.write(...anyWrite()),
    () => deliver(1),
    () => deliver(pick(9)),
    () => page.requests[0] && model.execute(page.requests[0]),
    respond,
    respond,
    () => pick(4) || page.requests.shift()?.fail(new Error("response lost")),
    () => {
      if (pick(4)) return;
      model.frames = [];
      model.sent.clear();
      page.store.connection().get().reconnect();
    },
  ];
  for (let step = 0; step < 150; step++) {
    steps[pick(steps.length)]();
    // The backend reads at once, so writes and patches can overtake its rows.
    for (const request of page.requests) if (request.url === QUERY_PATH) model.execute(request);
    await page.clock.advance(pick(60));
  }
  const isBusy = () => page.store.connection().get().pending > 0 || page.requests.length > 0;
  for (let quiet = 0; quiet < 3; quiet += isBusy() ? 0 : 1) {
    respond();
    deliver(Infinity);
    await page.clock.advance(250);
  }

  assert.deepEqual([wrong, page.errors], [[], []]);
  assert.equal(QUERIES.all(model.rows)[0].likes, likes);
  for (const [name, list] of lists) {
    assert.deepEqual([list.get().status, list.get().rows], ["ready", QUERIES[name](model.rows)]);
  }
  for (const list of [live, defined]) {
    assert.deepEqual(list.get().rows, QUERIES.joined(model.rows).map(mapJoined));
  }
  for (const row of model.rows) assert.deepEqual(page.store.record("task", row.id).get(), row);
  stopChecking();
  live.stop();
  defined.stop();
  for (const [, list] of lists) list.stop();
  await page.clock.advance(1);
  assert.equal(page.clock.pending, 0);
}

test("lists converge, and an increment is never shown twice or undone", async (t) => {
  t.mock.method(console, "warn", () => {});
  for (let seed = 1; seed <= Number(process.env.TIDINGS_MODEL_RUNS ?? 60); seed++) {
    await simulate(seed).catch((error) => assert.fail(`seed ${seed}: ${error.stack}`));
  }
});
