// Bun's native publish/subscribe: every WebSocket joins one topic, and a POST publishes its body.
// Usage: bun bun.mjs PORT [CERTIFICATE KEY]

const [port, certificate, key] = Bun.argv.slice(2);

Bun.serve({
  hostname: "127.0.0.1",
  port: Number(port),
  tls: certificate ? { cert: Bun.file(certificate), key: Bun.file(key) } : undefined,
  async fetch(request, server) {
    if (server.upgrade(request)) return;
    server.publish("bench", await request.text());
    return new Response("{}");
  },
  websocket: {
    open: (socket) => socket.subscribe("bench"),
    message() {},
  },
});
