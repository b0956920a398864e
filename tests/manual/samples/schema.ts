/** The tables that the samples query with Drizzle. */

import { integer, pgTable, text, timestamp } from "drizzle-orm/pg-core";

export const issues = pgTable("issues", {
  id: integer(),
  teamId: integer(),
  authorId: text(),
  title: text(),
  createdAt: timestamp(),
});
export const members = pgTable("members", { teamId: integer(), userId: text() });
export const tasks = pgTable("tasks", { id: integer() });
