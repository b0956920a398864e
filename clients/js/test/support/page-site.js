/** An application whose pages have the page's script, and a Tidings whose frames a test chooses. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { fileURLToPath } from "node:url";

import { build } from "esbuild";
import { WebSocketServer } from "ws";

import { until } from "./clock.js";
import { borrowTab } from "./tabs.js";

const LOADER_PATH = "/_tidings/loader";
const LOADER = await bundlePage("loader.js");
const LIBRARIES = {
  turbo: "@hotwired/turbo/dist/turbo.es2017-umd.js",
  htmx2: "htmx.org-2/dist/htmx.js",
  htmx4: "htmx.org/dist/htmx.js",
  idiomorph: "idiomorph/dist/idiomorph.js",
};

let pageScript;

/** Bundles modules of the page's script, with their exports in the global `script`. */
export async function bundlePage(...names) {
  const folder = new URL("../../src/pages/script/", import.meta.url);
  const contents = names.map((name) => `export * from "./${name}";`).join("");
  const stdin = { contents, resolveDir: fileURLToPath(folder) };
  // The repository's package.json would declare `main.js` free of side effects.
  const options = { bundle: true, ignoreAnnotations: true, globalName: "script", write: false };
  const { outputFiles } = await build({ stdin, ...options });
  return outputFiles[0].text;
}

export function librarySource(name) {
  return readFileSync(new URL(`../../node_modules/${LIBRARIES[name]}`, import.meta.url), "utf8");
}

/** The markup in `<main>`, without the marks that an update sets for a moment. */
export async function mainMarkup(page) {
  return (await page.innerHTML("main")).replaceAll(' data-tidings-changed=""', "");
}

async function listen(handler) {
  const server = createServer(handler).listen(0, "127.0.0.1");
  await once(server, "listening");
  return [server, `http://127.0.0.1:${server.address().port}`];
}

export class Site {
  /** The requests for pages, each with `method`, `path`, `headers` and the `id` that it got. */
  requests = [];
  /**
   * Returns a page's body, or `{body, head, nonce, status, headers, isLive, user, isFromProxy}`.
   * @type {(request: object) => unknown}
   */
  render = () => "";
  /** Scripts by their path. */
  scripts = {};
  /** True to render a recorder's tag, first in the head, rather than the hand-written one. */
  hasLoader = false;
  /** Has a `url`, and `record`, which runs a function and returns its result and recording. */
  tidings;
  #server;

  async start() {
    [this.#server, this.url] = await listen((request, response) => this.#serve(request, response));
    return this;
  }

  stop() {
    this.#server.close();
    this.#server.closeAllConnections();
  }

  get refetches() {
    return this.requests.filter(({ headers }) => headers["tidings-refetch"] === "1");
  }

  get #scriptUrl() {
    return `${this.tidings.url}/v1/recordings/script.js`;
  }

  async #serve({ method, url: path, headers }, response) {
    const library = /^\/lib\/(\w+)/.exec(path)?.[1];
    const scripts = {
      ...this.scripts,
      [LOADER_PATH]: LOADER.replace('"SCRIPT_URL"', `"${this.#scriptUrl}"`),
    };
    const script = library ? librarySource(library) : scripts[path];
    if (script) return response.writeHead(200, { "Content-Type": "text/javascript" }).end(script);
    if (path === "/favicon.ico") return response.writeHead(204).end();
    const request = { method, path, headers };
    this.requests.push(request);
    response.on("close", () => Object.assign(request, { isClosed: true }));
    const [rendered, id] = await this.tidings.record(() => this.render(request));
    const page = typeof rendered === "string" ? { body: rendered } : rendered;
    const { status = 200, isLive = status === 200 && method === "GET", head = "" } = page;
    const nonce = page.nonce ? `nonce="${page.nonce}"` : "";
    const user = page.user ? `data-tidings-user="${page.user}"` : "";
    const source = this.hasLoader
      ? `src="${LOADER_PATH}" data-tidings-recorder ${user}`
      : `src="${this.#scriptUrl}" async`;
    const meta = `<meta name="tidings-recording" content="${id}">`;
    const tag = isLive ? `${meta}<script ${nonce} ${source}></script>` : "";
    if (isLive) request.id = id;
    const whole = `<!doctype html><head>${this.hasLoader ? tag + head : head + tag}</head><body>${page.body ?? ""}`;
    const html = page.fragment ?? whole;
    response.writeHead(status, {
      ...(!page.isChunked && { "Content-Length": Buffer.byteLength(html) }),
      "Content-Type": "text/html; charset=utf-8",
      ...(isLive && { "Tidings-Recording": id }),
      ...(this.hasLoader && !page.isFromProxy && { "Tidings-Recorder": "1" }),
      ...page.headers,
    });
    if (page.isCutOff) response.write(html, () => response.destroy());
    else response.end(html);
  }
}

