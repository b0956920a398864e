/** The same queries and writes in each ORM, on the schema of `orm/databases.js`. */

import { PrismaLibSql } from "@prisma/adapter-libsql";
import { PrismaPg } from "@prisma/adapter-pg";
import * as drizzleAdapter from "@tidings/client/drizzle";
import * as kyselyAdapter from "@tidings/client/kysely";
import * as prismaAdapter from "@tidings/client/prisma";
import BetterSqlite3 from "better-sqlite3";
import * as orm0 from "drizzle-orm";
import { drizzle as betterSqlite0 } from "drizzle-orm/better-sqlite3";
import { drizzle as libsql0 } from "drizzle-orm/libsql";
import { drizzle as nodePostgres0 } from "drizzle-orm/node-postgres";
import * as pg0 from "drizzle-orm/pg-core";
import { drizzle as postgresJs0 } from "drizzle-orm/postgres-js";
import * as sqlite0 from "drizzle-orm/sqlite-core";
import * as orm1 from "drizzle-orm-1";
import { drizzle as betterSqlite1 } from "drizzle-orm-1/better-sqlite3";
import { drizzle as nodePostgres1 } from "drizzle-orm-1/node-postgres";
import * as pg1 from "drizzle-orm-1/pg-core";
import * as sqlite1 from "drizzle-orm-1/sqlite-core";
import { Kysely, PostgresDialect, SqliteDialect } from "kysely";
import { prismaClass } from "../record/prisma.js";

function withDrizzle(db, { and, eq, gt, lte, sql }, core) {
  const table = core.pgTable ?? core.sqliteTable;
  const id = () => core.integer("id").primaryKey();
  const active = core.pgTable
    ? core.boolean("active")
    : core.integer("active", { mode: "boolean" });
  const users = table("users", { id: id(), active });
  const issues = table("issues", {
    id: id(),
    title: core.text("title"),
    authorId: core.integer("author_id"),
    votes: core.integer("votes"),
  });
  const columns = { id: issues.id, title: issues.title, votes: issues.votes };
  return {
    ...drizzleAdapter,
    db,
    table: "issues",
    isSynchronous: db.resultKind === "sync",
    list: (team, { after = 0, through = 1e9, limit = 1e4 } = {}) =>
      db
        .select(columns)
        .from(issues)
        .where(and(eq(issues.authorId, team), gt(issues.id, after), lte(issues.id, through)))
        .orderBy(issues.id)
        .limit(limit),
    total: () => db.select({ votes: sql`sum(${issues.votes})`.mapWith(Number) }).from(issues),
    member: (user) =>
      db
        .select()
        .from(users)
        .where(and(eq(users.id, user), eq(users.active, true))),
    async vote(tx, team, issue) {
      const where = and(eq(issues.id, issue), eq(issues.authorId, team));
      const update = tx.update(issues).set({ votes: sql`votes + 1` });
      return (await update.where(where).returning())[0]?.votes;
    },
  };
}

function withKysely(dialect) {
  const db = new Kysely({ dialect });
  return {
    ...kyselyAdapter,
    db,
    table: "issues",
    list: (team, { after = 0, through = 1e9, limit = 1e4 } = {}) =>
      db
        .selectFrom("issues")
        .select(["id", "title", "votes"])
        .where("author_id", "=", team)
        .where("id", ">", after)
        .where("id", "<=", through)
        .orderBy("id")
        .limit(limit),
    member: (user) =>
      db
        .selectFrom("users")
        .selectAll()
        .where("id", "=", user)
        .where(({ ref }) => ref("active")),
    async vote(tx, team, issue) {
      const update = tx.updateTable("issues").set((eb) => ({ votes: eb("votes", "+", 1) }));
      const own = update.where("id", "=", issue).where("author_id", "=", team);
      return (await own.returning("votes").executeTakeFirst())?.votes;
    },
  };
}

function withPrisma({ cleanups }, provider, adapter) {
  const db = new (prismaClass(provider, "prisma"))({ adapter: prismaAdapter.capture(adapter) });
  cleanups.push(() => db.$disconnect());
  return {
    ...prismaAdapter,
    db,
    table: "Issue",
    list: (team, { after = 0, through = 1e9, limit = 1e4 } = {}) =>
      db.issue.findMany({
        select: { id: true, title: true, votes: true },
        where: { authorId: team, id: { gt: after, lte: through } },
        orderBy: { id: "asc" },
        take: limit,
      }),
    member: (user) => db.user.findFirst({ where: { id: user, active: true } }),
    async vote(tx, team, issue) {
      const [updated] = await tx.issue.updateManyAndReturn({
        where: { id: issue, authorId: team },
        data: { votes: { increment: 1 } },
        select: { votes: true },
      });
      return updated?.votes;
    },
  };
}

function openFile({ url, cleanups }) {
  const client = new BetterSqlite3(url.replace("file:", ""));
  cleanups.push(() => client.close());
  return client;
}

/** By engine and name, a function of the result of `startDatabase`. */
export const ORMS = {
  Postgres: {
    Drizzle: ({ pool }) => withDrizzle(nodePostgres0(pool), orm0, pg0),
    "Drizzle over Postgres.js"({ url, cleanups }) {
      const db = postgresJs0({ connection: { url, max: 2 } });
      cleanups.push(() => db.$client.end());
      return withDrizzle(db, orm0, pg0);
    },
    "Drizzle 1.0": ({ pool }) => withDrizzle(nodePostgres1({ client: pool }), orm1, pg1),
    Kysely: ({ pool }) => withKysely(new PostgresDialect({ pool })),
    Prisma: (database) =>
      withPrisma(database, "postgresql", new PrismaPg({ connectionString: database.url, max: 2 })),
  },
  SQLite: {
    Drizzle: (database) => withDrizzle(betterSqlite0(openFile(database)), orm0, sqlite0),
    "Drizzle over libSQL": ({ url }) => withDrizzle(libsql0(url), orm0, sqlite0),
    "Drizzle 1.0": (database) =>
      withDrizzle(betterSqlite1({ client: openFile(database) }), orm1, sqlite1),
    Kysely: (database) => withKysely(new SqliteDialect({ database: openFile(database) })),
    Prisma: (database) => withPrisma(database, "sqlite", new PrismaLibSql({ url: database.url })),
  },
};
