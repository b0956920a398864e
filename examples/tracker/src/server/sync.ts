/** Every query and write of the tracker. The constraints in schema.sql validate their values too. */

import { defineSync } from "@tidings/client/drizzle";
import { and, count, desc, eq, gte, lt, sql } from "drizzle-orm";
import { z } from "zod";
import { db } from "@/db";
import { comments, issueLabels, issues, session } from "@/db/schema";
import { isStatus, type Status } from "@/model";
import { type SignedIn, userOf } from "./auth";

export const sync = defineSync({ db, user: (request) => userOf(request.headers) });

/** A sign-out empties the lists in the user's other tabs at once. */
const signedIn = ({ user }: { user: SignedIn }) =>
  db.select().from(session).where(eq(session.id, user.sessionId));

const person = { columns: { id: true, name: true } } as const;
const commentCount = sql<number>`(select count(*) from comments where issue_id = issues.id)`;
const details = {
  with: { assignee: person, labels: { columns: {}, with: { label: true } } },
  extras: { commentCount: commentCount.as("comment_count") },
} as const;

export const api = {
  issues: sync.query({
    args: z.object({
      view: z.string(),
      search: z.string(),
      limit: z.int().max(100),
      after_id: z.int().optional(),
      through_id: z.int().optional(),
    }),
    while: signedIn,
    run({ user, args: { view, search, limit, after_id: after, through_id: through } }) {
      const where = and(
        isStatus(view) ? eq(issues.status, view) : undefined,
        view === "mine" ? eq(issues.assigneeId, user.id) : undefined,
        search ? sql`instr(lower(${issues.title}), lower(${search})) > 0` : undefined,
        after ? lt(issues.id, after) : undefined,
        through ? gte(issues.id, through) : undefined,
      );
      return db.query.issues.findMany({ ...details, where, orderBy: desc(issues.id), limit });
    },
  }),

  issue: sync.query({
    args: z.object({ id: z.int() }),
    while: signedIn,
    run: ({ args }) => db.query.issues.findFirst({ ...details, where: eq(issues.id, args.id) }),
  }),

  comments: sync.query({
    args: z.object({ issueId: z.int() }),
    while: signedIn,
    run: ({ args }) =>
      db.query.comments.findMany({
        columns: { authorId: false },
        with: { author: person },
        where: eq(comments.issueId, args.issueId),
        orderBy: [comments.createdAt, comments.id],
      }),
  }),

  statusCounts: sync.query({
    while: signedIn,
    run: () =>
      db
        .select({ status: issues.status, total: count().as("total") })
        .from(issues)
        .groupBy(issues.status),
  }),

  editIssue: sync.mutation({
    args: z.object({
      id: z.int(),
      title: z.string().optional(),
      status: z.custom<Status>((value) => isStatus(String(value))).optional(),
      priority: z.int().optional(),
      assignee: z.object({ id: z.string(), name: z.string() }).nullish(),
    }),
    async run({ tx, args: { id, assignee, ...changes } }) {
      // Drizzle leaves a column alone if its value is undefined, and clears it if that is null.
      const assigneeId = assignee === null ? null : assignee?.id;
      await tx
        .update(issues)
        .set({ ...changes, assigneeId })
        .where(eq(issues.id, id));
    },
  }),

  setLabel: sync.mutation({
    args: z.object({ issueId: z.int(), labelId: z.int(), isSet: z.boolean() }),
    async run({ tx, args: { issueId, labelId, isSet } }) {
      const link = and(eq(issueLabels.issueId, issueId), eq(issueLabels.labelId, labelId));
      if (isSet) await tx.insert(issueLabels).values({ issueId, labelId }).onConflictDoNothing();
      else await tx.delete(issueLabels).where(link);
    },
  }),

  addComment: sync.mutation({
    args: z.object({ id: z.uuid(), issueId: z.int(), body: z.string(), createdAt: z.date() }),
    async run({ tx, user, args }) {
      // The page's time serves only its prediction.
      await tx.insert(comments).values({ ...args, authorId: user.id, createdAt: new Date() });
    },
  }),
};

export const handle = sync.handler(api);
