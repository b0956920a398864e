/** Intercepts the SQL that Prisma sends to its driver adapter on behalf of one query. */

import { refusal } from "./post.js";

export interface DriverQuery {
  sql: string;
  args: unknown[];
  argTypes: { scalarType: string }[];
}

export interface DriverResult {
  columnNames: string[];
  columnTypes: number[];
  rows: unknown[][];
}

export type Execute = (query: DriverQuery) => Promise<DriverResult>;
type Interceptor = (query: DriverQuery, execute: Execute) => Promise<DriverResult>;

/** Part of `AsyncLocalStorage`, because this package is built without Node's types. */
interface Storage {
  getStore(): Interceptor | undefined;
  run<T>(interceptor: Interceptor, work: () => T): T;
}

/** Global, because applications keep their Prisma client while a bundler reloads this module. */
const STORAGE = Symbol.for("tidings.prisma");
const shared = globalThis as { [STORAGE]?: Storage };

/**
 * Lets `live()` see the SQL of `findMany` and `findFirst`. Other queries run as before.
 *
 *     new PrismaClient({ adapter: capture(new PrismaPg({ connectionString })) })
 */
export function capture<F extends { connect(): Promise<object> }>(factory: F): F {
  const hooks = Reflect.get(globalThis, "process").getBuiltinModule("node:async_hooks");
  const storage: Storage = shared[STORAGE] ?? new hooks.AsyncLocalStorage();
  shared[STORAGE] = storage;
  const connect = factory.connect.bind(factory);
  factory.connect = async () => {
    const adapter = (await connect()) as { queryRaw: Execute };
    const execute = adapter.queryRaw.bind(adapter);
    adapter.queryRaw = (query) => storage.getStore()?.(query, execute) ?? execute(query);
    return adapter;
  };
  return factory;
}

/** Awaits `query`, whose one statement goes to `interceptor` instead of the database. */
export async function intercept(
  query: PromiseLike<unknown>,
  interceptor: Interceptor,
): Promise<unknown> {
  let intercepted: Promise<DriverResult> | undefined;
  let statements = 0;
  const first: Interceptor = (statement, execute) => {
    statements += 1;
    if (intercepted) return execute(statement);
    intercepted = interceptor(statement, execute);
    return intercepted;
  };
  // The interceptor's own error takes the place of the one that Prisma makes of it.
  const result = await shared[STORAGE]
    ?.run(first, async () => await query)
    .finally(() => intercepted);
  if (statements === 1) return result;
  if (statements > 1) throw refusal("Prisma runs several statements for it", "use Prisma.sql");
  throw refusal(
    "its SQL did not reach the driver adapter",
    "create the client with `adapter: capture(…)`, and pass a new query outside a transaction",
  );
}
