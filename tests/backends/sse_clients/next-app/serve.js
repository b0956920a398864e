/** Serves the route handlers on an inherited socket. A build of Next.js would take much longer. */

import { readFileSync } from "node:fs";
import { createAdaptorServer } from "@hono/node-server";
import { DELETE, GET } from "./app/api/chat/[id]/stream/route.js";
import { POST } from "./app/api/chat/route.js";
import { findOwnChat } from "./chats.js";

const SCRIPT = readFileSync(process.env.PAGE_SCRIPT);
const PAGE = '<div id="root"></div><script type="module" src="/page.js"></script>';

function file(body, type) {
  return new Response(body, { headers: { "Content-Type": `${type}; charset=utf-8` } });
}

async function route(request) {
  const { pathname } = new URL(request.url);
  if (pathname === "/page.js") return file(SCRIPT, "text/javascript");
  if (!pathname.startsWith("/api/")) return file(PAGE, "text/html");
  const [id, action] = pathname.split("/").slice(3);
  if (!id) return POST(request);
  if (action === "stream") return { DELETE, GET }[request.method](request, { params: { id } });
  return Response.json(await findOwnChat(request, id));
}

createAdaptorServer({ fetch: route }).listen({ fd: Number(process.argv[2]) });
