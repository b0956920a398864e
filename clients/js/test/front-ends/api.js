/** Serves the single-page applications, and their JSON and GraphQL APIs. */

import { liveMiddleware } from "@tidings/client/record";
import express from "express";
import { buildSchema, graphql } from "graphql";

const { data } = globalThis;
const schema = buildSchema(`
  type Team { name: String! }
  type Note { title: String! }
  type Query { team(id: Int!): Team, notes(id: Int!): [Note!] }
  type Mutation { addNote(id: Int!): Boolean }
`);
const rootValue = {
  team: ({ id }) => data.team(id),
  notes: ({ id }) => data.notes(id),
  addNote: ({ id }) => data.addNote(id),
};

function cors(request, response, next) {
  response.set("Access-Control-Allow-Origin", "*");
  if (request.method === "OPTIONS") response.sendStatus(204);
  else next();
}

const app = express();
app.use(liveMiddleware({ postReads: ["/graphql"] }));
app.use(cors);
app.get("/api/teams/:id", async ({ params }, response) =>
  response.json(await data.team(params.id)),
);
app
  .route("/api/notes/:id")
  .get(async ({ params }, response) => response.json(await data.notes(params.id)))
  .post(async ({ params }, response) => response.json(await data.addNote(params.id)));
app.get("/api/moved", ({ query }, response) => response.redirect(query.to));
app.all("/graphql", express.json(), async ({ body, query }, response) => {
  const source = (body ?? query).query;
  const variableValues = body?.variables ?? JSON.parse(query.variables);
  response.json(await graphql({ schema, source, rootValue, variableValues }));
});
app.get("/:name/teams/:id", ({ params }, response) => {
  response.sendFile(`${params.name}.html`, { root: `${import.meta.dirname}/build` });
});
app.use(express.static(`${import.meta.dirname}/build`));
app.listen(Number(process.env.PORT), "127.0.0.1");
