/**
 * The backend of every scenario: one record, the headers of a recorder, and a Tidings that signals
 * the earlier reads of that record when it changes. A front end supplies the routes.
 */

import { createServer } from "node:http";
import { text } from "node:stream/consumers";

import { bundlePage, ScriptedTidings } from "../support/page-site.js";
import { listen } from "../support/recorder-proxy.js";

/**
 * @typedef {{body?: string, status?: number, headers?: object}} Reply
 * @typedef {(request: object, app: Application) => Reply | Promise<Reply>} Route
 * @typedef {object} FrontEnd
 * @property {Record<string, Route>} reads The routes that read the record, by path.
 * @property {Record<string, Route>} [routes] The others. `*` takes any remaining path.
 * @property {() => Promise<unknown>} [prepare] Builds it, when the first test needs that.
 */

const LOADER = await bundlePage("loader.js");

export const reply = (type, body) => ({ body, headers: { "content-type": type } });
export const html = (body) => reply("text/html; charset=utf-8", body);
export const script = (body) => reply("text/javascript; charset=utf-8", body);
export const json = (value) => reply("application/json", JSON.stringify(value));

/** The saving of a form with one of these texts is refused. */
export const INVALID = { with422: "Too rude", with200: "Too short", withErrors: "Too long" };

const ROUTES = {
  "/_tidings/loader": (_request, { tidings }) =>
    script(LOADER.replace('"SCRIPT_URL"', `"${tidings.url}/v1/recordings/script.js"`)),
  "/settings.js": (_request, { settings }) => script(`var settings = ${JSON.stringify(settings)}`),
  "/favicon.ico": () => ({ status: 204 }),
  "/login": () => html("<!doctype html><h1>Sign in</h1>"),
  "/save": ({ body }, app) => app.save(JSON.parse(body)),
  "/unrelated": () => json({}),
};

class Tidings extends ScriptedTidings {
  /** True to signal each read as soon as the page follows it. */
  isAlwaysSignalling = false;
  /** The recordings that have read the record. */
  reads = new Set();
  #outdated = new Set();
  #isReachable = true;
  #mode = "live";
  /** The only recording that has that mode, if not all do. */
  #modeOwner;

  setMode(mode, owner) {
    this.#mode = mode;
    this.#modeOwner = owner;
    for (const id of [...this.subscribed, ...this.reports]) this.#sendMode(id);
  }

