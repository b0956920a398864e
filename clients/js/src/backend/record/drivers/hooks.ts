/** What all drivers need: replacing a method, keeping a callback's scope, and noting a script. */

import { encodeParam } from "../../adapters/params.js";
import { runInScope, type Scope, statementScope } from "../context.js";
import { UNKNOWN_WRITE, writesOf } from "../read-only/allowance.js";
import { stopWrite } from "../read-only/stop.js";
import type { Recording } from "../recording.js";
import { type Affected, confirmCommit, type WriteLog } from "../rollbacks.js";
import { changesIdentity } from "../sessions.js";
import {
  type Dialect,
  fromKeyword,
  hasRowCount,
  isRead,
  kindOf,
  split,
  writeOutline,
} from "../sql-text.js";
import { reportMissingHook, type Statement, type Statements } from "../statements.js";

// biome-ignore lint/suspicious/noExplicitAny: a wrapper passes on whatever it gets
export type Method<This = unknown> = (this: This, ...args: any[]) => any;

const WRAPPER = Symbol.for("tidings.record.wrapper");
/** The stores of express-session have a column `sid`, unlike an application's own `sessions`. */
const SESSION_WRITE =
  /^\s*(?:(?:insert|replace)[a-z ]* into|update|delete from) \S*sessions?\b.*\bsid\b/is;
/** Any other statement, such as `CALL`, need not write. */
const CERTAIN_WRITE = /^\s*(?:insert|update|delete|merge|replace|with)\b/i;
/** Far more than a form rolls back. */
const WRITES_MAX = 1000;

type Around<This> = (original: Method<This>) => Method<This>;

/** Replaces a method. If it cannot, every recording is incomplete. */
export function wrap<This>(target: This, name: string, around: Around<This>): void {
  if (!wrapIfPresent(target, name, around)) reportMissingHook(name);
}

/** Returns true if the method is now replaced, by this or any other copy of the module. */
export function wrapIfPresent<This>(target: This, name: string, around: Around<This>): boolean {
  const original = Reflect.get(Object(target), name);
  if (typeof original !== "function") return false;
  if (WRAPPER in original) return true;
  const value = Object.assign(around(original), { [WRAPPER]: true });
  return Reflect.defineProperty(Object(target), name, {
    value,
    writable: true,
    configurable: true,
  });
}

/** True if `value` has all these methods. */
export function hasMethods(value: unknown, ...names: string[]): boolean {
  return names.every((name) => typeof Reflect.get(Object(value), name) === "function");
}

/**
 * Makes a callback run in the current scope, or in none. A driver calls it from the socket or the
 * pool, whose context is that of the request that opened or last released a connection.
 */
export function keepScope<Value>(callback: Value, scope = statementScope()): Value {
  if (typeof callback !== "function") return callback;
  return function (this: unknown, ...args: unknown[]) {
    return runInScope(scope, () => callback.apply(this, args));
  } as Value;
}

/** Thrown for a value whose form in the database is not certain. */
export class UncertainValue extends Error {}

/** Returns the JSON text of a value that the database has received in this form. */
export function encodeValue(value: string | number | boolean | bigint | Uint8Array | null): string {
  if (typeof value === "string" && /\p{Surrogate}/u.test(value)) throw new UncertainValue();
  return encodeParam(value);
}

export interface Script {
  dialect: Dialect;
  sql: string;
  /** Stands for the connection, on which a later script can roll this one back. */
  session?: object;
  /** True if the driver has had it already, so that it is too late to stop it. */
  hasRun?: boolean | undefined;
  /** Called only for a read. If it throws, the read is followed by its tables. */
  params(): string[] | undefined;
  /** Not called for a script that only has statements such as `BEGIN`. */
  describe(): Statement["connection"];
}

/**
 * Takes the driver's row count for each statement of a call that has ended. A write whose count is
 * unknown has affected one row.
 */
export type EndWrite = (counts: Counts) => void;
type Counts = unknown[] | "failed";

/**
 * Adds the statements of one call to a recording. If it writes or commits, the driver calls the
 * result. If it throws `WriteStopped`, the driver must report that error in place of the call.
 */
