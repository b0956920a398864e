/** What all drivers need: replacing a method, keeping a callback's scope, and noting a script. */

import { encodeParam } from "../../adapters/params.js";
import { currentScope, runInScope, type Scope } from "../context.js";
import { changesIdentity } from "../sessions.js";
import { type Dialect, isControl, isRead, split } from "../sql-text.js";
import type { Statement, Statements } from "../statements.js";

// biome-ignore lint/suspicious/noExplicitAny: a wrapper passes on whatever it gets
export type Method<This = unknown> = (this: This, ...args: any[]) => any;

const WRAPPER = Symbol.for("tidings.record.wrapper");
/** The stores of express-session have a column `sid`, unlike an application's own `sessions`. */
const SESSION_WRITE =
  /^\s*(?:(?:insert|replace)[a-z ]* into|update|delete from) \S*sessions?\b.*\bsid\b/is;

/** Replaces a method, unless it is missing, or any copy of this module has already done so. */
export function wrap<This>(
  target: This,
  name: string,
  around: (original: Method<This>) => Method<This>,
): void {
  const original = Reflect.get(Object(target), name);
  if (typeof original !== "function" || WRAPPER in original) return;
  const value = Object.assign(around(original), { [WRAPPER]: true });
  Object.defineProperty(target, name, { value, writable: true, configurable: true });
}

/** True if `value` has all these methods. */
export function hasMethods(value: unknown, ...names: string[]): boolean {
  return names.every((name) => typeof Reflect.get(Object(value), name) === "function");
}

/**
 * Makes a callback run in the current scope, or in none. A driver calls it from the socket or the
 * pool, whose context is that of the request that opened or last released a connection.
 */
export function keepScope<Value>(callback: Value, scope = currentScope()): Value {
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
  /** Called only for a read. If it throws, the read is followed by its tables. */
  params(): string[] | undefined;
  /** Not called for a script that only has statements such as `BEGIN`. */
  describe(): Statement["connection"];
}

/** Adds the statements of one call to a recording. */
export function record({ recording, part }: Scope, script: Script): void {
  const { dialect } = script;
  const all = split(script.sql, dialect);
  const wanted = all.filter((sql) => !isControl(sql));
  if (wanted.length === 0) return;
  if (dialect === "postgres" && all.length > 1) checkScript(all, recording.statements);
  const connection = script.describe();
  for (const sql of wanted) {
    recording.hasWritten ||= !isRead(sql) && !SESSION_WRITE.test(sql);
    const params = all.length === 1 && isRead(sql) ? paramsOf(script) : undefined;
    recording.statements.add({ dialect, sql, params, part, connection });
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
