/**
 * Usage: tracker-post.mjs URL COUNT
 *
 * Reads COUNT boards that nobody has open, after as many to warm up. Prints the median times in
 * milliseconds of Drizzle's own query, of `POST /v1/live` with new parameters, of the same request
 * again, of the whole `live()` call with new parameters and again, and of the bare statement.
 */

import { live } from "./drizzle.mjs";
import { board, db } from "./tracker-drizzle.mjs";

const url = process.argv[2];
const count = Number(process.argv[3]);

async function time(work) {
  const start = performance.now();
  await work();
  return performance.now() - start;
}

async function post(body) {
  const headers = { "Content-Type": "application/json" };
  const result = await (await fetch(`${url}/v1/live`, { method: "POST", headers, body })).json();
  if (result.rows?.length !== 25) throw new Error(JSON.stringify(result));
}

const samples = [];
for (let project = 1_000; project < 1_000 + 2 * count; project++) {
  const session = { user: project, project };
  const teammate = { user: project + 200, project };
  const options = { user: project, schema: ["public"], connection: {} };
  const body = JSON.stringify({ ...board(session).toSQL(), ...options });
  const { sql: text, params: values } = board(session).toSQL();
  // Each measurement finds the rows in the cache of Postgres.
  await board(session);
  samples.push([
    await time(() => board(session)),
    await time(() => post(body)),
    await time(() => post(body)),
    await time(() => live(board(teammate), { url, user: teammate.user })),
    await time(() => live(board(teammate), { url, user: teammate.user })),
    await time(() => db.$client.query({ name: "board", text, values })),
  ]);
}
const median = (times) => times.sort((left, right) => left - right)[times.length >> 1];
const measured = samples.slice(count);
console.log(JSON.stringify(measured[0].map((_, at) => median(measured.map((times) => times[at])))));
await db.$client.end();
