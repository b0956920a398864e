/** Each driver stops a refetch's writes. Those for MySQL are in record/mysql2.js. */

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import { createClient } from "@libsql/client";
import { PrismaPg } from "@prisma/adapter-pg";
import { instrument } from "@tidings/client/record";
import Database from "better-sqlite3";
import pg from "pg";
import QueryStream from "pg-query-stream";
import postgres4 from "postgres";
import postgres3 from "postgres-3";
import { prismaClass } from "./record/prisma.js";
import { INSERT, refetched, STOPPED, settled, testReadOnly } from "./record/read-only.js";
import { captureWarnings, recorded, skip, temporaryDatabase } from "./record/support.js";

const SCHEMA = `create table counts (id integer primary key); create table drafts (id integer);
  create table teams (id integer primary key, name text)`;
const ABANDONED = ["begin", "insert into drafts values (1)", INSERT];
const database = temporaryDatabase(SCHEMA);

async function runEach(script, run) {
  for (const sql of script) await run(sql);
}

testReadOnly(
  "pg",
  (t) => {
    const pool = instrument(new pg.Pool({ connectionString: database.url, max: 1 }));
    t.after(() => pool.end());
    const leased = (work) => async () => {
      const client = await pool.connect();
      await work(client).finally(() => client.release());
    };
    return {
      run: async (sql) => (await pool.query(sql)).rows,
      writes: {
        pool: () => pool.query(INSERT),
        script: () => pool.query(`select 1; ${INSERT}`),
        promise: leased((client) => client.query(INSERT)),
        callback: leased((client) => settled((done) => client.query(INSERT, done))),
        config: leased((client) => settled((callback) => client.query({ text: INSERT, callback }))),
        events: leased((client) => settled(() => client.query(new pg.Query(INSERT)))),
        stream: leased((client) => client.query(new QueryStream(INSERT)).toArray()),
      },
      async abandon() {
        const client = await pool.connect();
        await runEach(ABANDONED, (sql) => client.query(sql));
      },
    };
  },
  { skip },
);

for (const [version, postgres] of Object.entries({ 3: postgres3, 4: postgres4 })) {
  const open = (t) => {
    const sql = instrument(postgres(database.url, { max: 1 }));
    t.after(() => sql.end());
    const path = join(database.folder, "insert.sql");
    writeFileSync(path, INSERT);
    return {
      run: (text) => sql.unsafe(text),
      writes: {
        helpers: () => sql`insert into ${sql("counts")} ${sql({ id: 1 })}`,
        fragments: () => sql`${[sql`insert into`, sql`counts`]} values (${1})`,
        cursor: () => Array.fromAsync(sql.unsafe(INSERT).cursor()),
        file: () => sql.file(path),
        transaction: () => sql.begin((inner) => [inner`select 1`, inner.unsafe(INSERT)]),
      },
      async abandon() {
        const reserved = await sql.reserve();
        await runEach(ABANDONED, (text) => reserved.unsafe(text));
      },
    };
  };
  testReadOnly(`Postgres.js ${version}`, open, { skip });
}

for (const isSqlVisible of [true, false]) {
  const open = async (t) => {
    captureWarnings(t);
    const adapter = new PrismaPg({ connectionString: database.url, max: 1 });
    const prisma = new (prismaClass("postgresql"))({ adapter });
    t.after(() => prisma.$disconnect());
    if (!isSqlVisible) await prisma.$connect();
    instrument(prisma);
    const { error } = await refetched(() => prisma.team.create({ data: { id: 1, name: "" } }));
    assert.match(String(error), STOPPED);
    assert.equal(await prisma.team.count(), 0);
    return {
      run: (sql) => prisma.$queryRawUnsafe(sql),
      writes: {
        raw: () => prisma.$executeRawUnsafe(INSERT),
        batch: () => prisma.$transaction([prisma.team.count(), prisma.$executeRawUnsafe(INSERT)]),
        transaction: () => prisma.$transaction((inner) => inner.$executeRawUnsafe(INSERT)),
      },
    };
  };
  testReadOnly(`Prisma ${isSqlVisible ? "with" : "without"} visible SQL`, open, { skip });
}

for (const [name, Class] of [
  ["better-sqlite3", Database],
  ["node:sqlite", DatabaseSync],
]) {
  testReadOnly(name, () => {
    const db = instrument(new Class(":memory:"));
    db.exec(SCHEMA);
    const insert = db.prepare(`${INSERT} returning id`);
    return {
      async run(sql) {
        await new Promise(setImmediate);
        return sql.startsWith("select") ? db.prepare(sql).all() : db.exec(sql);
      },
      writes: {
        exec: () => db.exec(INSERT),
        get: () => insert.get(),
        iterate: () => [...insert.iterate()],
        ...(db.transaction && { transaction: db.transaction(() => insert.run()) }),
        ...(db.createTagStore && {
          tag: () => db.createTagStore().run`insert into counts values (${1})`,
        }),
      },
      abandon: () => runEach(ABANDONED, (sql) => db.exec(sql)),
    };
  });
}

testReadOnly("libSQL", async (t) => {
  const url = `file:${join(database.folder, "libsql.db")}`;
  const client = instrument(createClient({ url, timeout: 1 }));
  t.after(() => client.close());
  await client.executeMultiple(SCHEMA);
  return {
    async run(sql) {
      await new Promise(setImmediate);
      // It fails while another connection has a transaction.
      return (await client.batch([sql], "write"))[0].rows;
    },
    writes: {
      execute: () => client.execute({ sql: INSERT, args: [] }),
      multiple: () => client.executeMultiple(`select 1; ${INSERT}`),
      batch: () => client.batch(["select 1 -- comment", INSERT]),
    },
    async abandon() {
      const transaction = await client.transaction("write");
      await runEach(ABANDONED.slice(1), (sql) => transaction.execute(sql));
    },
  };
});

test("a connection that other code goes on to use is not closed", { skip }, async (t) => {
  const pool = instrument(new pg.Pool({ connectionString: database.url, max: 2 }));
  const clients = [];
  const hold = async () => clients[clients.push(await pool.connect()) - 1].query(INSERT);
  await refetched(hold);
  await clients[0].query("select 1");
  await refetched(hold);
  // This waits until the second connection is closed, which would follow the first.
  await pool.query("select 1");
  await clients[0].query("select 1");
  for (const client of clients) client.release();
  t.after(() => pool.end());
});

test("a changeset of node:sqlite is a write to an unknown table", async () => {
  const [source, target] = [1, 2].map(() => new DatabaseSync(":memory:"));
  for (const db of [source, instrument(target)]) db.exec(SCHEMA);
  const session = source.createSession();
  source.exec(INSERT);
  const apply = () => target.applyChangeset(session.changeset());
  const count = () => target.prepare("select id from counts").all().length;

  const refetch = await refetched(apply, [["*", "counts", "*"]]);
  assert.deepEqual([refetch.stopped, refetch.unknown_writes, count()], [true, true, 0]);
  const view = await recorded(apply);
  assert.deepEqual([view.unknown_writes, count()], [true, 1]);
  assert.match(view.warnings[0], /applyChangeset/);
});
