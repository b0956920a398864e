/**
 * Change notifications over the sync protocol. A WebSocket does not count towards the browser's
 * six connections per host. It never resumes from a cursor: the page reloads its panes whenever a
 * subscription starts, which also covers whatever it missed.
 */

import { BASE, token } from "./api.js";

const EVERYTHING = "doc:/";
/** Changes to other documents arrive at most this often. The open one has its own subscription. */
const MIN_GAP_MS = 250;
const RETRY_MIN_MS = 500;
const RETRY_MAX_MS = 10_000;
const CONNECT_TIMEOUT_MS = 10_000;

/**
 * @typedef {object} Listener
 * @property {() => void} onDocument The open document has changed.
 * @property {() => void} onAny Anything may have changed.
 * @property {(isLive: boolean) => void} onState
 */

export class Socket {
  #listener;
  /** @type {WebSocket | undefined} */
  #socket;
  #scope = "";
  #isGreeted = false;
  #silenceMs = CONNECT_TIMEOUT_MS;
  #retryMs = RETRY_MIN_MS;
  #timer = 0;

  /** @param {Listener} listener */
  constructor(listener) {
    this.#listener = listener;
    addEventListener("online", () => this.connect());
    addEventListener("pagehide", () => this.#close());
    addEventListener("pageshow", (event) => event.persisted && this.connect());
  }

  /** Connects with the current token, replacing any connection. */
  connect() {
    this.#close();
    const socket = new WebSocket(new URL("v1/socket", BASE).href.replace(/^http/, "ws"));
    socket.onopen = () => this.#send({ t: "hello", v: 1, token: token() || undefined });
    socket.onmessage = ({ data }) => this.#receive(JSON.parse(data));
    socket.onclose = () => this.#retry();
    this.#socket = socket;
    this.#timer = setTimeout(() => this.#retry(), CONNECT_TIMEOUT_MS);
  }

  /** @param {string} path The open document, or the empty string. */
  follow(path) {
    const scope = path && `doc:${path}`;
    if (scope === this.#scope) return;
    if (this.#isGreeted && this.#scope)
      this.#send({ t: "unsubscribe", id: "-", scope: this.#scope });
    if (this.#isGreeted && scope) this.#send({ t: "subscribe", id: "-", scope });
    this.#scope = scope;
  }

  /** @param {{ t: string, id?: string, scope?: string, heartbeat_ms: number, delay_ms?: number }} frame */
  #receive(frame) {
    const isEverything = frame.scope === EVERYTHING;
    if (frame.t === "hello") this.#subscribe(frame.heartbeat_ms);
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#retry(), this.#silenceMs);

    if (frame.t === "beat") {
      this.#send({ t: "beat" });
    } else if (frame.t === "changes") {
      if (isEverything) this.#listener.onAny();
      else this.#listener.onDocument();
    } else if (frame.t === "reconnect") {
      this.#retry(frame.delay_ms);
    } else if (frame.t === "gap" && isEverything) {
      setTimeout(this.#listener.onAny, frame.delay_ms);
    } else if (frame.t === "ack" && isEverything) {
      this.#retryMs = RETRY_MIN_MS;
      this.#listener.onState(true);
      this.#listener.onAny();
    } else if (frame.t === "error" && frame.id !== "-") {
      // The token may have been revoked, and then the panes must stop showing what it could read.
      this.#listener.onAny();
      this.#retry();
    }
  }

  /** @param {number} heartbeatMs */
  #subscribe(heartbeatMs) {
    this.#isGreeted = true;
    this.#silenceMs = 2 * heartbeatMs;
    if (this.#scope) this.#send({ t: "subscribe", id: "-", scope: this.#scope });
    this.#send({ t: "subscribe", id: "all", scope: EVERYTHING, min_gap_ms: MIN_GAP_MS });
  }

  #retry(delayMs = this.#retryMs * (0.5 + Math.random() / 2)) {
    this.#close();
    this.#listener.onState(false);
    this.#retryMs = Math.min(2 * this.#retryMs, RETRY_MAX_MS);
    this.#timer = setTimeout(() => this.connect(), delayMs);
  }

  #close() {
    clearTimeout(this.#timer);
    this.#isGreeted = false;
    if (!this.#socket) return;
    this.#socket.onopen = this.#socket.onmessage = this.#socket.onclose = null;
    this.#socket.close();
  }

  /** @param {object} frame */
  #send(frame) {
    this.#socket?.send(JSON.stringify(frame));
  }
}
