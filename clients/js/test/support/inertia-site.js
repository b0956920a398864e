/** Lists of to-dos on a server that speaks Inertia's protocol, and has a recorder's headers. */

import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";

export class InertiaSite {
  lists = { home: ["milk"], work: ["report"] };
  version = "1";
  isDown = false;
  /** Each `GET` of a page, with its `path`, `isRefetch`, `status` and recording `id`. */
  reads = [];
  /** For the next page that the reader opens. */
  #flashed = {};
  #server = createServer((request, response) => this.#serve(request, response));
  #tidings;
  #script;

  constructor(tidings, script) {
    this.#tidings = tidings;
    this.#script = script.replace("http://127.0.0.1:8080", tidings.url);
  }

  async start() {
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    this.url = `http://127.0.0.1:${this.#server.address().port}`;
    return this;
  }

  stop() {
    this.#server.close();
    this.#server.closeAllConnections();
  }

  async #serve(request, response) {
    const { method, url, headers } = request;
    const list = this.lists[url.slice(1)];
    if (!list)
      return response.writeHead(200, { "Content-Type": "text/javascript" }).end(this.#script);
    if (method === "POST") {
      const { title } = await json(request);
      if (title) list.push(title);
      this.#flashed = title ? { status: "added", toast: "toast" } : { error: "required" };
      return response.writeHead(303, { Location: url }).end();
    }
    const read = { path: url, isRefetch: "tidings-refetch" in headers };
    const [status, responseHeaders, body] = await this.#read(read, headers);
    this.reads.push({ ...read, status, id: responseHeaders["Tidings-Recording"] });
    return response
      .writeHead(status, { "Cache-Control": "no-cache", ...responseHeaders })
      .end(body);
  }

  async #read(read, headers) {
    const isVisit = "x-inertia" in headers;
    if (this.isDown) return [502, {}, "Bad gateway"];
    if (isVisit && headers["x-inertia-version"] !== this.version) {
      return [409, { "X-Inertia-Location": read.path }];
    }
    const [page, id] = await this.#tidings.record(() => this.#render(read, headers));
    const recording = !isVisit || "tidings-record" in headers ? { "Tidings-Recording": id } : {};
    const type = { "Content-Type": isVisit ? "application/json" : "text/html" };
    if (isVisit) return [200, { ...recording, ...type, "X-Inertia": "true" }, JSON.stringify(page)];
    return [200, { ...recording, ...type }, this.#document(JSON.stringify(page), id)];
  }

  /** `todos` is a merged prop, `total` is deferred, and `extra` is optional. */
  #render({ path, isRefetch }, headers) {
    const { status, toast, error } = isRefetch ? {} : this.#flashed;
    if (!isRefetch) this.#flashed = {};
    const name = path.slice(1);
    const count = Object.values(this.lists).flat().length;
    const eager = { name, todos: this.lists[name], flash: { status } };
    const all = { ...eager, total: `total ${count}`, extra: `extra ${count}` };
    const only = headers["x-inertia-partial-data"]?.split(",");
    const props = only ? Object.fromEntries(only.map((prop) => [prop, all[prop]])) : eager;
    const isMerged = "todos" in props && !headers["x-inertia-reset"]?.includes("todos");
    return {
      component: "List",
      url: path,
      version: this.version,
      props: { ...props, errors: { title: error } },
      flash: { toast },
      mergeProps: isMerged ? ["todos"] : [],
      deferredProps: only ? {} : { default: ["total"] },
    };
  }

  /** Inertia 2 reads the attribute, and 3 the script. */
  #document(page, id) {
    const { url } = this.#tidings;
    return `<!doctype html>
      <meta name="tidings-recording" content="${id}">
      <script src="${url}/v1/recordings/script.js" async></script>
      <script type="module" src="/app.js"></script>
      <script data-page="app" type="application/json">${page}</script>
      <div id="app" data-page='${page}' style="padding-top: 200vh"></div>`;
  }
}