  #sendMode(id) {
    if (this.#modeOwner && id !== this.#modeOwner) return;
    this.send({ t: "mode", scope: `recording:${id}`, mode: this.#mode });
  }

  hasReport(word) {
    return this.reports.some((report) => report.startsWith(word));
  }

  noteWrite() {
    this.#outdated = new Set(this.reads);
    for (const id of this.subscribed) this.#signalIfOutdated(id);
  }

  setReachable(isReachable) {
    this.#isReachable = isReachable;
    if (!isReachable) this.sockets.at(-1).terminate();
  }

  send(frame) {
    if (frame.changes && this.#mode === "notify") frame.changes[0].notify = true;
    if (this.#isReachable) super.send(frame);
    else this.sockets.at(-1).terminate();
  }

  ack(id) {
    super.ack(id);
    if (this.#mode !== "live") this.#sendMode(id);
    this.#signalIfOutdated(id);
  }

  #signalIfOutdated(id) {
    const outdated = this.isAlwaysSignalling ? this.reads : this.#outdated;
    if (outdated.has(id) && this.#mode !== "off") this.signal(id);
  }
}

export class Application {
  record = {
    title: "Old title",
    notes: "Old notes",
    comments: ["First comment"],
    count: 1,
    isPublic: false,
    tags: ["red"],
  };
  tidings = new Tidings();
  /** Each has `method`, `url`, `path`, `headers`, `body`, and the `id` of its recording, if any. */
  requests = [];
  /** @type {Reply | undefined} Replaces the response to each read. */
  failure;
  #frontEnd;
  #held;
  #rendering = new Set();
  #servers = [];

  /** @param {FrontEnd} frontEnd */
  constructor(frontEnd) {
    this.#frontEnd = frontEnd;
  }

  /** Pages find `settings` in a global variable. */
  async start(settings) {
    await this.tidings.start();
    this.url = await this.#listen();
    const otherOrigin = await this.#listen();
    this.settings = { url: this.tidings.url, otherOrigin, ...settings };
    return this;
  }

  stop() {
    this.tidings.stop();
    for (const server of this.#servers) server.close().closeAllConnections();
  }

  change(changes = { title: "New title" }) {
    Object.assign(this.record, changes);
    this.tidings.noteWrite();
  }

  /** Signals a change, after which each read gets `failure`. */
  fail(failure) {
    this.failure = { ...html("<!doctype html><h1>Not available</h1>"), ...failure };
    this.change();
  }

  save({ notes = this.record.notes, comment = [] }) {
    const { body, headers } = json({ isSaved: false });
    const refusal = { body, headers: { ...headers, "tidings-wrote": "0" } };
    if (notes === INVALID.with422) return { body, headers, status: 422 };
    if (notes === INVALID.with200) return refusal;
    if (notes === INVALID.withErrors) return json({ data: { errors: { notes: "Shorten it" } } });
    this.change({ notes, comments: this.record.comments.concat(comment) });
    return json({ isSaved: true });
  }

  /** Keeps the responses for `path` in flight, until the returned function is called. */
  hold(path) {
    let release;
    this.#held = { path, released: new Promise((resolve) => (release = resolve)) };
    return release;
  }

  /** Returns a function that counts the requests for `path` from now on. */
  count(path) {
    const start = this.requests.length;
    return () => this.requests.slice(start).filter((request) => request.path === path).length;
  }

  /** Resolves once the requests so far have their responses, whether sent or held. */
  idle() {
    return Promise.all(this.#rendering);
  }

  #listen() {
    const server = createServer((incoming, response) => this.#serve(incoming, response));
    this.#servers.push(server);
    return listen(server);
  }

  async #serve(incoming, response) {
    const { method, url, headers } = incoming;
    allowOrigin(headers, response);
    if (method === "OPTIONS") return response.end();
    const body = await text(incoming).catch(() => undefined);
    if (body === undefined) return;
    const request = { method, url, path: url.split("?")[0], headers, body };
    const number = this.requests.push(request);
    if (isRecorded(request)) request.id = `recording-${number}-`;
    const rendering = this.#render(request);
    this.#rendering.add(rendering);
    const { status = 200, ...result } = await rendering;
    this.#rendering.delete(rendering);
    if (this.#held?.path === request.path) await this.#held.released;
    response.writeHead(status, {
      "cache-control": "no-store",
      "content-length": Buffer.byteLength(result.body ?? ""),
      ...(headers["tidings-refetch"] && { "tidings-recorder": "1" }),
      ...(request.id && status === 200 && { "tidings-recording": request.id }),
      ...result.headers,
    });
    response.end(result.body);
  }

  #render(request) {
    const { reads, routes = {} } = this.#frontEnd;
    const read = reads[request.path];
    const route = read ?? routes[request.path] ?? ROUTES[request.path] ?? routes["*"];
    if (read && this.failure) return this.failure;
    if (read && request.id) this.tidings.reads.add(request.id);
    return route?.(request, this) ?? { status: 404 };
  }
}

/** Like the Node recorder, which records documents, and requests that ask for it. */
function isRecorded({ method, headers }) {
  if (headers["tidings-record"]) return true;
  return method === "GET" && ("tidings-refetch" in headers || /text\/html/.test(headers.accept));
}

function allowOrigin({ origin }, response) {
  if (!origin) return;
  response.setHeader("access-control-allow-origin", origin);
  response.setHeader("access-control-allow-credentials", "true");
  response.setHeader("access-control-allow-headers", "Tidings-Record, Tidings-Refetch");
  response.setHeader("access-control-expose-headers", "Tidings-Recording");
}
