/**
 * Runs `@electric-sql/client` and TanStack DB for the server's tests, which own the databases. Each
 * line of standard input is `[command, ...arguments]`, and gets one line of JSON in response.
 */

import { createInterface } from "node:readline";

import { Shape, ShapeStream } from "@electric-sql/client";
import * as db from "@tanstack/db";
import { electricCollectionOptions } from "@tanstack/electric-db-collection";

/** Requests go to these origins in turn, as behind a load balancer. */
let servers = [];
let turn = 0;
const clients = new Map();
const statuses = [];

async function fetchClient(input, init) {
  const { pathname, search } = new URL(input);
  const response = await fetch(servers[turn++ % servers.length] + pathname + search, init);
  if (!response.ok) statuses.push(response.status);
  return response;
}

function shapeOptions({ token, ...options }) {
  return {
    url: `${servers[0]}/v1/shape`,
    headers: token ? { Authorization: `Bearer ${token}` } : {},
    backoffOptions: { initialDelay: 20, maxDelay: 200, multiplier: 2 },
    // A crash can cut a response.
    onError: () => ({}),
    fetchClient,
    ...options,
  };
}

const QUERIES = {
  all: (rows) => rows,
  first: (rows) => rows.where(({ t }) => db.eq(t.id, 1)),
  top: (rows) =>
    rows
      .where(({ t }) => db.and(db.eq(t.done, false), db.inArray(t.team, [1, 2])))
      .orderBy(({ t }) => t.id, "desc")
      .limit(5),
  search: (rows) =>
    rows.where(({ t }) =>
      db.or(db.ilike(db.concat(t.title, "!"), "%TEA%!"), db.gt(db.coalesce(t.rank, 99), 8)),
    ),
};

const commands = {
  servers(...origins) {
    servers = origins;
  },

  shape(name, options) {
    const shape = new Shape(new ShapeStream(shapeOptions(options)));
    clients.set(name, { rows: () => shape.currentRows });
  },

  /** A collection, seen through one of `QUERIES`. */
  collection(name, { syncMode, query = "all", ...options }) {
    const config = { shapeOptions: shapeOptions(options), getKey: (row) => row.id, syncMode };
    const collection = db.createCollection({
      ...electricCollectionOptions(config),
      autoIndex: "eager",
      defaultIndexType: db.BTreeIndex,
    });
    const live = db.createLiveQueryCollection((q) => QUERIES[query](q.from({ t: collection })));
    live.subscribeChanges(() => {});
    clients.set(name, { collection, rows: () => live.toArray });
  },

  /** Queries each ID as soon as the previous query is ready. */
  async look_up(name, ids) {
    const { collection } = clients.get(name);
    for (const id of ids) {
      const query = (q) => q.from({ t: collection }).where(({ t }) => db.eq(t.id, id));
      await db.createLiveQueryCollection(query).preload();
    }
  },

  rows: (name) => clients.get(name).rows(),
  awaitTxId: (name, txid) => clients.get(name).collection.utils.awaitTxId(txid, 50_000),
  statuses: () => statuses,
};

/** Marks BigInts, and omits the members that TanStack DB adds to a row. */
function replacer(key, value) {
  if (typeof value === "bigint") return `${value}n`;
  return key.startsWith("$") ? undefined : value;
}

for await (const line of createInterface({ input: process.stdin })) {
  const [command, ...args] = JSON.parse(line);
  const result = await commands[command](...args);
  process.stdout.write(`${JSON.stringify(result ?? null, replacer)}\n`);
}
process.exit();
