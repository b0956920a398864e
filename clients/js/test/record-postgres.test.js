/** The recorder's drivers for Postgres and Prisma, beyond the scenarios that all recorders pass. */

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { PrismaPg } from "@prisma/adapter-pg";
import { instrument } from "@tidings/client/record";
import { eq } from "drizzle-orm-1";
import { drizzle as nodePostgres } from "drizzle-orm-1/node-postgres";
import { integer, pgTable } from "drizzle-orm-1/pg-core";
import { drizzle as postgresJs } from "drizzle-orm-1/postgres-js";
import pg from "pg";
import QueryStream from "pg-query-stream";
import postgres4 from "postgres";
import postgres3 from "postgres-3";
import { currentScope, runInScope } from "../dist/backend/record/context.js";
import { instrumentation } from "../dist/backend/record/statements.js";
import { prismaClass } from "./record/prisma.js";
import {
  assertAttributed,
  assertRowCounts,
  captureWarnings,
  reads,
  recorded,
  skip,
  temporaryDatabase,
} from "./record/support.js";

const TIME = new Date("2020-01-02T03:04:05Z");

const database = temporaryDatabase(`
    create table teams (id integer primary key, name text);
    create table notes (id integer primary key, team_id integer, title text, is_done boolean,
      created_at timestamp);
    create table "Tag" (id integer primary key);
    create table "_NoteToTag" ("A" integer, "B" integer);
    insert into teams select id, 'team' from generate_series(70000, 70039) as id;
    insert into notes select id, id, 'note' from teams;
    insert into "Tag" values (1);
    insert into "_NoteToTag" select id, 1 from notes;
    create table counts (id integer primary key);
    create table members (team_id integer references teams deferrable initially deferred);
    create role blind;
    revoke execute on function pg_postmaster_start_time from public`);

function openPool(options) {
  const pool = new pg.Pool({ connectionString: database.url, max: 2, ...options });
  database.cleanups.push(() => pool.end());
  return pool;
}

/** Calls `start` with a callback, in which `next` runs. A promise would restore the context. */
function inCallback(start, next) {
  return new Promise((resolve, reject) => {
    start((error, ...results) => (error ? reject(error) : resolve(next(...results))));
  });
}

/** The tests of sessions. `open` returns `{ run(sql, values), transaction(work) }`. */
function testSessions(open) {
  const paths = (body) => reads(body).map((read) => `${read.search_path} ${read.changed ?? false}`);

  test("a local change applies until its transaction or savepoint ends", async () => {
    const { run, transaction } = open();
    const body = await recorded(async () => {
      await transaction(async (run) => {
        await run("set local search_path = tenant");
        await run("set transaction isolation level repeatable read");
        await run("select 1");
        await run("savepoint inner_part");
        await run("select set_config($1, $2, true)", ["search_path", "public"]);
        await run("select 2");
        await run("rollback to inner_part");
        await run("select 3");
      });
      await run("select 4");
    });
    const byText = Object.fromEntries(
      paths(body).map((path, at) => [body.statements[at].sql, path]),
    );
    assert.deepEqual(
      [1, 2, 3, 4].map((number) => byText[`select ${number}`]),
      ["tenant true", "public true", "tenant true", "public false"],
    );
  });

  test("a write has committed only if its COMMIT has succeeded", async () => {
    const { transaction } = open();
    const commit = (work) =>
      recorded(async (recording) => {
        await transaction(work).catch(() => {});
        return recording.hasCommittedWrite;
      });
    const insert = (run, team) => run("insert into members values ($1)", [team]);
    const outcomes = [
      await commit((run) => insert(run, 70000)),
      await commit((run) => insert(run, 1)),
      await commit((run) => insert(run, 70000).then(() => run("select 1 / 0").catch(() => {}))),
    ];
    assert.deepEqual(
      outcomes.map(({ result }) => result),
      [true, false, false],
    );
  });

  test("a lasting change outside a recording applies to its own connection", async () => {
    const { run, transaction } = open();
    await Promise.all([
      transaction((run) => run("set search_path = tenant")),
      transaction((run) => run("select 1")),
    ]);
    const read = () => recorded(() => run("select current_schema()::text as name"));
    const bodies = await Promise.all(Array.from({ length: 10 }, read));
    const actual = bodies.map((body) => body.result[0].name);
    assert.deepEqual(new Set(actual), new Set(["public", "tenant"]));
    assert.deepEqual(
      bodies.map((body) => reads(body)[0].search_path[0]),
      actual,
    );
  });

  test("a failed inspection leaves the transaction usable, and is reported", async (context) => {
    const warnings = captureWarnings(context);
    const body = await recorded(() =>
      open().transaction(async (run) => {
        await run("set local role blind");
        return run("select 7 as seven");
      }),
    );
    assert.equal(body.result[0].seven, 7);
    assert.equal(body.max_age_s, 60);
    assert.match(warnings().join(), /could not be inspected \(42501\)/);
  });

  test("no inspection precedes the choice of an isolation level", async (context) => {
    const warnings = captureWarnings(context);
    const isolate = (script) =>
      recorded(() =>
        open().transaction(async (run) => {
          // After this, no cached description applies.
          await run("set local search_path = tenant");
          await run(`set transaction isolation level serializable;${script}`);
          return run("select current_setting('transaction_isolation') as level");
        }),
      );
    const alone = await isolate("");
    assert.deepEqual([alone.result[0].level, alone.max_age_s], ["serializable", undefined]);
    assert.deepEqual(warnings(), []);
    const withRead = await isolate("select 1");
    assert.deepEqual([withRead.result[0].level, withRead.max_age_s], ["serializable", 60]);
    assert.match(warnings().join(), /separate calls/);
  });

  test("a script that changes the search path and then reads is reported", async (context) => {
    const warnings = captureWarnings(context);
    const body = await recorded(() => open().run("set local search_path = tenant; select ';'"));
    assert.deepEqual([body.statements[0].sql, body.max_age_s], [" select ';'", 60]);
    assert.match(warnings().join(), /separate calls/);
  });
}

