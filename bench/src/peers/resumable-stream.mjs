// Serves the answers of the backend at BACKEND_URL through `resumable-stream`: a POST starts one,
// and a GET resumes it. It uses `node:http` and no framework, so that the package's work dominates.
// Usage: node resumable-stream.mjs --port PORT

import { once } from "node:events";
import http from "node:http";
import { createResumableStreamContext } from "resumable-stream";

const context = createResumableStreamContext({ waitUntil: null });

async function start(name, path) {
  const request = http.request(process.env.BACKEND_URL + path, { method: "POST" }).end();
  const [body] = await once(request, "response");
  const source = {
    start(controller) {
      body.setEncoding("utf8");
      body.on("data", (text) => controller.enqueue(text));
      body.on("end", () => controller.close());
    },
  };
  return context.createNewResumableStream(name, () => new ReadableStream(source));
}

async function respond(request, response) {
  const [name] = request.url.split("?");
  const stream = await (request.method === "POST"
    ? start(name, request.url)
    : context.resumeExistingStream(name));
  if (!stream) return response.writeHead(204).end();
  response.writeHead(200, { "content-type": "text/event-stream" });
  const reader = stream.getReader();
  response.on("close", () => reader.cancel());
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    response.write(chunk.value);
  }
  response.end();
}

http.createServer(respond).listen(Number(process.argv[3]), "127.0.0.1");