export function record(scope: Scope, script: Script): EndWrite | undefined {
  if (!script.hasRun) checkWrites(scope, script);
  const { recording, part } = scope;
  if (recording.isWritesOnly) return noteWrites(recording, script);
  const { dialect } = script;
  const all = split(script.sql, dialect);
  const kinds = all.map((sql) => kindOf(sql, dialect));
  if (!kinds.includes("write")) recording.statements.otherCalls += 1;
  if (kinds.every((kind) => kind === "control")) return noteWrites(recording, script);
  const log = script.session && recording.statements.writeLog(script.session);
  if (dialect === "postgres" && all.length > 1) checkScript(all, recording.statements);
  const connection = script.describe();
  const writes: { index: number; sql: string; affected: Affected }[] = [];
  let committed: Affected[] = [];
  for (const [index, text] of all.entries()) {
    if (kinds[index] === "read") {
      const params = all.length === 1 ? paramsOf(script) : undefined;
      recording.statements.add({ dialect, sql: text, params, part, connection });
    } else if (kinds[index] === "write") {
      const sql = writeOutline(text, dialect);
      const affected = { rows: 1 };
      const routine = SESSION_WRITE.test(sql) || undefined;
      if (!routine) recording.writes.push(affected);
      const inMode = (sqlMode: string) =>
        /QUOTES|ESCAPES/.test(sqlMode) ? writeOutline(text, dialect, sqlMode) : sql;
      recording.statements.add({ dialect, sql: inMode, affected, routine, part, connection });
      writes.push({ index, sql, affected });
      log?.add(affected);
    } else if (log) {
      committed = committed.concat(log.note(fromKeyword(text, dialect)));
    }
  }
  const endCommit = commitEnd(committed);
  if (writes.length === 0) return endCommit;
  const end = recording.statements.startWrite();
  return (counts) => {
    endCommit?.(counts);
    for (const { index, sql, affected } of writes) {
      const count = counts.length === all.length && hasRowCount(sql, dialect) && counts[index];
      if (counts === "failed") affected.rows = 0;
      else if (Number.isSafeInteger(count)) affected.rows = Number(count);
      if (all.length === 1) noteOutcome(affected, sql, counts, log);
    }
    end();
  };
}

/**
 * Throws `WriteStopped` if a refetch must not run a call. It is part of `record`, so a driver needs
 * it only for a call that it cannot record beforehand.
 */
export function checkWrites(scope: Scope, { dialect, sql }: Pick<Script, "dialect" | "sql">): void {
  const { guard } = scope.recording;
  if (!guard) return;
  const writes = split(sql, dialect).flatMap((statement) => {
    const own = writesOf(statement, dialect);
    const isRoutine = own.length === 1 && SESSION_WRITE.test(writeOutline(statement, dialect));
    const calls = guard.allowance.callsWritingFunction(statement, dialect) ? [UNKNOWN_WRITE] : [];
    return isRoutine ? calls : [...own, ...calls];
  });
  if (guard.allows(writes)) return;
  // The connection is not inspected, because a pool can close it after the error.
  const unseen = { hasRun: true, params: () => undefined, describe: () => Promise.resolve({}) };
  const { recording } = guard;
  if (!recording.isOver) record({ ...scope, recording }, { dialect, sql, ...unseen })?.("failed");
  throw stopWrite(guard);
}

/** Like `record`, for a write of which not even the table is known. */
export function recordUnknownWrite(scope: Scope, warning: string): void {
  const { guard } = scope.recording;
  const recording = guard?.recording ?? scope.recording;
  recording.statements.hasUnknownWrites = true;
  recording.statements.addWarning(warning);
  if (guard && !guard.allows([UNKNOWN_WRITE])) throw stopWrite(guard);
  scope.recording.writes.push({ rows: 1 });
}

/** Like `record`, but keeps only whether the call writes, commits or rolls back. */
export function noteWrites(
  recording: Recording,
  { dialect, sql, session }: Pick<Script, "dialect" | "sql" | "session">,
): EndWrite | undefined {
  const all = split(sql, dialect);
  const log = session && recording.statements.writeLog(session);
  let end: EndWrite | undefined;
  let committed: Affected[] = [];
  for (const text of all) {
    const kind = kindOf(text, dialect);
    if (kind === "control" && log)
      committed = committed.concat(log.note(fromKeyword(text, dialect)));
    if (kind !== "write" || SESSION_WRITE.test(fromKeyword(text, dialect))) continue;
    // An import must not keep an object for each of its rows.
    if (recording.writes.length >= WRITES_MAX) {
      recording.mayHaveHiddenWrites = true;
      return undefined;
    }
    const write: Affected = { rows: 1 };
    recording.writes.push(write);
    log?.add(write);
    end = (counts) => noteOutcome(write, fromKeyword(text, dialect), counts, log);
  }
  // A script that fails can have committed its first statements.
  return (all.length === 1 && end) || commitEnd(committed);
}

/** Returns the function that takes the outcome of a call that commits these writes, if any. */
export function commitEnd(writes: Affected[]): EndWrite | undefined {
  if (writes.length === 0) return undefined;
  return (counts) => {
    if (counts !== "failed") confirmCommit(writes);
  };
}

/** After any error in a transaction, Postgres reports `ROLLBACK` as the result of `COMMIT`. */
export function isRollback(result: unknown): boolean {
  return Object(result).command === "ROLLBACK";
}

function noteOutcome(write: Affected, sql: string, counts: Counts, log?: WriteLog): void {
  if (counts === "failed") {
    write.isRolledBack = true;
    log?.noteFailure();
  } else {
    write.hasSucceeded = log !== undefined && CERTAIN_WRITE.test(sql);
  }
}

/** A connection is described before a call, so that description misses a `SET` within it. */
export function checkScript(script: string[], statements: Statements): void {
  const change = script.findIndex((sql) => changesIdentity(sql));
  if (change < 0 || !script.slice(change + 1).some(isRead)) return;
  statements.markIncomplete(
    "one call changed the role, search path or time zone, and then read",
    "send these statements in separate calls",
  );
}

function paramsOf(script: Script): string[] | undefined {
  try {
    return script.params();
  } catch {
    return undefined;
  }
}