describe("pg", { skip }, () => {
  testSessions(() => {
    const pool = instrument(openPool());
    const runner = (target) => async (sql, values) => (await target.query(sql, values)).rows;
    const transaction = async (work) => {
      const client = await pool.connect();
      try {
        await client.query("begin");
        const result = await work(runner(client));
        await client.query("commit");
        return result;
      } finally {
        client.release();
      }
    };
    return { run: runner(pool), transaction };
  });

  test("every form of a call on a busy pool belongs to its request", async () => {
    const pool = instrument(instrument(openPool()));
    const text = (step) => `select $1::int, '${step}'`;
    await assertAttributed(9, async (key) => {
      await pool.query(text("promise"), [key]);
      await inCallback(
        (done) => pool.query({ text: text("pool"), values: [key] }, done),
        () => pool.query(text("after pool"), [key]),
      );
      const client = await inCallback(
        (done) => pool.connect(done),
        (client) => client.query(text("after connect"), [key]).then(() => client),
      );
      await inCallback(
        (callback) => client.query({ name: "named", text: text("named"), values: [0], callback }),
        () => client.query({ name: "named", values: [key] }),
      );
      await inCallback(
        (done) => client.query(text("client"), [key], done),
        () => client.query(text("after client"), [key]),
      );
      await inCallback(
        (done) =>
          client
            .query(new QueryStream(text("stream"), [key]))
            .on("end", done)
            .resume(),
        () => client.query(text("after stream"), [key]),
      );
      client.release();
    });
  });

  test("a write has the number of its rows", async () => {
    const pool = instrument(openPool());
    await assertRowCounts((sql) => pool.query(sql));
    const client = await pool.connect();
    await assertRowCounts((sql) => client.query(`show role; ${sql}`));
    await assertRowCounts((text) =>
      inCallback(
        (callback) => client.query({ text, callback }),
        () => {},
      ),
    );
    client.release();
    assert.equal(reads(await recorded(() => pool.query("select 1")))[0].replica, false);
  });

  test("one inspection serves many requests, and keeps their order", async (context) => {
    const query = context.mock.method(pg.Client.prototype, "query");
    const client = instrument(new pg.Client(`${database.url}?options=-c%20timezone%3DAsia/Tokyo`));
    await client.connect();
    const first = recorded(() => client.query("select 1"));
    await client.query("select 2");
    const [connection] = (await first).connections;
    await recorded(() => client.query("select 3"));
    await client.end();
    const texts = query.mock.calls.map(({ arguments: [config] }) =>
      config.text ? "ours" : config,
    );
    assert.deepEqual(texts, ["ours", "select 1", "select 2", "select 3"]);
    assert.equal(connection.settings.timezone, "Asia/Tokyo");
  });

  test("a client can be instrumented again after other code has wrapped it", async () => {
    const client = instrument(new pg.Client(`${database.url}?options=-c%20timezone%3DAsia/Dubai`));
    const { query } = client;
    client.query = (...args) => query.apply(client, args);
    await instrument(client).connect();
    database.cleanups.push(() => client.end());
    const body = await recorded(() => client.query("select 1"));
    assert.deepEqual(
      reads(body).map((read) => [read.sql, read.settings.timezone]),
      [["select 1", "Asia/Dubai"]],
    );
  });

  test("values are those that the database received", async () => {
    const pool = instrument(openPool());
    const custom = { toPostgres: () => "custom" };
    const values = [TIME, { $int: "1" }, custom, 2n ** 60n, 1e21, Number.NaN, "é"];
    const text = `select array[${values.map((_, index) => `$${index + 1}::text`)}] as texts`;
    const exact = await recorded(() => pool.query(text, values));
    assert.deepEqual(exact.statements[0].params, exact.result.rows[0].texts);
    const params = async (value) =>
      (await recorded(() => pool.query("select $1::bytea[]", [[value]]))).statements[0].params;
    assert.deepEqual(await params(undefined), [[null]]);
    assert.deepEqual(await params(Buffer.of(255)), [[{ $bytes: "/w==" }]]);
    assert.equal(await params(Buffer.from("text or bytes")), undefined);
    assert.equal(await params("\ud800"), undefined);
  });
});

