/**
 * Records `node:sqlite`, and libraries with its interface.
 *
 * A statement does not reveal its database, so `prepare` notes it, for all databases of the class.
 */

import { runInScope, statementScope } from "../context.js";
import { shared } from "../runtime.js";
import { checkWrites, type Method, recordUnknownWrite, wrap, wrapIfPresent } from "./hooks.js";
import type { Rows, ValueAt } from "./sqlite.js";
import {
  attach,
  type Call,
  EXECUTING_METHODS,
  isAttached,
  isNamed,
  prepareRecorded,
  runRecorded,
  type SyncDatabase,
} from "./sync-sqlite.js";

interface Prepared {
  sourceSQL?: string;
  all(...values: unknown[]): Rows;
  setReturnArrays?(isOn: boolean): void;
}

export interface NodeSqlite extends SyncDatabase<Prepared> {
  isOpen?: boolean;
}

type Source = Pick<Call, "sql"> & { database: NodeSqlite };

const CHANGESET_WARNING =
  "`applyChangeset` can write to any table; skip it in a refetch, or allow `$unknown`";

const sources = shared("node-sqlite.sources", () => new WeakMap<Prepared, Source>());
const numberTypes = shared("node-sqlite.numbers", () => new WeakMap<NodeSqlite, unknown>());

export function instrumentNodeSqlite(database: NodeSqlite): void {
  if (isAttached(database)) return;
  attach(database, (sql) => query(database, sql));
  wrapClassOrInstance(database, "prepare", aroundPrepare);
  wrapIfPresent(database, "createTagStore", (create) => (...args: unknown[]) => {
    return wrapTagStore(database, create.apply(database, args));
  });
  wrapIfPresent(database, "applyChangeset", (apply) => (...args: unknown[]) => {
    const scope = statementScope();
    if (scope) recordUnknownWrite(scope, CHANGESET_WARNING);
    return apply.apply(database, args);
  });
  if (database.isOpen !== false) runInScope(undefined, () => database.prepare("select 1"));
}

function query(database: NodeSqlite, sql: string, ...values: unknown[]): Rows {
  const statement = database.prepare(sql);
  statement.setReturnArrays?.(false);
  return statement.all(...values);
}

function aroundPrepare(prepare: Method<NodeSqlite>): Method<NodeSqlite> {
  return function (...args: unknown[]) {
    const source = { database: this, sql: args[0] };
    const statement = prepareRecorded(source, () => prepare.apply(this, args));
    sources.set(statement, source);
    for (const name of EXECUTING_METHODS) wrapClassOrInstance(statement, name, aroundExecute(name));
    return statement;
  };
}

function aroundExecute(method: string): (execute: Method<Prepared>) => Method<Prepared> {
  return (execute) =>
    function (...args: unknown[]) {
      const scope = statementScope();
      const source = scope && sources.get(this);
      if (source) return run(source, method, args, () => execute.apply(this, args));
      if (scope) checkWrites(scope, { dialect: "sqlite", sql: this.sourceSQL ?? "" });
      scope?.recording.statements.markLost(
        "a statement of node:sqlite was prepared before instrument() was called",
        "call instrument() first",
      );
      return execute.apply(this, args);
    };
}

/** The classes of @photostructure/sqlite cannot be changed. */
function wrapClassOrInstance<Target>(
  target: Target,
  name: string,
  around: (original: Method<Target>) => Method<Target>,
): void {
  wrapIfPresent(Object.getPrototypeOf(target), name, around);
  wrap(target, name, around);
}

function wrapTagStore(database: NodeSqlite, store: object): object {
  for (const name of EXECUTING_METHODS) {
    wrap(store, name, (execute) => (strings: unknown, ...values: unknown[]) => {
      const sql = Array.isArray(strings) ? strings.join("?") : undefined;
      // Node's store bypasses `prepare`, but that of another library would be recorded twice.
      const unrecorded = () => runInScope(undefined, () => execute.call(store, strings, ...values));
      return run({ database, sql }, name, [{}, ...values], unrecorded);
    });
  }
  return store;
}

function run(source: Source, method: string, args: unknown[], execute: () => unknown): unknown {
  const valueAt = binding(source.database, args);
  return runRecorded({ ...source, valueAt, isLazy: method === "iterate" }, execute);
}

/**
 * A name can omit its prefix. The other arguments fill the positions that no name has taken:
 *
 *     select :a, ?, ?4        ({ a: 1 }, 2, 3, 4)        1, 2, 4
 */
function binding(database: NodeSqlite, args: unknown[]): ValueAt {
  const [first, ...rest] = args;
  const named = isNamed(first) ? Object.entries(first) : [];
  const anonymous = isNamed(first) ? rest : args;
  const namedIndexes = new Set<number>();
  return ({ token, name, index }) => {
    const entry = named.findLast(([key]) => key === token || key === name);
    if (entry || !token.startsWith("?")) {
      namedIndexes.add(index);
      return asBound(database, entry?.[1]);
    }
    const skipped = [...namedIndexes].filter((namedIndex) => namedIndex < index);
    return asBound(database, anonymous[index - skipped.length]);
  };
}

/** Node binds every number as a real, but @photostructure/sqlite binds 32-bit integers as such. */
function asBound(database: NodeSqlite, value: unknown): unknown {
  if (typeof value !== "number" || value !== (value | 0)) return value;
  if (!numberTypes.has(database)) {
    const [row] = runInScope(undefined, () => query(database, "select typeof(?) as type", 1));
    numberTypes.set(database, row?.type);
  }
  return numberTypes.get(database) === "integer" ? BigInt(value) : value;
}
