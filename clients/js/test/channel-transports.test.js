/** One table of channel scenarios, run over both transports against the real server. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, before, describe, test } from "node:test";

import { connect } from "@tidings/client";
import { createStore } from "@tidings/client/store";
import { WebSocket } from "ws";
import { FakeClock, until } from "./support/clock.js";
import { recorder } from "./support/network.js";
import { observe } from "./support/store.js";
import { SECRET, tokenOf } from "./support/tasks.js";
import { freePort, noBinary, Tidings } from "./support/tidings.js";

const channel = (name, settings) => `
[channels.${name}]
params = { id = "string" }
events = ["message", "pointer"]
${settings}`;

const OPEN = 'policy = "true"\npublish = "true"';
const CONFIG = [
  `[auth]\njwt_secret = "${SECRET}"`,
  channel("chat", `${OPEN}\nhistory = 1000\npresence = true`),
  channel("short", `${OPEN}\nhistory = 3`),
  channel("canvas", `${OPEN}\nconflate = ["pointer"]`),
  channel("linked", `${OPEN}\nhistory = 3\ncatch_up = "/v1/channels/chat/presence?id={id}"`),
  channel("staff", 'policy = "claims.staff == true"\nhistory = 10'),
  channel("notices", 'policy = "true"\nhistory = 100\npresence = true'),
].join("\n");

/** The server's limit on the members that a roster lists. */
const ROSTER_MAX = 256;

const seqOf = (cursor) => BigInt(cursor.split(":")[1]);
const range = (from, to) => Array.from({ length: to - from }, (_, index) => from + index);

/** One scenario's clients and topics. */
class Scene {
  constructor(t, server, transport) {
    Object.assign(this, { t, server, transport, prefix: crypto.randomUUID().slice(0, 8) });
  }

  /** Replaces the shared server, for the rest of this scenario. */
  startServer(config, isDev = true) {
    this.server = Object.assign(new Tidings(config), { isDev });
    this.t.after(() => this.server.stop());
    return this.server.start();
  }

  connect(options = {}, create = connect) {
    const { server, transport } = this;
    const client = create({ url: server.url, transport, WebSocket, keepMs: 0, ...options });
    this.t.after(() => client.close());
    return client;
  }

  /** Subscribes to `topic`, such as "chat" or "chat 2", and records its notices. */
  join(client, topic, options) {
    const [name, params] = this.topic(topic);
    const received = recorder();
    const data = () => received.of("event").map((event) => event.data);
    return Object.assign(client.channel(name, params, options, received), { received, data });
  }

  async joined(...args) {
    const room = this.join(...args);
    await room.open();
    return room;
  }

  topic(topic) {
    const [name, ...id] = topic.split(" ");
    return [name, { id: this.prefix + id.join(" ") }];
  }

  /** Publishes each value as the backend. Returns the last cursor. */
  async publish(topic, values, extra) {
    const [name, { id }] = this.topic(topic);
    let response;
    for (const data of values) {
      const body = { event: "message", data, ...extra };
      response = await this.post(`channels/${name}?id=${encodeURIComponent(id)}`, body);
    }
    return response.cursor;
  }

  async post(path, body) {
    const init = { method: "POST", body: JSON.stringify(body) };
    const response = await fetch(`${this.server.url}/v1/${path}`, init);
    assert.equal(response.status, 200, await response.clone().text());
    return response.json();
  }
}

/** Waits for the last expected event, then compares all of them. */
async function expectData(room, expected) {
  await until(() => room.data().includes(expected.at(-1)));
  assert.deepEqual(room.data(), expected);
}

