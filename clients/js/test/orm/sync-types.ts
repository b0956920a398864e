/** A page has the types of the backend's definitions, with each ORM and binding. */

import type { Decimal, PrismaPromise } from "@prisma/client/runtime/client";
import type { QueryRef } from "@tidings/client";
import * as drizzle from "@tidings/client/drizzle";
import * as kysely from "@tidings/client/kysely";
import * as prisma from "@tidings/client/prisma";
import * as react from "@tidings/client/react";
import * as solid from "@tidings/client/solid";
import { createStore, references } from "@tidings/client/store";
import * as svelte from "@tidings/client/svelte";
import * as vue from "@tidings/client/vue";
import type { NodePgDatabase } from "drizzle-orm/node-postgres";
import { integer, pgTable, timestamp } from "drizzle-orm/pg-core";
import { defineRelations } from "drizzle-orm-1";
import type { LibSQLDatabase } from "drizzle-orm-1/libsql";
import * as sqlite1 from "drizzle-orm-1/sqlite-core";
import type { Generated, Kysely } from "kysely";
import { get } from "svelte/store";
import { z } from "zod";

type Job = { id: number; due: Date | null };
/** Has one more parameter unless the types are equal, and neither is `any`. */
declare function isJobs<R>(
  rows: readonly R[],
  ...mismatch: 0 extends 1 & R ? [never] : [R, Job] extends [Job, R] ? [] : [never]
): void;

const user = async () => ({ id: 1, role: "admin" });
const args = z.object({ id: z.number(), due: z.date() });
const store = createStore();

const jobs = pgTable("jobs", { id: integer().primaryKey(), due: timestamp() });
declare const db: NodePgDatabase<{ jobs: typeof jobs }>;
const sync = drizzle.defineSync({ db, user });
const backend = {
  all: sync.query({ run: () => db.query.jobs.findMany() }),
  page: sync.query({
    args: z.object({ team: z.string(), limit: z.number(), after_id: z.number().optional() }),
    while: ({ user }) => db.select().from(jobs).limit(user.role.length),
    run: ({ args }) => db.select().from(jobs).limit(args.limit),
  }),
  move: sync.mutation({ args, run: ({ tx, args }) => tx.update(jobs).set(args).returning() }),
};
// @ts-expect-error: an async function would run the query
sync.query({ run: async () => db.select().from(jobs) });
// @ts-expect-error: a gate is a query
sync.query({ while: () => true, run: () => db.select().from(jobs) });

const api = references<typeof backend>({
  move: { local: (tx, { id, due }) => tx.update("jobs", id, { due }), group: ({ id }) => `${id}` },
});
// @ts-expect-error: no such column
references<typeof backend>({ move: { local: (tx) => tx.update("jobs", 1, { deu: null }) } });
// @ts-expect-error: no such table
references<typeof backend>({ move: { local: (tx) => tx.delete("job", 1) } });
// @ts-expect-error: the row lacks a column
references<typeof backend>({ move: { local: (tx) => tx.list(api.all).insert(1, { id: 1 }) } });
// @ts-expect-error: it is a query
references<typeof backend>({ all: {} });

createStore({ backend: "/sync", api });
const move = { id: 1, due: new Date() };
isJobs(store.query(api.all).get().rows);
isJobs(store.query(await sync.preload(backend.all, {}, await user())).get().rows);
isJobs((await store.mutate(api.move, move)).result);
// @ts-expect-error: a wrong argument
store.query(api.page, { team: 1, limit: 1 });
// @ts-expect-error: the arguments are missing
store.query(api.page);
store.query(api.page, undefined, { enabled: false });
export const wrap = <P, R>(query: QueryRef<P, R>, params: P) => store.query(query, params);
// @ts-expect-error: a wrong argument
store.mutate(api.move, { id: 1, due: "today" });

export async function useJobs(): Promise<void> {
  isJobs(react.useQuery(api.all).rows);
  isJobs(react.usePages(api.page, { team: "a" }, { by: ["id"] }).rows);
  isJobs(solid.useQuery(api.page, () => ({ team: "a", limit: 1 }))().rows);
  isJobs(get(svelte.useQuery(api.all)).rows);
  isJobs(vue.useQuery(api.all).rows.value);
  isJobs((await react.useMutation(api.move).mutate(move)).result);
  isJobs((await solid.useMutation(api.move).mutate(move)).result);
  isJobs((await get(svelte.useMutation(api.move)).mutate(move)).result);
  isJobs((await vue.useMutation(api.move).mutate(move)).result);
}

const jobs1 = sqlite1.sqliteTable("jobs", {
  id: sqlite1.integer().primaryKey(),
  due: sqlite1.integer({ mode: "timestamp" }),
});
const relations = defineRelations({ jobs: jobs1 });
declare const db1: LibSQLDatabase<typeof relations>;
const sync1 = drizzle.defineSync({ db: db1, user });

declare const builder: Kysely<{ jobs: { id: Generated<number>; due: Date | null } }>;
const withKysely = kysely.defineSync({ db: builder, user });

/** As `prisma generate` declares them. */
declare const client: {
  job: {
    [key: symbol]: { types: { payload: { scalars: Job & { price: Decimal } } } };
    findMany(): PrismaPromise<Job[]>;
  };
  $queryRawUnsafe(sql: string, ...values: unknown[]): PrismaPromise<unknown>;
  $executeRawUnsafe(sql: string): PrismaPromise<number>;
};
const withPrisma = prisma.defineSync({ db: client, user });

const others = {
  drizzle: sync1.query({ run: () => db1.query.jobs.findMany() }),
  kysely: withKysely.query({ run: () => builder.selectFrom("jobs").selectAll() }),
  prisma: withPrisma.query({ run: () => client.job.findMany() }),
  inDrizzle: sync1.mutation({ run: ({ tx }) => tx.delete(jobs1).returning() }),
  inKysely: withKysely.mutation({ run: ({ tx }) => tx.selectFrom("jobs").selectAll().execute() }),
  inPrisma: withPrisma.mutation({ run: ({ tx }) => tx.job.findMany() }),
};
const more = references<typeof others>({
  // @ts-expect-error: a wrong value
  inDrizzle: { local: (tx) => tx.update("jobs", 1, { due: "today" }) },
  inKysely: { local: (tx) => tx.update("jobs", 1, ({ id }) => ({ id: id + 1 })) },
  inPrisma: { local: (tx) => tx.update("Job", 1, { price: "1.5" }) },
});
isJobs(store.query(more.drizzle).get().rows);
isJobs(store.query(more.kysely).get().rows);
isJobs(store.query(more.prisma).get().rows);
isJobs((await store.mutate(more.inDrizzle)).result);
isJobs((await store.mutate(more.inKysely)).result);
isJobs((await store.mutate(more.inPrisma)).result);

// @ts-expect-error: the query has run
withPrisma.query({ run: async () => client.job.findMany() });
declare const price: Decimal;
const priced = { quote: withPrisma.mutation({ run: () => ({ price }) }) };
(await store.mutate(references<typeof priced>().quote)).result.price satisfies string;
