/**
 * The event log's client under seeded faults: lost requests and responses, expired tokens, changes
 * of user, and two workers that restart while events are removed.
 *
 * A write is applied at most once, as the user who began it and in the incarnation that it expects.
 * The workers together apply each write once, or learn that it was removed.
 */

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";

import { connectEventLog } from "@tidings/client/events";

import { LogServer, tokenOf } from "./support/log-server.js";

const STEPS = Number(process.env.TIDINGS_EVENT_LOG_STEPS ?? 6_000);
const STEPS_PER_SEED = 500;
/** After these, a write is known to have had no effect. */
const REFUSALS = ["version-conflict", "not-found"];

/** The write on whose behalf `fetch` is called. */
const currentWrite = new AsyncLocalStorage();

const idOf = ({ name, incarnation, version }) => `${name} ${incarnation} ${version}`;

/** Returns a generator of integers below its argument. */
function seeded(seed) {
  let state = seed * 7_919;
  return (bound) => {
    state = (state * 48_271) % 2_147_483_647;
    return state % bound;
  };
}

class Simulation {
  server = new LogServer();
  user = "user-0";
  /** Whether the client has had a token since `setToken`. Until then, it cannot notice a change. */
  hasToken = false;
  requests = [];
  writes = [];
  /** The read model: its checkpoint, and every write that it has applied or knows to be omitted. */
  stored = { checkpoint: "", ids: [] };
  workers = [];
  /** Failed assertions of work in the background. */
  failures = [];

  constructor(seed, count) {
    this.random = seeded(seed);
    this.count = count;
    this.token = () => {
      this.hasToken = true;
      return tokenOf(this.user, this.server.generation);
    };
    const fetch = (url, init) =>
      new Promise((resolve, reject) => {
        this.requests.push({ url, init, resolve, reject, write: currentWrite.getStore() });
      });
    this.log = this.server.network.connect({ token: this.token, fetch }, connectEventLog);
  }

  async step() {
    const roll = this.random(100);
    if (roll < 12) this.write();
    else if (roll < 62) this.deliver(this.random(20));
    else if (roll < 80) this.work(this.random(2));
    else if (roll < 88) this.server.notify();
    else if (roll < 95) await this.server.network.clock.advance(this.random(3_000));
    else if (roll < 97) this.workers[this.random(2)]?.stop();
    else if (roll < 98) this.server.cut();
    else if (roll < 99) this.server.generation++;
    else this.changeUser();
    await this.server.network.clock.advance(0);
    if (this.failures.length > 0) throw this.failures[0];
  }

  changeUser() {
    if (this.hasToken && this.random(2) === 0) {
      // The application does not say so, but the previous user's token stops working.
      this.server.generation++;
      this.user = `user-${this.server.generation + 2}`;
    } else {
      this.user = `user-${this.random(3)}`;
      this.hasToken = false;
      this.log.setToken(this.token);
    }
  }

  write() {
    const name = `a/b/${this.random(4)}`;
    const aggregate = this.server.aggregates.get(name);
    const options = {};
    if (this.random(3) > 0) options.idempotencyKey = `key-${this.writes.length}`;
    if (aggregate && this.random(3) === 0) options.incarnation = aggregate.incarnation;
    const write = { user: this.user, options, applied: 0, isSettled: false };
    this.writes.push(write);
    const kind = this.random(6);
    const call = () => {
      if (kind === 0) return this.log.delete(name, { ...options, recreate: "restart" });
      if (kind === 1) return this.log.trim(name, aggregate?.version ?? 1, options);
      return this.log.append(name, [{ type: "noted" }], options);
    };
    const onSuccess = ({ replayed }) => {
      assert.equal(write.applied, 1, "an acknowledged write was applied");
      if (replayed) this.count(kind < 2 ? "replayed removal" : "replayed append");
    };
    const onFailure = ({ code }) => {
      assert.ok(code, "a failure has a code");
      if (REFUSALS.includes(code)) assert.equal(write.applied, 0, "a refused write has no effect");
      this.count(code);
    };
    currentWrite
      .run(write, call)
      .then(onSuccess, onFailure)
      .catch((error) => this.failures.push(error))
      .finally(() => (write.isSettled = true));
  }

