/** Takes a statement from the application, without knowing its driver or its database. */

import type { Scope } from "../context.js";
import { RULES } from "../rules.js";
import { type Dialect, kindOf, split, writeTarget } from "../sql-text.js";
import { encodeValue, record, UncertainValue } from "./hooks.js";

/** By default, MySQL has no `$1`, and no table name in double quotes. */
const STANDARD_START = /^[^'"`#]*?(?:\$[\w$]|\b(?:from|into|update)\s+(?:\w+\.)?")/i;

export function recordManually(scope: Scope, text: string, values: readonly unknown[]): void {
  if (text.includes("??")) {
    const { statements } = scope.recording;
    statements.hasUnknownWrites ||= kindOf(text, "mysql") === "write";
    statements.markIncomplete(
      "a statement has `??`, which can hide a table",
      "pass the formatted SQL to record()",
    );
  }
  const dialect = guessDialect(text);
  const endWrite = record(scope, {
    dialect,
    sql: dialect === "mysql" ? unambiguousPart(text, scope) : text,
    hasRun: true,
    params: () => values.map(encode),
    describe: () => Promise.resolve({}),
  });
  endWrite?.([]);
}

/** Ends a script at the target of an ambiguous write. What follows can be within a string. */
function unambiguousPart(script: string, { recording }: Scope): string {
  const all = split(script, "mysql");
  const index = all.findIndex(
    (sql) => kindOf(sql, "mysql") === "write" && RULES.ambiguous_string.test(sql),
  );
  if (index < 0) return script;
  const [write = "", ...rest] = all.splice(index);
  const target = rest.length === 0 && writeTarget(write);
  if (target) return [...all, target].join(";");
  recording.writes.push({ rows: 1 });
  recording.statements.markLost(
    "a write with ambiguous strings cannot be recorded",
    "pass its values to record() as parameters",
  );
  return all.join(";");
}

/** Errs towards MySQL, whose rules take the most text for values. */
function guessDialect(sql: string): Dialect {
  if (STANDARD_START.test(sql)) return "postgres";
  // The outline of a read must not take Postgres's operator `#>` for a comment.
  return kindOf(sql, "sqlite") === "read" && !/[`;]/.test(sql) ? "sqlite" : "mysql";
}

/** Drivers differ in what they make of a time, an array or an object. */
function encode(value: unknown): string {
  if (typeof value === "boolean" || Number.isFinite(value)) return String(value);
  const isCertain = typeof value === "string" || typeof value === "bigint" || value === null;
  if (!isCertain && !(value instanceof Uint8Array)) throw new UncertainValue();
  return encodeValue(value);
}
