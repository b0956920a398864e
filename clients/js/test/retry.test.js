/** A temporary refusal is retried and never signs the user out. All clocks are simulated. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { Network, recorder } from "./support/network.js";

const headers = { "Content-Type": "text/event-stream" };
const unavailable = () => new Response("", { status: 503 });
const retryOnly = () => new Response("retry: 1000\n\n", { headers });

for (const [name, { frame, path, response }] of Object.entries({
  "close 1013 at hello": { frame: "hello" },
  "close 1013 after hello": { frame: "subscribe" },
  "HTTP 503 at hello": { path: "/v1/whoami", response: unavailable },
  "HTTP 503 on a stream": { path: "/v1/watch", response: unavailable },
  "a stream with only retry": { path: "/v1/watch", response: retryOnly },
})) {
  for (const source of [(token) => token, (token) => () => token]) {
    test(`${name} is retried, also after a change of token (${typeof source("")})`, async () => {
      const network = new Network();
      let refusals = 3;
      let lastToken;
      network.onFrame = (socket, { t, token }) => {
        if (t === "hello") lastToken = token;
        const isRefused = [frame, "token"].includes(t) && refusals-- > 0;
        if (isRefused) queueMicrotask(() => socket.cut(1013));
        return isRefused;
      };
      const fetch = async ({ pathname }, request) => {
        lastToken = request.headers.get("Authorization").replace("Bearer ", "");
        if (pathname === path && refusals-- > 0) return response();
        const position = { "Tidings-Cursor": "e:5" };
        return new Response(new ReadableStream(), { headers: { ...headers, ...position } });
      };
      const transport = frame ? "socket" : "sse";
      const client = network.connect({ transport, fetch, token: source("first") });
      const received = recorder();
      const watch = client.watch("/a", {}, received);
      await network.clock.advance(15_000);
      assert.deepEqual([watch.state(), refusals], ["live", -1]);
      refusals = 3;
      client.setToken(source("second"));
      await network.clock.advance(15_000);
      assert.deepEqual([watch.state(), lastToken], ["live", "second"]);
      assert.ok(!received.states().includes("refused"));
    });
  }
}

test("an outage that follows a token renewal does not sign the user out", async () => {
  const network = new Network();
  const tokens = ["expired"];
  const renewed = `header.${btoa('{"iat":0,"exp":60}')}.signature`;
  network.onFrame = (socket, { token }) => {
    queueMicrotask(() => socket.cut(token === "expired" ? 1008 : 1013));
    return true;
  };
  const watch = network.connect({ token: () => tokens.pop() ?? renewed }).watch("/a", {}, () => {});
  await network.clock.advance(52_000);
  network.onFrame = () => false;
  await network.clock.advance(5_000);
  assert.equal(watch.state(), "live");
});

test("a publish that a proxy refuses with HTTP 503 is marked as retryable", async () => {
  const fetch = async (_, { method }) => (method === "POST" ? unavailable() : new Response("{}"));
  const client = new Network().connect({ transport: "sse", fetch });
  await assert.rejects(client.channel("room").publish("message"), { retry: true });
});

for (const [expected, { fetch, onHello }] of Object.entries({
  "WebSocket closed with code 1013": { onHello: (socket) => socket.cut(1013) },
  "handshake timed out": { onHello: () => {} },
  "the server returned HTTP 503": { fetch: async () => unavailable() },
  "no response from http://server.test": { fetch: () => Promise.reject(new TypeError()) },
})) {
  test(`lastError is "${expected}" until a retry succeeds`, async () => {
    const network = new Network();
    let isDown = true;
    network.onFrame = (socket) => {
      if (isDown) queueMicrotask(() => onHello(socket));
      return isDown;
    };
    const client = network.connect({
      transport: fetch ? "sse" : "socket",
      fetch: async () => (isDown ? fetch() : new Response(new ReadableStream(), { headers })),
    });
    client.watch("/a", {}, () => {});
    await network.clock.advance(10_000);
    const { code, message } = client.lastError;
    assert.deepEqual([code, message], ["connection-failed", expected]);
    isDown = false;
    await network.clock.advance(5_000);
    assert.deepEqual([client.phase, client.lastError], ["live", undefined]);
  });
}
