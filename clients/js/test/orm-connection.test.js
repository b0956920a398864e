/** A statement means what it means on the ORM's connection, or it is refused. */

import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { DatabaseSync } from "@photostructure/sqlite";
import { live } from "@tidings/client/kysely";
import { rowsOf } from "@tidings/client/live";
import { Kysely, PostgresDialect, sql } from "kysely";
import pg from "pg";
import { noPostgres, startDatabase } from "./orm/databases.js";
import { kyselySuite } from "./orm/kysely.js";
import { noBinary } from "./support/tidings.js";

const user = "ada";

function useDatabase(engine) {
  let database;
  before(async () => {
    database = await startDatabase(engine);
    process.env.TIDINGS_URL = database.server.url;
  });
  after(() => database?.stop());
  return () => database;
}

async function assertSameRows(query, expected, options) {
  assert.deepEqual(await query.execute(), expected);
  assert.deepEqual(rowsOf(await live(query, { user, ...options })), expected);
}

async function assertStale(t, query, warning) {
  const warn = t.mock.method(console, "warn", () => {});
  const result = await live(query, { user });
  assert.deepEqual([result.stale, rowsOf(result)], [true, structuredClone(await query.execute())]);
  assert.match(warn.mock.calls[0].arguments[0], warning);
  warn.mock.restore();
}

describe("SQLite", { skip: noBinary }, () => {
  const database = useDatabase("SQLite");

  function connect(t, path = database().url.slice("file:".length)) {
    const file = new DatabaseSync(path);
    t.after(() => file.close());
    const execute = (text, params = []) => file.prepare(text).all(...params);
    const users = kyselySuite({ execute }).db.selectFrom("users").select("id");
    return { file, users };
  }

  test("a replaced function stops updates only where it is called", async (t) => {
    const { file, users } = connect(t);
    const matching = users.where("name", "like", "tea%");
    file.function("upper", (text) => text.toUpperCase());
    await assertStale(t, users.where(sql`upper(name)`, "=", "É"), /upper\(\)/);
    assert.ok(!(await live(matching, { user })).stale);
    file.exec("pragma case_sensitive_like = on");
    await assertStale(t, matching, /like\(\)/);
    file.exec("pragma case_sensitive_like = off");
    assert.ok(!(await live(matching, { user })).stale);
  });

  test("a plugin that reads rows gives its own as stale", async (t) => {
    const reverse = (rows) => rows.toReversed();
    const hide = (rows) => {
      for (const index in rows) rows[index] = {};
      return rows;
    };
    const truncate = (rows) => Object.assign(rows, { length: 1 });
    for (const change of [reverse, hide, truncate]) {
      const plugin = {
        transformQuery: ({ node }) => node,
        transformResult: ({ result }) => ({ ...result, rows: change(result.rows) }),
      };
      const query = connect(t).users.select(`id as ${change.name}`).withPlugin(plugin);
      await assertStale(t, query, /changes rows/);
    }
  });

  test("a temporary table that hides the statement's gives its own rows as stale", async (t) => {
    const { file, users } = connect(t);
    file.exec("create temp table other (id)");
    assert.ok(!(await live(users, { user })).stale);
    file.exec("create temp table users as select 77 as id");
    await assertStale(t, users, /temporary table `users`/);
  });

  test("a copy with the same name gives its own rows as stale", async (t) => {
    const folder = mkdtempSync(join(tmpdir(), "tidings-copy-"));
    t.after(() => rmSync(folder, { recursive: true }));
    database().execute(`vacuum into '${folder}/app.db'`);
    const { users } = connect(t, `${folder}/app.db`);
    await assertStale(t, users, /both are named "app.db".*accept_other/s);
  });
});

describe("Postgres", { skip: noBinary || noPostgres }, () => {
  const database = useDatabase("Postgres");

  function connect(t) {
    const pool = new pg.Pool({ connectionString: database().url, max: 1, idleTimeoutMillis: 0 });
    t.after(() => pool.end());
    return { pool, db: new Kysely({ dialect: new PostgresDialect({ pool }) }) };
  }

  test("the connection's role, claims and settings apply", async (t) => {
    const { pool, db } = connect(t);
    await pool.query(`create role member; create table notes (id int primary key, org text, owner text);
      insert into notes values (1, 'a', 'ada'), (2, 'b', 'ada'), (3, 'b', 'bob');
      grant select on notes to member; alter table notes enable row level security;
      create policy own on notes using (org = current_setting('app.org')
        and owner = current_setting('request.jwt.claims')::json ->> 'sub')`);
    const notes = db.selectFrom("notes").select("id").orderBy("id");
    await assertSameRows(notes, [{ id: 1 }, { id: 2 }, { id: 3 }]);
    await pool.query(`set role member; set app.org = b; set request.jwt.claims = '{"sub":"bob"}'`);
    await assertSameRows(notes, [{ id: 3 }]);
    const users = db.selectFrom("users").select("id");
    await assert.rejects(live(users, { user }), /"member" cannot read users/);
  });

  test("a temporary table or a setting that Tidings cannot reproduce gives stale rows", async (t) => {
    const { pool, db } = connect(t);
    const users = db.selectFrom("users").select("id as on_postgres");
    await pool.query("create temp table other (id int)");
    assert.ok(!(await live(users, { user })).stale);
    await pool.query("set datestyle = German");
    await assertStale(t, users, /SET datestyle = 'ISO, MDY'/);
    await pool.query("reset datestyle; create temp table users as select 77 as id");
    await assertStale(t, users, /temporary table `users`/);
  });
});
