/** The recorder's driver for `node:sqlite`, and for a library with the same interface. */

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { after, describe, test } from "node:test";
import { DatabaseSync as LibraryDatabase } from "@photostructure/sqlite";
import { instrument } from "@tidings/client/record";
import { eq } from "drizzle-orm-1";
import { integer, sqliteTable } from "drizzle-orm-1/sqlite-core";
import { Kysely, SqliteDialect } from "kysely";
import {
  assertAttributed,
  assertRowCounts,
  captureWarnings,
  reads,
  recorded,
} from "./record/support.js";

const folder = mkdtempSync(join(tmpdir(), "tidings-drivers-"));
const path = join(folder, "app.db");
new DatabaseSync(path).exec("create table notes (id, title); create table counts (id primary key)");
after(() => rmSync(folder, { recursive: true }));

// The library's classes cannot be hooked, and Drizzle imports the module itself.
describe("only node:sqlite", () => {
  // It comes first, since `instrument` also changes the class.
  test("a statement that was prepared before is reported", async (context) => {
    const warnings = captureWarnings(context);
    const db = new DatabaseSync(path);
    const select = db.prepare("select 1");
    assert.equal(instrument(db), db);
    assert.equal((await recorded(() => select.get())).max_age_s, 60);
    assert.match(warnings().join(), /prepared before instrument/);
  });

  test("Drizzle 1.0 records the statements of each request", async () => {
    const { drizzle } = await import("drizzle-orm-1/node-sqlite");
    const notes = sqliteTable("notes", { id: integer() });
    const db = instrument(drizzle(path));
    await assertAttributed(1, (id) => db.select().from(notes).where(eq(notes.id, id)));
  });
});

for (const [name, Database] of [
  ["node:sqlite", DatabaseSync],
  ["@photostructure/sqlite", LibraryDatabase],
]) {
  describe(name, () => {
    test("each form of a call is recorded for its request", async () => {
      const db = instrument(instrument(new Database(path)));
      const select = db.prepare("select ?");
      const store = db.createTagStore();
      const other = new Database(path);
      await assertAttributed(6, async (key) => {
        select.get(key);
        await null;
        other.prepare("select ?, 'not instrumented'").get(key);
        db.prepare("select ?, 'all'").all(key);
        db.prepare("select ?, 'run'").run(key);
        Array.from(db.prepare("select :key, 'iterate'").iterate({ key }));
        store.get`select ${key}, 'tag'`;
        db.exec(`begin; select ${key}; commit`);
      });
    });

    test("values have the positions and types that SQLite got", async () => {
      const db = instrument(new Database(path));
      const sent = async (sql, ...values) => {
        const { result } = await recorded(async (recording) => {
          const statement = db.prepare(sql);
          statement.setReturnArrays(true);
          return [statement.get(...values), await recording.encode("test", 1)];
        });
        return [result[0], /"params":(\[.*?\])/.exec(result[1])?.[1]];
      };
      const named = { a: "a", $b: "b" };
      assert.deepEqual(await sent("select :a, ?, $b, ?5, :a, ?", named, "2", "4", "5", "6"), [
        ["a", "2", "b", "5", "a", "6"],
        '["a","2","b","5","a","6"]',
      ]);
      const [[type], params] = await sent(
        "select typeof(?), ?, ?, ?",
        7,
        2 ** 31,
        7n,
        Buffer.of(7),
      );
      const seven = { real: "7.0", integer: '{"$int":"7"}' }[type];
      assert.equal(params, `[${seven},2147483648.0,{"$int":"7"},{"$bytes":"Bw=="}]`);
      assert.deepEqual(await sent("select ?"), [[null], undefined]);
    });

    test("a write has the number of its rows", async () => {
      const db = instrument(new Database(path));
      const store = db.createTagStore();
      await assertRowCounts((sql) => db.exec(sql));
      await assertRowCounts((sql) => db.prepare(sql).all());
      await assertRowCounts((sql) => store.all([sql]));
    });

    test("a statement that cannot be prepared is recorded", async () => {
      const db = instrument(new Database(path));
      const sql = "select heading from notes where id = ?";
      const body = await recorded(() => assert.throws(() => db.prepare(sql), /no such column/));
      assert.deepEqual(body.statements, [{ sql, connection: 0 }]);
    });

    test("a connection is described whatever its options", async () => {
      const options = { open: false, readBigInts: true, returnArrays: true };
      const db = instrument(new Database(path, options));
      db.open();
      const connection = async () => reads(await recorded(() => db.prepare("select 1").get()))[0];
      const { dev, ino } = statSync(path);
      assert.equal((await connection()).id, `${dev}/${ino}`);
      db.function("lower", (text) => text);
      assert.ok((await connection()).functions.includes("lower"));
    });

    test("Kysely records through a dialect over the database", async () => {
      const sqlite = instrument(new Database(path));
      const prepare = (sql) => {
        const statement = sqlite.prepare(sql);
        return {
          reader: statement.columns().length > 0,
          all: (values) => statement.all(...values),
          run: (values) => statement.run(...values),
        };
      };
      const db = new Kysely({ dialect: new SqliteDialect({ database: { prepare } }) });
      await assertAttributed(1, (id) =>
        db.selectFrom("notes").select("title").where("id", "=", id).execute(),
      );
    });

    test("a connection without a busy timeout is reported", async (context) => {
      const warnings = captureWarnings(context);
      const read = (db) => recorded(() => instrument(db).prepare("select 1").get());
      await read(new Database(path, { timeout: 5000 }));
      assert.deepEqual(warnings(), []);
      await read(new Database(path));
      assert.match(warnings().join(), /no busy timeout/);
    });
  });
}
