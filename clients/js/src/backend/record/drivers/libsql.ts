/** Records `@libsql/client` and its transactions. */

import { runInDriver, runInScope, statementScope } from "../context.js";
import { noteBegin, noteRelease } from "../read-only/connections.js";
import type { WriteLog } from "../rollbacks.js";
import { shared } from "../runtime.js";
import { DescriptionCache } from "../sessions.js";
import { checkWrites, commitEnd, type EndWrite, wrap, wrapIfPresent } from "./hooks.js";
import { inspectSqlite, type Placeholder, type Rows, recordSqlite } from "./sqlite.js";

type Values = unknown[] | Record<string, unknown>;
type Input = string | { sql: string; args?: Values } | [string, Values?];

interface Executor {
  execute(input: Input): Promise<{ rows: Rows }>;
}

export interface Libsql extends Executor {
  protocol: string;
}

const clients = shared("libsql", () => new WeakSet<Libsql>());

export function instrumentLibsql(client: Libsql): void {
  if (clients.has(client)) return;
  clients.add(client);
  const cache = new DescriptionCache();
  const booleans = new Map<unknown, unknown>();
  if (client.protocol === "file") learnBooleans(client, booleans);
  const attach = (executor: Executor) => {
    const run = async (sql: string) =>
      (await runInScope(undefined, () => executor.execute(sql))).rows;
    // Tidings follows a file, which a database server does not share.
    const inspect = async () =>
      client.protocol === "file" ? inspectSqlite(run) : { id: "remote" };
    const connection = { cache, inspect, rollBack: () => executor.execute("rollback") };
    const observe = (inputs: Input[]) => {
      const scope = statementScope();
      if (!scope) return [];
      const pairs = inputs.map(toPair);
      // A batch runs entirely or not at all.
      if (pairs.length > 1 && scope.recording.guard) {
        checkWrites(scope, { dialect: "sqlite", sql: pairs.map(([sql]) => sql).join("\n;") });
      }
      return pairs.map(([sql, values = []]) => {
        if (typeof sql !== "string") return undefined;
        return recordSqlite(scope, connection, sql, (placeholder) => {
          const value = valueAt(values, placeholder);
          return booleans.get(value) ?? value;
        });
      });
    };
    for (const name of ["execute", "executeMultiple"]) {
      wrap(executor, name, (execute) => async (input: Input, values?: Values) => {
        const ends = observe([typeof input === "string" ? [input, values ?? []] : input]);
        return counted(() => execute.call(executor, input, values), ends);
      });
    }
    for (const [name, hook] of Object.entries({ batch: wrap, migrate: wrapIfPresent })) {
      hook(executor, name, (batch) => async (inputs: Input[], ...rest: unknown[]) => {
        const ends = Array.isArray(inputs) ? observe(inputs) : [];
        return counted(() => batch.call(executor, inputs, ...rest), ends);
      });
    }
    return connection;
  };
  attach(client);
  wrap(client, "transaction", (begin) => async (...args: unknown[]) => {
    const transaction = await runInDriver(statementScope(), () => begin.apply(client, args));
    const connection = attach(transaction);
    const log = statementScope()?.recording.statements.writeLog(connection);
    if (log) observeEnd(transaction, log);
    noteBegin(transaction, statementScope(), () => transaction.close());
    return transaction;
  });
}

/** A transaction begins and ends without SQL that `execute` would see. */
function observeEnd(transaction: Executor, log: WriteLog): void {
  log.note("begin");
  const statements = { commit: "commit", rollback: "rollback", close: "rollback" };
  let hasEnded = false;
  for (const [name, sql] of Object.entries(statements)) {
    wrapIfPresent(transaction, name, (end) => () => {
      const committed = !hasEnded || name !== "close" ? log.note(sql) : [];
      hasEnded = true;
      noteRelease(transaction);
      return counted(() => end.call(transaction), [commitEnd(committed)]);
    });
  }
}

/** `ends` has an item for each statement of the call. */
function counted(start: () => Promise<unknown>, ends: (EndWrite | undefined)[]): Promise<unknown> {
  const call = runInDriver(statementScope(), start);
  if (!ends.some(Boolean)) return call;
  return call.then(
    (outcome) => {
      const results = [outcome].flat().map(Object);
      // With `RETURNING`, a local database reports no affected rows.
      const counts = results.map(({ rows, rowsAffected }) => rowsAffected || rows?.length);
      for (const [index, end] of ends.entries()) end?.([counts[index]]);
      return outcome;
    },
    (error) => {
      for (const end of ends) end?.("failed");
      throw error;
    },
  );
}

/** A boolean is bound as a real, an integer or a text, by the client's private `intMode`. */
function learnBooleans(client: Libsql, booleans: Map<unknown, unknown>): void {
  const input = { sql: "select ? as yes, ? as no", args: [true, false] };
  runInScope(undefined, () => client.execute(input)).then(
    ({ rows: [row] }) => booleans.set(true, row?.yes).set(false, row?.no),
    // Reads with a boolean are then followed by their tables.
    () => {},
  );
}

function toPair(input: Input): [string, (Values | undefined)?] {
  if (typeof input === "string") return [input];
  return Array.isArray(input) ? input : [input?.sql, input?.args];
}

function valueAt(values: Values, { name, index }: Placeholder): unknown {
  const byName = (named: Record<string, unknown>) =>
    Object.entries(named).findLast(([key]) => key.replace(/^[:@$]/, "") === name)?.[1];
  const value = Array.isArray(values) ? values[index] : byName(values);
  if (value instanceof Date) return value.valueOf();
  if (value instanceof ArrayBuffer) return new Uint8Array(value);
  return value;
}
