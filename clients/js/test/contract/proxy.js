/** A TCP proxy on loopback that can lose what one side sends. */

import { once } from "node:events";
import { connect, createServer } from "node:net";

import { until } from "../support/clock.js";

export class LossyProxy {
  /** Everything that has reached the server. */
  forwarded = "";
  #listener;
  #sockets = new Set();
  /** `"requests"`, `"responses"` or undefined. */
  #losing;
  #hasLost = false;

  async listen(serverUrl) {
    const { port } = new URL(serverUrl);
    this.#listener = createServer({ noDelay: true }, (client) => {
      const server = connect({ host: "127.0.0.1", port, noDelay: true });
      this.#forward(client, server, "requests");
      this.#forward(server, client, "responses");
    }).listen(0, "127.0.0.1");
    await once(this.#listener, "listening");
    this.url = `http://127.0.0.1:${this.#listener.address().port}`;
  }

  /** Discards `"requests"` or `"responses"` until `restore`. Meanwhile no connection closes. */
  lose(direction) {
    this.#losing = direction;
    this.#hasLost = false;
  }

  /** Treats a message that does not cross the proxy like one that does. */
  async pass(direction) {
    if (this.#losing !== direction) return;
    this.#hasLost = true;
    await until(() => !this.#losing, "the proxy is restored");
    throw new TypeError("the connection was closed");
  }

  untilLost() {
    return until(() => this.#hasLost, `the proxy loses ${this.#losing}`);
  }

  /** Closes the current connections, and forwards new ones. */
  restore() {
    this.#losing = undefined;
    for (const socket of this.#sockets) socket.destroy();
    this.#sockets.clear();
  }

  close() {
    this.restore();
    this.#listener.close();
  }

  #forward(from, to, direction) {
    this.#sockets.add(from);
    from.on("data", (bytes) => {
      if (this.#losing === direction) {
        this.#hasLost = true;
        return;
      }
      if (direction === "requests") this.forwarded += bytes.toString("latin1");
      to.write(bytes);
    });
    // `close` follows.
    from.on("error", () => {});
    from.on("close", () => this.#losing || to.end());
  }
}