for (const [version, postgres] of Object.entries({ 3: postgres3, 4: postgres4 })) {
  describe(`Postgres.js ${version}`, { skip }, () => {
    const open = (options) => {
      const sql = postgres(database.url, { max: 2, transform: postgres.camel, ...options });
      database.cleanups.push(() => sql.end());
      return instrument(instrument(sql));
    };

    testSessions(() => {
      const sql = open();
      const runner = (target) => (text, values) => target.unsafe(text, values ?? []);
      return { run: runner(sql), transaction: (work) => sql.begin((tx) => work(runner(tx))) };
    });

    test("every form of a query on a busy pool belongs to its request", async () => {
      const sql = open();
      await assertAttributed(9, async (key) => {
        const select = (target, step) =>
          target`select ${key}::int as ${target(step)} ${target`where ${true}`}`;
        select(sql, "never_awaited");
        await select(sql, "pool");
        await sql.unsafe("select $1::int", [key]);
        await sql.begin("read only", async (tx) => {
          await select(tx, "transaction");
          await tx.savepoint("part", (inner) => select(inner, "savepoint"));
          await tx.savepoint`select ${key}::int as tag`;
        });
        const reserved = await sql.reserve();
        await select(reserved, "reserved");
        reserved.release();
        for await (const _rows of sql`select generate_series(1, ${key}::int)`.cursor()) break;
        let inner;
        await select(sql, "each").forEach(() => {
          inner = select(sql, "inner").execute();
        });
        await inner;
      });
    });

    test("text and values are those that the database received", async () => {
      // Version 3 always declares the type of a `Date`.
      const sql = open({ infer: true });
      const body = await recorded(
        () => sql`select ${"a"}::jsonb, '$2' from notes where created_at < ${TIME} and ${true}`,
      );
      assert.deepEqual(body.statements[0], {
        sql: "select $1::jsonb, '$2' from notes where created_at < $2::timestamptz and $3",
        params: ['"a"', TIME.toISOString(), "t"],
        connection: 0,
      });
    });

    test("a write has the number of its rows", async () => {
      const sql = open();
      await assertRowCounts((text) => sql.unsafe(text));
      if (sql.batch) await assertRowCounts((text) => sql.batch([sql`show role`, sql.unsafe(text)]));
    });

    test("rows that were rolled back are not counted", async () => {
      const sql = open();
      const undone = (text) => async (tx) => {
        await tx.unsafe(text);
        throw new Error("undone");
      };
      const { statements } = await recorded(async () => {
        await sql.begin(async (tx) => {
          await tx`insert into counts values (1), (2)`;
          await assert.rejects(tx.savepoint(undone("update counts set id = id")), /undone/);
        });
        await assert.rejects(sql.begin(undone("update counts set id = -id")), /undone/);
        const reserved = await sql.reserve();
        for (const text of ["begin", "update counts set id = id + 2", "rollback"]) {
          await reserved.unsafe(text);
        }
        reserved.release();
        await sql`delete from counts`;
      });
      assert.deepEqual(
        statements.map((statement) => statement.rows),
        [2, 0, 0, 0, 2],
      );
    });

    test("a file and each query of a batch are recorded", async () => {
      const sql = open();
      const path = join(database.folder, "query.sql");
      writeFileSync(path, "select $1::int as file");
      await assertAttributed(sql.batch ? 3 : 1, async (key) => {
        await sql.file(path, [key]);
        await sql.batch?.([sql`select ${key}::int as one`, sql`select ${key}::int as two`]);
      });
      const single = open({ max: 1 });
      writeFileSync(path, "set search_path = tenant");
      await single.file(path);
      assert.deepEqual(reads(await recorded(() => single`select 1`))[0].search_path, ["tenant"]);
    });

    test("a pool of one runs a transaction that the application begins itself", async () => {
      const sql = open({ max: 1 });
      const body = await recorded(async () => {
        await sql`begin`;
        await sql`set local search_path = ${sql("tenant")}`;
        await sql`select * from missing`.catch(() => {});
        await sql`rollback`;
        await sql`select 2`;
      });
      assert.deepEqual(
        reads(body).map((read) => [read.sql, read.search_path]),
        [
          ["select * from missing", ["tenant"]],
          ["select 2", ["public"]],
        ],
      );
    });
  });
}

