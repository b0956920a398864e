/** Serves a list of tickets with the bundled loader and script, and stands in for Tidings. */

import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { createRequire } from "node:module";

const ROOT = new URL("../../../", import.meta.url);
const { WebSocketServer } = createRequire(new URL("clients/js/", ROOT))("ws");
const read = (path) => readFileSync(new URL(path, ROOT), "utf8");
const library = (path) => read(`clients/js/node_modules/${path}`);

const SCRIPT_PATH = "/v1/recordings/script.js";
export const LOADER = read("clients/python/src/tidings/recording/loader.js");
const ASSETS = {
  [SCRIPT_PATH]: read("crates/web/assets/page.js"),
  "/tidings.js": LOADER.replace("SCRIPT_URL", SCRIPT_PATH),
  "/loader-alone.js": LOADER.replace("SCRIPT_URL", "data:,"),
  "/idiomorph.js": library("idiomorph/dist/idiomorph.min.js"),
  "/jquery.js": library("jquery/dist/jquery.min.js"),
  "/bootstrap.css": library("bootstrap/dist/css/bootstrap.min.css"),
  "/bootstrap.js": library("bootstrap/dist/js/bootstrap.bundle.min.js"),
  "/tom-select.js": library("tom-select/dist/js/tom-select.complete.min.js"),
  "/datatables.js": library("datatables.net/js/dataTables.min.js"),
};

const SETUP = `
  $("[data-bs-toggle=tooltip]").each((_, element) => new bootstrap.Tooltip(element));
  for (const select of document.querySelectorAll("nav select")) new TomSelect(select);
  $("#all").on("change", ({ target }) => $("[name=ids]").prop("checked", target.checked));
  $("table").on("submit", "form", () => confirm("Close this ticket?"));
  if (globalThis.DataTable) new DataTable("table");`;

function rowHtml({ id, title }, token) {
  return `<tr id="ticket-${id}">
    <td><input class="form-check-input" type="checkbox" name="ids" value="${id}"></td>
    <td><a href="/tickets/${id}">${title}</a></td>
    <td><a href="/users/${id % 20}">User ${id % 20}</a></td>
    <td><span class="badge text-bg-primary">Open</span></td>
    <td><form method="post" action="/tickets/${id}/close">
      <input type="hidden" name="csrfmiddlewaretoken" value="${token}">
      <button class="btn btn-sm">Close</button></form></td></tr>`;
}

function pageHtml(tickets, scripts, recording) {
  const token = randomBytes(32).toString("hex");
  const users = Array.from({ length: 20 }, (_, id) => `<option value="${id}">User ${id}</option>`);
  const filter = (name) => `<label data-bs-toggle="tooltip" title="Filter">${name}</label>
    <select name="${name}">${users.join("")}</select>`;
  return `<!doctype html><title>Tickets</title>
    <meta name="tidings-recording" content="${recording}">
    ${scripts.map((name) => `<script src="/${name}.js"></script>`).join("")}
    <link rel="stylesheet" href="/bootstrap.css">
    <nav>${["author", "assignee", "watcher"].map(filter).join("")}</nav>
    <main data-live><table class="table">
      <thead><tr><th><input type="checkbox" id="all"><th>Title<th>Author<th>State<th></thead>
      <tbody>${tickets.map((ticket) => rowHtml(ticket, token)).join("\n")}</tbody></table></main>
    <script>performance.mark("start"); ${SETUP} performance.measure("setup", "start")</script>`;
}

export class Site {
  /** @type {{id: number, title: string}[]} */
  tickets = [];
  #scripts = [];
  #recording = 0;
  #socket;
  #server = createServer((request, response) => this.#serve(request, response));

  async start() {
    await once(this.#server.listen(0, "127.0.0.1").unref(), "listening");
    new WebSocketServer({ server: this.#server }).on("connection", (socket) => {
      this.#socket = socket;
      socket.on("message", (text) => {
        const { t, id, scope } = JSON.parse(text);
        if (t === "hello") this.#send({ t, v: 1, heartbeat_ms: 3_600_000 });
        if (t === "subscribe") this.#send({ t: "ack", id, scope });
      });
    });
    return this;
  }

  /**
   * Loads a new list in `page`.
   * @param {number} rows
   * @param {string[]} scripts Loaded before the libraries that every page has.
   */
  async load(page, rows, scripts) {
    this.tickets = Array.from({ length: rows }, (_, id) => ({ id, title: `Ticket ${id}` }));
    this.#scripts = [...scripts, "jquery", "bootstrap", "tom-select"];
    page.on("pageerror", (error) => {
      throw error;
    });
    await page.goto(`http://127.0.0.1:${this.#server.address().port}/`);
  }

  signal() {
    const changes = [{ op: "refetch", reason: "changed" }];
    this.#send({ t: "changes", scope: `recording:${this.#recording}`, changes });
  }

  #send(frame) {
    this.#socket.send(JSON.stringify(frame));
  }

  #serve({ url }, response) {
    if (url === "/") {
      response.writeHead(200, { "Content-Type": "text/html; charset=utf-8" });
      return response.end(pageHtml(this.tickets, this.#scripts, ++this.#recording));
    }
    const type = url.endsWith(".css") ? "text/css" : "text/javascript";
    const headers = { "Content-Type": type, "Cache-Control": "max-age=3600" };
    response.writeHead(ASSETS[url] ? 200 : 404, headers).end(ASSETS[url]);
  }
}
