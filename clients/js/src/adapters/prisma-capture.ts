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
interface Storage<Value> {
  getStore(): Value | undefined;
  run<T>(value: Value, work: () => T): T;
}

/** Global, because applications keep their Prisma client while a bundler reloads this module. */
export function asyncStorage<Value>(name: string): Storage<Value> {
  const shared = globalThis as unknown as Record<symbol, Storage<Value>>;
  const hooks = Reflect.get(globalThis, "process").getBuiltinModule("node:async_hooks");
  const storage = shared[Symbol.for(name)] ?? new hooks.AsyncLocalStorage();
  shared[Symbol.for(name)] = storage;
  return storage;
}

const interceptors = () => asyncStorage<Interceptor>("tidings.prisma");

/**
 * Lets `live()` see the SQL of `findMany` and `findFirst`. Other queries run as before.
 *
 *     new PrismaClient({ adapter: capture(new PrismaPg({ connectionString })) })
 */
export function capture<F extends { connect(): Promise<object> }>(factory: F): F {
  const storage = interceptors();
  const connect = factory.connect.bind(factory);
  factory.connect = async () => {
    const adapter = (await connect()) as { queryRaw: Execute };
    const execute = adapter.queryRaw.bind(adapter);
    adapter.queryRaw = (query) => storage.getStore()?.(query, execute) ?? execute(query);
    return adapter;
  };
  return factory;
}

/** Runs `query`, whose one statement goes to `interceptor` instead of the database. */
export async function intercept(
  query: () => Promise<unknown>,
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
  const result = await interceptors()
    .run(first, query)
    .finally(() => intercepted);
  if (statements === 1) return result;
  if (statements > 1) throw refusal("Prisma runs several statements for it", "use Prisma.sql");
  throw refusal(
    "its SQL did not reach the driver adapter",
    "create the client with `adapter: capture(…)`, and pass a new query outside a transaction; in place of the settings of one, pass `role` and `claims`",
  );
}
