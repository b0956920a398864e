/** Usage: zero-endpoint.mjs PORT. Resolves named queries for Zero, as an application would. */

import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { mustGetQuery } from "@rocicorp/zero";
import { handleQueryRequest } from "@rocicorp/zero/server";
import { queries, schema } from "./zero.mjs";

createServer(async (request, response) => {
  const result = await handleQueryRequest({
    handler: (name, args) => mustGetQuery(queries, name).fn({ args }),
    schema,
    userID: null,
    query: new URLSearchParams(request.url?.split("?")[1]),
    body: await json(request),
  });
  response.setHeader("content-type", "application/json").end(JSON.stringify(result));
}).listen(Number(process.argv[2]), "127.0.0.1");
