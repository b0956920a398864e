/** Records better-sqlite3 at its statements' prototype, which covers those prepared earlier. */

import { currentScope, runInScope, shared } from "../context.js";
import { DescriptionCache } from "../sessions.js";
import { type EndWrite, wrap, wrapIfPresent } from "./hooks.js";
import { inspectSqlite, type Rows, recordSqlite, type SqliteConnection } from "./sqlite.js";

interface Prepared {
  database: BetterSqlite3;
  source: string;
  all(): Rows;
}

export interface BetterSqlite3 {
  prepare(sql: string): Prepared;
}

const connections = shared("better-sqlite3", () => new WeakMap<object, SqliteConnection>());
const boundValues = shared("better-sqlite3.bound", () => new WeakMap<Prepared, unknown[]>());

/** Instruments each database of this class at its first statement. */
export function instrumentBetterSqlite3Class({ prototype }: { prototype: BetterSqlite3 }): void {
  wrap(
    prototype,
    "prepare",
    (prepare) =>
      function (...args: unknown[]) {
        const statement = prepare.apply(this, args);
        attach(this, statement);
        return statement;
      },
  );
}

export function instrumentBetterSqlite3(database: BetterSqlite3): void {
  attach(database, database.prepare("select 1"));
}

function attach(database: BetterSqlite3, sample: Prepared): void {
  if (connections.has(database)) return;
  const run = (sql: string) => runInScope(undefined, () => database.prepare(sql).all());
  const connection = { cache: new DescriptionCache(), inspect: () => inspectSqlite(run) };
  connections.set(database, connection);
  wrapStatements(Object.getPrototypeOf(sample));
  for (const name of ["aggregate", "function", "loadExtension", "table"]) {
    wrapIfPresent(database, name, (register) => (...args: unknown[]) => {
      connection.cache.clear();
      return register.apply(database, args);
    });
  }
  wrap(database, "exec", (exec) => (sql: string) => {
    return runCounted(database, observe(database, sql, []), () => exec.call(database, sql));
  });
}

function wrapStatements(prototype: Prepared): void {
  wrap(
    prototype,
    "bind",
    (bind) =>
      function (...args: unknown[]) {
        const result = bind.apply(this, args);
        // SQLite has copied the values, and the application can change its own.
        if (connections.has(this.database)) boundValues.set(this, args.flat().map(copy));
        return result;
      },
  );
  for (const name of ["all", "get", "iterate", "run"]) {
    wrap(
      prototype,
      name,
      (execute) =>
        function (...args: unknown[]) {
          if (!currentScope()) return execute.apply(this, args);
          const end = observe(this.database, this.source, boundValues.get(this) ?? args.flat());
          return runCounted(
            this.database,
            end,
            () => execute.apply(this, args),
            name === "iterate",
          );
        },
    );
  }
}

/** `isLazy` is true if the statement has not run when `execute` returns. */
function runCounted(
  database: BetterSqlite3,
  end: EndWrite | undefined,
  execute: () => unknown,
  isLazy = false,
): unknown {
  if (!end) return execute();
  let counts: Parameters<EndWrite>[0] = "failed";
  try {
    const result = execute();
    const readCount = () => Number(database.prepare("select changes() as count").all()[0]?.count);
    counts = isLazy ? [] : [runInScope(undefined, readCount)];
    return result;
  } finally {
    end(counts);
  }
}

function isNamed(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !(value instanceof Uint8Array);
}

function copy(value: unknown): unknown {
  if (value instanceof Uint8Array) return Uint8Array.from(value);
  if (!isNamed(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, copy(item)]));
}

function observe(database: BetterSqlite3, sql: unknown, values: unknown[]): EndWrite | undefined {
  const scope = currentScope();
  const connection = connections.get(database);
  if (!scope || !connection || typeof sql !== "string") return;
  const named = values.find(isNamed);
  const anonymous = values.filter((value) => !isNamed(value)).values();
  return recordSqlite(scope, connection, sql, ({ name }) =>
    name ? named?.[name] : anonymous.next().value,
  );
}