  /** Handles one request, which can be one that the client has given up. `fault` is 0 to 19. */
  deliver(fault) {
    if (this.requests.length === 0) return;
    const [request] = this.requests.splice(this.random(this.requests.length), 1);
    const { url, init, resolve, reject, write } = request;
    const onApplied = (user, incarnation) => {
      assert.equal(++write.applied, 1, "a write is applied once");
      assert.equal(user, write.user, "a write is made as the user who began it");
      assert.equal(incarnation, write.options.incarnation ?? incarnation);
    };
    if (fault === 0) return reject(new TypeError("the request was lost"));
    const response = this.server.respond(url, init, onApplied);
    if (fault === 2 || fault === 3) reject(new TypeError("the response was lost"));
    else if (fault === 4) resolve(new Response("", { status: 504 }));
    else resolve(response);
  }

  /** Starts a worker, or lets it store the step that it holds. */
  work(index) {
    const worker = this.workers[index];
    if (worker?.isRunning) worker.resume();
    else this.workers[index] = this.startWorker();
  }

  startWorker() {
    const controller = new AbortController();
    const worker = { isRunning: true, resume() {} };
    worker.stop = () => {
      controller.abort();
      worker.resume();
    };
    const run = async ({ signal }) => {
      let { checkpoint } = this.stored;
      const options = { checkpoint, limit: 2, signal, warnOmitted: false };
      for await (const step of this.log.project("a;op=write", options)) {
        assert.equal(step.previous, checkpoint, "a step starts where the last one ended");
        checkpoint = step.checkpoint;
        await new Promise((resolve) => (worker.resume = resolve));
        if (signal.aborted || !this.commit(step)) return;
      }
    };
    run(controller)
      .catch((error) => {
        if (error.code === "signed-out") this.count("projection of another user");
        else if (!error.retry && error.code !== "unauthorized") this.failures.push(error);
      })
      .finally(() => (worker.isRunning = false));
    return worker;
  }

  commit({ entries, omitted, previous, checkpoint }) {
    if (previous !== this.stored.checkpoint) {
      this.count("lost race");
      return false;
    }
    if (omitted.length > 0) this.count("omitted");
    const missed = omitted.map((range) => ({ ...range, version: range.from }));
    this.stored = { checkpoint, ids: [...this.stored.ids, ...[...entries, ...missed].map(idOf)] };
    return true;
  }

  /** Continues without faults until all work is done, and compares the read model with the log. */
  async finish() {
    const written = () => this.server.shards.flat().filter(({ op }) => op === "write");
    const isDone = () =>
      this.requests.length === 0 &&
      this.writes.every(({ isSettled }) => isSettled) &&
      this.stored.ids.length >= written().length;
    for (let round = 0; !isDone(); round++) {
      assert.ok(round < 1_000, "writes settle, and the workers catch up");
      while (this.requests.length > 0) this.deliver(19);
      this.server.notify();
      this.work(0);
      this.work(1);
      await this.server.network.clock.advance(250);
      if (this.failures.length > 0) throw this.failures[0];
    }
    assert.deepEqual(this.stored.ids.toSorted(), written().map(idOf).sort());
    for (const worker of this.workers) worker.stop();
    await this.server.network.clock.advance(0);
    assert.equal(this.server.network.clock.pending, 0, "a client without work has no timer");
  }
}

test("a write is made once as its user, and a projection gets or reports each", async (t) => {
  const counts = {};
  const count = (situation) => (counts[situation] = (counts[situation] ?? 0) + 1);
  for (let seed = 1; seed <= STEPS / STEPS_PER_SEED; seed++) {
    const simulation = new Simulation(seed, count);
    try {
      for (let step = 0; step < STEPS_PER_SEED; step++) await simulation.step();
      await simulation.finish();
    } catch (cause) {
      throw new Error(`seed ${seed}: ${cause.message}`, { cause });
    }
  }
  t.diagnostic(JSON.stringify(counts));
  for (const situation of [
    "replayed append",
    "replayed removal",
    "signed-out",
    "version-conflict",
    "omitted",
    "lost race",
    "projection of another user",
  ]) {
    assert.ok(counts[situation] > 0, `never happened: ${situation}`);
  }
});