const SCENARIOS = {
  async "a store reads the state of a channel that was resumed"(scene) {
    const since = await scene.publish("linked", [1]);
    const store = scene.connect({}, createStore);
    await scene.joined(connect(store), "linked", { since });
    const linked = observe(store.channel(...scene.topic("linked")));
    await until(() => linked.get().status === "live" && linked.get().data);
  },

  async "an event names its sender, and the roster has its meta and self"(scene) {
    const ada = await scene.joined(scene.connect({ token: tokenOf("ada") }), "chat", {
      meta: { name: "é & +" },
    });
    const bob = await scene.joined(scene.connect(), "chat");
    await until(() => ada.roster.total === 2 && bob.roster.total === 2);
    await ada.publish("message", 1);
    await expectData(bob, [1]);
    const { actor, member } = bob.received.of("event")[0];
    assert.deepEqual([actor, member], ["ada", ada.roster.self]);
    assert.deepEqual(bob.roster.members.get(member).meta, { name: "é & +" });
    assert.deepEqual([...bob.roster.members.keys()].sort(), [member, bob.roster.self].sort());
  },

  async "two tabs of a user arrive and depart once"(scene) {
    const { roster, received } = await scene.joined(scene.connect(), "chat");
    const state = observe(scene.connect({}, createStore).channel(...scene.topic("chat")));
    const views = () => [roster, state.get()];
    const expectConnections = async (connections) => {
      await until(() => views().every(({ total }) => total === 2 + connections));
      const expected = connections > 0 ? [{ actor: "ada", connections }] : [];
      for (const { users, totalUsers } of views()) {
        assert.deepEqual([[...users.values()], totalUsers], [expected, expected.length]);
      }
    };
    const openTab = () => scene.joined(scene.connect({ token: tokenOf("ada") }), "chat");

    await expectConnections(0);
    const first = await openTab();
    await expectConnections(1);
    const second = await openTab();
    await expectConnections(2);
    first.close();
    await expectConnections(1);
    second.close();
    await expectConnections(0);
    assert.deepEqual(
      received.of("presence").flatMap(({ users }) => users),
      [
        { actor: "ada", connections: 1, arrived: true },
        { actor: "ada", connections: 2 },
        { actor: "ada", connections: 1 },
        { actor: "ada", connections: 0 },
      ],
    );
  },

  async "a truncated roster counts the connections and users that it does not list"(scene) {
    const openTab = (user) => scene.joined(scene.connect({ token: tokenOf(user) }), "chat");
    const tabs = await Promise.all(range(0, ROSTER_MAX).map((tab) => openTab(`user-${tab % 64}`)));
    await until(() => tabs[0].roster.total === ROSTER_MAX);
    const [unlistedTab, unlistedUser] = [await openTab("user-0"), await openTab("late")];
    await until(() => tabs[0].roster.total === ROSTER_MAX + 2);

    const observer = await scene.joined(scene.connect(), "chat", { observe: true });
    await until(() => observer.roster.total === ROSTER_MAX + 2);
    const { roster } = observer;
    const counts = () => [roster.users.get("user-0").connections, roster.totalUsers];
    assert.deepEqual([roster.members.size, roster.users.size], [ROSTER_MAX, 64]);
    assert.deepEqual(counts(), [5, 65]);
    unlistedTab.close();
    unlistedUser.close();
    await until(() => roster.total === ROSTER_MAX);
    assert.deepEqual(counts(), [4, 64]);
  },

  async "an excluded client gets the event neither live nor replayed"(scene) {
    const client = scene.connect();
    const { id } = client;
    const own = await scene.joined(client, "chat");
    const other = await scene.joined(scene.connect(), "chat");
    const since = own.cursor;
    await own.publish("message", 1, { echo: false });
    await scene.publish("chat", [2], { exclude: id });
    await own.publish("message", 3);
    await expectData(own, [3]);
    await expectData(other, [1, 2, 3]);
    own.close();
    await expectData(scene.join(client, "chat", { since }), [3]);
    assert.equal(client.id, id);
  },

  async "publishes that are not awaited keep their order, also around a refused one"(scene) {
    const room = await scene.joined(scene.connect(), "chat");
    // A network that delivers concurrent requests in reverse order.
    const inTransit = [];
    const reversing = async (...request) => {
      const turn = new Promise((resolve) => inTransit.push(resolve));
      setImmediate(() => inTransit.pop()());
      await turn;
      return fetch(...request);
    };
    const sender = scene.join(scene.connect({ fetch: reversing }), "chat");
    const results = await Promise.allSettled(
      range(0, 20).map((data) => sender.publish(data === 10 ? "undeclared" : "message", data)),
    );
    const accepted = range(0, 20).filter((data) => results[data].status === "fulfilled");
    assert.deepEqual(accepted, [...range(0, 10), ...range(11, 20)]);
    await expectData(room, accepted);
  },

  async "a publish without a response does not block later ones after its timeout"(scene) {
    const room = await scene.joined(scene.connect(), "chat");
    const clock = new FakeClock();
    const isLost = (text) => text?.includes('"data":"lost"');
    const client = scene.connect({
      clock,
      fetch: (url, init) => (isLost(init.body) ? new Promise(() => {}) : fetch(url, init)),
      WebSocket: class extends WebSocket {
        send(text) {
          if (!isLost(text)) super.send(text);
        }
      },
    });
    const sender = await scene.joined(client, "chat");
    const lost = assert.rejects(sender.publish("message", "lost"), { code: "timeout" });
    await clock.advance(1_000);
    const later = sender.publish("message", "later");
    if (scene.transport === "socket") await later;
    await clock.advance(9_000);
    await Promise.all([lost, later]);
    await expectData(room, ["later"]);
  },

  async "last starts each topic with its own retained events, once"(scene) {
    await scene.publish("chat a", range(0, 4));
    await scene.publish("chat b", range(0, 9));
    const client = scene.connect();
    const [a, b] = ["chat a", "chat b"].map((topic) => scene.join(client, topic, { last: 2 }));
    await expectData(b, [7, 8]);
    client.reconnectNow();
    await scene.publish("chat a", [4]);
    await scene.publish("chat b", [9]);
    await expectData(a, [2, 3, 4]);
    await expectData(b, [7, 8, 9]);
  },

  async "subscribers of one topic each get their own last"(scene) {
    await scene.publish("chat", range(0, 5));
    const client = scene.connect();
    const rooms = [2, 0].map((last) => scene.join(client, "chat", { last }));
    await Promise.all(rooms.map((room) => room.open()));
    for (const last of [4, 1]) rooms.push(await scene.joined(client, "chat", { last }));
    await scene.publish("chat", [5]);
    for (const [index, from] of [3, 5, 1, 4].entries()) {
      await expectData(rooms[index], range(from, 6));
    }
  },

  async "last follows the gap of an expired cursor"(scene) {
    const since = await scene.publish("short", [0]);
    await scene.publish("short", range(1, 7));
    const room = scene.join(scene.connect(), "short", { since, last: 2 });
    await expectData(room, [5, 6]);
    assert.deepEqual(
      room.received.of("gap").map(({ reason }) => reason),
      ["too-old"],
    );
  },

  async "each channel's gap has its own catch-up URL"(scene) {
    const client = scene.connect();
    const options = { since: "old:1", catchUp: async (gap) => gap.catchUp };
    const rooms = ["a", "b"].map((id) => [id, scene.join(client, `linked ${id}`, options)]);
    for (const [suffix, { received }] of rooms) {
      await until(() => received.of("caught-up").length > 0);
      const url = `/v1/channels/chat/presence?id=${scene.prefix}${suffix}`;
      assert.equal(received.of("caught-up")[0].data, url);
    }
  },

  async "an observer sees the roster without the policy and is not in it"(scene) {
    await scene.joined(scene.connect(), "staff", { observe: true });
    const observer = await scene.joined(scene.connect(), "chat", { observe: true });
    const member = await scene.joined(scene.connect(), "chat");
    await until(() => observer.roster.members.has(member.roster.self));
    assert.deepEqual([observer.roster.total, observer.roster.self], [1, undefined]);
  },

  async "an observer of a whole channel learns each notice's topic"(scene) {
    const received = recorder();
    await scene.connect().channel("chat", {}, { observe: true }, received).open();
    const member = await scene.joined(scene.connect(), "chat");
    const own = (kind) => received.of(kind).filter(({ topic }) => topic === member.scope);
    await scene.publish("chat", [1]);
    await until(() => own("event").length === 1 && own("presence").length === 1);
    assert.equal(own("presence")[0].members[0].id, member.roster.self);
    member.close();
    await until(() => own("presence").some(({ change }) => change === "leave"));
  },

  async "minGapMs conflates only the declared events"(scene) {
    const room = await scene.joined(scene.connect(), "canvas", { minGapMs: 100 });
    const topic = room.scope.slice("channel:".length);
    const events = range(0, 50).map((data) => {
      return { channel: topic, event: data % 10 ? "pointer" : "message", data };
    });
    await scene.post("channels", { events });
    await until(() => room.data().includes(49));
    assert.deepEqual(
      room.data().filter((data) => data % 10 === 0),
      [0, 10, 20, 30, 40],
    );
    assert.ok(room.data().length < 50);
  },

  async "any text is a parameter, and undeclared parameters are ignored"(scene) {
    const client = scene.connect();
    const ids = ["ada+x@example.com", "ada x@example.com", "auth0|abc", "it's (me)!*", "茶%41&?="];
    const rooms = ids.map((id) => scene.join(client, `chat ${id}`));
    const [name, params] = scene.topic("chat extra");
    const received = recorder();
    const extra = client.channel(name, { ...params, tab: 1 }, {}, received);
    await Promise.all([extra, ...rooms].map((room) => room.open()));
    for (const [index, room] of rooms.entries()) await room.publish("message", ids[index]);
    await extra.publish("message", "extra");
    await until(() => received.of("event").length > 0);
    assert.equal(received.of("event")[0].data, "extra");
    for (const [index, room] of rooms.entries()) await expectData(room, [ids[index]]);
  },

  async "a refused channel does not affect those requested with it"(scene) {
    const client = scene.connect();
    const rooms = range(0, 6).map((id) => scene.join(client, `chat ${id}`));
    await assert.rejects(scene.joined(client, "staff"), { code: "not-permitted" });
    await Promise.all(rooms.map((room) => room.open()));
    for (const [id, room] of rooms.entries()) {
      await scene.publish(`chat ${id}`, [id]);
      await expectData(room, [id]);
      assert.deepEqual(room.received.states(), ["connecting", "live"]);
    }
  },

  async "a token without the permission ends only that channel"(scene) {
    const client = scene.connect({ token: tokenOf("ada", { staff: true }) });
    const [chat, staff] = await Promise.all(
      ["chat", "staff"].map((it) => scene.joined(client, it)),
    );
    client.setToken(tokenOf("ada"));
    await until(() => staff.state === "refused");
    await scene.publish("chat", [1]);
    await expectData(chat, [1]);
    assert.deepEqual(
      [staff.error.code, chat.received.states()],
      ["not-permitted", ["connecting", "live"]],
    );
  },

  async "leaving one channel leaves its roster and keeps the others"(scene) {
    const client = scene.connect();
    const [a, b] = await Promise.all(["chat a", "chat b"].map((it) => scene.joined(client, it)));
    const other = await scene.joined(scene.connect(), "chat a");
    await until(() => other.roster.total === 2);
    a.close();
    await scene.publish("chat b", [1]);
    await until(() => other.roster.total === 1 && b.roster.members.has(b.roster.self));
    await expectData(b, [1]);
  },

  async "a disconnect ends the subscription until the application retries"(scene) {
    const [clock, user] = [new FakeClock(), scene.prefix];
    const iat = Math.floor(Date.now() / 1_000);
    const token = scene.t.mock.fn(() => tokenOf(user, { iat, exp: iat + 10, at: clock.now() }));
    const client = scene.connect({ token, clock });
    const [a, b] = await Promise.all(["chat a", "chat b"].map((it) => scene.joined(client, it)));
    const alone = await scene.joined(client, "short");
    for (const { scope } of [a, alone]) await scene.post("disconnect", { user, channel: scope });
    await until(() => a.state === "refused" && alone.state === "refused");
    await clock.advance(10_000);
    assert.ok(token.mock.callCount() > 1, "the token was renewed");
    await scene.publish("chat a", [1]);
    await scene.publish("chat b", [1]);
    await expectData(b, [1]);
    assert.deepEqual(b.received.states(), ["connecting", "live"]);
    for (const { error, received } of [a, alone]) {
      assert.deepEqual([error.code, error.retry], ["disconnected", false]);
      assert.deepEqual(received.states(), ["connecting", "live", "refused"]);
    }
    a.retry();
    await expectData(a, [1]);
  },

  async "the store keeps the last events for every component"(scene) {
    await scene.publish("chat", range(0, 4));
    const store = scene.connect({}, createStore);
    const [name, params] = scene.topic("chat");
    const header = observe(store.channel(name, params, { meta: "here" }));
    await until(() => header.get().status === "live");
    const list = observe(store.channel(name, params, { last: 3 }));
    const data = (it) => it.get().events.map((event) => event.data);
    await until(() => data(list).includes(3));
    assert.deepEqual(data(list), [1, 2, 3]);
    await list.get().publish("message", 4, { echo: false });
    await scene.publish("chat", [5], { exclude: store.id });
    await list.get().publish("message", 6);
    await until(() => data(list).includes(6));
    const late = observe(store.channel(name, params, { last: 3 }));
    assert.deepEqual([data(list), data(late), data(header)], [[2, 3, 6], [2, 3, 6], []]);
    await until(() => header.get().members.find(({ id }) => id === header.get().self)?.meta);
  },

  async "development mode lets a page publish without a publish policy"(scene) {
    const room = await scene.joined(scene.connect(), "notices");
    await room.publish("message", 1);
    await expectData(room, [1]);
  },

  async "outside development mode, that refusal names the missing key"(scene) {
    await scene.startServer(CONFIG, false);
    const room = await scene.joined(scene.connect(), "notices");
    await assert.rejects(room.publish("message", 1), {
      code: "not-permitted",
      detail: /channels\.NAME\.publish/,
    });
  },

  async "the application's own token is forwarded, and its user is the actor"(scene) {
    const backend = createServer(({ headers }, response) => {
      response.writeHead(headers.authorization === "Bearer session" ? 200 : 403);
      response.end('{"user":"42"}');
    });
    await once(backend.listen(0, "127.0.0.1"), "listening");
    scene.t.after(() => backend.close());
    const ask = `{ ask = "http://127.0.0.1:${backend.address().port}/" }`;
    const settings = `policy = ${ask}\npublish = ${ask}\nforward_token = true`;
    await scene.startServer(channel("app", settings), false);
    const room = await scene.joined(scene.connect({ token: "session" }), "app");
    await room.publish("message", 1);
    await expectData(room, [1]);
    assert.equal(room.received.of("event")[0].actor, "42");
    const stranger = scene.connect({ token: "expired" });
    await assert.rejects(scene.joined(stranger, "app"), { code: "not-permitted" });
  },

  async "a restart is a gap only without history"(scene) {
    await scene.startServer(CONFIG);
    // Over SSE, the first two share a stream.
    const shared = scene.connect();
    const rooms = [
      scene.join(shared, "chat"),
      scene.join(shared, "canvas"),
      scene.join(scene.connect(), "canvas alone"),
    ];
    await Promise.all(rooms.map((room) => room.open()));
    await scene.server.kill();
    await until(() => rooms.every((room) => room.state === "stale"));
    await scene.server.restart();
    for (const room of rooms) {
      await room.open();
      await room.publish("message", 1);
      await expectData(room, [1]);
    }
    const gaps = rooms.map(({ received }) => received.of("gap").length);
    assert.deepEqual(gaps, [0, 1, 1]);
  },

  async "an unreachable server is reported while the client retries"(scene) {
    const url = `http://127.0.0.1:${await freePort()}`;
    const store = scene.connect({ url }, createStore);
    const connection = observe(store.connection());
    scene.join(connect(store), "chat");
    await until(() => connection.get().lastError);
    const { code, fix, retry } = connection.get().lastError;
    assert.deepEqual([code, retry], ["connection-failed", true]);
    assert.match(fix, /serve\.origins/);
  },
};

