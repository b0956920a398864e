/**
 * Enough of a browser to run query libraries in Node. Import it before them. Its clock stands still
 * until a test moves it, and `app.test` and `tidings.test` are served from memory.
 */

import { WebSocket as RealSocket } from "ws";

import { settle } from "./clock.js";

export const APP = "http://app.test";
export const SCRIPTED = "http://tidings.test";

let now = 0;
performance.now = () => now;

/** The application. `respond` takes a `Request`, and returns a `Response`. */
export const site = { respond: undefined };
const realFetch = fetch;
export const capturedFetch = async (input, init) => {
  const request = new Request(input instanceof Request ? input : new URL(input, APP), init);
  if (!new URL(request.url).hostname.endsWith(".test")) return realFetch(input, init);
  const response = await site.respond(request);
  return Object.defineProperty(response, "url", { value: request.url });
};

/** The open connections, to any server. */
export const sockets = new Set();

/** A connection to `tidings.test`, which acknowledges everything, and signals when a test does. */
class ScriptedSocket {
  subscribed = new Set();

  constructor() {
    queueMicrotask(() => this.onopen());
  }

  send(text) {
    const { t, id, scope } = JSON.parse(text);
    if (t === "hello") return this.reply({ t, heartbeat_ms: 3_600_000 });
    const recording = scope.replace("recording:", "");
    if (t === "unsubscribe") this.subscribed.delete(recording);
    else this.subscribed.add(recording);
    this.reply({ t: "ack", id, scope });
    if (t === "subscribe" && scripted.ended.has(recording)) this.signal(recording);
  }

  signal(id) {
    if (!this.subscribed.delete(id)) return;
    const changes = [{ op: "refetch", reason: scripted.ended.get(id) }];
    this.reply({ t: "changes", scope: `recording:${id}`, changes });
  }

  reply(frame) {
    queueMicrotask(() => this.onmessage?.({ data: JSON.stringify(frame) }));
  }

  close() {}
}

function openSocket(url) {
  const socket = url.includes("tidings.test") ? new ScriptedSocket() : new RealSocket(url);
  const close = socket.close.bind(socket);
  socket.onerror = () => {};
  socket.close = (code) => sockets.delete(socket) && close(code);
  sockets.add(socket);
  return socket;
}

const events = new EventTarget();
Object.assign(globalThis, {
  window: globalThis,
  document: Object.assign(new EventTarget(), { hidden: false, baseURI: `${APP}/` }),
  location: new URL(APP),
  addEventListener: events.addEventListener.bind(events),
  removeEventListener: events.removeEventListener.bind(events),
  dispatchEvent: events.dispatchEvent.bind(events),
  fetch: capturedFetch,
  WebSocket: openSocket,
});
(await import("node:events")).setMaxListeners(0, document, events);

/** Moves the clock, and has each key look at it. */
export async function elapse(ms) {
  now += ms;
  document.dispatchEvent(new Event("visibilitychange"));
  // SWR's middleware takes two turns of the timers.
  for (let turn = 0; turn < 3; turn++) await new Promise((resolve) => setTimeout(resolve));
  await settle();
}

/** Lets everything happen that does not wait for a test, including delays of up to a minute. */
export async function rest() {
  for (const ms of [0, 200, 1000, 4000, 30_000]) await elapse(ms);
}

/** Moves the clock in steps until `condition` holds. The deadline only ends a failed test. */
export async function eventually(condition, stepMs = 100) {
  const deadline = Date.now() + 60_000;
  while (!(await condition())) {
    if (Date.now() > deadline) throw new Error(`never happened: ${condition}`);
    await elapse(stepMs);
  }
}

export function closeSockets() {
  dispatchEvent(new Event("pagehide"));
}

/** An application that has a number at each path, and gives each read a scripted recording. */
class ScriptedSite {
  /** Why each recording has ended. */
  ended = new Map([["unavailable", "expired"]]);
  #count = 0;

  reset() {
    this.requests = [];
    this.values = {};
    /** Statuses by path. */
    this.statuses = {};
    /** The field of GraphQL that fails, by path. If it is `value`, nothing is read. */
    this.errors = {};
    /** The recorder's setting that lacks a path, by path. */
    this.skipped = {};
    this.isDown = false;
    this.gate = undefined;
    document.hidden = false;
    site.respond = (request) => this.#respond(request);
  }

  get subscribed() {
    return [...sockets].flatMap((socket) => [...(socket.subscribed ?? [])]);
  }

  /** Returns the paths of the refetches since the last call. */
  takeRefetches() {
    const fresh = this.requests.filter((request) => request.isRefetch && !request.isTaken);
    for (const request of fresh) request.isTaken = true;
    return fresh.map(({ path }) => path);
  }

  write(path) {
    this.values[path] = (this.values[path] ?? 0) + 1;
    for (const { id } of this.requests.filter((request) => request.path === path)) {
      if (!this.ended.has(id)) this.ended.set(id, "changed");
      for (const socket of sockets) socket.signal?.(id);
    }
  }

  /** Holds back each response, after its read, until the returned function is called. */
  hold() {
    let release;
    this.gate = new Promise((resolve) => {
      release = resolve;
    });
    return () => {
      this.gate = undefined;
      release();
    };
  }

  async #respond({ url, method, headers, cache, mode }) {
    const path = new URL(url).pathname;
    const isRecorded = headers.has("Tidings-Record");
    const isRefetch = headers.has("Tidings-Refetch");
    const id = this.isDown ? "unavailable" : `r${++this.#count}`;
    const replaces = headers.get("Tidings-Record");
    this.requests.push({ url, path, method, id, isRecorded, isRefetch, replaces, cache });
    const status = this.statuses[path] ?? 200;
    const value = this.values[path] ?? 0;
    const field = this.errors[path];
    await this.gate;
    await new Promise((resolve) => setImmediate(resolve));
    if (status === 302 && mode === "same-origin") throw new TypeError("redirect to another origin");
    const skipped = this.skipped[path];
    const isLive = isRecorded && status === 200 && !skipped;
    const options = { status: status === 302 ? 200 : status };
    const data = { value: field === "value" ? null : value };
    const errors = field && [{ message: `failure ${id}`, path: [field, value] }];
    const response = Response.json(path === "/graphql" ? { data, errors } : data, options);
    if (isLive) response.headers.set("Tidings-Recording", field === "value" ? `empty-${id}` : id);
    if (skipped) response.headers.set("Tidings-Skipped", skipped);
    return Object.defineProperty(response, "redirected", { value: status === 302 });
  }
}

export const scripted = new ScriptedSite();

/** A typical fetcher. */
export async function get(url, init) {
  const response = await fetch(url, init);
  if (!response.ok) throw new Error(`status ${response.status}`);
  return response.json();
}

/** Sends its request after an `await`, as with a token. */
export async function getLater(url, init) {
  await undefined;
  return get(url, init);
}
