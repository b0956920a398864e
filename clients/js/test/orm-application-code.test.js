/** What an application's code does around a query: Prisma extensions, and reading the clock. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { makeTypedQueryFactory, sqltag as sql } from "@prisma/client/runtime/client";
import { rowsOf } from "@tidings/client/live";
import { live as liveSql } from "@tidings/client/server";
import { createStore } from "@tidings/client/store";
import { and, eq, lte } from "drizzle-orm";
import WebSocket from "ws";
import { noPostgres, startDatabase } from "./orm/databases.js";
import { drizzleSuite } from "./orm/drizzle.js";
import { kyselySample, kyselySuite } from "./orm/kysely.js";
import { prismaSample, prismaSuite } from "./orm/prisma.js";
import { sqlSample } from "./orm/sql.js";
import { until } from "./support/clock.js";
import { observe } from "./support/store.js";
import { tokenOf } from "./support/tasks.js";
import { noBinary } from "./support/tidings.js";

// node-postgres writes a time in the zone of the process, which then differs from the database's.
process.env.TZ = "America/New_York";

const user = "ada";
const NOBODY = { where: { id: -1 } };

/** Each takes a list or one row. None changes an empty result. */
const WITHHOLDERS = {
  copy: (result) => result && [result].flat().map(({ name: _, ...rest }) => rest),
  conditional(result) {
    for (const row of [result ?? []].flat()) if (row.name === "secret") row.name = null;
    return result;
  },
  "early return"(result) {
    if (!result || result.length === 0) return result;
    delete (Array.isArray(result) ? result[0] : result).name;
    return result;
  },
  walk(result) {
    for (const key in result) result[key] = null;
    return result;
  },
  caught(result) {
    try {
      return WITHHOLDERS.conditional(result);
    } catch {
      return result;
    }
  },
  counted: (result) => (result?.length > 1_000 ? [] : result),
  searched: (result) => (JSON.stringify(result).includes("secret") ? [] : result),
  cloned: (result) => structuredClone(result),
  serialised: (result) => JSON.parse(JSON.stringify(result)),
};

function extend(db, callback) {
  return db.$extends({ query: { $allOperations: callback } });
}

function assertStale(query, expected, message) {
  assert.match(query.handle, /^unavailable-/, message);
  assert.deepEqual([query.stale, rowsOf(query)], [true, [expected ?? []].flat()], message);
}

async function checkWithholders(database) {
  const { db, live } = prismaSuite(database);
  const statement = sql`select id, name from users where id = -1`;
  for (const [name, withhold] of Object.entries(WITHHOLDERS)) {
    const extended = extend(db, async ({ args, query }) => withhold(await query(args)));
    const redirected = extend(db, async ({ args }) => withhold(await db.user.findMany(args)));
    const typed = makeTypedQueryFactory(statement.sql)();
    for (const [call, client, query = call()] of [
      [() => extended.user.findMany(NOBODY), extended],
      // One row has no length.
      ...(name === "counted" ? [] : [[() => extended.user.findFirst(NOBODY), extended]]),
      [() => extended.user.findMany(), db],
      [() => redirected.user.findMany(NOBODY), redirected],
      [() => extended.$queryRaw(statement), db],
      [() => extended.$queryRaw(statement), extended, statement],
      [() => extended.$queryRawTyped(typed), extended, typed],
    ]) {
      assertStale(await live(query, { db: client, user }), await call(), name);
    }
  }
  const masked = db.$extends({ result: { user: { name: { compute: () => null } } } });
  await assert.rejects(live(masked.user.findMany(NOBODY), { user }), /computes "name"/);
  await assert.rejects(live(masked.user.groupBy({ by: "name" }), { user }), /computes "name"/);
  assert.deepEqual(rowsOf(await live(masked.user.count(NOBODY), { user })), [0]);
  // Each leaves the first result alone.
  const hideSmall = (count) => (count > 0 && count < 5 ? 0 : count);
  for (const [method, args, hide] of [
    ["count", NOBODY, hideSmall],
    ["aggregate", { ...NOBODY, _count: true }, (row) => (hideSmall(row._count) === 0 ? row : {})],
  ]) {
    const hiding = extend(db, async ({ args, query }) => hide(await query(args)));
    assertStale(await live(hiding.user[method](args), { user }), await hiding.user[method](args));
  }
  const distinct = extend(db, ({ args, query }) => query({ ...args, distinct: "name" }));
  await assert.rejects(live(distinct.user.findMany(NOBODY), { user }), /`distinct`/);
}