/**
 * Subscribes, leaves, publishes and reconnects at random on many topics. Each subscriber must get
 * every event from its starting point once and in order; only a gap may precede a skip.
 */
async function churn(scene, name, seed) {
  let state = seed;
  const random = (bound) => {
    state = (state * 48_271) % 2_147_483_647;
    return state % bound;
  };
  const client = scene.connect();
  const logs = range(0, 16).map(() => []);
  const publish = async (id) => {
    logs[id].push(await scene.publish(`${name} ${id}`, [logs[id].length]));
  };
  for (const id of logs.keys()) await publish(id);
  const rooms = [];
  for (let step = 0; step < 150; step++) {
    const [id, action] = [random(logs.length), random(20)];
    const { length } = logs[id];
    if (action === 0) client.reconnectNow();
    else if (action < 3) rooms.splice(random(rooms.length + 1), 1)[0]?.room.close();
    else if (action < 7) {
      // A new subscriber also gets what is still in transit to the others on its topic.
      const isCurrent = ({ room }) => seqOf(room.cursor) >= seqOf(logs[id].at(-1));
      await until(() => rooms.filter((it) => it.id === id).every(isCurrent));
      const from = 1 + random(length);
      const kinds = [{}, { last: 2 }, { since: logs[id][from - 1] }];
      const options = kinds[random(kinds.length)];
      const room = scene.join(client, `${name} ${id}`, options);
      if (!options.since) await room.open();
      const first = options.since ? from : Math.max(0, length - (options.last ?? 0));
      rooms.push({ room, id, first });
    } else await publish(id);
  }
  for (const id of logs.keys()) await publish(id);
  for (const { room, id, first } of rooms) {
    const hasGap = () => room.received.of("gap").length > 0;
    // A gap may cover the final event, so a further one is published for as long as that happens.
    await until(
      async () => room.data().at(-1) === logs[id].length - 1 || (hasGap() && publish(id)),
    );
    let [next, maySkip] = [first, false];
    for (const { kind, data } of room.received.notices) {
      maySkip ||= kind === "gap";
      if (kind !== "event") continue;
      assert.ok(maySkip ? data >= next : data === next, `topic ${id}: ${data}, expected ${next}`);
      [next, maySkip] = [data + 1, false];
    }
    assert.ok(name === "short" || !hasGap(), "a complete history needs no gap");
  }
}

for (const transport of ["socket", "sse"]) {
  describe(`channels over ${transport}`, { skip: noBinary, concurrency: 4 }, () => {
    const server = new Tidings(`[limits.web]\nrate_per_second = 100000\n${CONFIG}`);
    before(() => server.start());
    after(() => server.stop());

    for (const [name, run] of Object.entries(SCENARIOS)) {
      test(name, (t) => run(new Scene(t, server, transport)));
    }
    for (const name of ["chat", "short"]) {
      for (const seed of range(1, 1 + Number(process.env.TIDINGS_CHURN_RUNS ?? 2))) {
        test(`random use of ${name} topics misses and repeats nothing (seed ${seed})`, (t) =>
          churn(new Scene(t, server, transport), name, seed));
      }
    }
  });
}
