/** What the drivers for MySQL and MariaDB share: values, row counts and a connection's state. */

import type { Scope } from "../context.js";
import { noteUse } from "../read-only/connections.js";
import { isWriteStopped } from "../read-only/guard.js";
import { shared } from "../runtime.js";
import { DescriptionCache, mysqlEffectOf } from "../sessions.js";
import { fromKeyword, split } from "../sql-text.js";
import type { Description } from "../statements.js";
import { encodeValue, record, UncertainValue } from "./hooks.js";

/** It reads no table, and so takes no snapshot. */
export const INSPECTION =
  "select database(), concat(@@hostname, ':', @@port), @@read_only, @@sql_mode, @@time_zone, " +
  "@@collation_connection, @@default_week_format, @@div_precision_increment, @@lc_time_names";
/** Both drivers take these options, which override the application's parsers. */
export const INSPECTION_QUERY = {
  sql: INSPECTION,
  rowsAsArray: true,
  nestTables: false,
  namedPlaceholders: false,
  typeCast: (field: { string(): string | null }) => field.string(),
};

const PLAIN = /^\s*(?:select|insert|update|delete|with)\b/i;
/** An inspection must not separate these from the statement before them. */
const ABOUT_PREVIOUS = /\b(?:found_rows|row_count)\s*\(|@@[\w.]*(?:error|warning)_count/i;
const UPSERT = /^\s*replace\b|\bon\s+duplicate\s+key\b/i;
const AUTOCOMMIT = /^set\b.*(?:[\s.,]|@@)autocommit\s*=\s*(\w+)/is;

export interface Call {
  sql: string;
  /** Undefined if they are unknown. */
  values: readonly unknown[] | undefined;
  /** Returns the driver's literal for a time, in the connection's zone. */
  escape(time: Date): string;
  /** Queues `INSPECTION_QUERY` at once, and returns its row. */
  inspect(): Promise<unknown[]>;
  rollBack(): unknown;
  hasRun?: boolean;
}

/** Takes the driver's result or results, or undefined after an error. */
export type Finish = (results: unknown) => void;

const sessions = shared("mysql.sessions", () => new WeakMap<object, MysqlSession>());

/** What has been set on one connection, by any request or outside of one. */
export class MysqlSession {
  readonly #cache = new DescriptionCache();
  #latest: Promise<Description | undefined> | undefined;
  #hasAssignments = false;
  /** Later statements can depend on something that the description lacks. */
  #isChanged = false;
  #isInTransaction = false;
  #commitsEachStatement = true;
  /** The recording for which the open transaction ran its first statement. */
  #snapshot: { recordingId: string | undefined } | undefined;

  /** `connection` is any object that stands for one. */
  static of(connection: object): MysqlSession {
    const session = sessions.get(connection) ?? new MysqlSession();
    sessions.set(connection, session);
    return session;
  }

  /**
   * Takes each call just before it is queued. It returns a function if it writes or commits, and
   * throws only `WriteStopped`.
   */
  observe(call: Call, scope: Scope | undefined): Finish | undefined {
    if (call.sql === INSPECTION) return undefined;
    try {
      const finish = scope && this.#record(call, scope);
      const isPlain = PLAIN.test(call.sql) && !call.sql.includes(";");
      for (const sql of isPlain ? [call.sql] : split(call.sql, "mysql")) this.#note(sql, scope);
      noteUse(this, scope, { sql: call.sql, dialect: "mysql" }, call.rollBack);
      return finish;
    } catch (error) {
      if (isWriteStopped(error)) throw error;
      scope?.recording.statements.markLost(
        `a statement was not recorded because of a ${Object(error).name}`,
        "report this with the version of your driver",
      );
      return undefined;
    }
  }

  /** Takes a reset, which can undo settings, and ends the transaction. */
  noteReset(): void {
    if (this.#hasAssignments) this.forgetDescription();
    this.#isInTransaction = false;
    this.#snapshot = undefined;
  }

  forgetDescription(): void {
    this.#cache.clear();
    this.#latest = undefined;
  }

  #record(call: Call, scope: Scope): Finish | undefined {
    const endWrite = record(scope, {
      dialect: "mysql",
      sql: call.sql,
      session: this,
      hasRun: call.hasRun,
      params: () => call.values?.map((value) => encode(value, call)),
      describe: () => this.#describe(call),
    });
    // An upsert reports each row that it replaces twice.
    const rowsOf = (result: unknown) =>
      Math.ceil(Number(Object(result).affectedRows) / (UPSERT.test(call.sql) ? 2 : 1));
    return endWrite && ((results) => endWrite(results ? [results].flat().map(rowsOf) : "failed"));
  }

  #describe({ sql, inspect }: Call): Promise<Description | undefined> {
    if (!ABOUT_PREVIOUS.test(sql)) this.#latest = this.#cache.get(() => inspect().then(describe));
    // The description precedes the call, so it misses a `USE` within it.
    const isScript = sql.includes(";") && split(sql, "mysql").slice(0, -1).some(isChange);
    const description = (!isScript && this.#latest) || Promise.resolve(undefined);
    if (!this.#isChanged) return description;
    return description.then((members) => members && { ...members, changed: true });
  }

  #note(sql: string, scope: Scope | undefined): void {
    const text = fromKeyword(sql, "mysql");
    if (PLAIN.test(text)) {
      if (this.#isInTransaction || !this.#commitsEachStatement) this.#checkSnapshot(scope);
      return;
    }
    const autocommit = AUTOCOMMIT.exec(text)?.[1];
    if (autocommit) this.#commitsEachStatement = /^(?:1|on|true)$/i.test(autocommit);
    if (/^(?:begin|start|commit|rollback)\b(?!.*\bto\b)/is.test(text)) {
      this.#isInTransaction = /^(?:begin|start)|\band\s+chain\b/i.test(text);
      this.#snapshot = undefined;
    }
    if (!isChange(text)) return;
    this.#hasAssignments = true;
    this.#isChanged ||= mysqlEffectOf(text) === "changed";
    this.forgetDescription();
  }

  #checkSnapshot(scope: Scope | undefined): void {
    this.#snapshot ??= { recordingId: scope?.recording.id };
    if (!scope || this.#snapshot.recordingId === scope.recording.id) return;
    scope.recording.statements.markIncomplete(
      "a connection keeps a transaction from before the request, whose snapshot can be old",
      "commit or roll back before you release a connection",
    );
  }
}

/** Takes the row of `INSPECTION`. */
export function describe(row: unknown[]): Description {
  const [database, id, readOnly, sqlMode, timeZone, collation, weekFormat, digits, locale] = row;
  return {
    id: String(id),
    search_path: database ? [String(database)] : [],
    replica: !["0", "OFF"].includes(String(readOnly)),
    settings: {
      sql_mode: String(sqlMode),
      time_zone: String(timeZone),
      collation_connection: String(collation),
      default_week_format: String(weekFormat),
      div_precision_increment: String(digits),
      lc_time_names: String(locale),
    },
  };
}

function isChange(sql: string): boolean {
  return mysqlEffectOf(sql) !== "none";
}

function encode(value: unknown, call: Call): string {
  if (value instanceof Date) return encodeValue(call.escape(value).replaceAll("'", ""));
  if (typeof value === "boolean" || Number.isFinite(value)) return String(Number(value));
  const isCertain = typeof value === "string" || typeof value === "bigint" || value === null;
  if (!isCertain && !(value instanceof Uint8Array)) throw new UncertainValue();
  return encodeValue(value);
}