async function checkHarmlessExtensions(t, database) {
  const { db, live } = prismaSuite(database);
  const kept = [];
  const logged = extend(db, async ({ args, query }) => {
    const result = await query(args);
    kept.push(result);
    return result;
  });
  const omitting = extend(logged, ({ args, query }) => query({ ...args, omit: { name: true } }));
  const redirected = extend(db, ({ args, operation }) => logged.user[operation](args));
  for (const client of [logged, omitting, redirected]) {
    for (const method of ["findMany", "findFirst"]) {
      for (const args of [NOBODY, { orderBy: { id: "asc" } }]) {
        const expected = [(await client.user[method](args)) ?? []].flat();
        const query = await live(client.user[method](args), { user });
        assert.deepEqual([query.stale, rowsOf(query)], [undefined, expected]);
      }
    }
  }
  const users = await db.user.findMany();
  await live(logged.user.findMany(), { user });
  assert.deepEqual([[...kept.at(-1)], JSON.stringify(kept.at(-1))], [users, JSON.stringify(users)]);

  const limited = db.$extends({
    query: { $queryRaw: ({ args, query }) => query(sql`${args} limit 1`) },
  });
  const statement = sql`select id from users where id > ${0} order by id`;
  assert.deepEqual(
    rowsOf(await live(statement, { db: limited, user })),
    await limited.$queryRaw(statement),
  );

  const audited = extend(db, async ({ args, query }) => {
    const rows = await query(args);
    kept.push(rows.map(({ id }) => id));
    return rows;
  });
  const warn = t.mock.method(console, "warn", () => {});
  const options = { user, name: `audited ${database.isPostgres}` };
  assertStale(await live(audited.user.findMany(), options), users);
  assertStale(await live(audited.user.findMany(), options), users);
  assert.equal(warn.mock.callCount(), 1);
  assert.match(warn.mock.calls[0].arguments[0], /readOnlyExtensions/);
  if (database.isPostgres) {
    const inSchema = live(audited.user.findMany(), { user, schema: "public" });
    await assert.rejects(inSchema, /readOnlyExtensions/);
  }
  const vouched = await live(audited.user.findMany(), { user, readOnlyExtensions: true });
  assert.deepEqual([vouched.stale, rowsOf(vouched)], [undefined, users]);
}

async function checkHiddenKey(database) {
  const { db, live } = prismaSuite(database);
  const id = 987_654_321;
  await database.execute("insert into issues (id, title, votes) values ($1, 'invited', 0)", [id]);
  const where = { title: "invited" };
  for (const args of [
    { where, select: { title: true } },
    { where, omit: { id: true } },
  ]) {
    const query = await live(db.issue.findMany(args), { user });
    assert.deepEqual([query.stale, rowsOf(query)], [undefined, await db.issue.findMany(args)]);
    assert.doesNotMatch(JSON.stringify(query), new RegExp(id));
  }
}

/** Prisma merges the `findUnique` calls of one tick into a single statement. */
async function checkUniqueRows(database) {
  const { db, live } = prismaSuite(database);
  const [first, second] = await db.user.findMany({ orderBy: { id: "asc" } });
  const find = ({ id }) => db.user.findUniqueOrThrow({ where: { id } });
  const [own, other, plain] = await Promise.all([
    live(find(first), { user }),
    live(find(second), { user: "bob" }),
    find(second),
  ]);
  assert.deepEqual([rowsOf(own), rowsOf(other), plain], [[first], [second], second]);
  await assert.rejects(live(find({ id: -1 }), { user }), { code: "P2025" });
  await assert.rejects(live(db.user.findFirstOrThrow(NOBODY), { user }), { code: "P2025" });

  const version6 = Object.create(db, { _engine: { value: { name: "LibraryEngine" } } });
  await assert.rejects(live(find(first), { db: version6, user }), /engineType = "client"/);

  const write = db.$queryRaw`delete from users returning id`;
  await assert.rejects(live(write, { user }), /must be a SELECT/);
  assert.deepEqual(await find(first), first);
}

/** Each adapter selects the issue with one ID once its time has come, and writes that time. */
function clockCases(database) {
  const { db: drizzle, schema, live: liveDrizzle } = drizzleSuite(database);
  const { db: kysely, live: liveKysely } = kyselySuite(database);
  const { db: prisma, live: livePrisma } = prismaSuite(database);
  const { issues } = schema;
  const kyselyNow = () => (database.isPostgres ? new Date() : new Date().toISOString());
  const byId = (id) => kysely.selectFrom("issues").select("id").where("id", "=", id);
  return [
    [
      (id, options) => {
        const where = and(lte(issues.createdAt, midMinute()), eq(issues.id, id));
        return liveDrizzle(drizzle.select({ id: issues.id }).from(issues).where(where), options);
      },
      (id) =>
        drizzle
          .update(issues)
          .set({ createdAt: new Date(Date.now() + 1_500) })
          .where(eq(issues.id, id)),
    ],
    [
      (id, options) => liveKysely(byId(id).where("due", "<=", kyselyNow()), options),
      (id) => kysely.updateTable("issues").set({ due: kyselyNow() }).where("id", "=", id).execute(),
    ],
    [
      (id, options) => {
        const where = { due: { lte: new Date() }, id };
        return livePrisma(prisma.issue.findMany({ where, select: { id: true } }), options);
      },
      (id) => prisma.issue.updateMany({ where: { id }, data: { due: new Date() } }),
    ],
    [
      (id, options) => {
        // A warning is logged once for each text.
        const text = `select id from issues where big <= $1 and id = $2 -- ${database.isPostgres}`;
        return liveSql({ text, values: [Date.now(), id] }, { ...options, connection: {} });
      },
      (id) => database.execute("update issues set big = $1 where id = $2", [Date.now(), id]),
    ],
  ];
}

