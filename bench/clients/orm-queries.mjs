/** The queries and writes of `orm.sql`. Drizzle and Prisma write the queries' SQL. */

import { PrismaPg } from "@prisma/adapter-pg";
import { getPrismaClient } from "@prisma/client/runtime/client";
import { and, count, desc, eq, inArray, or, sql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import { integer, pgTable, text } from "drizzle-orm/pg-core";
import prismaConfig from "./prisma.mjs";

const id = () => integer().primaryKey();
const users = pgTable("users", { id: id(), name: text() });
const projects = pgTable("projects", { id: id(), orgId: integer(), name: text() });
const members = pgTable("members", { projectId: integer(), userId: integer(), role: text() });
const comments = pgTable("comments", { id: id(), issueId: integer(), body: text() });
const notes = pgTable("notes", { id: id(), orgId: integer(), body: text() });
const issues = pgTable("issues", {
  id: id(),
  projectId: integer(),
  authorId: integer(),
  assigneeId: integer(),
  title: text(),
  status: text(),
});

const connectionString = process.env.DATABASE_URL;
const connection = { connectionString, application_name: "app", max: 2, idleTimeoutMillis: 0 };
export const db = drizzle({ connection, casing: "snake_case" });

/** An organisation, with its last project and one of that project's users. */
export function tenant(org) {
  const project = Math.floor(100 * Math.sqrt(org));
  return { org, project, user: 4 * project };
}

const issue = { id: issues.id, title: issues.title };
const newest = (query) => query.orderBy(desc(issues.id)).limit(20);

function openIssues(columns, org) {
  return db
    .select(columns)
    .from(issues)
    .innerJoin(projects, eq(projects.id, issues.projectId))
    .where(and(eq(projects.orgId, org), eq(issues.status, "open")));
}

/** What each tenant that is followed has open. */
export const TENANT_QUERIES = {
  "open issues": ({ org }) => newest(openIssues({ ...issue, project: projects.name }, org)),
  "their count": ({ org }) => openIssues({ count: count() }, org),
  "mine or shared": ({ user }) =>
    newest(
      db
        .selectDistinct(issue)
        .from(issues)
        .leftJoin(members, eq(members.projectId, issues.projectId))
        .where(or(eq(issues.authorId, user), eq(members.userId, user))),
    ),
  "assignee or author": ({ project }) =>
    newest(
      db
        .select({ ...issue, owner: users.name })
        .from(issues)
        .leftJoin(users, eq(users.id, sql`coalesce(${issues.assigneeId}, ${issues.authorId})`))
        .where(eq(issues.projectId, project)),
    ),
  "latest comment": ({ project }) => {
    const latest = db
      .selectDistinctOn([comments.issueId], { issueId: comments.issueId, body: comments.body })
      .from(comments)
      .orderBy(comments.issueId, desc(comments.id))
      .as("latest");
    return newest(
      db
        .select({ ...issue, comment: latest.body })
        .from(issues)
        .leftJoin(latest, eq(latest.issueId, issues.id))
        .where(eq(issues.projectId, project)),
    );
  },
};

/** Together, these commits change each of the tenant's queries, and none of another tenant's. */
export function writesOf({ project, user }) {
  const last = `(select max(id) from issues where project_id = ${project})`;
  const insert = `insert into issues (project_id, author_id, title, status)
    values (${project}, ${user}, 'New', 'open')`;
  return [
    insert,
    `update issues set status = 'done' where id = ${last}`,
    insert,
    `update issues set title = 'Renamed' where id = ${last}`,
    `insert into comments (issue_id, body) values (${last}, 'New')`,
    `update users set last_seen = now() where id = ${user}`,
    `update users set name = name || '!' where id = ${user}`,
    `insert into members values (${project}, ${user - 8}, 'guest')`,
  ];
}

/** The column's alias makes each `number` a form of its own. */
export function boardForm(number, project) {
  return newest(
    db
      .select({ ...issue, assignee: users.name, project: sql`${projects.name}`.as(`p${number}`) })
      .from(issues)
      .innerJoin(projects, eq(projects.id, issues.projectId))
      .leftJoin(users, eq(users.id, issues.assigneeId))
      .where(and(eq(issues.projectId, project), eq(issues.status, "open"))),
  );
}

export function notesOf(org) {
  return db.select().from(notes).where(eq(notes.orgId, org)).orderBy(notes.id);
}

export function notesForm(number) {
  return db.select({ count: count().as(`count${number}`) }).from(notes);
}

export function projectCount(org) {
  return db.select({ count: count() }).from(projects).where(eq(projects.orgId, org));
}

export function issuesById(ids) {
  return db.select(issue).from(issues).where(inArray(issues.id, ids)).orderBy(issues.id);
}

export function membersByKey(keys) {
  const isKey = ([project, user]) => and(eq(members.projectId, project), eq(members.userId, user));
  return db
    .select()
    .from(members)
    .where(or(...keys.map(isKey)))
    .orderBy(members.projectId, members.userId);
}

/** `prismaConfig` is what `prisma generate` writes for the models `User` and `Issue`. */
const COMPILER = "@prisma/client/runtime/query_compiler_fast_bg.postgresql";
const PrismaClient = getPrismaClient({
  ...prismaConfig,
  compilerWasm: {
    importName: "./query_compiler_fast_bg.js",
    getRuntime: () => import(`${COMPILER}.mjs`),
    async getQueryCompilerWasmModule() {
      const { wasm } = await import(`${COMPILER}.wasm-base64.mjs`);
      return new WebAssembly.Module(Buffer.from(wasm, "base64"));
    },
  },
});
const log = [{ emit: "event", level: "query" }];
const prisma = new PrismaClient({ adapter: new PrismaPg(db.$client), log });
let lastStatement;
prisma.$on("query", ({ query, params }) => {
  lastStatement = { sql: query, params: JSON.parse(params) };
});

/** Every list of {@link includedIssues} starts with this user, who is in that project. */
export const AUTHOR = { user: 3_001, project: 751 };

/** The statement with which Prisma reads a relation of `length` users, by a list of their IDs. */
export async function includedIssues(length, votes) {
  const select = { id: true, title: true };
  await prisma.user.findMany({
    where: { id: { gte: AUTHOR.user, lt: AUTHOR.user + length } },
    orderBy: { id: "asc" },
    select: { issues: { select, where: { votes }, orderBy: { id: "asc" } } },
  });
  return lastStatement;
}
