/** Usage: zero-endpoint.mjs PORT MODULE. Resolves named queries for Zero, as a backend would. */

import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { mustGetQuery } from "@rocicorp/zero";
import { handleQueryRequest } from "@rocicorp/zero/server";

const { queries, schema } = await import(`./${process.argv[3]}`);

createServer(async (request, response) => {
  // The signature is not verified: this endpoint is on loopback, and is not measured.
  const claims = request.headers.authorization?.split(".")[1];
  const userID = claims ? JSON.parse(Buffer.from(claims, "base64url").toString()).sub : null;
  const ctx = { user: Number(userID) };
  const result = await handleQueryRequest({
    handler: (name, args) => mustGetQuery(queries, name).fn({ args, ctx }),
    schema,
    userID,
    query: new URLSearchParams(request.url?.split("?")[1]),
    body: await json(request),
  });
  response.setHeader("content-type", "application/json").end(JSON.stringify(result));
}).listen(Number(process.argv[2]), "127.0.0.1");
