import { defineSync, Refusal } from "@tidings/client/drizzle";
import { and, eq } from "drizzle-orm";
import { Hono } from "hono";
import { z } from "zod";
import { db, getSession } from "./db.ts";
import { jobs, members } from "./schema.ts";

const sync = defineSync({
  db,
  async user(request) {
    const session = await getSession(request.headers);
    return session && { id: session.userId, tenant: session.orgId };
  },
});

function isMember(user: { id: string; tenant: string }) {
  return and(eq(members.userId, user.id), eq(members.orgId, user.tenant));
}

export const api = {
  jobs: sync.query({
    while: ({ user }) => db.select().from(members).where(isMember(user)),
    run: ({ user }) =>
      db.query.jobs.findMany({
        where: eq(jobs.orgId, user.tenant),
        with: { notes: true },
        orderBy: jobs.id,
      }),
    offline: true,
  }),
  rename: sync.mutation({
    args: z.object({ id: z.number(), title: z.string().min(1) }),
    async run({ tx, user, args }) {
      if (!(await tx.$count(members, isMember(user)))) throw new Refusal("You have left this team");
      const own = and(eq(jobs.id, args.id), eq(jobs.orgId, user.tenant));
      const [job] = await tx.update(jobs).set({ title: args.title }).where(own).returning();
      if (!job) throw new Refusal("This job was deleted");
      return job;
    },
  }),
};

export const handle = sync.handler(api);

export const app = new Hono();
app.all("/sync/*", (c) => handle(c.req.raw));
