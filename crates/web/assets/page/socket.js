/** Subscriptions to recordings on one WebSocket, which reconnects by itself. */

const SCOPE = "recording:";
const RECONNECT_MIN_MS = 500;
const RECONNECT_MAX_MS = 30_000;
/** The time that the handshake and `hello` may take. */
const HELLO_TIMEOUT_MS = 20_000;
/** The least delay after a refused subscription. */
const REFUSED_MS = 5000;

/**
 * @typedef {object} Listener
 * @property {(id: string) => void} onAck
 * @property {(id: string, reason: import("./scheduler.js").Reason) => void} onSignal
 */

/**
 * The members of the server's frames that matter here.
 * @typedef {object} Frame
 * @property {string} t
 * @property {string} [id]
 * @property {string} [scope]
 * @property {number} [heartbeat_ms]
 * @property {number} [delay_ms]
 * @property {number} [retry_after_ms]
 * @property {boolean} [retry]
 * @property {string} [message]
 * @property {string} [fix]
 * @property {string[]} [warnings]
 * @property {{op: string, reason: import("./scheduler.js").Reason}[]} [changes]
 */

export class RecordingSocket {
  /** @type {Set<string>} The recordings that are subscribed to, or will be after `hello`. */
  #ids = new Set();
  /** @type {WebSocket | undefined} */
  #socket;
  /** Zero until the server has sent `hello`. */
  #heartbeatMs = 0;
  #failures = 0;
  /** Either the next attempt to connect, or the deadline of the next frame. */
  #timer = 0;
  #url;
  #listener;

  /**
   * @param {string} url
   * @param {Listener} listener
   */
  constructor(url, listener) {
    this.#url = url;
    this.#listener = listener;
  }

  /** @param {string} id */
  subscribe(id) {
    this.#ids.add(id);
    if (this.#timer) this.#send({ t: "subscribe", id: "subscribe", scope: SCOPE + id });
    else this.connect();
  }

  /** @param {string} [kept] The one subscription that stays. */
  unsubscribeAll(kept) {
    for (const id of this.#ids) {
      if (id === kept) continue;
      this.#ids.delete(id);
      this.#send({ t: "unsubscribe", id: "unsubscribe", scope: SCOPE + id });
    }
  }

  /** Connects now, unless there is a connection or no need for one. */
  connect() {
    if (this.#socket) return;
    this.disconnect();
    if (!this.#ids.size) return;
    const socket = new WebSocket(this.#url);
    socket.onopen = () => socket.send(JSON.stringify({ t: "hello", v: 1 }));
    socket.onmessage = ({ data }) => this.#receive(JSON.parse(data));
    socket.onclose = () => this.#reconnect();
    this.#socket = socket;
    this.#expectFrame();
  }

  /** Closes the connection. `connect` resumes the subscriptions. */
  disconnect(code = 1000) {
    clearTimeout(this.#timer);
    this.#timer = 0;
    this.#heartbeatMs = 0;
    if (!this.#socket) return;
    this.#socket.onmessage = null;
    this.#socket.onclose = null;
    this.#socket.close(code);
    this.#socket = undefined;
  }

  #reconnect(delayMs = this.#backOff(), code = 1000) {
    this.disconnect(code);
    this.#timer = setTimeout(() => this.connect(), delayMs);
  }

  #backOff() {
    const ceiling = Math.min(RECONNECT_MIN_MS * 2 ** this.#failures++, RECONNECT_MAX_MS);
    return ceiling * (1 - Math.random() / 2);
  }

  /** The browser answers the server's pings, so only the server's silence needs watching. */
  #expectFrame() {
    clearTimeout(this.#timer);
    const timeoutMs = 2 * this.#heartbeatMs || HELLO_TIMEOUT_MS;
    this.#timer = setTimeout(() => this.#reconnect(undefined, 4000), timeoutMs);
  }

  /** @param {object} frame */
  #send(frame) {
    if (this.#heartbeatMs) this.#socket?.send(JSON.stringify(frame));
  }

  /** @param {Frame} frame */
  #receive(frame) {
    const id = frame.scope?.slice(SCOPE.length) ?? "";
    if (frame.t === "hello") {
      this.#heartbeatMs = frame.heartbeat_ms ?? HELLO_TIMEOUT_MS;
      for (const wanted of this.#ids) this.subscribe(wanted);
    }
    this.#expectFrame();
    if (frame.t === "reconnect") return this.#reconnect(frame.delay_ms);
    if (frame.id === "unsubscribe" || (id && !this.#ids.has(id))) return;
    switch (frame.t) {
      case "ack":
        this.#failures = 0;
        return this.#listener.onAck(id);
      case "changes":
        for (const { op, reason } of frame.changes ?? []) {
          if (op !== "refetch") continue;
          if (reason !== "unsure") this.#ids.delete(id);
          this.#listener.onSignal(id, reason);
        }
        return;
      case "gap":
        return this.#listener.onSignal(id, "unsure");
      case "warnings":
        for (const warning of frame.warnings ?? []) console.warn(`Tidings: ${warning}`);
        return;
      case "error":
        if (!frame.retry) console.warn(`Tidings: ${frame.message} (${frame.fix})`);
        return this.#reconnect((frame.retry_after_ms ?? REFUSED_MS) + this.#backOff());
    }
  }
}
