/** A reverse proxy in front of an application, which notes its requests and can have an outage. */

import { once } from "node:events";
import { createServer, request as send } from "node:http";
import { text } from "node:stream/consumers";

import { freePort } from "../support/tidings.js";

export class Gateway {
  /** Those that have been answered, as `{ method, url, body, isRefetch }`. */
  requests = [];
  /** While it is true, each response is a 502. */
  isBroken = false;
  #server = createServer((request, response) => this.#forward(request, response));
  #upstream;
  #port;

  constructor(upstream) {
    this.#upstream = upstream;
  }

  get url() {
    return `http://127.0.0.1:${this.#port}`;
  }

  async listen() {
    this.#port ??= await freePort();
    await once(this.#server.listen(this.#port, "127.0.0.1"), "listening");
  }

  close() {
    this.#server.close();
    this.#server.closeAllConnections();
  }

  async #forward(request, response) {
    const { method, url, headers } = request;
    const body = await text(request);
    const isRefetch = "tidings-refetch" in headers;
    response.on("finish", () => this.requests.push({ method, url, body, isRefetch }));
    if (url === "/favicon.ico") return response.writeHead(204).end();
    if (this.isBroken) return response.writeHead(502).end("Bad Gateway");
    const forwarded = { ...headers, "x-forwarded-proto": "http" };
    send(this.#upstream + url, { method, headers: forwarded }, (result) => {
      result.pipe(response.writeHead(result.statusCode, result.headers));
    })
      .on("error", () => response.destroy())
      .end(body);
  }
}