/** The current time, unless that is a whole minute when it is stored in seconds. */
function midMinute() {
  const now = new Date();
  return now.getSeconds() === 0 ? new Date(now - 1_000) : now;
}

async function checkClock(t, database) {
  const warn = t.mock.method(console, "warn", () => {});
  const store = createStore({ url: database.server.url, token: tokenOf(user), WebSocket });
  t.after(() => store.close());
  for (const [index, [live, publish]] of clockCases(database).entries()) {
    const id = 100 + index;
    await database.execute("insert into issues (id, title, votes) values ($1, '', 0)", [id]);
    warn.mock.resetCalls();
    await live(id, { user });
    await live(id, { user });
    await live(id, { user, refresh: "1s", fixed_time: true });
    assert.equal(warn.mock.callCount(), 1);
    const query = await live(id, { user, refresh: "1s" });
    const warnings = warn.mock.calls.map((call) => /stays fixed|advances/.exec(call.arguments[0]));
    assert.deepEqual([index, ...warnings.flat()], [index, "stays fixed", "advances"]);
    assert.ok(!("warnings" in query));
    const list = observe(store.query(query));
    await publish(id);
    await until(() => list.get().rows[0]?.id === id, `case ${index} shows the new row`);
  }
}

async function checkSamples(t, database) {
  const author = { id: 200 };
  const insert = "insert into issues (id, title, votes, author_id) values ($1, '', 0, $2)";
  const store = createStore({ url: database.server.url, token: tokenOf("200"), WebSocket });
  t.after(() => store.close());
  await database.execute(insert, [201, author.id]);
  const queries = [
    await prismaSample(database, author),
    await kyselySample(kyselySuite(database).db, author),
    await sqlSample(author),
  ];
  const lists = queries.map((query) => observe(store.query(query)));
  await database.execute(insert, [202, author.id]);
  for (const list of lists) {
    await until(() => String(list.get().rows.map(({ id }) => id)) === "202,201");
  }
}

for (const [engine, skip] of Object.entries({
  SQLite: noBinary,
  Postgres: noBinary || noPostgres,
})) {
  describe(engine, { skip }, () => {
    let database;
    before(async () => {
      database = await startDatabase(engine);
      process.env.TIDINGS_URL = database.server.url;
    });
    after(() => database?.stop());

    test("a Prisma extension that could withhold a field gives its own rows as stale", () =>
      checkWithholders(database));
    test("a Prisma extension that changes the arguments or logs is accepted", (t) =>
      checkHarmlessExtensions(t, database));
    test("a primary key that Prisma reads, but does not return, is not sent", () =>
      checkHiddenKey(database));
    test("concurrent calls of findUnique keep their own rows, and a raw write is not run", () =>
      checkUniqueRows(database));
    test("the current time advances with refresh, and is reported once", (t) =>
      checkClock(t, database));
    test("the samples of the manual are live", (t) => checkSamples(t, database));
    test("a column that looks secret is refused", () => {
      const text = `select upper(title) as "apiKey" from issues`;
      const posted = liveSql({ text }, { user, connection: {} });
      return assert.rejects(posted, /send `apiKey`, which may be secret/);
    });
    test("a warning names its statement", async (t) => {
      const warn = t.mock.method(console, "warn", () => {});
      const now = engine === "SQLite" ? "?" : "cast($1 as bigint)";
      const text = `select title from issues as on_${engine}
        where votes < ${now} and title <> '${"x".repeat(500)}'`;
      const long = { text, values: [Math.floor(Date.now() / 1000)] };
      await liveSql(long, { user, connection: {} });
      assert.match(warn.mock.calls[0].arguments[0], /, in: select .{113}…$/);
      await liveSql(long, { user, connection: {}, name: `/${engine}` });
      assert.ok(warn.mock.calls[1].arguments[0].endsWith(`, in: /${engine}`));
    });
  });
}
