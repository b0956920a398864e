/** One user of the tracker on Zero, with the queries of `tracker.toml` except their counts. */

import {
  createBuilder,
  createSchema,
  defineQueries,
  defineQuery,
  number,
  relationships,
  string,
  table,
  Zero,
} from "@rocicorp/zero";

const entity = (name, columns) =>
  table(name)
    .columns({ id: number(), ...columns })
    .primaryKey("id");
const junction = (name, left, right) =>
  table(name)
    .columns({ [left]: number(), [right]: number() })
    .primaryKey(left, right);
const join = (source, destSchema, dest = "id") => ({
  sourceField: [source],
  destSchema,
  destField: [dest],
});

const users = entity("users", { name: string() });
const members = junction("members", "user_id", "team_id");
const projects = entity("projects", { team_id: number(), name: string() });
const labels = entity("labels", { name: string() });
const issueLabels = junction("issue_labels", "issue_id", "label_id");
const issues = entity("issues", {
  project_id: number(),
  assignee_id: number().optional(),
  title: string(),
  status: string(),
  updated_at: number(),
});
const comments = entity("comments", {
  issue_id: number(),
  author_id: number(),
  body: string(),
  created_at: number(),
});

export const schema = createSchema({
  tables: [users, members, projects, labels, issueLabels, issues, comments],
  relationships: [
    relationships(projects, ({ many }) => ({ members: many(join("team_id", members, "team_id")) })),
    relationships(comments, ({ one }) => ({ author: one(join("author_id", users)) })),
    relationships(issues, ({ one, many }) => ({
      project: one(join("project_id", projects)),
      assignee: one(join("assignee_id", users)),
      labels: many(join("id", issueLabels, "issue_id"), join("label_id", labels)),
    })),
  ],
});

const builder = createBuilder(schema);
export const queries = defineQueries({
  board: defineQuery(({ args, ctx }) =>
    builder.issues
      .where("project_id", args)
      .whereExists("project", (project) =>
        project.whereExists("members", (member) => member.where("user_id", ctx.user)),
      )
      .related("assignee")
      .related("labels")
      .orderBy("updated_at", "desc")
      .orderBy("id", "asc")
      .limit(25),
  ),
  thread: defineQuery(({ args }) =>
    builder.comments
      .where("issue_id", args)
      .related("author")
      .orderBy("created_at", "desc")
      .orderBy("id", "asc")
      .limit(50),
  ),
  mine: defineQuery(({ ctx }) =>
    builder.issues.where("assignee_id", ctx.user).where("status", "!=", "done").related("project"),
  ),
});

/** @type {import("./tracker.mjs").Subscribe} */
export function subscribe(url, { user, token, project, issue }, listener) {
  const identity = { userID: `${user}`, auth: token, context: { user } };
  const zero = new Zero({ cacheURL: url, schema, kvStore: "mem", logLevel: "error", ...identity });
  for (const [name, args] of Object.entries({ board: project, thread: issue, mine: undefined })) {
    zero.materialize(queries[name](args)).addListener((rows, status) => {
      if (status === "complete") listener(name, rows);
    });
  }
}
