/** Subscriptions to recordings on a WebSocket that a document shares, and that reconnects. */

import { setBackgroundTimeout } from "./timers.js";

const SCOPE = "recording:";
const RECONNECT_MIN_MS = 500;
const RECONNECT_MAX_MS = 30_000;
/** The time that the handshake and `hello` may take. */
const HELLO_TIMEOUT_MS = 20_000;
/** The least delay after a refused subscription. */
const REFUSED_MS = 5000;
/** By default, the server accepts 64 frames a second, after a burst of 256. */
const FRAME_MS = 20;
const FRAME_BURST_MS = 200 * FRAME_MS;
/** The pause after a server with a lower limit has refused a frame. */
const RATE_LIMITED_MS = 1000;

/** @typedef {import("./scheduler.js").Reason} Reason */
/** @typedef {"live" | "notify" | "off"} Mode What the owner lets a page do after a change. */
/** @typedef {"overdue" | "due"} Verification While it is overdue, it waits for the budget. */

/**
 * Called with "ack" once the recording is followed, and with the reason of each signal. A new
 * mode or a verification comes as a further "ack", because listeners of 0.6.0 take any other event
 * for a signal. A socket of 0.6.0 passes a boolean in place of the verification.
 * @typedef {(event: Reason | "ack", mode?: Mode, verification?: Verification) => void} Listener
 */

/**
 * @typedef {object} Subscription
 * @property {Set<Listener>} listeners
 * @property {Set<Reason | "ack">} events What a listener that joins later has missed.
 * @property {Mode} [mode]
 * @property {Verification} [verification]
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
 * @property {number} [per_connection]
 * @property {boolean} [retry]
 * @property {string} [code]
 * @property {string} [message]
 * @property {string} [fix]
 * @property {string[]} [warnings]
 * @property {{op: string, reason: Reason, notify?: boolean}[]} [changes]
 * @property {Verification} [state]
 * @property {Mode} [mode]
 */

/**
 * Returns the document's socket to the server at `url`. The page's script and the application's
 * bundles can be of different versions, so these methods must stay compatible in both directions.
 * @param {string} url
 * @returns {Pick<RecordingSocket, "subscribe" | "watch">}
 */
