/** What one cell has for itself: its users, its network and its clients. */

import { WebSocket } from "ws";

import { systemClock } from "../../dist/connection/clock.js";
import { tokenOf } from "../support/tasks.js";
import { LossyProxy } from "./proxy.js";

/** The server accepts a token for this long after its `exp`. */
const LEEWAY_S = 30;
/** Long enough for a request on a busy machine. Each request gets a token of its own. */
const SHORT_LIFE_S = 4;
const HOUR_MS = 3_600_000;

const nowS = () => Math.floor(Date.now() / 1_000);

export class Trial {
  proxy = new LossyProxy();
  /** What the clients have passed to `onError`. */
  errors = [];
  /** `"lasting"`, `"expiring"`, or `"lost"` if the last token is never replaced. */
  credential = "lasting";
  usesCookie = false;
  usesSetToken = true;
  /** When the server stops accepting the last expiring token. */
  expiresAtMs = 0;
  #expiringToken;
  #clockAheadMs = 0;
  #clients = [];

  /** `columnEvent` resolves once all cells of the column have called it, and its event is over. */
  constructor(server, number, transport, columnEvent) {
    this.server = server;
    this.ann = `ann${number}`;
    this.bob = `bob${number}`;
    this.user = this.ann;
    this.transport = transport;
    this.columnEvent = columnEvent;
  }

  token() {
    if (this.credential === "lost") return this.#expiringToken;
    if (this.credential === "lasting") return tokenOf(this.user, { iat: nowS() });
    const endS = nowS() + SHORT_LIFE_S;
    this.expiresAtMs = endS * 1_000;
    // Without `iat`, a client learns of the expiry only from the server.
    this.#expiringToken = tokenOf(this.user, { exp: endS - LEEWAY_S });
    return this.#expiringToken;
  }

  /** The options of every kind of client. */
  options() {
    const { url } = this.proxy;
    const clock = { ...systemClock, now: () => systemClock.now() + this.#clockAheadMs };
    const onError = (error) => this.errors.push(error);
    const common = { url, clock, onError, transport: this.transport };
    if (!this.usesCookie) return { ...common, WebSocket, token: () => this.token() };
    const browserHeaders = () => ({ Cookie: `session=${this.token()}`, Origin: url });
    return {
      ...common,
      userOf: () => this.user,
      WebSocket: class extends WebSocket {
        constructor(address, protocols) {
          super(address, protocols, { headers: browserHeaders() });
        }
      },
      fetch(address, init) {
        const headers = { ...Object.fromEntries(new Headers(init?.headers)), ...browserHeaders() };
        return fetch(address, { ...init, headers });
      },
    };
  }

  /** Signs Bob in. Without `setToken`, a client learns of that when its token is due for renewal. */
  changeUser(client) {
    this.user = this.bob;
    if (this.usesSetToken) client.setToken(this.token());
    else this.#clockAheadMs += HOUR_MS;
  }

  /** The user of the last write that reached the server. */
  get lastSender() {
    const [, payload] = [
      ...this.proxy.forwarded.matchAll(/(?:POST|DELETE) \/.*?Bearer [\w-]+\.([\w-]+)/gs),
    ].at(-1);
    return JSON.parse(Buffer.from(payload, "base64url")).sub;
  }

  /** Returns `client`, and closes it after the trial. */
  own(client) {
    this.#clients.push(client);
    return client;
  }

  close() {
    for (const client of this.#clients) client.close();
    this.proxy.close();
  }
}