test("Drizzle 1.0 records the statements of each request", { skip }, async () => {
  const teams = pgTable("teams", { id: integer() });
  const second = postgresJs({ connection: { url: database.url, max: 2 } });
  database.cleanups.push(() => second.$client.end());
  for (const db of [nodePostgres({ client: openPool() }), second].map(instrument)) {
    await assertAttributed(2, async (id) => {
      const select = (target) => target.select().from(teams).where(eq(teams.id, id));
      assert.deepEqual(
        [await select(db).limit(1), await db.transaction(select)],
        [[{ id }], [{ id }]],
      );
    });
  }
});

describe("Prisma", { skip }, () => {
  const transactionOptions = { maxWait: 60_000, timeout: 60_000 };
  const PrismaClient = prismaClass("postgresql");
  const open = (adapter = new PrismaPg(openPool())) =>
    new PrismaClient({ adapter, transactionOptions });

  /** Like the native engine, this runs SQL that the recorder cannot see. */
  function openOpaque() {
    const factory = new PrismaPg(openPool());
    const connect = async () => {
      const adapter = await factory.connect();
      const get = (_target, name) => adapter[name]?.bind?.(adapter) ?? adapter[name];
      return new Proxy(
        { client: null },
        { get: (own, name) => (name in own ? own[name] : get(own, name)) },
      );
    };
    return instrument(open({ provider: "postgres", adapterName: "other", connect }));
  }

  async function runOperations(db, id) {
    await Promise.all([
      db.team.findUnique({ where: { id } }),
      db.note.findUniqueOrThrow({ where: { id } }),
    ]);
    await db.$transaction([
      db.note.count({ where: { id } }),
      db.$queryRaw`select ${id}::int as raw`,
    ]);
    await db.$transaction((tx) => tx.note.findMany({ where: { teamId: id } }));
  }

  test("instrumenting only its pool is reported", async (context) => {
    const warnings = captureWarnings(context);
    const db = open(new PrismaPg(instrument(openPool())));
    const body = await recorded(() => db.team.findUnique({ where: { id: 1 } }));
    assert.equal(body.max_age_s, 60);
    assert.match(warnings().join(), /pass the PrismaClient/);
  });

  test("merged and batched operations belong to their requests", async () => {
    const passOn = { query: { $allOperations: async ({ args, query }) => query(args) } };
    const base = open(new PrismaPg(instrument(openPool())));
    const db = instrument(instrument(base.$extends(passOn)).$extends(passOn));
    await assertAttributed(5, (id) => runOperations(db, id));
    await assertAttributed(2, (id) => db.team.findUnique({ where: { id } }).notes());
  });

  test("operations merge within a call of a batch, but not across calls", async () => {
    const db = instrument(open());
    const find = (part, id) =>
      runInScope({ ...currentScope(), part }, async () => db.team.findUnique({ where: { id } }));
    const body = await recorded(() => Promise.all([find("a", 1), find("b", 2), find("a", 3)]));
    const keys = body.statements.map(({ part, params }) => [part, params.filter((id) => id > 0)]);
    assert.deepEqual(keys.map(String).sort(), ["a,1,3", "b,2,1"]);
  });

  test("a client that an extension uses is recorded too", async () => {
    const replica = open();
    const findUnique = ({ args }) => replica.team.findUnique(args);
    const db = instrument(open()).$extends({ query: { team: { findUnique } } });
    await replica.$connect();
    await assertAttributed(1, (id) => db.team.findUnique({ where: { id } }));
  });

  test("without its SQL, an operation is followed by its model and key", async () => {
    const db = openOpaque();
    // Equal statements for `count` and `findUniqueOrThrow` are sent once.
    await assertAttributed(4, (id) => runOperations(db, id));
    const either = [{ id: 4 }, { id: 5 }];
    const where = { teamId: { in: [1, 2] }, AND: [{ isDone: true }], id: { not: 3 }, OR: either };
    const title = { equals: "a", mode: "insensitive" };
    const [read] = reads(await recorded(() => db.note.findMany({ where: { ...where, title } })));
    assert.match(read.sql, /"notes" t0 where t0."team_id" in \(\$1,\$2\) and t0."is_done" = \$3$/);
    assert.deepEqual(
      [read.params, read.approximate, read.search_path],
      [[1, 2, true], true, ["public"]],
    );
    const paged = await recorded(() => db.note.findMany({ where, cursor: { id: 1 } }));
    assert.equal(paged.statements[0].sql, 'select t0.* from "notes" t0');
    const include = { team: { include: { notes: true } } };
    const joined = await recorded(() => db.note.findUnique({ where: { id: 70_001 }, include }));
    const found = joined.statements.map(({ sql, params }) => database.execute(sql, params));
    assert.deepEqual(
      (await Promise.all(found)).map((rows) =>
        rows.map((row) => `${row.id} ${row.title ?? row.name}`),
      ),
      [["70001 note"], ["70001 team"], ["70001 note"]],
    );
  });

  test("without its SQL, an operation is followed by every table that its SQL reads", async () => {
    const clients = [instrument(open()), openOpaque()];
    const where = { id: 70_000 };
    const operations = [
      (db) => db.team.findUnique({ where }).notes(),
      (db) => db.team.findMany({ include: { notes: { include: { tags: true } } } }),
      (db) => db.team.findMany({ include: { _count: true } }),
      (db) => db.team.findMany({ orderBy: { notes: { _count: "asc" } } }),
      (db) => db.tag.count({ where: { OR: [{ notes: { some: { team: { name: "a" } } } }] } }),
      (db) => db.note.groupBy({ by: "teamId", where: { tags: { none: {} } } }),
      (db) => db.note.update({ where, data: { title: "b" }, select: { team: true } }),
    ];
    const tablesOf = ({ statements }) =>
      new Set(JSON.stringify(statements).match(/(?<=")(?:teams|notes|Tag|_NoteToTag)(?=\\")/g));
    for (const operation of operations) {
      const [exact, wide] = await Promise.all(clients.map((db) => recorded(() => operation(db))));
      assert.ok(tablesOf(exact).size > 1);
      assert.deepEqual(tablesOf(wide), tablesOf(exact), String(operation));
    }
  });

  test("without its SQL, a write has its columns and the number of its rows", async () => {
    const db = openOpaque();
    await assertRowCounts((sql) => db.$executeRawUnsafe(sql));
    const update = { where: { id: { lt: 70_003 } }, data: { isDone: false } };
    const { sql, rows } = (await recorded(() => db.note.updateMany(update))).statements.at(-1);
    assert.deepEqual([sql, rows], ['update "notes" set "is_done" = NULL', 3]);
  });

  test("a missing hook is logged, and makes every recording incomplete", async (context) => {
    const warnings = captureWarnings(context);
    context.after(() => instrumentation().missingHooks.clear());
    const db = open();
    delete db._requestHandler.dataloader.options.batchBy;
    instrument(db);
    assert.match(warnings().join(), /`batchBy`/);
    const body = await recorded(() => {});
    assert.equal(body.max_age_s, 60);
    assert.match(body.warnings.join(), /`batchBy`/);
  });

  test("a client that had connected before is followed by its models", async (context) => {
    const warnings = captureWarnings(context);
    const db = open();
    await db.$transaction(async () => {});
    const body = await recorded(() => instrument(db).team.count());
    assert.equal(body.statements[0].sql, 'select t0.* from "teams" t0');
    assert.match(warnings().join(), /before the first query/);
  });
});
