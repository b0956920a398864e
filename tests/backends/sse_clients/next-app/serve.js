/** Serves the route handlers on an inherited socket. A build of Next.js would take much longer. */

import { createAdaptorServer } from "@hono/node-server";
import { DELETE, GET } from "./app/api/chat/[id]/stream/route.js";
import { POST } from "./app/api/chat/route.js";
import { findOwnChat } from "./chats.js";

async function route(request) {
  const [id, action] = new URL(request.url).pathname.split("/").slice(3);
  if (!id) return POST(request);
  if (action === "stream") return { DELETE, GET }[request.method](request, { params: { id } });
  return Response.json(await findOwnChat(request, id));
}

createAdaptorServer({ fetch: route }).listen({ fd: Number(process.argv[2]) });
