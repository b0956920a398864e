/** The tables of the application that the guide to `defineSync` builds. */

import { relations } from "drizzle-orm";
import { integer, pgTable, text, timestamp } from "drizzle-orm/pg-core";

export const members = pgTable("members", { userId: text().notNull(), orgId: text().notNull() });

export const jobs = pgTable("jobs", {
  id: integer().primaryKey(),
  orgId: text().notNull(),
  title: text().notNull(),
});

export const notes = pgTable("notes", {
  id: text().primaryKey(),
  jobId: integer().notNull(),
  createdAt: timestamp({ withTimezone: true }).notNull(),
});

export const ofJobs = relations(jobs, ({ many }) => ({ notes: many(notes) }));
export const ofNotes = relations(notes, ({ one }) => ({
  job: one(jobs, { fields: [notes.jobId], references: [jobs.id] }),
}));
