/**
 * Prisma over its adapters for node-postgres and libSQL. Each fixture is the `config` object that
 * `prisma generate` writes to `internal/class.ts` for its `inlineSchema`, which spares the CLI.
 */

import { readFileSync } from "node:fs";
import { PrismaLibSql } from "@prisma/adapter-libsql";
import { PrismaPg } from "@prisma/adapter-pg";
import {
  getPrismaClient,
  join,
  makeTypedQueryFactory,
  raw,
  sqltag as sql,
} from "@prisma/client/runtime/client";
import { capture, live } from "@tidings/client/prisma";
import { combine } from "./databases.js";
import { STATEMENTS } from "./sql.js";

const DATE = new Date("2026-03-08T02:30:00Z");

function connect({ isPostgres, url }) {
  const provider = isPostgres ? "postgresql" : "sqlite";
  const compiler = `@prisma/client/runtime/query_compiler_fast_bg.${provider}`;
  const Client = getPrismaClient({
    ...JSON.parse(readFileSync(new URL(`../fixtures/prisma-${provider}.json`, import.meta.url))),
    compilerWasm: {
      importName: "./query_compiler_fast_bg.js",
      getRuntime: () => import(`${compiler}.mjs`),
      async getQueryCompilerWasmModule() {
        const { wasm } = await import(`${compiler}.wasm-base64.mjs`);
        return new WebAssembly.Module(Buffer.from(wasm, "base64"));
      },
    },
  });
  const adapter = isPostgres
    ? new PrismaPg({ connectionString: url, max: 2 })
    : new PrismaLibSql({ url });
  return new Client({ adapter: capture(adapter), omit: { issue: { price: true } } });
}

function modelQueries(db) {
  const orderBy = { id: "asc" };
  const findMany = ({ args, query }) => query({ ...args, where: { ...args.where, authorId: 1 } });
  const scoped = db.$extends({ query: { issue: { findMany } } });
  const shapes = [
    (where) => db.issue.findMany({ where, orderBy }),
    (where) => db.issue.findFirst({ where, orderBy }),
    (where) => db.issue.findMany({ where, orderBy, select: { title: true, due: true } }),
    (where) =>
      db.issue.findMany({ where, orderBy: [{ votes: "desc" }, orderBy], take: 3, skip: 1 }),
    (where) =>
      db.issue.findMany({
        where,
        orderBy: [{ author: { name: "asc" } }, orderBy],
        omit: { id: true },
      }),
    (where) => db.user.findMany({ where: { issues: { some: where } }, orderBy }),
    (where) => scoped.issue.findMany({ where, orderBy }),
  ];
  return combine(shapes, [
    {},
    { due: { gte: DATE } },
    { status: { in: ["open", "doing"] } },
    { OR: [{ title: { contains: "ea" } }, { big: { gt: 5n } }, { data: Uint8Array.of(7) }] },
    { author: { active: true } },
  ]);
}

function rawQueries(isPostgres) {
  const statements = [
    "select id, big, created_at, due, day, data, tags, meta from issues where FILTER order by id",
    "select i.id, u.* from issues i join users u on u.id = author_id where FILTER order by i.id",
    ...STATEMENTS.slice(1, 7),
  ];
  const shapes = statements.map((statement, index) => (filter) => {
    const [before, after] = statement.split("FILTER").map(raw);
    const query = sql`${before}${filter}${after}`;
    // `prisma generate --sql` writes one such call for each file.
    const typed = makeTypedQueryFactory(isPostgres ? query.text : query.sql);
    return index % 2 === 0 ? query : typed(...query.values);
  });
  return combine(shapes, [
    sql`votes in (${join([0, 3, 4, 7])})`,
    sql`due >= ${DATE}`,
    sql`big > ${5n}`,
  ]);
}

export function prismaSuite(database) {
  const db = connect(database);
  database.cleanups.push(() => db.$disconnect());
  const findMany = async ({ args, query }) => [...(await query(args)), {}];
  const titles = (where) =>
    db.issue.findMany({ where, select: { id: true, title: true }, orderBy: { id: "asc" } });
  return {
    db,
    lists: {
      // On SQLite, Prisma itself refuses more than 999 parameters.
      ...(!database.isPostgres && { idsMax: 990, keysMax: 490 }),
      byIds: (ids) => titles({ id: { in: ids } }),
      byKeys: (keys) => titles({ OR: keys.map(([id, votes]) => ({ id, votes })) }),
    },
    live: (query, options) => live(query, { db, ...options }),
    queries: [...modelQueries(db), ...rawQueries(database.isPostgres)],
    refused: [
      [db.issue.findMany({ include: { author: true } }), /`include` outside its SQL/],
      [db.issue.findMany({ distinct: "title" }), /`distinct`/],
      [db.issue.findMany({ select: { price: true } }), /cannot reproduce "price"/],
      [db.$extends({ query: { user: { findMany } } }).user.findMany(), /changes its rows/],
      [db.user.deleteMany(), /deleteMany is not supported/],
      [[], /not a Prisma query/],
    ],
    async run(query) {
      if (query.then) return [(await query) ?? []].flat();
      return query.text ? db.$queryRaw(query) : db.$queryRawTyped(query);
    },
  };
}
