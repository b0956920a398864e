/** The recorder classifies SQL as those of the other languages do. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { Allowance, writesOf } from "../dist/backend/record/read-only/allowance.js";
import { DescriptionCache, effectOf, Session } from "../dist/backend/record/sessions.js";
import { kindOf, split, writeOutline } from "../dist/backend/record/sql-text.js";
import { record } from "../dist/record.js";
import { recorded } from "./record/support.js";

const vectors = JSON.parse(readFileSync(new URL("../../sql-vectors.json", import.meta.url)));

test("each statement has the shared kind, effect and outline", () => {
  const normalise = (sql) => sql.replace(/\s/g, "").toLowerCase();
  const statements = [...vectors.statements, ...vectors.mysql.statements];
  for (const { text, dialect, sql_mode, kind, effect, outline } of statements) {
    assert.deepEqual([kindOf(text, dialect), effectOf(text, dialect)], [kind, effect], text);
    if (kind !== "write") continue;
    assert.equal(normalise(writeOutline(text, dialect, sql_mode)), normalise(outline));
  }
});

test("each statement has the shared writes", () => {
  for (const { text, dialect, writes } of vectors.writes) {
    assert.deepEqual(writesOf(text, dialect), writes, text);
  }
});

test("a write needs an entry for its schema, table and column", () => {
  const allowance = new Allowance({
    allow_writes: [
      ["*", "users", "seen"],
      ["app", "visits", "*"],
    ],
    writing_functions: ["next_number"],
  });
  for (const [sql, isAllowed] of [
    ["/* seen */ update app.users set seen = 'a, name = b' where id = $1", true],
    ["update users set seen = 1, name = 2", false],
    ["delete from users", false],
    ["delete from visits", true],
    ["delete from other.visits", false],
    ["select 'next_number()', my_next_number(), next_number from t", true],
    ['select app."Next_Number" (1)', false],
  ]) {
    const hasEntries = writesOf(sql, "postgres").every((write) => allowance.allows(write));
    assert.equal(hasEntries && !allowance.callsWritingFunction(sql, "postgres"), isAllowed, sql);
  }
});

test("each script has the shared statements", () => {
  for (const { text, dialect, statements } of [...vectors.scripts, ...vectors.mysql.scripts]) {
    assert.deepEqual(
      split(text, dialect).map((statement) => statement.trim()),
      statements,
    );
  }
});

test("each sequence marks its connection as in every recorder", async () => {
  for (const { statements, changed } of vectors.sequences) {
    const session = new Session(new DescriptionCache());
    for (const sql of statements) session.note(sql, []);
    const description = await session.describe("select 1", () => ["{}"]);
    assert.equal(description.changed ?? false, changed, String(statements));
  }
});

test("the application can record a statement of any database", async () => {
  record("select 'outside a recording'");
  const { statements, connections } = await recorded(() => {
    record("select a from t where id = ?", [7]);
    record("select a from t where b = $1", [new Date()]);
    record(`update "t" set a = 'hunter2'`);
    record('update t set a = "hunter2"');
    record("update u set a = 'c:\\', b = 'hunter2'");
  });
  assert.deepEqual(connections, [{}]);
  assert.deepEqual(
    statements.map(({ sql, params }) => [sql, params]),
    [
      ["select a from t where id = ?", [7]],
      ["select a from t where b = $1", undefined],
      ['update "t" set a = NULL', undefined],
      ["update t set a = NULL", undefined],
      ["update u set", undefined],
    ],
  );
});

test("a read after the response keeps the recording open for the write that follows", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const { statements } = await recorded(async (recording) => {
    const closed = Promise.resolve();
    const ended = recording.statements.waitForWrites(closed).then(() => (recording.isOver = true));
    record("select a from t");
    for (const _turn of [1, 2, 3]) {
      await new Promise(setImmediate);
      t.mock.timers.tick(100);
    }
    record("delete from t");
    t.mock.timers.tick(1000);
    await ended;
  });
  assert.equal(statements.at(-1).sql, "delete from t");
});

test("a bulk insert has the outline of one row", () => {
  const rows = Array.from({ length: 50_000 }, (_, id) => `(${id}, 'it''s')`);
  const sql = `insert into t values (0, '${"x".repeat(5_000_000)}'), ${rows}`;
  assert.equal(writeOutline(sql, "postgres"), "insert into t values (NULL, NULL)");
});
