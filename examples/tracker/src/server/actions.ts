"use server";

/** An ordinary Server Action. Its write reaches the live lists like any other. */

import { redirect } from "next/navigation";
import { db } from "@/db";
import { issues } from "@/db/schema";
import { requireUser } from "./auth";

export async function createIssue(form: FormData) {
  await requireUser();
  const title = String(form.get("title")).trim();
  const description = String(form.get("description"));
  const values = { title, description, createdAt: new Date() };
  const { id } = await db.insert(issues).values(values).returning().get();
  redirect(`/issues/${id}`);
}
