/** The recorder classifies SQL as those of the other languages do. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { effectOf } from "../dist/record/sessions.js";
import { kindOf, split, writeOutline } from "../dist/record/sql-text.js";

const vectors = JSON.parse(readFileSync(new URL("../../sql-vectors.json", import.meta.url)));

test("each statement has the shared kind, effect and outline", () => {
  const normalise = (sql) => sql.replace(/\s/g, "").toLowerCase();
  for (const { text, dialect, kind, effect, outline } of vectors.statements) {
    assert.deepEqual([kindOf(text, dialect), effectOf(text, dialect)], [kind, effect], text);
    if (kind === "write") assert.equal(normalise(writeOutline(text, dialect)), normalise(outline));
  }
});

test("each script has the shared statements", () => {
  for (const { text, dialect, statements } of vectors.scripts) {
    assert.deepEqual(
      split(text, dialect).map((statement) => statement.trim()),
      statements,
    );
  }
});

test("a bulk insert has the outline of one row", () => {
  const rows = Array.from({ length: 50_000 }, (_, id) => `(${id}, 'it''s')`);
  const sql = `insert into t values (0, '${"x".repeat(5_000_000)}'), ${rows}`;
  assert.equal(writeOutline(sql, "postgres"), "insert into t values (NULL, NULL)");
});
