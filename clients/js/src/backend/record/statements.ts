/**
 * Collects the statements of one request, without duplicates and within a recording's limits.
 *
 * A page runs 3 statements once, and `select … from users where id = $1` for each of 5,000 rows. At
 * the 1,001st statement, that form is replaced by its outline, which has no values and is followed
 * by its tables. Its later executions add nothing, and the other 3 keep their values.
 */

import { type Affected, WriteLog } from "./rollbacks.js";
import { shared } from "./runtime.js";
import { type Dialect, outline, writeTarget } from "./sql-text.js";
import { warnOnce } from "./warnings.js";

const STATEMENTS_MAX = 1000;
/** The server accepts 2 MiB. The remainder is for the other members of the body. */
const BYTES_MAX = 2 * 1024 * 1024 - 64 * 1024;
/** Bounds how long a page stays stale if one of its statements could not be sent. */
export const INCOMPLETE_MAX_AGE_S = 60;
const WARNINGS_MAX = 20;
/** How long a recording waits for a write that its request has not awaited. */
const WRITE_WAIT_MS = 1000;

/** An item of `connections`. */
export interface Description {
  id?: string;
  role?: string;
  search_path?: string[];
  settings?: Record<string, string | null>;
  functions?: string[];
  changed?: boolean;
  approximate?: boolean;
  replica?: boolean;
}

export interface Statement {
  dialect: Dialect;
  /** A function takes MySQL's `sql_mode`, on which the outline of a write depends. */
  sql: string | ((sqlMode: string) => string);
  /** The JSON text of each value. Without them, a read is followed by its tables. */
  params?: string[] | undefined;
  part?: string | undefined;
  /** Set for a write. Its driver corrects the number when the result arrives. */
  affected?: Affected | undefined;
  /** True for a write of a session store. */
  routine?: true | undefined;
  /** Resolves to undefined if the connection could not be inspected, and never rejects. */
  connection: Promise<Description | undefined>;
}

interface Entry extends Omit<Statement, "connection" | "sql"> {
  sql: string;
  connection: number;
  /** True if a write has only its verb and table left. */
  isTarget?: boolean;
}

interface Instrumentation {
  isUsed: boolean;
  hasPrisma: boolean;
  /** The required methods that could not be hooked. */
  missingHooks?: Set<string>;
}

/** What `instrument` has been called with in this process. */
export function instrumentation(): Instrumentation {
  return shared("instrumentation", () => ({ isUsed: false, hasPrisma: false }));
}

/** Without a hook, any statement can be lost or go to another request. */
export function reportMissingHook(name: string): void {
  const state = instrumentation();
  state.missingHooks ??= new Set();
  state.missingHooks.add(name);
  warnOnce(incompleteWarning(...missingHook(name)));
}

function missingHook(name: string): [cause: string, fix: string] {
  return [
    `the method \`${name}\` of your database library or framework cannot be hooked`,
    "upgrade @tidings/client, or use a version of that library that its manual lists",
  ];
}

function incompleteWarning(cause: string, fix: string): string {
  return `${cause}, so the page refetches every ${INCOMPLETE_MAX_AGE_S} s; ${fix}`;
}

const encoder = new TextEncoder();

export class Statements {
  /** False if a statement is missing or uncertain. `encode` then limits the recording's age. */
  isComplete = true;
  /** True if a write can be missing. A warning names the cause. */
  hasUnknownWrites = false;
  /** False if a statement may have served other calls than its own, so that it belongs to all. */
  hasParts = true;
  /** Counts the calls of drivers that do not write, such as a read or `BEGIN`. */
  otherCalls = 0;
  /** By their JSON text. */
  readonly #entries = new Map<string, Entry>();
  /** The JSON texts of the outlines that have replaced their statements. */
  readonly #outlines = new Set<string>();
  readonly #connections: string[] = [];
  readonly #unfinished = new Set<() => void>();
  readonly #undescribed = new Set<Promise<void>>();
  /** The executions of each write, by the JSON text of its entry. */
  readonly #executions = new Map<string, Affected[]>();
  readonly #writeLogs = new Map<object, WriteLog>();
  readonly #writesInFlight = new Set<Promise<void>>();
  readonly #warnings = new Set<string>();
  readonly #logsWarnings: boolean;
  #bytes = 0;
  #hasWaited = false;

  constructor({ logsWarnings = true }: { logsWarnings?: boolean } = {}) {
    this.#logsWarnings = logsWarnings;
  }

  /** True if the drivers have reported every statement so far. */
  get hasSeenAll(): boolean {
    const { isUsed, missingHooks } = instrumentation();
    return isUsed && !missingHooks?.size && this.isComplete && this.#unfinished.size === 0;
  }

