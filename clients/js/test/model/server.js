/**
 * A model of the server, and of the network before it. Nothing arrives until `deliver` is called.
 *
 * Each user has one row, whose `value` only grows, and the rows that they add. The query `stable`
 * never changes, and `changing` gets another column with each deployment.
 */

const LIFE_MS = 40_000;
const HEARTBEAT_MS = 15_000;

/** The columns of each query in a deployment, as `tidings types` writes them. */
export function columnsOf(query, deployment) {
  const stable = { id: { type: "string" }, owner: { type: "string" }, value: { type: "integer" } };
  return query === "stable" ? stable : { ...stable, [`new${deployment}`]: { type: "string" } };
}

/** A query's position before its snapshot. */
const startOf = (cursor) => cursor.replace(/\.r:\d+/, ".r:0");

export class ModelServer {
  deployment = 0;
  isReachable = true;
  /** Each write that had an effect: its `tag`, and the `actor` that the server saw. */
  effects = [];
  connections = new Set();
  requests = [];
  rows = ["ann", "bob"].map((owner) => ({ id: owner, owner, value: 0 }));
  /** How far the server's clock is ahead of the device's monotonic one. */
  aheadMs = 1_800_000_000_000;
  #clock;
  #history = 0;
  #seq = 1;
  #keys = new Set();

  constructor(clock) {
    this.#clock = clock;
  }

  get now() {
    return this.#clock.now() + this.aheadMs;
  }

  issue(sub) {
    const claims = { sub, iat: this.now / 1_000, exp: (this.now + LIFE_MS) / 1_000 };
    return `header.${btoa(JSON.stringify(claims))}.signature`;
  }

  /** The token's user: null for a guest, and undefined if the token has expired. */
  userOf(token) {
    if (!token) return null;
    const { sub, exp } = JSON.parse(atob(token.split(".")[1]));
    return exp * 1_000 > this.now ? sub : undefined;
  }

  /** The `WebSocket` and `fetch` options of a tab. `tab.run` calls back in the tab, if it is open. */
  optionsFor(tab, readCookie) {
    const open = (socket) => this.#openSocket(tab, socket, readCookie());
    return {
      WebSocket: class {
        constructor() {
          open(this);
        }
      },
      fetch: (url, init) =>
        new Promise((resolve, reject) => {
          const headers = new Headers(init.headers);
          const token = headers.get("Authorization")?.slice("Bearer ".length) ?? readCookie();
          init.signal?.addEventListener("abort", () => reject(new Error("aborted")));
          this.requests.push({ tab, url, ...init, headers, token, resolve, reject });
        }),
    };
  }

  /** Delivers what is in transit. `fate` returns "ok", "late", "lost" or "unanswered". */
  deliver(fate = () => "ok") {
    const requests = this.requests.splice(0);
    for (const request of requests)
      this.#handleRequest(request, this.isReachable ? fate() : "lost");
    for (const connection of [...this.connections]) {
      const outcome = this.isReachable ? fate() : "lost";
      if (this.isReachable && (connection.isSilent || outcome === "late")) continue;
      if (outcome !== "lost") this.#serve(connection);
      if (outcome !== "ok") this.#drop(connection, 1006);
      else for (const event of connection.toClient.splice(0)) connection.tab.run(event);
    }
  }

  /** Cuts every connection, and starts another history. */
  restart() {
    this.#history += 1;
    this.#seq = 1;
    for (const connection of [...this.connections]) this.#drop(connection, 1006);
  }

  deploy() {
    this.deployment += 1;
    this.restart();
  }

