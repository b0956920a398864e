/** One user of the tracker, with the queries of `tracker.toml` written in Drizzle. */

import { and, count, desc, eq, exists, ne, sql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import { bigint, integer, pgTable, text, timestamp } from "drizzle-orm/pg-core";
import { live } from "./drizzle.mjs";
import { createStore } from "./store.mjs";

const id = () => integer().primaryKey();
const users = pgTable("users", { id: id(), name: text() });
const members = pgTable("members", { teamId: integer(), userId: integer() });
const projects = pgTable("projects", { id: id(), teamId: integer(), name: text() });
const labels = pgTable("labels", { id: id(), name: text() });
const issueLabels = pgTable("issue_labels", { issueId: integer(), labelId: integer() });
export const issues = pgTable("issues", {
  id: id(),
  projectId: integer(),
  assigneeId: integer(),
  title: text(),
  status: text(),
  updatedAt: timestamp({ withTimezone: true }),
});
const comments = pgTable("comments", {
  id: bigint({ mode: "number" }).primaryKey(),
  issueId: integer(),
  authorId: integer(),
  body: text(),
  createdAt: timestamp({ withTimezone: true }),
});

const connection = { connectionString: process.env.DATABASE_URL, max: 1, idleTimeoutMillis: 0 };
export const db = drizzle({ connection, casing: "snake_case" });

export function board({ user, project }, limit = 25) {
  const membership = db
    .select()
    .from(members)
    .where(and(eq(members.teamId, projects.teamId), eq(members.userId, user)));
  const labelNames = db
    .select({ names: sql`json_agg(${labels.name} order by ${labels.name})` })
    .from(issueLabels)
    .innerJoin(labels, eq(labels.id, issueLabels.labelId))
    .where(eq(issueLabels.issueId, issues.id));
  return db
    .select({
      id: issues.id,
      title: issues.title,
      status: issues.status,
      assignee: users.name,
      comments: db.$count(comments, eq(comments.issueId, issues.id)),
      labels: sql`${labelNames}`,
    })
    .from(issues)
    .innerJoin(projects, eq(projects.id, issues.projectId))
    .leftJoin(users, eq(users.id, issues.assigneeId))
    .where(and(eq(issues.projectId, project), exists(membership)))
    .orderBy(desc(issues.updatedAt), issues.id)
    .limit(limit);
}

function thread({ issue }) {
  return db
    .select({ id: comments.id, body: comments.body, author: users.name })
    .from(comments)
    .innerJoin(users, eq(users.id, comments.authorId))
    .where(eq(comments.issueId, issue))
    .orderBy(desc(comments.createdAt), comments.id)
    .limit(50);
}

function mine({ user }) {
  return db
    .select({ project: projects.name, open: count() })
    .from(issues)
    .innerJoin(projects, eq(projects.id, issues.projectId))
    .where(and(eq(issues.assigneeId, user), ne(issues.status, "done")))
    .groupBy(projects.name)
    .orderBy(projects.name);
}

/** @type {import("./tracker.mjs").Subscribe} */
export async function subscribe(url, session, listener) {
  const store = createStore({ url, token: session.token });
  for (const [name, build] of Object.entries({ board, thread, mine })) {
    const result = store.query(await live(build(session), { url, user: session.user }));
    const report = ({ status, rows, error }) => {
      if (error && error.code !== "connection-failed") throw error;
      if (status === "ready") listener(name, rows);
    };
    result.subscribe(report);
    report(result.get());
  }
}
