/** A UDP proxy on loopback, like a mapped port, that can drop everything. */

import { createSocket } from "node:dgram";
import { once } from "node:events";

export class UdpProxy {
  /** The port that receives the datagrams. */
  target;
  isBlocked = false;
  #socket = createSocket("udp4");
  #upstreams = new Map();

  get port() {
    return this.#socket.address().port;
  }

  async start() {
    this.#socket.on("message", (bytes, { port }) => {
      if (!this.isBlocked) this.#upstream(port).send(bytes, this.target, "127.0.0.1");
    });
    await once(this.#socket.bind(0, "127.0.0.1"), "listening");
    return this;
  }

  stop() {
    for (const socket of [this.#socket, ...this.#upstreams.values()]) socket.close();
  }

  #upstream(client) {
    if (!this.#upstreams.has(client)) {
      const socket = createSocket("udp4").bind(0, "127.0.0.1");
      socket.on(
        "message",
        (bytes) => this.isBlocked || this.#socket.send(bytes, client, "127.0.0.1"),
      );
      this.#upstreams.set(client, socket);
    }
    return this.#upstreams.get(client);
  }
}
