/** The tables of schema.sql. The first four are Better Auth's. */

import { relations } from "drizzle-orm";
import { integer, primaryKey, sqliteTable, text } from "drizzle-orm/sqlite-core";
import type { Status } from "@/model";

const time = () => integer({ mode: "timestamp_ms" });
const timestamps = () => ({ createdAt: time().notNull(), updatedAt: time().notNull() });

export const user = sqliteTable("user", {
  id: text().primaryKey(),
  name: text().notNull(),
  email: text().notNull(),
  emailVerified: integer({ mode: "boolean" }).notNull(),
  image: text(),
  ...timestamps(),
});

export const session = sqliteTable("session", {
  id: text().primaryKey(),
  userId: text().notNull(),
  token: text().notNull(),
  expiresAt: time().notNull(),
  ipAddress: text(),
  userAgent: text(),
  ...timestamps(),
});

export const account = sqliteTable("account", {
  id: text().primaryKey(),
  userId: text().notNull(),
  accountId: text().notNull(),
  providerId: text().notNull(),
  password: text(),
  accessToken: text(),
  accessTokenExpiresAt: time(),
  refreshToken: text(),
  refreshTokenExpiresAt: time(),
  idToken: text(),
  scope: text(),
  ...timestamps(),
});

export const verification = sqliteTable("verification", {
  id: text().primaryKey(),
  identifier: text().notNull(),
  value: text().notNull(),
  expiresAt: time().notNull(),
  ...timestamps(),
});

export const issues = sqliteTable("issues", {
  id: integer().primaryKey(),
  title: text().notNull(),
  description: text().notNull().default(""),
  status: text().$type<Status>().notNull().default("todo"),
  priority: integer().notNull().default(0),
  assigneeId: text(),
  createdAt: time().notNull(),
});

export const labels = sqliteTable("labels", {
  id: integer().primaryKey(),
  name: text().notNull(),
  hue: integer().notNull(),
});

export const issueLabels = sqliteTable(
  "issue_labels",
  { issueId: integer().notNull(), labelId: integer().notNull() },
  (table) => [primaryKey({ columns: [table.issueId, table.labelId] })],
);

export const comments = sqliteTable("comments", {
  id: text().primaryKey(),
  issueId: integer().notNull(),
  authorId: text().notNull(),
  body: text().notNull(),
  createdAt: time().notNull(),
});

export const issueRelations = relations(issues, ({ one, many }) => ({
  assignee: one(user, { fields: [issues.assigneeId], references: [user.id] }),
  labels: many(issueLabels),
}));

export const issueLabelRelations = relations(issueLabels, ({ one }) => ({
  issue: one(issues, { fields: [issueLabels.issueId], references: [issues.id] }),
  label: one(labels, { fields: [issueLabels.labelId], references: [labels.id] }),
}));

export const commentRelations = relations(comments, ({ one }) => ({
  author: one(user, { fields: [comments.authorId], references: [user.id] }),
}));
