/** An event log in memory, with two shards. Aggregate `a/b/N` is on shard N % 2. */

import { Network } from "./network.js";

const SHARDS = [0, 1];

const refuse = (status, code) => Response.json({ error: { code, message: code } }, { status });
const shardOfScope = (scope) => Number(/;shard=(\d)/.exec(scope)?.[1]);
const seqOf = (cursor) => Number(cursor?.split(":")[1] ?? 0);

/** A JWT without a signature, which is due for renewal after 20 s. */
export function tokenOf(user, generation) {
  return `x.${btoa(JSON.stringify({ sub: user, generation, iat: 0, exp: 30 }))}.x`;
}

export class LogServer {
  network = new Network();
  /** The changes of each shard. */
  shards = SHARDS.map(() => []);
  aggregates = new Map();
  /** Tokens of an earlier generation are rejected. */
  generation = 0;
  #receipts = new Map();
  #subscriptions = [];

  constructor() {
    this.network.onFrame = (socket, frame) => {
      if (frame.t === "subscribe") this.#subscribe(socket, frame);
      return frame.t === "subscribe";
    };
  }

  isRemoved({ name, incarnation, version }) {
    const aggregate = this.aggregates.get(name);
    return aggregate.isDeleted || aggregate.incarnation > incarnation || aggregate.floor > version;
  }

  /** Calls `onApplied(user, incarnation)` if the request changes the log. */
  respond(url, { method = "GET", headers, body }, onApplied) {
    const claims = JSON.parse(atob(headers.get("Authorization").split(".")[1]));
    const query = Object.fromEntries(url.searchParams);
    if (claims.generation < this.generation) return refuse(401, "unauthorized");
    if (method === "GET") return this.#read(query);

    const name = url.pathname.slice("/v1/events/".length);
    const op = body ? "write" : method === "DELETE" ? "delete" : "trim";
    const key = headers.get("Idempotency-Key");
    const receipt = `${claims.sub} ${name} ${key}`;
    if (this.#receipts.has(receipt)) {
      return Response.json({ ...this.#receipts.get(receipt), replayed: true });
    }
    const aggregate = this.aggregates.get(name) ?? { incarnation: 0, isDeleted: true };
    const incarnation = aggregate.isDeleted ? 0 : aggregate.incarnation;
    if (op !== "write" && aggregate.isDeleted) return refuse(404, "not-found");
    if (Number(query.incarnation ?? incarnation) !== incarnation) {
      return refuse(409, "version-conflict");
    }
    onApplied(claims.sub, incarnation);
    const result = this.#apply(name, aggregate, op, body);
    if (key) this.#receipts.set(receipt, result);
    return Response.json({ ...result, replayed: false });
  }

  /** Drops every connection, as a restart does. */
  cut() {
    this.#subscriptions = [];
    for (const socket of this.network.sockets.splice(0)) {
      this.network.kill(socket);
      socket.cut();
    }
  }

  /** Sends each watch the notifications that it lacks. */
  notify() {
    this.#subscriptions = this.#subscriptions.filter(({ socket }) => !socket.closedWith);
    for (const subscription of this.#subscriptions) {
      const { socket, scope, seq } = subscription;
      const changes = this.shards[shardOfScope(scope)].slice(seq);
      subscription.seq += changes.length;
      const cursor = changes.at(-1)?.cursor;
      if (cursor) socket.say({ t: "changes", scope, cursor, changes });
    }
  }

  /** A trim keeps only the last version. */
  #apply(name, aggregate, op, body) {
    if (aggregate.isDeleted) {
      Object.assign(aggregate, { incarnation: aggregate.incarnation + 1, version: 0, floor: 1 });
    }
    if (op === "write") aggregate.version++;
    if (op === "trim") aggregate.floor = aggregate.version;
    aggregate.isDeleted = op === "delete";
    this.aggregates.set(name, aggregate);
    const shard = Number(name.at(-1)) % SHARDS.length;
    const { version, incarnation } = aggregate;
    const cursor = `e${shard}:${this.shards[shard].length + 1}`;
    const events = JSON.parse(body ?? "[]");
    this.shards[shard].push({ op, name, incarnation, version, cursor, events });
    return { version, incarnation, cursor };
  }

  /** A scope with `op=write` makes pages that have no step, so that cursors move between steps. */
  #read({ scope, since, limit }) {
    const shard = shardOfScope(scope);
    const changes = this.shards[shard];
    const end = Math.min(seqOf(since) + Number(limit), changes.length);
    const writes = changes.slice(seqOf(since), end).filter(({ op }) => op === "write");
    const removed = writes.filter((write) => this.isRemoved(write));
    const cursor = `e${shard}:${end}`;
    return Response.json({
      batches: writes.filter((write) => !this.isRemoved(write)),
      omitted: removed.map(({ name, incarnation, version }) => {
        return { name, incarnation, from: version, to: version };
      }),
      cursor,
      head: `e${shard}:${changes.length}`,
      next: end < changes.length ? cursor : undefined,
    });
  }

  #subscribe(socket, { id, scope, since }) {
    const shard = shardOfScope(scope);
    if (Number.isNaN(shard)) {
      const error = { code: "shard-required", message: "two shards", num_shards: SHARDS.length };
      socket.say({ t: "error", id, scope, ended: true, retry: false, ...error });
      return;
    }
    const seq = since ? seqOf(since) : this.shards[shard].length;
    this.#subscriptions.push({ socket, scope, seq });
    socket.say({ t: "ack", id, scope, cursor: `e${shard}:${seq}`, resumed: Boolean(since) });
  }
}
