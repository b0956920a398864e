/** One schema on Postgres and SQLite, with a server that follows it, and seeded random writes. */

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { chmodSync, mkdtempSync, rmSync } from "node:fs";
import { machine, tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { DatabaseSync } from "@photostructure/sqlite";
import pg from "pg";
import { until } from "../support/clock.js";
import { findTool } from "../support/skip.js";
import { SECRET } from "../support/tasks.js";
import { freePort, LAUNCHER, Tidings } from "../support/tidings.js";

const INITDB = findTool("postgres");

/** The `skip` option of tests that start Postgres. */
export const noPostgres = INITDB.skip;

const tables = (columns) => `
  create table users (id integer primary key, name text not null, active boolean not null);
  create table comments (id integer primary key, issue_id integer, author_id integer, body text);
  create table issues (id integer primary key, title text not null, author_id integer,
    votes integer not null, score double precision, big bigint, ${columns});`;

const POSTGRES = `create type status as enum ('open', 'in progress', 'done');
  ${tables(`status status, created_at timestamptz, due timestamp, day date, meta jsonb,
    price numeric(8, 2), data bytea, tags text[]`)}
  create schema tenant;
  create table tenant.users (like users including all);
  insert into tenant.users values (1, 'tenant', true);`;

const SQLITE = `pragma journal_mode = wal; pragma synchronous = off; pragma busy_timeout = 60000;
  ${tables(`status text, created_at integer, due datetime, day text, meta jsonb,
    price decimal, data blob, tags text`)}`;

/** Returns `{ isPostgres, url, server, execute, write, cleanups, stop }`. */
export async function startDatabase(engine) {
  const folder = mkdtempSync(join(tmpdir(), "tidings-orm-"));
  const cleanups = [() => rmSync(folder, { recursive: true, force: true })];
  const isPostgres = engine === "Postgres";
  const database = await (isPostgres ? startPostgres : openSqlite)(folder, cleanups);
  const write = randomWriter(database, isPostgres);
  await write(60);
  const server = new Tidings(`[auth]\njwt_secret = "${SECRET}"\n[live]\ntables = ["*"]
    [limits.web]\nrate_per_second = 0
    [database]\nurl = "${database.url.replace("file:", "sqlite:")}"`);
  server.admin = `127.0.0.1:${await freePort()}`;
  cleanups.push(() => server.stop());
  await server.start();
  const stop = async () => {
    for (const cleanup of cleanups.reverse()) await cleanup();
  };
  return { ...database, isPostgres, server, write, cleanups, stop };
}

function openSqlite(folder, cleanups) {
  const file = new DatabaseSync(join(folder, "app.db"));
  cleanups.push(() => file.close());
  file.exec(SQLITE);
  const execute = (sql, params = []) =>
    file
      .prepare(sql.replaceAll(/\$\d+/g, "?"))
      .all(...params)
      .map((row) => ({ ...row }));
  return { url: `file:${folder}/app.db`, file, execute };
}

export async function startPostgres(folder, cleanups) {
  const bin = dirname(INITDB.path);
  // An unpacked Debian package has its libraries there.
  const libraries = join(bin, `../../../${machine()}-linux-gnu`);
  const env = { PATH: process.env.PATH, TZ: "UTC", LD_LIBRARY_PATH: libraries };
  // Postgres refuses to run as root.
  const user = process.getuid() === 0 && { uid: 65_534, gid: 65_534 };
  if (user) chmodSync(folder, 0o777);
  const options = { cwd: folder, env, stdio: "ignore", ...user };
  execFileSync(`${bin}/initdb`, "-D data -U app -A trust -E UTF8 --no-sync".split(" "), options);
  const port = await freePort();
  const flags = `-D data -h 127.0.0.1 -p ${port} -F -c wal_level=logical -c jit=off`.split(" ");
  const [program, ...args] = [...LAUNCHER, `${bin}/postgres`, ...flags, "-k", ""];
  const postgres = spawn(program, args, options);
  cleanups.push(() => postgres.kill("SIGQUIT") && once(postgres, "exit"));
  const url = `postgres://app@127.0.0.1:${port}/postgres`;
  const pool = new pg.Pool({ connectionString: url, max: 2 });
  cleanups.push(() => pool.end());
  await until(() => pool.query("select 1").catch(() => false), "Postgres has started");
  await pool.query(POSTGRES);
  return { url, pool, execute: async (sql, params) => (await pool.query(sql, params)).rows };
}

/** The values to choose from. The times include both transitions of New York's clocks. */
function choices(isPostgres) {
  const people = [1, 2, 3, 4, null];
  const texts = ["tea", "Teapot", "é \"q\" 'r' \\", "", "[1]", "12"];
  const times = [
    "2026-03-08T02:30:00.000",
    "2026-11-01T01:30:00.250",
    "1999-12-31T23:59:59.999",
  ].map((time) => `${time}+00:00`);
  return {
    users: { id: [1, 2, 3, 4], name: texts, active: [0, 1] },
    comments: {
      id: [1, 2, 3, 4, 5, 6, 7, 8],
      issue_id: [1, 2, 3, 4],
      author_id: people,
      body: [...texts, null],
    },
    issues: {
      id: [1, 2, 3, 4, 5, 6, 7, 8],
      title: texts,
      author_id: people,
      votes: [-1, 0, 3, 4, 7],
      score: [0.5, 2, -1.25, null],
      big: [5n, isPostgres ? 2n ** 60n + 1n : 2n ** 50n, null],
      status: ["open", "in progress", "done", null],
      created_at: isPostgres
        ? [...times, "2026-05-06 07:08:09.123956+02", null]
        : [0, 1_780_000_000, null],
      due: [...times, null],
      day: ["2026-01-02", "2026-07-08", null],
      meta: ['{"a_b": [1, {"c_d": null}]}', "[1.5]", '"7"', "false", null],
      price: ["1.50", "20", null],
      data: [Buffer.of(0, 255), Buffer.of(7), null],
      tags: [...[[], ["a", "b c"]].map((tags) => (isPostgres ? tags : JSON.stringify(tags))), null],
    },
  };
}

function randomWriter({ execute }, isPostgres) {
  let state = Number(process.env.TIDINGS_ORM_SEED ?? 1);
  const pick = (list) => {
    state = (state * 48_271) % 2_147_483_647;
    return list[state % list.length];
  };
  return async (count) => {
    for (let index = 0; index < count; index++) {
      const table = pick(["issues", "issues", "users", "comments"]);
      const columns = choices(isPostgres)[table];
      const names = Object.keys(columns);
      const values = Object.values(columns).map(pick);
      const changed = names.filter((name) => name === "id" || pick([true, false]));
      const upsert = `insert into ${table} (${names}) values (${names.map((_, at) => `$${at + 1}`)})
        on conflict (id) do update set ${changed.map((name) => `${name} = excluded.${name}`)}`;
      if (pick([true, false, false, false, false]))
        await execute(`delete from ${table} where id = $1`, [values[0]]);
      else await execute(upsert, values);
    }
  };
}

/** Gives each shape two of the filters, so that 15 shapes make 30 queries. */
export function combine(shapes, filters) {
  return shapes.flatMap((shape, index) =>
    [0, 1].map((offset) => () => shape(filters[(2 * index + offset) % filters.length])),
  );
}