export function sharedSocket(url) {
  const base = new URL(url.replace(/\/*$/, "/"), location.href);
  const socketUrl = new URL("v1/socket?only=recordings", base).href.replace(/^http/, "ws");
  const key = Symbol.for(`tidings.socket ${socketUrl}`);
  const globals = Object(globalThis);
  globals[key] ??= new RecordingSocket(socketUrl);
  return globals[key];
}

class RecordingSocket {
  /** @type {Map<string, Subscription>} Those that are sent, or will be after `hello`. */
  #subscriptions = new Map();
  /** @type {Set<string>} The IDs whose `unsubscribe` is sent, but not yet acknowledged. */
  #leaving = new Set();
  /** @type {[type: string, id: string][]} Frames that wait for their turn. */
  #queue = [];
  /** When the frames so far would have been sent, had there been no burst. */
  #sentUntil = 0;
  #queueTimer = 0;
  /** The server's limit of subscriptions per connection, once it has been reached. */
  #capacity = Infinity;
  /** @type {RecordingSocket | undefined} Takes the subscriptions that exceed the capacity. */
  #overflow;
  /** @type {WebSocket | undefined} */
  #socket;
  /** Zero until the server has sent `hello`. */
  #heartbeatMs = 0;
  #failures = 0;
  /** Either the next attempt to connect, or the deadline of the next frame. */
  #timer = 0;
  /** @type {((isConnected: boolean) => void) | undefined} */
  #watcher;
  #url;

  /** @param {string} url */
  constructor(url) {
    this.#url = url;
    // An open socket would keep the page out of the back/forward cache.
    addEventListener("pagehide", () => this.#disconnect());
    addEventListener("pageshow", () => this.#connect());
    addEventListener("online", () => this.#connect());
  }

  /**
   * Returns a function that unsubscribes. The listener is never called before that is returned.
   * @param {string} id A recording's ID, or `ID/PART`. Several listeners can share one.
   * @param {Listener} listener
   * @returns {() => void}
   */
  subscribe(id, listener) {
    const known = this.#find(id);
    /** @type {Subscription} */
    const subscription = known ?? { listeners: new Set(), events: new Set() };
    const { listeners, events } = subscription;
    listeners.add(listener);
    for (const event of events) {
      queueMicrotask(() => {
        if (listeners.has(listener)) listener(event, subscription.mode, subscription.verification);
      });
    }
    if (!known) this.#add(id, subscription);
    return () => {
      listeners.delete(listener);
      if (!listeners.size && this.#find(id) === subscription) this.#remove(id);
    };
  }

  /**
   * Reports each acknowledgement, and each loss of the connection, to the page's status.
   * @param {(isConnected: boolean) => void} watcher
   */
  watch(watcher) {
    this.#watcher = watcher;
  }

  /**
   * @param {string} id
   * @returns {Subscription | undefined}
   */
  #find(id) {
    const own = this.#subscriptions.get(id);
    return own || !this.#overflow ? own : this.#overflow.#find(id);
  }

  /**
   * @param {string} id
   * @param {Subscription} subscription
   */
  #add(id, subscription) {
    if (this.#subscriptions.size >= this.#capacity) {
      this.#spill(id, subscription);
      return;
    }
    this.#subscriptions.set(id, subscription);
    if (this.#timer) this.#send("subscribe", id);
    else this.#connect();
  }

  /**
   * @param {string} id
   * @param {Subscription} subscription
   */
  #spill(id, subscription) {
    this.#subscriptions.delete(id);
    this.#overflow ??= new RecordingSocket(this.#url);
    this.#overflow.#capacity = this.#capacity;
    this.#overflow.#add(id, subscription);
  }

  /** @param {string} id */
  #remove(id) {
    if (this.#subscriptions.delete(id)) this.#send("unsubscribe", id);
    else if (this.#overflow) this.#overflow.#remove(id);
  }

  /** @param {string} id */
  #repeat(id) {
    if (this.#subscriptions.has(id)) this.#send("subscribe", id);
  }

  /** Connects now, unless there is a connection or no need for one. */
  #connect() {
    if (this.#socket) return;
    this.#disconnect();
    if (!this.#subscriptions.size) return;
    const socket = new WebSocket(this.#url);
    socket.onopen = () => socket.send(JSON.stringify({ t: "hello", v: 1 }));
    socket.onmessage = ({ data }) => this.#receive(JSON.parse(data));
    socket.onclose = () => this.#reconnect();
    this.#socket = socket;
    this.#expectFrame();
  }

  /** Closes the connection. `#connect` resumes the subscriptions. */
  #disconnect(code = 1000) {
    clearTimeout(this.#timer);
    clearTimeout(this.#queueTimer);
    this.#timer = 0;
    this.#heartbeatMs = 0;
    this.#sentUntil = 0;
    this.#queue = [];
    this.#leaving.clear();
    if (!this.#socket) return;
    this.#socket.onmessage = null;
    this.#socket.onclose = null;
    this.#socket.close(code);
    this.#socket = undefined;
  }

  #reconnect(delayMs = this.#backOff(), code = 1000) {
    this.#disconnect(code);
    this.#timer = setBackgroundTimeout(() => this.#connect(), delayMs);
    this.#watcher?.(false);
  }

  #backOff() {
    const ceiling = Math.min(RECONNECT_MIN_MS * 2 ** this.#failures++, RECONNECT_MAX_MS);
    return ceiling * (1 - Math.random() / 2);
  }

  /** The browser answers the server's pings, so only the server's silence needs watching. */
  #expectFrame() {
    clearTimeout(this.#timer);
    const timeoutMs = 2 * this.#heartbeatMs || HELLO_TIMEOUT_MS;
    this.#timer = setBackgroundTimeout(() => this.#reconnect(undefined, 4000), timeoutMs);
  }

  /**
   * @param {"subscribe" | "unsubscribe"} type
   * @param {string} id
   */
  #send(type, id) {
    if (!this.#heartbeatMs) return;
    this.#leaving.delete(id);
    this.#queue.push([type, id]);
    this.#flush();
  }

  #flush() {
    clearTimeout(this.#queueTimer);
    const now = performance.now();
    while (this.#queue.length && this.#sentUntil - FRAME_BURST_MS <= now) {
      this.#sentUntil = Math.max(this.#sentUntil, now) + FRAME_MS;
      const [type, id = ""] = this.#queue.shift() ?? [];
      if (type === "unsubscribe" && !this.#subscriptions.has(id)) this.#leaving.add(id);
      this.#socket?.send(JSON.stringify({ t: type, id: type, scope: SCOPE + id }));
    }
    if (this.#queue.length) this.#queueTimer = setTimeout(() => this.#flush(), FRAME_MS);
  }

  /** @param {Frame} frame */
  #receive(frame) {
    const id = frame.scope?.slice(SCOPE.length) ?? "";
    if (frame.t === "hello") {
      this.#heartbeatMs = frame.heartbeat_ms ?? HELLO_TIMEOUT_MS;
      for (const wanted of this.#subscriptions.keys()) this.#send("subscribe", wanted);
    }
    this.#expectFrame();
    switch (frame.t) {
      case "reconnect":
        this.#reconnect(frame.delay_ms);
        break;
      case "beat":
        if (!this.#subscriptions.size) this.#disconnect();
        break;
      case "ack":
        this.#failures = 0;
        if (frame.id === "unsubscribe") this.#leaving.delete(id);
        else this.#deliver(id, "ack");
        this.#watcher?.(true);
        break;
      case "changes":
        for (const { op, reason, notify } of frame.changes ?? []) {
          // `expired` can mean that the server does not know the recording.
          const known = reason === "expired" ? undefined : "live";
          if (op === "refetch") this.#deliver(id, reason, notify ? "notify" : known);
        }
        break;
      case "mode":
      case "verify":
        this.#deliver(id, "ack", frame.mode, frame.state);
        break;
      case "gap":
        this.#deliver(id, "unsure");
        break;
      case "warnings":
        for (const warning of frame.warnings ?? []) console.warn(`Tidings: ${warning}`);
        break;
      case "error":
        this.#handleError(id, frame);
    }
  }

  /**
   * @param {string} id
   * @param {Reason | "ack"} event
   * @param {Mode} [mode]
   * @param {Verification} [verification]
   */
  #deliver(id, event, mode, verification) {
    const subscription = this.#subscriptions.get(id);
    if (!subscription) return;
    if (mode) subscription.mode = mode;
    if (verification) subscription.verification = verification;
    if (event === "ack" || event === "unsure") subscription.events.add(event);
    else this.#subscriptions.delete(id);
    for (const listener of [...subscription.listeners]) {
      if (subscription.listeners.has(listener)) listener(event, mode, verification);
    }
  }

  /**
   * @param {string} id Empty unless the error concerns a subscription.
   * @param {Frame} error
   */
  #handleError(id, error) {
    const { code, message, fix, retry, retry_after_ms = REFUSED_MS } = error;
    const capacity = error.per_connection;
    const subscription = this.#subscriptions.get(id);
    // Within its capacity, a socket is full only until a refused `unsubscribe` has been repeated.
    if (code === "rate-limited" || (capacity && this.#subscriptions.size <= capacity)) {
      this.#sentUntil = performance.now() + FRAME_BURST_MS + RATE_LIMITED_MS;
      this.#repeat(id);
      // The error does not name the scope of an `unsubscribe`, so each open one is repeated.
      for (const leaving of id ? [] : this.#leaving) this.#send("unsubscribe", leaving);
    } else if (capacity) {
      this.#capacity = capacity;
      if (subscription) this.#spill(id, subscription);
    } else if (subscription || !id) {
      if (!retry) console.warn(`Tidings: ${message} (${fix})`);
      const delayMs = retry_after_ms + this.#backOff();
      // One refusal does not interrupt the other subscriptions.
      if (id && this.#subscriptions.size > 1) setTimeout(() => this.#repeat(id), delayMs);
      else this.#reconnect(delayMs);
    }
  }
}
