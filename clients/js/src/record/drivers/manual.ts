/** Takes a statement from the application, without knowing its driver or its database. */

import type { Scope } from "../context.js";
import { type Dialect, kindOf } from "../sql-text.js";
import { encodeValue, record, UncertainValue } from "./hooks.js";

/** By default, MySQL has no `$1`, and no table name in double quotes. */
const STANDARD_START = /^[^'"`#]*?(?:\$[\w$]|\b(?:from|into|update)\s+(?:\w+\.)?")/i;
/** Databases differ in where such a string ends. */
const AMBIGUOUS_END = /\\'|\$\w*\$/;

export function recordManually(scope: Scope, text: string, values: readonly unknown[]): void {
  if (text.includes("??")) {
    scope.recording.statements.markIncomplete(
      "a statement has `??`, which can hide a table",
      "pass the formatted SQL to record()",
    );
  }
  const dialect = guessDialect(text);
  const isAmbiguous = dialect === "mysql" && AMBIGUOUS_END.test(text);
  const isCut = isAmbiguous && kindOf(text, dialect) === "write";
  const endWrite = record(scope, {
    dialect,
    sql: isCut ? text.replace(/['"$].*/s, "") : text,
    params: () => values.map(encode),
    describe: () => Promise.resolve({}),
  });
  endWrite?.([]);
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
