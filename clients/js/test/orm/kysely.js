/** Kysely over node-postgres and a driver with the interface of `node:sqlite`. */

import { live } from "@tidings/client/kysely";
import {
  CamelCasePlugin,
  DeduplicateJoinsPlugin,
  Kysely,
  ParseJSONResultsPlugin,
  PostgresDialect,
  SqliteDialect,
  sql,
} from "kysely";
import * as postgres from "kysely/helpers/postgres";
import * as sqlite from "kysely/helpers/sqlite";
import { combine } from "./databases.js";

const COLUMNS = "id title score big status created_at due day price data tags".split(" ");

function shapes(db, { jsonArrayFrom, jsonObjectFrom }) {
  const from = (where) => db.selectFrom("issues").where(...where);
  const list = (where) => from(where).orderBy("issues.id");
  const parsed = (where) => list(where).withPlugin(new ParseJSONResultsPlugin());
  const byAuthor = ["users", "users.id", "issues.author_id"];
  const comments = db.selectFrom("comments").whereRef("issue_id", "=", "issues.id");
  const thread = jsonArrayFrom(comments.select(["body", "issue_id"]).orderBy("comments.id")).as(
    "all_comments",
  );
  const author = db
    .selectFrom("users")
    .select(["name", "active"])
    .whereRef("users.id", "=", "issues.author_id");
  const count = db.fn.countAll().as("count");
  return [
    (where) => list(where).select(COLUMNS),
    (where) => parsed(where).selectAll().limit(3).offset(1),
    (where) => parsed(where).selectAll().withPlugin(new CamelCasePlugin()),
    (where) =>
      parsed(where)
        .leftJoin(...byAuthor)
        .selectAll(),
    (where) => list(where).select(["id", "votes as id_2"]),
    (where) => parsed(where).select(["id", thread]).withPlugin(new CamelCasePlugin()),
    (where) =>
      parsed(where)
        .select(thread)
        .withPlugin(new CamelCasePlugin({ maintainNestedObjectKeys: true })),
    (where) => parsed(where).select(["due", jsonObjectFrom(author).as("author")]),
    (where) =>
      from(where).select([count, db.fn.avg("votes").as("mean"), db.fn.max("due").as("last")]),
    (where) =>
      from(where)
        .select(["day", count])
        .groupBy("day")
        .having(db.fn.sum("votes"), ">", 0)
        .orderBy("day"),
    (where) => list(where).select([sql`votes / ${2}`.as("half"), sql`votes > 3`.as("hot")]),
    (where) => list(where).select(["id", sql`rank() over (order by votes)`.as("rank")]),
    (where) =>
      list(where)
        .innerJoin(...byAuthor)
        .innerJoin(...byAuthor)
        .select("active")
        .withPlugin(new DeduplicateJoinsPlugin()),
    (where) =>
      db
        .with("found", () => from(where).select("status"))
        .selectFrom("found")
        .selectAll()
        .distinct()
        .orderBy("status"),
    (where) => list(where).select(["title", comments.select(count).as("comments")]),
  ];
}

export function kyselySuite({ isPostgres, pool, execute }) {
  const database = {
    prepare: (text) => ({ reader: true, all: (params) => execute(text, params) }),
  };
  const db = new Kysely({
    dialect: isPostgres ? new PostgresDialect({ pool }) : new SqliteDialect({ database }),
  });
  const filters = [
    ["votes", ">", -5],
    ["status", "in", ["open", "done"]],
    ["due", "<=", isPostgres ? new Date(2026, 10, 1, 0) : "2026-11"],
    ["title", "like", "%e%"],
    ["big", ">", 5n],
    ["data", "=", Buffer.of(0, 255)],
    isPostgres ? ["votes", "=", sql`any(${[0, 3, 7]})`] : ["score", "<", 0.75],
  ];
  const users = db.selectFrom("users").selectAll();
  const refused = [
    [
      users.select((isPostgres ? sql`interval '1 day'` : sql`json_array(id)`).as("odd")),
      /"odd".*cast/,
    ],
    [db.deleteFrom("users"), /not a select builder/],
  ];
  const queries = combine(shapes(db, isPostgres ? postgres : sqlite), filters);
  const titles = db.selectFrom("issues").select(["id", "title"]).orderBy("id");
  const lists = {
    byIds: (ids) => titles.where("id", "in", ids),
    byKeys: (keys) =>
      titles.where(({ eb, refTuple, tuple }) =>
        eb(
          refTuple("id", "votes"),
          "in",
          keys.map((key) => tuple(...key)),
        ),
      ),
  };
  return { db, live, queries, lists, refused, run: (query) => query.execute() };
}

/** The sample of the manual. */
export function kyselySample(db, user) {
  const issues = db.selectFrom("issues").select(["id", "title"]).where("author_id", "=", user.id);
  return live(issues.orderBy("id", "desc").limit(50), { user: user.id });
}
