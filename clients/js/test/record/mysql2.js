/** Tests the recorder with mysql2. tests/recorders/test_mysql.py runs it, with `DATABASE_URL`. */

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { promisify } from "node:util";
import { PrismaMariaDb } from "@prisma/adapter-mariadb";
import { instrument } from "@tidings/client/record";
import knex from "knex";
import mysql from "mysql2";
import { prismaClass } from "./prisma.js";
import { INSERT, settled, testReadOnly } from "./read-only.js";
import { assertAttributed, captureWarnings, reads, recorded } from "./support.js";

const uri = process.env.DATABASE_URL;
const database = new URL(uri).pathname.slice(1);

function openPool(options) {
  const pool = mysql.createPool({ uri, connectionLimit: 1, ...options });
  after(() => pool.end());
  return instrument(pool.promise());
}

test("callbacks and events that wait for a pool keep their request", async () => {
  const { pool } = openPool({ connectionLimit: 2 });
  const read = (key, done) =>
    pool.query("select ? as a", [key], () =>
      pool.execute("select ? as b", [key], () =>
        pool.getConnection((_error, connection) =>
          connection.prepare("select ? as c", (_error, statement) =>
            statement.execute([key], () =>
              connection.query("select ? as d", [key]).on("end", () => {
                connection.release();
                pool.query("select ? as e", [key], done);
              }),
            ),
          ),
        ),
      ),
    );
  await assertAttributed(5, promisify(read));
});

test("a read is sent as the database got it, whatever the application's parsers", async () => {
  const pool = openPool({ timezone: "+02:00", nestTables: true, typeCast: () => "mine" });
  const { statements, connections } = await recorded(async () => {
    await pool.query("select ?? from ?? where id in (?)", ["name", "teams", [1, "it's"]]);
    await pool.execute("select ?, ?, ?, ?", [true, new Date(0), Buffer.from("a"), 1.5]);
    await pool.execute("select ?", [{ a: 1 }]);
    await pool.execute({ sql: "select :a, :a", namedPlaceholders: true }, { a: 7 });
  });
  assert.deepEqual(
    statements.map(({ sql, params }) => [sql, params]),
    [
      ["select `name` from `teams` where id in (1, 'it\\'s')", []],
      ["select ?, ?, ?, ?", [1, "1970-01-01 02:00:00.000", { $bytes: "YQ==" }, 1.5]],
      ["select ?", undefined],
      ["select ?, ?", [7, 7]],
    ],
  );
  assert.deepEqual([connections[0].search_path, connections[0].replica], [[database], false]);
});

test("a write has its rows and no value, in each mode", async () => {
  const pool = openPool();
  await pool.query("create temporary table t (id int primary key, a text, b text)");
  const { statements } = await recorded(async () => {
    await pool.query("insert into t set ?", { id: 1, a: "it's hunter2" });
    await pool.execute("replace into t values (?, ?, ?)", [1, "hunter2", null]);
    await assert.rejects(pool.execute("update missing set a = ?", ["hunter2"]));
    await pool.query("set sql_mode = 'NO_BACKSLASH_ESCAPES'");
    await pool.query("update t set a = 'c:\\', b = 'hunter2'");
  });
  assert.deepEqual(
    statements.map(({ sql, rows }) => [sql, rows]),
    [
      ["insert into t set `id` = NULL, `a` = NULL", 1],
      ["replace into t values (NULL, NULL, NULL)", 1],
      ["update missing set a = NULL", 0],
      ["update t set a = NULL, b = NULL", 1],
    ],
  );
});

test("a connection is described after SET and USE, but not before FOUND_ROWS()", async (t) => {
  const pool = openPool();
  const body = await recorded(async () => {
    await pool.query("set time_zone = '+03:00'");
    await pool.query("select sql_calc_found_rows id from teams limit 1");
    const now = performance.now();
    t.mock.method(performance, "now", () => now + 60_000);
    assert.deepEqual((await pool.query("select found_rows() as n"))[0], [{ n: 40 }]);
    await pool.query("use mysql");
    await pool.query("select 1");
  });
  assert.deepEqual(
    reads(body).map((read) => [read.search_path[0], read.settings.time_zone, read.changed]),
    [
      [database, "+03:00", undefined],
      [database, "+03:00", undefined],
      ["mysql", "+03:00", true],
    ],
  );
});

test("a transaction from before the request is reported", async (t) => {
  captureWarnings(t);
  const pool = openPool();
  const read = () => pool.query("select 1 from teams");
  const first = await recorded(() => pool.query("begin").then(read));
  const second = await recorded(read);
  const third = await recorded(() => pool.query("commit").then(read));
  assert.deepEqual([first.warnings, third.warnings], [undefined, undefined]);
  assert.match(second.warnings[0], /from before the request/);
});

test("Prisma's models are followed if its SQL is not visible", async (t) => {
  captureWarnings(t);
  const prisma = new (prismaClass("mysql"))({ adapter: new PrismaMariaDb(uri) });
  t.after(() => prisma.$disconnect());
  await prisma.$connect();
  const body = await recorded(() => instrument(prisma).team.findUnique({ where: { id: 7 } }));
  const [{ sql, params, search_path, approximate }] = reads(body);
  assert.deepEqual(
    [sql, params, search_path, approximate],
    ["select t0.* from `teams` t0 where t0.`id` = ?", [7], [database], true],
  );
});

testReadOnly("mysql2", async () => {
  const promises = openPool();
  const { pool } = promises;
  for (const table of ["counts", "drafts"]) {
    await promises.query(`create table if not exists ${table} (id integer)`);
  }
  return {
    run: async (sql) => (await promises.query(sql))[0],
    writes: {
      query: () => promises.query(INSERT),
      execute: () => promises.execute("insert into counts values (?)", [1]),
      events: () => settled(() => pool.query(INSERT)),
      stream: () => pool.query(INSERT).stream().toArray(),
      async prepared() {
        const connection = await promises.getConnection();
        await (await connection.prepare(INSERT)).execute().finally(() => connection.release());
      },
    },
    async abandon() {
      const connection = await promises.getConnection();
      await connection.beginTransaction();
      await connection.query("insert into drafts (id) values (1)");
      await connection.query(INSERT);
    },
  };
});

testReadOnly("Prisma's adapter for MariaDB", (t) => {
  const adapter = new PrismaMariaDb(`${uri}?connectionLimit=1&acquireTimeout=60000`);
  const prisma = instrument(new (prismaClass("mysql"))({ adapter }));
  t.after(() => prisma.$disconnect());
  return {
    run: (sql) => prisma[sql.startsWith("select") ? "$queryRawUnsafe" : "$executeRawUnsafe"](sql),
    writes: {
      raw: () => prisma.$executeRawUnsafe(INSERT),
      transaction: () => prisma.$transaction((inner) => inner.$executeRawUnsafe(INSERT)),
    },
  };
});

// This hooks the module, and so comes last.
test("Knex's requests each get their own statements", async (t) => {
  const db = instrument(knex({ client: "mysql2", connection: uri, pool: { min: 0, max: 2 } }));
  t.after(() => db.destroy());
  await assertAttributed(1, (id) => db.transaction((tx) => tx("teams").where({ id })));
});
