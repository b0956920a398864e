/** Finds what a statement writes, and compares that with what a refetch is allowed. */

import { RULES, without } from "../rules.js";
import { type Dialect, kindOf, wordsOf, writeOutline } from "../sql-text.js";

/** In lower case. An empty schema is not named, and an empty column stands for the whole table. */
export type Write = readonly [schema: string, table: string, column: string];

export const UNKNOWN_WRITE: Write = ["", "$unknown", ""];

const WRITE_STARTS = new RegExp(RULES.write_start, "gi");
const CALLS = /(?<![\w$])([\w$]+|"[^"]+"|`[^`]+`|\[[^\]]+\])\s*\(/g;

/** The members of the response to a refetch's `POST`. */
export interface Lists {
  allow_writes?: unknown;
  writing_functions?: unknown;
}

export class Allowance {
  /** Like writes, but `*` matches any name. */
  readonly #entries: Write[];
  readonly #functions: Set<string>;

  /** Without lists, it allows nothing. */
  constructor({ allow_writes: entries, writing_functions: functions }: Lists = {}) {
    this.#entries = Array.isArray(entries) ? entries.filter(Array.isArray).map(toWrite) : [];
    this.#functions = new Set(Array.isArray(functions) ? functions.map(String).map(nameOf) : []);
  }

  allows([schema, table, column]: Write): boolean {
    const matches = (pattern: string, name: string) => pattern === "*" || pattern === name;
    return this.#entries.some(
      (entry) =>
        (schema === "" || matches(entry[0], schema)) &&
        matches(entry[1], table) &&
        matches(entry[2], column),
    );
  }

  callsWritingFunction(statement: string, dialect: Dialect): boolean {
    if (this.#functions.size === 0) return false;
    const calls = [...writeOutline(statement, dialect).matchAll(CALLS)];
    return calls.some(([, name]) => this.#functions.has(nameOf(name)));
  }
}

/** Errs towards a wider write: the whole table, or an unknown one. */
export function writesOf(statement: string, dialect: Dialect): Write[] {
  if (kindOf(statement, dialect) !== "write") return [];
  if (RULES.private_write.test(wordsOf(statement, dialect))) return [];
  const writes = writesIn(writeOutline(statement, dialect));
  // MySQL accepts a table in double quotes only in this mode.
  const mayHaveQuotes = dialect === "mysql" && writes.includes(UNKNOWN_WRITE);
  return mayHaveQuotes ? writesIn(writeOutline(statement, dialect, "ANSI_QUOTES")) : writes;
}

function writesIn(outline: string): Write[] {
  const writes = [...outline.matchAll(WRITE_STARTS)].flatMap((start): Write[] => {
    const text = outline.slice(start.index + start[0].length);
    const [, schema, table] = RULES.written_table.exec(text) ?? [];
    if (!table) return [UNKNOWN_WRITE];
    return assignedColumns(text).map((column) => [nameOf(schema), nameOf(table), nameOf(column)]);
  });
  return writes.length > 0 ? writes : [UNKNOWN_WRITE];
}

/** Returns one empty name unless `write` is an `UPDATE` whose columns are certain. */
function assignedColumns(write: string): string[] {
  if (!/^update/i.test(write)) return [""];
  let flat = write;
  while (RULES.innermost_brackets.test(flat)) flat = without(RULES.innermost_brackets, flat);
  const assignments = (RULES.assignments.exec(flat)?.[1] ?? "").split(",");
  const columns = assignments.map((text) => RULES.assigned_column.exec(text)?.[1] ?? "");
  return columns.includes("") ? [""] : columns;
}

function toWrite([schema, table, column]: unknown[]): Write {
  return [String(schema), String(table), String(column)];
}

function nameOf(quoted = ""): string {
  return quoted.replace(/^["`[]|["`\]]$/g, "").toLowerCase();
}