export class ScriptedTidings {
  /** Every connection so far. */
  sockets = [];
  /** The recordings that the latest connection is subscribed to. */
  subscribed = new Set();
  /** The recordings whose refetch the page has reported as unchanged. */
  unchanged = [];
  /** Those for which a verification has found a change. */
  different = [];
  /** Its other reports, such as `failed/ID`. */
  reports = [];
  /** Set to false to acknowledge with `ack`. */
  isAcknowledging = true;
  #count = 0;
  #server;

  async start() {
    pageScript ??= bundlePage("main.js");
    const script = await pageScript;
    [this.#server, this.url] = await listen((_request, response) =>
      response.writeHead(200, { "Content-Type": "text/javascript" }).end(script),
    );
    const sockets = new WebSocketServer({ server: this.#server, path: "/v1/socket" });
    sockets.on("connection", (socket) => {
      const subscribed = new Set();
      this.subscribed = subscribed;
      this.sockets.push(socket);
      socket.on("close", () => subscribed.clear());
      socket.on("message", (text) => this.#receive(JSON.parse(text), subscribed));
    });
    return this;
  }

  stop() {
    for (const socket of this.sockets) socket.terminate();
    this.#server.close();
    this.#server.closeAllConnections();
  }

  async record(run) {
    const id = `recording-${++this.#count}-`;
    return [await run(), id];
  }

  send(frame) {
    this.sockets.at(-1).send(JSON.stringify(frame));
  }

  ack(id) {
    this.send({ t: "ack", id: "subscribe", scope: `recording:${id}` });
  }

  /** Waits until the page follows `id` alone. */
  follows(id) {
    return until(() => [...this.subscribed].join() === id, `the page follows only ${id}`);
  }

  async signal(id, reason = "changed") {
    await until(() => this.subscribed.has(id), `the page follows ${id}`);
    if (reason !== "unsure") this.subscribed.delete(id);
    this.send({ t: "changes", scope: `recording:${id}`, changes: [{ op: "refetch", reason }] });
  }

  /** Asks for a verification of all that the page follows, or says that it is "overdue". */
  verify(state = "due") {
    for (const id of this.subscribed) this.send({ t: "verify", scope: `recording:${id}`, state });
  }

  #receive({ t, scope }, subscribed) {
    const id = scope?.replace("recording:", "");
    if (t === "hello") this.send({ t, v: 1, heartbeat_ms: 3_600_000 });
    const [, comparison, compared] = /^(unchanged|different)\/(.*)/.exec(id) ?? [];
    if (t === "subscribe" && comparison) {
      this[comparison].push(compared);
      return this.ack(id);
    }
    if (t === "subscribe" && /^(cached|declined|failed)\//.test(id)) {
      this.reports.push(id);
      return this.ack(id);
    }
    if (t === "unsubscribe") subscribed.delete(id);
    if (t === "subscribe") subscribed.add(id);
    if (t === "subscribe" && this.isAcknowledging) this.ack(id);
  }
}

/** Opens a page, and returns once it follows its recording. */
export async function openPage(browser, t, render, options = {}) {
  const { path = "/", scripts = {}, hasFakeClock = false, hasLoader = false } = options;
  const tidings = await new ScriptedTidings().start();
  const site = Object.assign(await new Site().start(), { tidings, render, scripts, hasLoader });
  const { page, release } = await borrowTab(browser, site.url);
  const warnings = [];
  const errors = [];
  page.on("console", (message) => message.type() === "warning" && warnings.push(message.text()));
  page.on("pageerror", (error) => errors.push(error.message));
  t.after(async () => {
    await release();
    site.stop();
    tidings.stop();
    assert.deepEqual(errors, []);
  });
  if (hasFakeClock) await page.clock.install();
  await page.goto(site.url + path);
  const latest = () => site.requests.findLast((request) => request.id)?.id;
  const settled = () => until(() => [...tidings.subscribed].join() === latest());
  await until(() => tidings.subscribed.size);
  const shows = (text) => page.getByText(text, { exact: true }).waitFor();
  /** Signals a change, and returns once the page follows its next recording. */
  const change = async (reason) => {
    const id = latest();
    await tidings.signal(id, reason);
    await until(() => latest() !== id);
    await settled();
  };
  /** Lets the fake clock run until `condition` holds. */
  const elapse = (condition) => until(() => condition() || page.clock.runFor(500).then(condition));
  return { page, site, tidings, warnings, latest, settled, shows, change, elapse };
}
