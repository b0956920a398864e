/** Prisma over its adapters for node-postgres and libSQL. */

import { PrismaLibSql } from "@prisma/adapter-libsql";
import { PrismaPg } from "@prisma/adapter-pg";
import {
  Decimal,
  join,
  makeTypedQueryFactory,
  raw,
  sqltag as sql,
} from "@prisma/client/runtime/client";
import { capture, live } from "@tidings/client/prisma";
import { prismaClass } from "../record/prisma.js";
import { combine } from "./databases.js";
import { STATEMENTS } from "./sql.js";

const DATE = new Date("2026-03-08T02:30:00Z");

function classAndAdapter({ isPostgres, url }, previewFeatures) {
  return [
    prismaClass(isPostgres ? "postgresql" : "sqlite", "prisma", previewFeatures),
    isPostgres ? new PrismaPg({ connectionString: url, max: 2 }) : new PrismaLibSql({ url }),
  ];
}

function connect(database, previewFeatures) {
  const [Client, adapter] = classAndAdapter(database, previewFeatures);
  return new Client({ adapter: capture(adapter), omit: { issue: { price: true } } });
}

/** The sample of the manual. */
export function prismaSample(database, user) {
  const [PrismaClient, adapter] = classAndAdapter(database);
  const db = new PrismaClient({ adapter: capture(adapter) });
  database.cleanups.push(() => db.$disconnect());
  const where = { authorId: user.id };
  const query = db.issue.findMany({ where, orderBy: { id: "desc" }, take: 50 });
  return live(query, { db, user: user.id });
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

/** The other calls that are one statement. */
function otherCalls(db, isPostgres) {
  const orderBy = [{ votes: "desc" }, { id: "asc" }];
  const where = { votes: { gt: 0 } };
  const numbers = { votes: true, big: true, price: true };
  const extremes = { due: true, title: true, price: true, ...(isPostgres && { status: true }) };
  const counts = { _all: true, authorId: true };
  const text = `select id, title from issues where votes > ${isPostgres ? "$1" : "?"} order by id`;
  return [
    () => db.issue.findUnique({ where: { id: 2 }, omit: { price: false } }),
    () => db.issue.findFirst({ orderBy, take: -1 }),
    () => db.issue.count({ where: { votes: 7, status: "doing" } }),
    () => db.issue.count({ select: counts, orderBy, take: 3 }),
    () => db.issue.aggregate({ where, _count: true, _sum: numbers, _avg: numbers, _max: extremes }),
    () =>
      db.issue.groupBy({
        by: ["status", "authorId"],
        _count: counts,
        _min: extremes,
        having: { votes: { _sum: { gte: 0 } } },
        orderBy: [{ _count: { id: "desc" } }, { status: "asc" }, { authorId: "asc" }],
      }),
    () => db.user.findMany({ include: { _count: true }, orderBy: { id: "asc" } }),
    () =>
      db.user.findFirst({
        select: { _count: { select: { issues: { where } } } },
        orderBy: { id: "asc" },
      }),
    () => db.issue.findMany({ cursor: { id: 3 }, skip: 1, take: 3, orderBy }),
    () => db.$queryRaw`select id, price from issues where due >= ${DATE} order by id`,
    () => db.$queryRawUnsafe(text, 0),
  ];
}

/** These preview features move `distinct` and relations into the SQL, and rename its columns. */
function previewCalls(database) {
  if (!database.isPostgres) return [];
  const db = connect(database, ["nativeDistinct", "relationJoins"]);
  database.cleanups.push(() => db.$disconnect());
  const orderBy = [{ authorId: "asc" }, { id: "asc" }];
  const select = { due: true, authorId: true, author: { select: { name: true, _count: true } } };
  const withClient = (query) => Object.assign(query, { db });
  return [
    () => withClient(db.issue.findMany({ distinct: "authorId", orderBy })),
    () => withClient(db.user.findMany({ include: { _count: true }, orderBy: { id: "asc" } })),
    () => withClient(db.issue.findMany({ include: { author: true }, orderBy })),
    () =>
      withClient(
        db.user.findMany({
          include: { issues: { orderBy, omit: { price: false } }, _count: true },
          orderBy: { id: "asc" },
        }),
      ),
    () =>
      withClient(
        db.user.findFirst({
          select: { name: true, issues: { where: { votes: { gt: 0 } }, orderBy, take: 2, select } },
          orderBy: { id: "asc" },
        }),
      ),
  ];
}

function previewRefusals(database) {
  if (!database.isPostgres) return [];
  const db = connect(database, ["relationJoins"]);
  database.cleanups.push(() => db.$disconnect());
  const including = (issues) => Object.assign(db.user.findMany({ include: { issues } }), { db });
  return [
    [including({ select: { title: true, author: true } }), /also reads `authorId`/],
    [including({ take: -1 }), /finishes the relation `issues`/],
    [including({ cursor: { id: 1 } }), /finishes the relation `issues`/],
  ];
}

/** A page has the text of a `Decimal`. */
function withText(value) {
  if (Decimal.isDecimal(value)) return value.toString();
  if (Array.isArray(value)) return value.map(withText);
  if (value?.constructor !== Object) return value;
  return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, withText(item)]));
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
  // They are built on demand, because they need a second client.
  let queries;
  return {
    db,
    lists: {
      // On SQLite, Prisma itself refuses more than 999 parameters.
      ...(!database.isPostgres && { idsMax: 990, keysMax: 490 }),
      byIds: (ids) => titles({ id: { in: ids } }),
      byKeys: (keys) => titles({ OR: keys.map(([id, votes]) => ({ id, votes })) }),
    },
    live: (query, options) => live(query, { db: query.db ?? db, ...options }),
    get queries() {
      queries ??= [
        ...modelQueries(db),
        ...otherCalls(db, database.isPostgres),
        ...previewCalls(database),
        ...rawQueries(database.isPostgres),
      ];
      return queries;
    },
    stale: [() => db.$extends({ query: { user: { findMany } } }).user.findMany()],
    refused: [
      [
        db.issue.findMany({ include: { author: true } }),
        database.isPostgres ? /`author`.*"relationJoins"/ : /`author`.*live endpoint/,
      ],
      ...previewRefusals(database),
      [db.issue.findMany({ distinct: "title" }), /`distinct`/],
      [db.issue.findUnique({ where: { id: 1 } }).author(), /the relation `author`/],
      [db.issue.findFirst({ cursor: { id: -1 }, orderBy: { votes: "asc" } }), /`cursor`/],
      [
        db.issue.findMany({ cursor: { id: -1 }, orderBy: [{ due: "asc" }, { id: "asc" }] }),
        /`cursor`/,
      ],
      [
        db.issue.findMany({
          cursor: { id: 3, title: "secret" },
          select: { id: true },
          orderBy: { id: "asc" },
        }),
        /also reads `title`/,
      ],
      [db.issue.findMany({ where: { id: -1 }, take: -2 }), /negative `take`/],
      [db.$executeRaw`delete from users`, /\$executeRaw is not supported/],
      [db.user.deleteMany(), /deleteMany is not supported/],
      [[], /not a Prisma query/],
      [Promise.resolve([]), /returned from an async function/],
    ],
    async run(query) {
      if (query.then) return [withText(await query) ?? []].flat();
      return query.text ? db.$queryRaw(query) : db.$queryRawTyped(query);
    },
  };
}
