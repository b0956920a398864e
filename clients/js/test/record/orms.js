/**
 * The queries of the shared scenarios, for each ORM and driver. Each function opens a database, and
 * returns `{ queries(db), db, transaction(work), setTenant(tx), raw(sql, tx?) }`. For a `SELECT`,
 * `raw` returns the rows.
 */

import { instrument } from "@tidings/client/record";

const TITLES = ["it's ? $1 %s :a é", "x"];
const TIME = new Date("2020-01-02T03:04:05Z");
const TENANT = "set local search_path = tenant, public";

const pathOf = (url) => url.replace("sqlite:", "");

async function drizzleOver(db, core, transaction = (work) => db.transaction(work)) {
  const { and, eq, notInArray, or, sql } = await import("drizzle-orm");
  const { integer = core.int, text } = core;
  const table = core.pgTable ?? core.mysqlTable ?? core.sqliteTable;
  const teams = table("teams", { id: integer(), name: text() });
  const visits = table("visits", { id: integer(), secret: text() });
  const notes = table("notes", {
    id: integer(),
    team_id: integer(),
    title: text(),
    is_done: core.boolean?.() ?? integer({ mode: "boolean" }),
    created_at: core.timestamp?.() ?? integer({ mode: "timestamp" }),
  });
  const filter = and(
    notInArray(notes.title, TITLES),
    or(eq(notes.is_done, true), eq(notes.created_at, TIME)),
  );
  return {
    db,
    transaction,
    setTenant: (tx) => tx.execute(sql.raw(TENANT)),
    async raw(text, tx = db) {
      const sqliteMethod = text.startsWith("select") ? "all" : "run";
      const result = await tx[core.sqliteTable ? sqliteMethod : "execute"](sql.raw(text));
      return core.mysqlTable ? result[0] : (result.rows ?? result);
    },
    queries: (db) => ({
      team: async (id) => (await db.select().from(teams).where(eq(teams.id, id)))[0],
      note: (id) => db.select({ title: notes.title }).from(notes).where(eq(notes.id, id)),
      notes: (id, isFiltered) =>
        db
          .select({ title: notes.title })
          .from(notes)
          .where(and(eq(notes.team_id, id), isFiltered ? filter : undefined))
          .orderBy(notes.id),
      visit: (secret) => db.update(visits).set({ secret }).where(eq(visits.id, 1)),
    }),
  };
}

/** A transaction of SQLite's one connection, or of libSQL's next one, must not overlap another. */
function oneAtATime(transaction) {
  let last = Promise.resolve();
  return (work) => {
    const result = last.then(() => transaction(work));
    last = result.catch(() => {});
    return result;
  };
}

async function prismaOver(provider, adapter) {
  const { prismaClass } = await import("./prisma.js");
  const PrismaClient = prismaClass(provider);
  const db = instrument(new PrismaClient({ adapter }));
  const filter = { title: { notIn: TITLES }, OR: [{ isDone: true }, { createdAt: TIME }] };
  // Prisma qualifies the tables of its models, so only a raw query follows the search path.
  const tenants = new WeakSet();
  return {
    db,
    transaction: (work) => db.$transaction(work, { maxWait: 60_000, timeout: 60_000 }),
    setTenant: (tx) => tenants.add(tx) && tx.$executeRawUnsafe(TENANT),
    raw: (text, tx = db) =>
      tx[text.startsWith("select") ? "$queryRawUnsafe" : "$executeRawUnsafe"](text),
    queries: (db) => ({
      team: (id) => db.team.findUnique({ where: { id } }),
      note: (id) => db.note.findUnique({ where: { id }, select: { title: true } }),
      notes: (teamId, isFiltered) =>
        tenants.has(db)
          ? db.$queryRaw`select title from notes where team_id = ${teamId} order by id`
          : db.note.findMany({
              where: { teamId, ...(isFiltered && filter) },
              select: { title: true },
              orderBy: { id: "asc" },
            }),
      visit: (secret) => db.visit.updateMany({ where: { id: 1 }, data: { secret } }),
    }),
  };
}

