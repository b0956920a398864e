/** The recorder's drivers for SQLite, and what it does with the statements of any driver. */

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { createClient } from "@libsql/client";
import { instrument } from "@tidings/client/record";
import Database from "better-sqlite3";
import { eq } from "drizzle-orm-1";
import { drizzle as betterSqlite3 } from "drizzle-orm-1/better-sqlite3";
import { drizzle as libsql } from "drizzle-orm-1/libsql";
import { integer, sqliteTable } from "drizzle-orm-1/sqlite-core";
import knex from "knex";
import { outline } from "../dist/backend/record/sql-text.js";
import {
  assertAttributed,
  assertRowCounts,
  captureWarnings,
  reads,
  recorded,
} from "./record/support.js";

const folder = mkdtempSync(join(tmpdir(), "tidings-drivers-"));
const path = join(folder, "app.db");
new Database(path).exec("pragma journal_mode = wal; create table notes (id, title)").close();
after(() => rmSync(folder, { recursive: true }));

/** The JSON text, in which `7.0` differs from `7`. */
async function sentFor(work) {
  const { result } = await recorded(async (recording) => {
    await work();
    return recording.encode("test", 1);
  });
  return result
    .match(/^\{"statements":\[(.*)\],"connections"/)[1]
    .replaceAll(',"connection":0', "");
}

test("a recording without statements is reported if nothing is instrumented", async (context) => {
  const warnings = captureWarnings(context);
  assert.throws(() => instrument({ query() {} }), /pass a PrismaClient, the `pg` module/);
  await recorded(() => {});
  await recorded(() => {});
  assert.match(warnings().join("\n"), /^[^\n]*pass your database client to instrument[^\n]*$/);
  const later = captureWarnings(context);
  instrument(new Database(path));
  await recorded(() => {});
  assert.deepEqual(later(), []);
});

test("better-sqlite3 records a statement that was prepared before", async () => {
  const db = new Database(path);
  const select = db.prepare("select ?");
  assert.equal(instrument(instrument(db)), db);
  const other = new Database(path);
  await assertAttributed(5, async (key) => {
    select.get(key);
    await null;
    other.prepare("select ?, 'not instrumented'").get(key);
    db.transaction(() => db.prepare("select ?, 'all'").all([key]))();
    Array.from(db.prepare("select :key, 'iterate'").iterate({ key }));
    db.prepare("select ?, 'bound'").bind(key).run();
    db.exec(`begin; select ${key}; commit`);
  });
});

test("better-sqlite3's values keep their types and positions", async () => {
  const db = instrument(new Database(path));
  const text = "select :a, ?, ':b ?' as [@c], @b, :a, ? /* ? */";
  assert.equal(
    await sentFor(() => db.prepare(text).get(7, { a: 7n, b: Buffer.of(7) }, [1.5])),
    `{"sql":"select ?, ?, ':b ?' as [@c], ?, ?, ? /* ? */",` +
      '"params":[{"$int":"7"},7.0,{"$bytes":"Bw=="},{"$int":"7"},1.5]}',
  );
  assert.equal(db.prepare("select typeof(?)").pluck().get(7), "real");
  assert.equal(
    await sentFor(() =>
      db.prepare("insert into notes values (1, @title)").run({ title: "secret" }),
    ),
    '{"sql":"insert into notes values (NULL, NULL)","rows":1}',
  );
});

test("a write has the number of its rows", async () => {
  const db = instrument(new Database(path)).exec("create table counts (id primary key)");
  await assertRowCounts((sql) => db.exec(sql));
  await assertRowCounts((sql) => db.prepare(sql)[sql.includes("returning") ? "get" : "run"]());
  const client = instrument(createClient({ url: `file:${path}` }));
  await assertRowCounts((sql) => client.execute(sql));
  await assertRowCounts((sql) => client.batch(["pragma user_version", sql]));
});

test("a write of libSQL has committed only if its commit has succeeded", async () => {
  const client = instrument(createClient({ url: `file:${path}` }));
  await client.execute(`create table parts (
    id integer primary key, parent references parts deferrable initially deferred)`);
  const commit = (parent) =>
    recorded(async (recording) => {
      const transaction = await client.transaction();
      await transaction.execute(`insert into parts (parent) values (${parent})`);
      await transaction.commit().catch(() => {});
      const { hasCommittedWrite } = recording;
      transaction.close();
      return hasCommittedWrite;
    });
  assert.deepEqual([(await commit(null)).result, (await commit(99)).result], [true, false]);
});

test("only the rows of the savepoint that was rolled back are not counted", async () => {
  const db = instrument(new Database()).exec("create table a (id); insert into a values (1), (2)");
  const undone = db.transaction(() => {
    db.exec("update a set id = -id");
    throw new Error("undone");
  });
  const { statements } = await recorded(() => {
    db.transaction(() => {
      db.transaction(() => db.exec("update a set id = id"))();
      assert.throws(undone, /undone/);
    })();
    db.exec('savepoint "X"; savepoint y; insert into a values (3); release y; rollback to x');
    db.exec("delete from a");
    db.exec("release x");
  });
  assert.deepEqual(
    statements.map((statement) => statement.rows),
    [2, 0, 0, 2],
  );
});

test("better-sqlite3 records a statement that cannot be prepared", async () => {
  const db = instrument(new Database(path));
  const sql = "select heading from notes where id = ?";
  const body = await recorded(() => assert.throws(() => db.prepare(sql), /no such column/));
  assert.deepEqual(body.statements, [{ sql, connection: 0 }]);
});

test("a connection is described with its file and its functions", async () => {
  const db = instrument(new Database(path));
  const describe = async () => reads(await recorded(() => db.prepare("select 1").get()))[0];
  const { dev, ino } = statSync(path);
  assert.equal((await describe()).id, `${dev}/${ino}`);
  db.function("lower", (text) => text);
  assert.ok((await describe()).functions.includes("lower"));
  const memory = instrument(new Database());
  assert.equal(reads(await recorded(() => memory.exec("select 1")))[0].id, "memory");
});

test("an inspection does not take a deferred transaction's snapshot", async () => {
  const db = instrument(new Database(path));
  db.exec("begin");
  await recorded(() => db.prepare("select 1").get());
  new Database(path).exec("insert into notes values (2, 'concurrent')");
  db.exec("insert into notes values (3, 'own'); commit");
});

test("libSQL records each form of a call, also in a transaction", async () => {
  // Each concurrent transaction holds a connection.
  const client = instrument(instrument(createClient({ url: `file:${path}`, concurrency: 50 })));
  await assertAttributed(7, async (key) => {
    await client.execute("select ?", [key]);
    await client.batch([["select ?, 1", [key]], { sql: "select ?, 2", args: [key] }], "read");
    await client.executeMultiple(`select ${key}, 3; select ${key}, 4`);
    const transaction = await client.transaction("read");
    await transaction.execute({ sql: "select $key, 5", args: { $key: key } });
    await transaction.batch([`select ${key}, 6`]);
    await transaction.commit();
  });
});

test("libSQL's values are those that it binds", async () => {
  for (const [intMode, yes] of Object.entries({ number: "1.0", bigint: '{"$int":"1"}' })) {
    const client = instrument(createClient({ url: `file:${path}`, intMode }));
    const { rows } = await client.execute("select typeof(?) as type", [7]);
    assert.equal(rows[0].type, "real");
    assert.equal(
      await sentFor(() => client.execute("select ?2, ?1, :a, :a", [true, new Date(5), "a"])),
      `{"sql":"select ?, ?, ?, ?","params":[5.0,${yes},"a","a"]}`,
    );
  }
});

test("a request beyond the limits keeps every form, and the values of rare ones", async () => {
  const db = instrument(new Database(path));
  const body = await recorded(() => {
    db.prepare("select title from notes where id = ?").get(7);
    for (let id = 0; id < 1500; id++) db.exec(`select id from notes where id in (${id}, '${id}')`);
    for (let id = 0; id < 30; id++) db.prepare("select ?, ?").get(id, "é".repeat(50_000));
  });
  assert.deepEqual(body.statements, [
    { sql: "select title from notes where id = ?", params: [7], connection: 0 },
    { sql: "select id from notes where id in (?)", connection: 0 },
    { sql: "select ?", connection: 0 },
  ]);
  assert.equal(body.max_age_s, undefined);
});

test("a request with too many forms is reported", async (context) => {
  const warnings = captureWarnings(context);
  const db = instrument(new Database(path));
  const body = await recorded(() => {
    for (let id = 0; id < 1100; id++) db.exec(`select 1 as name${id}`);
  });
  assert.deepEqual([body.statements.length, body.max_age_s], [1000, 60]);
  assert.match(warnings().join(), /more than 1000 different statements/);
});

test("an outline keeps names, and drops values and comments", () => {
  assert.equal(
    outline(
      `select "a 1", e'\\'' /* 2 */ from t2 where b in ($1, 2.5, $x$'$x$, 'c''d')`,
      "postgres",
    ),
    'select "a 1", $1   from t2 where b in ($2)',
  );
});

test("an ORM that opens its own connections is instrumented through its driver", async () => {
  const options = { client: "better-sqlite3", connection: { filename: path } };
  const db = instrument(knex({ ...options, useNullAsDefault: true }));
  await assertAttributed(1, (id) => db.transaction((tx) => tx("notes").where({ id })));
  await db.destroy();
});

test("Drizzle 1.0 records the statements of each request", async () => {
  const notes = sqliteTable("notes", { id: integer() });
  for (const db of [betterSqlite3(path), libsql(`file:${path}`)].map(instrument)) {
    await assertAttributed(1, (id) => db.select().from(notes).where(eq(notes.id, id)));
  }
});
