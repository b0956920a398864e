"use server";

/** Ordinary Server Actions. The constraints in schema.sql validate their values. */

import { and, eq } from "drizzle-orm";
import { redirect } from "next/navigation";
import { db } from "@/db";
import { comments, issueLabels, issues } from "@/db/schema";
import type { Comment, IssueEdit } from "@/model";
import { requireUser } from "./auth";

export async function createIssue(form: FormData) {
  await requireUser();
  const title = String(form.get("title")).trim();
  const description = String(form.get("description"));
  const values = { title, description, createdAt: new Date() };
  const { id } = await db.insert(issues).values(values).returning().get();
  redirect(`/issues/${id}`);
}

export async function editIssue({ id, title, status, priority, assignee }: IssueEdit) {
  await requireUser();
  // Drizzle leaves a column alone if its value is undefined, and clears it if that is null.
  const assigneeId = assignee === null ? null : assignee?.id;
  await db.update(issues).set({ title, status, priority, assigneeId }).where(eq(issues.id, id));
}

export async function addLabel(issueId: number, labelId: number) {
  await requireUser();
  await db.insert(issueLabels).values({ issueId, labelId }).onConflictDoNothing();
}

export async function removeLabel(issueId: number, labelId: number) {
  await requireUser();
  const where = and(eq(issueLabels.issueId, issueId), eq(issueLabels.labelId, labelId));
  await db.delete(issueLabels).where(where);
}

export async function addComment({ id, issueId, body }: Comment) {
  const user = await requireUser();
  await db.insert(comments).values({ id, issueId, body, authorId: user.id, createdAt: new Date() });
}