export const ORMS = {
  async "drizzle-pg"(connectionString) {
    const { drizzle } = await import("drizzle-orm/node-postgres");
    const db = instrument(drizzle({ connection: { connectionString, max: 2 } }));
    return drizzleOver(db, await import("drizzle-orm/pg-core"));
  },

  async "drizzle-postgresjs"(url) {
    const { default: postgres } = await import("postgres");
    const { drizzle } = await import("drizzle-orm/postgres-js");
    const db = drizzle(instrument(postgres(url, { max: 2 })));
    return drizzleOver(db, await import("drizzle-orm/pg-core"));
  },

  async "drizzle-mysql2"(uri) {
    const { drizzle } = await import("drizzle-orm/mysql2");
    const db = instrument(drizzle({ connection: { uri, connectionLimit: 2 } }));
    return drizzleOver(db, await import("drizzle-orm/mysql-core"));
  },

  async "drizzle-bettersqlite3"(url) {
    const { drizzle } = await import("drizzle-orm/better-sqlite3");
    const db = instrument(drizzle(pathOf(url)));
    // This driver's own transactions cannot wait for anything.
    const transaction = oneAtATime(async (work) => {
      db.$client.exec("begin");
      try {
        const result = await work(db);
        db.$client.exec("commit");
        return result;
      } finally {
        if (db.$client.inTransaction) db.$client.exec("rollback");
      }
    });
    return drizzleOver(db, await import("drizzle-orm/sqlite-core"), transaction);
  },

  async "drizzle-libsql"(url) {
    const { drizzle } = await import("drizzle-orm/libsql");
    const db = instrument(drizzle({ connection: { url: `file:${pathOf(url)}`, timeout: 60_000 } }));
    const transaction = oneAtATime((work) => db.transaction(work));
    return drizzleOver(db, await import("drizzle-orm/sqlite-core"), transaction);
  },

  async "kysely-pg"(connectionString) {
    const { Kysely, PostgresDialect, sql } = await import("kysely");
    const { Pool } = await import("pg");
    const pool = instrument(new Pool({ connectionString, max: 2 }));
    const db = new Kysely({ dialect: new PostgresDialect({ pool }) });
    const filter = (where) =>
      where("title", "not in", TITLES).and(where("is_done", "=", true).or("created_at", "=", TIME));
    return {
      db,
      transaction: (work) => db.transaction().execute(work),
      setTenant: (tx) => sql.raw(TENANT).execute(tx),
      raw: async (text, tx = db) => (await sql.raw(text).execute(tx)).rows,
      queries: (db) => ({
        team: (id) => db.selectFrom("teams").select("name").where("id", "=", id).executeTakeFirst(),
        note: (id) => db.selectFrom("notes").select("title").where("id", "=", id).execute(),
        notes: (id, isFiltered) =>
          db
            .selectFrom("notes")
            .select("title")
            .where("team_id", "=", id)
            .$if(isFiltered, (query) => query.where(filter))
            .orderBy("id")
            .execute(),
        visit: (secret) => db.updateTable("visits").set({ secret }).where("id", "=", 1).execute(),
      }),
    };
  },

  async "knex-pg"(connection) {
    const { default: knex } = await import("knex");
    const db = instrument(knex({ client: "pg", connection, pool: { min: 0, max: 2 } }));
    const filter = (query) =>
      query
        .whereNotIn("title", TITLES)
        .where((either) => either.where("is_done", true).orWhere("created_at", TIME));
    return {
      db,
      transaction: (work) => db.transaction(work),
      setTenant: (tx) => tx.raw(TENANT),
      raw: async (text, tx = db) => (await tx.raw(text)).rows,
      queries: (db) => ({
        team: (id) => db("teams").first("name").where({ id }),
        note: (id) => db("notes").select("title").where({ id }),
        notes: (id, isFiltered) =>
          db("notes")
            .select("title")
            .where("team_id", id)
            .where(isFiltered ? filter : {})
            .orderBy("id"),
        visit: (secret) => db("visits").update({ secret }).where({ id: 1 }),
      }),
    };
  },

  async "prisma-pg"(connectionString) {
    const { PrismaPg } = await import("@prisma/adapter-pg");
    return prismaOver("postgresql", new PrismaPg({ connectionString, max: 2 }));
  },

  async "prisma-mariadb"(url) {
    const { PrismaMariaDb } = await import("@prisma/adapter-mariadb");
    return prismaOver("mysql", new PrismaMariaDb(`${url}?connectionLimit=2&acquireTimeout=60000`));
  },

  async "prisma-libsql"(url) {
    const { PrismaLibSql } = await import("@prisma/adapter-libsql");
    return prismaOver("sqlite", new PrismaLibSql({ url: `file:${pathOf(url)}`, timeout: 60_000 }));
  },
};