  #drop(connection, code) {
    this.connections.delete(connection);
    connection.tab.run(() => connection.end(code));
  }

  #serve(connection) {
    for (const frame of connection.toServer.splice(0)) this.#handleFrame(connection, frame);
    if (connection.token && this.userOf(connection.token) === undefined) this.#reject(connection);
    else if (this.#clock.now() >= connection.beatAt) {
      connection.beatAt = this.#clock.now() + HEARTBEAT_MS;
      const cursors = [...connection.scopes].map((scope) => [scope, this.#cursor(scope)]);
      connection.send({ t: "beat", cursors: Object.fromEntries(cursors) });
    }
  }

  #reject(connection) {
    connection.send({ t: "error", code: "unauthorized" });
    connection.toClient.push(() => this.#drop(connection, 1008));
    connection.isRejected = true;
  }

  #connect(tab, token, send, end) {
    const beatAt = this.#clock.now() + HEARTBEAT_MS;
    const connection = { tab, token, end, beatAt, scopes: new Set(), toServer: [], toClient: [] };
    connection.send = (frame) => connection.toClient.push(() => send(frame));
    this.connections.add(connection);
    return connection;
  }

  #openSocket(tab, socket, cookie) {
    const connection = this.#connect(
      tab,
      cookie,
      (frame) => socket.onmessage?.({ data: JSON.stringify(frame) }),
      (code) => socket.onclose?.({ code }),
    );
    connection.user = this.userOf(cookie);
    const isRejected = connection.user === undefined;
    connection.toClient.push(() => (isRejected ? this.#drop(connection, 1006) : socket.onopen?.()));
    socket.send = (text) => connection.toServer.push(JSON.parse(text));
    socket.close = () => this.connections.delete(connection);
  }

  #handleFrame(connection, frame) {
    const { t, id, scope } = frame;
    if (connection.isRejected) return;
    if (frame.token) {
      const user = this.userOf(frame.token);
      if (!user && t === "hello") return this.#reject(connection);
      // It continues as the previous user, so only the client keeps the next one's events back.
      if (!user) return connection.send({ t: "error", code: "unauthorized" });
      Object.assign(connection, { user, token: frame.token });
    }
    const { user } = connection;
    if (t === "hello") {
      connection.send({ t, v: 1, user, time_ms: this.now });
    } else if (t === "publish") {
      const error = this.#write(user, frame.idempotency_key, frame.data);
      connection.send(error ? { t: "error", id, ...error } : { t: "ack", id });
    } else if (t === "subscribe") {
      const isPosition = connection.scopes.has(scope);
      const cursor = this.#cursor(scope);
      const resumed = isPosition || frame.since === cursor;
      connection.send({ t: "ack", id, scope, cursor: resumed ? cursor : startOf(cursor), resumed });
      if (!isPosition) this.#subscribe(connection, scope, frame.since);
    } else if (t === "unsubscribe") {
      connection.scopes.delete(scope);
      connection.send({ t: "ack", id, scope, ended: true });
    }
  }

  #subscribe(connection, scope, since) {
    const cursor = this.#cursor(scope);
    connection.scopes.add(scope);
    if (!connection.user) connection.tab.handleGuest();
    if (since && since !== cursor) {
      connection.send({ t: "gap", scope, reason: "too-old", cursor: startOf(cursor) });
    }
    if (!scope.startsWith("query:") || (since === cursor && connection.user)) return;
    const rows = this.#entries(scope, this.rows, connection.user);
    const result = { type: "task", plan: "incremental", persist: true, rows };
    connection.send({ t: "snapshot", scope, cursor, ...result });
  }

  #cursor(scope) {
    return scope.startsWith("query:") ? `h${this.#history}.r:${this.#seq}` : "channel:1";
  }

  #entries(scope, rows, user) {
    const added = scope === "query:changing" ? { [`new${this.deployment}`]: "text" } : {};
    const own = rows.filter(({ owner }) => owner === user);
    return own.map((row) => ({ key: [row.id], row: { ...row, ...added } }));
  }

  /** Applies an event or a mutation once for each key. Returns an error if it is refused. */
  #write(user, key, { tag, isRefused, value, id = user }) {
    if (!user) return { code: "unauthorized" };
    if (isRefused) return { code: "mutation-rejected" };
    if (key && this.#keys.has(user + key)) return undefined;
    this.#keys.add(user + key);
    this.effects.push({ tag, actor: user });
    if (value === undefined) return undefined;
    const old = this.rows.find((row) => row.id === id);
    const row = { id, owner: user, value: Math.max(old?.value ?? 0, value) };
    this.rows = old ? this.rows.with(this.rows.indexOf(old), row) : [...this.rows, row];
    this.#seq += 1;
    for (const connection of this.connections) {
      for (const scope of connection.scopes) {
        const set = this.#entries(scope, [row], connection.user);
        if (set.length === 0 || !scope.startsWith("query:")) continue;
        connection.send({ t: "patch", scope, cursor: this.#cursor(scope), set });
      }
    }
    return undefined;
  }

  #handleRequest(request, fate) {
    if (fate === "late") {
      this.requests.push(request);
      return;
    }
    const response = fate !== "lost" && this.#respond(request);
    request.tab.run(() =>
      fate === "ok" ? request.resolve(response) : request.reject(new TypeError("no response")),
    );
  }

  #respond(request) {
    const { url, token, headers, body } = request;
    const user = this.userOf(token);
    const route = url.pathname.split("/")[2];
    if (user === undefined) return this.#json({ error: { code: "unauthorized" } }, 401);
    if (route === "whoami") return this.#json({ anonymous: !user, user, expires: user && "soon" });
    if (route === "watch") return this.#openStream(request, user);
    const params = JSON.parse(body);
    const data = route === "channels" ? params.data : params;
    const error = this.#write(user, headers.get("Idempotency-Key"), data);
    if (error) return this.#json({ error }, 409);
    return this.#json({ cursor: `h${this.#history}:${this.#seq}`, records: {} });
  }

  /** Lighter than a `Response`, whose body takes many turns of the event loop to read. */
  #json(body, status = 200) {
    const date = new Date(this.now).toUTCString();
    const headers = new Headers({ "Content-Type": "application/json", Date: date });
    return { status, ok: status === 200, headers, json: async () => body, arrayBuffer() {} };
  }

  #openStream({ tab, url, token, signal }, user) {
    const chunks = [];
    let wake;
    const push = (chunk) => {
      chunks.push(chunk);
      wake?.();
    };
    const scope = url.searchParams.get("scope");
    const send = ({ t, cursors, ...fields }) => {
      const [event, data] = t === "error" ? ["closing", { reason: "revoked" }] : [t, fields];
      const id = fields.cursor ?? cursors?.[scope] ?? "";
      push({ value: Buffer.from(`event: ${event}\nid: ${id}\ndata: ${JSON.stringify(data)}\n\n`) });
    };
    const connection = this.#connect(tab, token, send, () => push({ done: true }));
    connection.user = user;
    if (signal.aborted) this.connections.delete(connection);
    signal.addEventListener("abort", () => this.connections.delete(connection));
    if (!signal.aborted) this.#subscribe(connection, scope, url.searchParams.get("since"));
    connection.send({ t: "beat", cursors: { [scope]: this.#cursor(scope) } });
    const read = async () => {
      if (chunks.length === 0) await new Promise((resolve) => (wake = resolve));
      return chunks.shift();
    };
    const headers = new Headers({ "Content-Type": "text/event-stream" });
    return { status: 200, ok: true, headers, body: { getReader: () => ({ read }) } };
  }
}