  get isEmpty(): boolean {
    return this.#entries.size + this.#unfinished.size + this.#undescribed.size === 0;
  }

  add(statement: Statement): void {
    const added = statement.connection.then((description) => {
      this.#undescribed.delete(added);
      if (!description) {
        this.isComplete = false;
        const cause = "a database connection could not be inspected";
        this.addWarning(incompleteWarning(cause, "see the application's log"));
      }
      const { sql } = statement;
      const text = typeof sql === "string" ? sql : sql(description?.settings?.sql_mode ?? "");
      this.#insert({
        ...statement,
        sql: text,
        connection: this.#indexOf(description ?? { changed: true }),
      });
    });
    this.#undescribed.add(added);
  }

  /** `session` is any object that stands for one connection. */
  writeLog(session: object): WriteLog {
    const log = this.#writeLogs.get(session) ?? new WriteLog();
    this.#writeLogs.set(session, log);
    return log;
  }

  /** Returns a function that calls `add` once. If it has not been called, `encode` calls it. */
  defer(add: () => void): () => void {
    const finish = () => {
      try {
        if (this.#unfinished.delete(finish)) add();
      } catch (error) {
        // A driver calls this on the way to the application, which must not fail.
        this.markLost(
          `a statement was not recorded because of a ${Object(error).name}`,
          "report this with the version of your driver",
        );
      }
    };
    this.#unfinished.add(finish);
    return finish;
  }

  /** Reports that a statement cannot be followed reliably. */
  markIncomplete(cause: string, fix: string): void {
    this.isComplete = false;
    const warning = incompleteWarning(cause, fix);
    this.addWarning(warning);
    if (this.#logsWarnings) warnOnce(warning);
  }

  /** Like `markIncomplete`, for a statement that is missing, and may have written. */
  markLost(cause: string, fix: string): void {
    this.hasUnknownWrites = true;
    this.markIncomplete(cause, fix);
  }

  /** The console shows it. It has at most 300 bytes, and no values. */
  addWarning(warning: string): void {
    if (this.#warnings.size < WARNINGS_MAX) this.#warnings.add(warning);
  }

  /** Makes `encode` wait for a write's commit and count. Call the result at its end. */
  startWrite(): () => void {
    let end: () => void;
    const write = new Promise<void>((resolve) => (end = resolve));
    this.#writesInFlight.add(write);
    return () => {
      this.#writesInFlight.delete(write);
      end();
    };
  }

  /** Returns the body of the `PUT`, with these further members. */
  async encode(members: Record<string, unknown>): Promise<string> {
    if (this.#writesInFlight.size > 0 && !this.#hasWaited) await this.waitForWrites();
    for (const name of instrumentation().missingHooks ?? []) {
      this.markLost(...missingHook(name));
    }
    for (const finish of this.#unfinished) finish();
    await Promise.all(this.#undescribed);
    if (
      this.#entries.size === 0 &&
      !members.tables &&
      !members.stopped &&
      !instrumentation().isUsed
    ) {
      warnOnce(
        "a recorded request ran no statement that Tidings could see, so its page will not " +
          "update; pass your database client to instrument() of @tidings/client/record",
      );
    }
    const maxAgeS = Math.min(Number(members.max_age_s ?? Infinity), INCOMPLETE_MAX_AGE_S);
    const rest = JSON.stringify({
      ...members,
      ...(!this.isComplete && { max_age_s: maxAgeS }),
      ...(this.hasUnknownWrites && { unknown_writes: true }),
      ...(this.#warnings.size > 0 && { warnings: [...this.#warnings] }),
    });
    const entries = this.#encodeEntries();
    const lists = `"statements":[${entries}],"connections":[${this.#connections}]`;
    return rest === "{}" ? `{${lists}}` : `{${lists},${rest.slice(1)}`;
  }

  /**
   * Waits for `closed`, and then until a turn of the event loop has left no write running. Drivers
   * report the end only of writes, so any other call around `closed` makes it wait its full time.
   */
  async waitForWrites(closed?: Promise<void>): Promise<void> {
    const { otherCalls } = this;
    const wait = async () => {
      await closed;
      do {
        await Promise.all(this.#writesInFlight);
        await new Promise((resolve) => setTimeout(resolve, 0));
      } while (this.#writesInFlight.size > 0 && !this.#hasWaited);
    };
    let timer = 0;
    const timeout = new Promise((resolve) => (timer = setTimeout(resolve, WRITE_WAIT_MS)));
    await Promise.race([wait(), timeout]);
    if (closed && this.otherCalls > otherCalls) await timeout;
    clearTimeout(timer);
    this.#hasWaited = true;
  }

  #encodeEntries(): string[] {
    const sums = new Map<string, number | undefined>();
    for (const [json, entry] of this.#entries) {
      const key = this.hasParts ? json : toJsonWithoutPart(entry);
      const executions = this.#executions.get(json);
      sums.set(
        key,
        executions
          ?.filter((execution) => !execution.isRolledBack)
          .reduce((sum, { rows }) => sum + rows, sums.get(key) ?? 0),
      );
    }
    return [...sums].map(([json, rows]) =>
      rows === undefined ? json : `${json.slice(0, -1)},"rows":${rows}}`,
    );
  }

  #indexOf(description: Description): number {
    const json = JSON.stringify(description);
    if (!this.#connections.includes(json) && this.#connections.length < STATEMENTS_MAX) {
      this.#connections.push(json);
      this.#bytes += sizeOf(json);
    }
    return this.#connections.indexOf(json);
  }

  #insert(entry: Entry): void {
    if (entry.affected) {
      const json = toJson(entry);
      if (!this.#executions.has(json)) this.#executions.set(json, []);
      this.#executions.get(json)?.push(entry.affected);
    }
    if (this.#outlines.size > 0 && this.#outlines.has(toJson(outlineOf(entry)))) return;
    const isFull = this.#outlines.size >= STATEMENTS_MAX || entry.connection < 0;
    if (isFull) this.#leaveOut(entry);
    else this.#put(entry);
    if (this.#load() > 1) this.#shrink();
  }

  #put(entry: Entry): void {
    const json = toJson(entry);
    if (this.#entries.has(json)) return;
    this.#entries.set(json, entry);
    this.#bytes += sizeOf(json);
  }

  #remove(json: string): void {
    if (this.#entries.delete(json)) this.#bytes -= sizeOf(json);
  }

  #load(): number {
    return loadOf(this.#entries.size, this.#bytes);
  }

  /** Replaces the largest forms by their outlines, until half of the room is free. */
  #shrink(): void {
    const forms = new Map<string, { outline: Entry; members: string[]; bytes: number }>();
    for (const [json, entry] of this.#entries) {
      if (this.#outlines.has(json)) continue;
      const outline = outlineOf(entry);
      const key = toJson(outline);
      const form = forms.get(key) ?? { outline, members: [], bytes: 0 };
      forms.set(key, form);
      form.members.push(json);
      form.bytes += sizeOf(json);
    }
    const largestFirst = [...forms].sort(
      ([, left], [, right]) =>
        loadOf(right.members.length, right.bytes) - loadOf(left.members.length, left.bytes),
    );
    for (const [key, form] of largestFirst) {
      if (this.#load() <= 0.5) return;
      for (const json of form.members) this.#remove(json);
      this.#outlines.add(key);
      this.#put(form.outline);
    }
    // Targets go last.
    const weight = ([json, entry]: [string, Entry]) => (entry.isTarget ? 0 : json.length);
    while (this.#entries.size > 0 && this.#load() > 1) {
      const [json, entry] = [...this.#entries].reduce((longest, next) =>
        weight(next) > weight(longest) ? next : longest,
      );
      this.#remove(json);
      this.#leaveOut(entry);
    }
  }

  /** Takes a statement that does not fit. Of a write, it keeps the verb and the table. */
  #leaveOut(entry: Entry): void {
    if (entry.affected) {
      const sql = !entry.isTarget && entry.connection >= 0 && writeTarget(entry.sql);
      if (sql) this.#put({ ...entry, sql, isTarget: true });
      else this.hasUnknownWrites = true;
    }
    this.markIncomplete(
      `a request ran more than ${STATEMENTS_MAX} different statements, or 2 MiB of SQL`,
      "divide it into several requests",
    );
  }
}

/** The share of the tighter limit that is used. */
function loadOf(statements: number, bytes: number): number {
  return Math.max(statements / STATEMENTS_MAX, bytes / BYTES_MAX);
}

/** Includes the comma that follows an item. */
function sizeOf(json: string): number {
  // Encoding takes longer than all else that is done for a statement.
  return (/[^\0-\x7f]/.test(json) ? encoder.encode(json).length : json.length) + 1;
}

function outlineOf(entry: Entry): Entry {
  if (entry.affected) return entry;
  return { ...entry, sql: outline(entry.sql, entry.dialect), params: undefined };
}

function toJsonWithoutPart(entry: Entry): string {
  return toJson({ ...entry, part: undefined });
}

function toJson({ sql, params, part, routine, connection }: Entry): string {
  // The server refuses JSON with a lone surrogate, which drivers replace in the same way.
  const text = sql.replace(/\p{Surrogate}/gu, "\ufffd");
  const json = JSON.stringify({ sql: text, part, routine, connection });
  return params ? `${json.slice(0, -1)},"params":[${params}]}` : json;
}
