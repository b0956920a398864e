/**
 * Streams the events that a URL describes, for `test_resumable_readers.py`. The argument is the
 * listening socket's descriptor.
 */

import { randomUUID } from "node:crypto";
import compression from "compression";
import express from "express";

const runs = new Map();
const app = express();
app.use("/compressed", compression({ threshold: 0 }));

app.get("/runs/:key", (request, response) => response.json(runs.get(request.params.key) ?? 0));

app.all("/:kind/:script/*rest", (request, response) => {
  const { key, events, end } = JSON.parse(Buffer.from(request.params.script, "base64url"));
  runs.set(key, (runs.get(key) ?? 0) + 1);
  response.setHeader("Content-Type", "text/event-stream");
  response.setHeader("Tidings-Resumable", randomUUID());
  response.flushHeaders();
  // Gemini's line ends.
  const lineEnd = request.params.kind === "crlf" ? "\r\n" : "\n";
  for (const event of events) {
    const lines = Object.entries(event).map(([name, value]) => `${name}: ${value}${lineEnd}`);
    response.write(lines.join("") + lineEnd);
    response.flush?.();
  }
  if (end === "broken") setImmediate(() => response.socket.end());
  else response.end();
});

app.listen({ fd: Number(process.argv[2]) });
