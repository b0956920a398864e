"use server";

/** Server components call these for the first rows, and the page calls them for more. */

import { live } from "@tidings/client/drizzle";
import type { PageRange } from "@tidings/client/store";
import { and, count, desc, eq, gte, lt, sql } from "drizzle-orm";
import { db } from "@/db";
import { comments, issues } from "@/db/schema";
import { type Filter, isStatus } from "@/model";
import { requireUser } from "./auth";

const person = { columns: { id: true, name: true } } as const;
const commentCount = sql<number>`(select count(*) from comments where issue_id = issues.id)`;
const details = {
  with: { assignee: person, labels: { columns: {}, with: { label: true } } },
  extras: { commentCount: commentCount.as("comment_count") },
} as const;

export async function issuePage({ view, search }: Filter, { after, through, limit }: PageRange) {
  const user = await requireUser();
  const where = and(
    isStatus(view) ? eq(issues.status, view) : undefined,
    view === "mine" ? eq(issues.assigneeId, user.id) : undefined,
    search ? sql`instr(lower(${issues.title}), lower(${search})) > 0` : undefined,
    after && lt(issues.id, Number(after.id)),
    through && gte(issues.id, Number(through.id)),
  );
  const query = db.query.issues.findMany({ ...details, where, orderBy: desc(issues.id), limit });
  return live(query, { user: user.id });
}

export async function issueById(id: number) {
  const user = await requireUser();
  const query = db.query.issues.findMany({ ...details, where: eq(issues.id, id) });
  return live(query, { user: user.id });
}

export async function commentsOf(issueId: number) {
  const user = await requireUser();
  const query = db.query.comments.findMany({
    with: { author: person },
    where: eq(comments.issueId, issueId),
    orderBy: [comments.createdAt, comments.id],
  });
  return live(query, { user: user.id });
}

export async function statusCounts() {
  const user = await requireUser();
  const query = db
    .select({ status: issues.status, total: count().as("total") })
    .from(issues)
    .groupBy(issues.status);
  return live(query, { user: user.id });
}
