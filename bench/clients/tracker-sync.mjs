/**
 * Usage: tracker-sync.mjs URL COUNT
 *
 * Serves each ORM call twice over HTTP: through `defineSync`, and as a plain route. Requests the two
 * in turns, COUNT times after as many to warm up, and prints their median times in milliseconds.
 */

import { once } from "node:events";
import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";
import { eq, gt } from "drizzle-orm";
import { defineSync } from "./drizzle.mjs";
import { board, db, issues } from "./tracker-drizzle.mjs";

const count = Number(process.argv[3]);
/** Is in the team of the projects 200, 400 and so on. */
const user = { id: 200 };
const args = { "~standard": { version: 1, vendor: "bench", validate: (value) => ({ value }) } };

const reads = {
  board: ({ project, limit }) => board({ user: user.id, project }, limit),
  list: ({ after }) =>
    db.select().from(issues).where(gt(issues.id, after)).orderBy(issues.id).limit(1_000),
};

async function rename(tx, { id, title }) {
  await tx.update(issues).set({ title }).where(eq(issues.id, id));
}

const sync = defineSync({ db, url: process.argv[2], secret: "unused", user: () => user });
const handleSync = sync.handler({
  board: sync.query({ args, run: (call) => reads.board(call.args) }),
  list: sync.query({ args, run: (call) => reads.list(call.args) }),
  rename: sync.mutation({ args, run: (call) => rename(call.tx, call.args) }),
});

async function handlePlain(request) {
  if (request.method === "POST") {
    const input = await request.json();
    await db.transaction((tx) => rename(tx, input));
    return Response.json({});
  }
  const { pathname, searchParams } = new URL(request.url);
  const input = Object.fromEntries([...searchParams].map(([key, value]) => [key, Number(value)]));
  return Response.json({ rows: await reads[pathname.split("/").at(-1)](input) });
}

const server = createServer(async (incoming, outgoing) => {
  const { url, method, headers } = incoming;
  const body = method === "POST" ? await buffer(incoming) : null;
  const handle = url.startsWith("/sync/") ? handleSync : handlePlain;
  const response = await handle(new Request(origin + url, { method, headers, body }));
  outgoing.writeHead(response.status, Object.fromEntries(response.headers));
  outgoing.end(await response.text());
});
await once(server.listen(0, "127.0.0.1"), "listening");
const origin = `http://127.0.0.1:${server.address().port}`;

async function send(path, token, input) {
  const headers = { "Tidings-Token": token, "Idempotency-Key": crypto.randomUUID() };
  const init = input && { method: "POST", body: JSON.stringify(input) };
  const response = await fetch(origin + path, { headers, ...init });
  const body = await response.json();
  // Both would be quick for the wrong reason.
  if (!response.ok || body.stale || body.rows?.length === 0) throw new Error(JSON.stringify(body));
  return body;
}

const { token } = await send("/sync/token", "none", {});
const median = (times) => times.sort((left, right) => left - right)[times.length >> 1];

/** `requestOf` returns the path and the body of a turn's request. `ratioMax` is the aim. */
async function compare(name, ratioMax, requestOf) {
  const times = { plain: [], sync: [] };
  for (let turn = -count; turn < count; turn++) {
    // The first of two finds fewer rows in the caches.
    for (const route of turn % 2 ? ["plain", "sync"] : ["sync", "plain"]) {
      const [path, input] = requestOf(turn + count, route);
      const start = performance.now();
      await send(`/${route}/${path}`, token, input);
      if (turn >= 0) times[route].push(performance.now() - start);
    }
  }
  return [name, median(times.sync), median(times.plain), ratioMax];
}

const projectOf = (turn) => 200 * (1 + (turn % 10));
const figures = [
  await compare("a new board", 2, (turn) => [
    `queries/board?project=${projectOf(turn)}&limit=${25 + Math.floor(turn / 10)}`,
  ]),
  await compare("an open board", 2, () => ["queries/board?project=200&limit=25"]),
  await compare("1,000 new rows", 2, (turn) => [`queries/list?after=${turn}`]),
  await compare("a mutation", 1.5, (turn, route) => [
    "mutations/rename",
    { id: 90_001 + turn, title: route },
  ]),
];
console.log(JSON.stringify(figures));
server.close();
await db.$client.end();
