/**
 * Records Postgres.js 3 and 4.
 *
 * A query is lazy. Its `handle` runs in the request that first awaits it, which gives the scope.
 * Its text and values are final only once a connection has sent it, so they are read at its end.
 * Its `handler` identifies the pool, transaction or reserved connection that it belongs to.
 */

import { type Scope, statementScope } from "../context.js";
import { noteLease, noteRelease, noteUse } from "../read-only/connections.js";
import { confirmCommit, type WriteLog } from "../rollbacks.js";
import { builtin, shared } from "../runtime.js";
import { DescriptionCache, type Run, Session } from "../sessions.js";
import { codePattern, kindOf, split } from "../sql-text.js";
import type { Statement } from "../statements.js";
import {
  checkScript,
  checkWrites,
  encodeValue,
  isRollback,
  keepScope,
  type Method,
  noteWrites,
  record,
  UncertainValue,
  wrap,
  wrapIfPresent,
} from "./hooks.js";

type Handler = (query: Query) => void;

interface Query extends Promise<unknown> {
  handler: Handler;
  executed: boolean;
  strings: string[];
  args: unknown[];
  options: { onexecute?: unknown; isInspection?: boolean };
  cursorRows?: number;
  cursorFn?: unknown;
  forEachFn?: unknown;
  streaming?: boolean;
  onlyDescribe?: boolean;
  statement?: { string: string; types: number[] } | null;
  parameters?: unknown[];
  /** Version 4: the queries of a batch, the text, and the values as they were sent. */
  parts?: Query[];
  text?: string;
  source?: { values?: unknown[] } | null;
  raw(): Query;
  resolve(result: unknown): void;
  reject(error: unknown): void;
}

interface Sql {
  unsafe(text: string, values?: unknown[], options?: object): Query;
}

export interface PostgresJs extends Sql {
  options: { max: number; fetch_types?: boolean };
  reserve(): Promise<Sql & { release(): void }>;
}

/** A pool, or one connection that is taken from it. */
interface Target {
  sql: Sql;
  session: Session;
  pool?: PostgresJs;
  /** Those of its pool. */
  options: PostgresJs["options"];
  /** True if the application's own `BEGIN` would leave this connection in a transaction. */
  isSingle?: boolean;
  /** The file that has the text of the query. */
  path?: unknown;
}

const TIMESTAMPTZ = 1184;
const PLACEHOLDER = codePattern("postgres", String.raw`(?<![\w$])\$\d+`);

/** By handler. */
const targets = shared("postgres.targets", () => new WeakMap<object, Target>());

export function instrumentPostgresJs(pool: PostgresJs): void {
  const query = pool.unsafe("");
  if (targets.has(query.handler)) return;
  const session = new Session(new DescriptionCache());
  const { options } = pool;
  register({ sql: pool, session, pool, options, isSingle: options.max === 1 });
  wrap(pool, "reserve", (reserve) => () => {
    const reserved = reserve.call(pool);
    const scope = statementScope();
    const onReserved = (sql: Sql & { release(): void }) => {
      const leased = session.lease(false);
      register({ sql, session: leased, options, isSingle: true });
      if (scope?.recording.guard) watchLease(sql, leased, scope);
    };
    // This callback precedes the application's, and version 4's promise keeps its methods.
    reserved.then(onReserved, () => {});
    return reserved;
  });
  wrap<Query>(
    Object.getPrototypeOf(query),
    "handle",
    (handle) =>
      function () {
        const target = this.executed ? undefined : targets.get(this.handler);
        // Version 3 sends the `BEGIN` of `sql.begin` through the pool, with `onexecute`.
        if (target && !this.options.isInspection && !this.options.onexecute) {
          if (rejectIfStopped(this, target)) return undefined;
          observe(this, target);
        }
        return handle.call(this);
      },
  );
}

function watchLease(sql: Sql & { release(): void }, session: Session, scope: Scope): void {
  let isReleased = false;
  wrapIfPresent(sql, "release", (release) => () => {
    noteRelease(session);
    // By then, another request can have the connection.
    if (!isReleased) release.call(sql);
    isReleased = true;
  });
  noteLease(session, scope, () => sql.release());
}

function rejectIfStopped(query: Query, target: Target): boolean {
  const scope = statementScope();
  if (!scope?.recording.guard || query.onlyDescribe) return false;
  try {
    const texts = (query.parts ?? [query]).map((part) => expectedText(part, target));
    checkWrites(scope, { dialect: "postgres", sql: texts.join("\n;") });
    return false;
  } catch (error) {
    query.executed = true;
    query.reject(error);
    return true;
  }
}

/** The text that a connection will build. It throws if the query is invalid. */
function expectedText(query: Query, { options, path }: Target): string {
  type Files = { readFileSync(path: unknown, encoding: string): string };
  if (path) return builtin<Files>("node:fs")?.readFileSync(path, "utf8") ?? "";
  return query.text ?? roughText(query, options);
}

function register(target: Target): void {
  const { sql, session, pool, options } = target;
  targets.set(sql.unsafe("").handler, target);
  for (const name of ["begin", "savepoint"]) {
    const hook = pool && name === "begin" ? wrap : wrapIfPresent;
    hook(sql, name, (start) => (...args: unknown[]) => {
      const recording = statementScope()?.recording;
      let log: WriteLog | undefined;
      let rollBack: (() => void) | undefined;
      const withTarget = (work: Method) => (inner: Sql) => {
        const innerSession = pool ? session.lease(true) : session;
        register({ sql: inner, session: innerSession, options });
        // Version 4 sends the statements that begin and end a transaction without a query.
        log = recording?.statements.writeLog(innerSession);
        rollBack = log?.mark();
        if (name === "begin") {
          // Version 3 has sent BEGIN through the pool, which is in no transaction itself.
          confirmCommit(recording?.statements.writeLog(session).note("commit"));
          log?.note("begin");
        }
        wrapIfPresent(inner, "rollback", (original) => () => {
          rollBack?.();
          return original.call(inner);
        });
        return work(inner);
      };
      // `savepoint` is also a template tag.
      const isTag = Array.isArray(args[0]);
      const work = isTag ? (inner: Method) => inner(...args) : args.at(-1);
      if (typeof work !== "function") return start.apply(sql, args);
      const modes = isTag ? [] : args.slice(0, -1);
      const transaction = start.call(sql, ...modes, withTarget(work as Method));
      if (!recording) return transaction;
      // A rejection that the application does not handle must still be reported.
      return transaction.then(
        (result: unknown) => {
          if (name === "begin") confirmCommit(log?.note("commit"));
          return result;
        },
        (error: unknown) => {
          rollBack?.();
          throw error;
        },
      );
    });
  }
  wrapIfPresent(sql, "file", (file) => (...args: unknown[]) => {
    const query: Query = file.apply(sql, args);
    targets.set(query.handler, { ...target, path: args[0] });
    wrap(query, "resolve", (resolve) => (result: unknown) => {
      session.note(roughText(query), query.args);
      resolve.call(query, result);
    });
    return query;
  });
}

function observe(query: Query, target: Target): void {
  const scope = statementScope();
  query.cursorFn &&= keepScope(query.cursorFn, scope);
  query.forEachFn &&= keepScope(query.forEachFn, scope);
  const parts = query.parts ?? [query];
  const script = parts.map((part) => roughText(part)).join(";");
  const isWanted = scope && !query.onlyDescribe;
  const isWritesOnly = isWanted && (scope.recording.isWritesOnly || isOnlyControl(script));
  if (isWritesOnly) observeWrites(query, script, target, scope);
  const connection = isWanted && !isWritesOnly && describe(query, script, target, scope);
  target.session.note(script, query.parts?.flatMap((part) => part.args) ?? query.args);
  const { session } = target;
  if (target.isSingle) {
    const rollBack = () => target.sql.unsafe("rollback");
    noteUse(session, scope, { sql: script, dialect: "postgres" }, rollBack);
  }
  if (!connection) return;
  const { identityChanges } = session;
  const { statements } = scope.recording;
  const isWrite = split(script, "postgres").some((sql) => kindOf(sql, "postgres") === "write");
  const stopWaiting = isWrite ? statements.startWrite() : undefined;
  /** The result of each part. */
  let results: unknown[] | "failed" = [];
  const finish = statements.defer(() => {
    // `sendReserved` replaces the handler.
    const isPooled = target.pool !== undefined && targets.has(query.handler);
    if (isPooled && target.session.identityChanges > identityChanges) reportMixedPool(scope);
    const texts = parts.map(textOf);
    if (query.parts) checkScript(texts, statements);
    for (const [index, part] of parts.entries()) {
      const params = () => sentValues(part).map(encode);
      const sql = texts[index] ?? "";
      const describe = () => connection;
      const end = record(scope, {
        dialect: "postgres",
        sql,
        session,
        params,
        describe,
        hasRun: true,
      });
      end?.(results === "failed" ? results : [Object(results[index]).count]);
    }
  });
  const settle = (outcome: typeof results) => {
    results = outcome;
    finish();
    stopWaiting?.();
  };
  onSettled(
    query,
    (result) => settle(query.parts ? Object(result) : [result]),
    () => settle("failed"),
  );
}

function observeWrites(query: Query, sql: string, { session }: Target, { recording }: Scope): void {
  // A file has no text yet.
  if (sql === "") recording.mayHaveHiddenWrites = true;
  const end = noteWrites(recording, { dialect: "postgres", sql, session });
  if (!end) return;
  wrapIfPresent(query, "resolve", (resolve) => (result: unknown) => {
    end(isRollback(result) ? "failed" : []);
    resolve.call(query, result);
  });
  // Unlike `onSettled`, this does not hide an unhandled rejection.
  wrapIfPresent(query, "reject", (reject) => (error: unknown) => {
    end("failed");
    reject.call(query, error);
  });
}

/** False for a file, whose text is not known yet. */
function isOnlyControl(script: string): boolean {
  return (
    script !== "" && split(script, "postgres").every((sql) => kindOf(sql, "postgres") === "control")
  );
}

/**
 * The text without its values, which is enough to recognise a `SET`. With the pool's `options`, it
 * has the names and lists of version 3's helpers.
 */
function roughText({ strings, args }: Query, options?: object): string {
  // A file has no text until it has been read.
  if (strings.length <= 1) return String(strings[0] ?? "");
  const isFragment = (value: unknown) => value instanceof Promise && "strings" in value;
  const inner = (before: string, value: unknown): string => {
    if (isFragment(value)) return roughText(value as Query, options);
    if (Array.isArray(value) && isFragment(value[0])) {
      return value.map((item) => ` ${inner(before, item)}`).join("");
    }
    // Helpers have a `then` that throws. Of them, only a parameter has a `type`.
    const helper = Object(value);
    if (!options || !helper.then || "type" in helper) return "$1";
    return String(helper.build?.(before, [], [], options) ?? helper.value);
  };
  return strings.reduce((text, next, index) => text + inner(text, args[index - 1]) + next);
}

function describe(
  query: Query,
  script: string,
  target: Target,
  scope: Scope,
): Statement["connection"] {
  const { sql, session, pool } = target;
  // After a lasting `SET`, the connections of a pool differ, and it does not reveal which it uses.
  if (pool && pool.options.max > 1 && session.identityChanges > 0) {
    // A cursor's end cannot be observed. Without `fetch_types`, version 3's `reserve` can hang.
    const canReserve = !query.cursorRows && !query.streaming && pool.options.fetch_types !== false;
    if (canReserve) return sendReserved(query, pool, session);
    reportMixedPool(scope);
  }
  return session.describe(script, runner(sql));
}

function reportMixedPool({ recording }: Scope): void {
  recording.statements.markIncomplete(
    "Postgres.js ran a statement on a pool in which SET had changed some connections",
    "use SET LOCAL in a transaction",
  );
}

/** The query's own `then` would start it. */
function onSettled(query: Query, onResult: (result: unknown) => void, onError = onResult): void {
  Promise.prototype.then.call(query, onResult, onError);
}

/** Makes a query run on a connection that has just been inspected. */
function sendReserved(query: Query, pool: PostgresJs, session: Session): Statement["connection"] {
  return new Promise((resolve) => {
    const send = async () => {
      try {
        const reserved = await pool.reserve();
        onSettled(query, () => reserved.release());
        resolve(await session.lease(false).describe(roughText(query), runner(reserved)));
        reserved.unsafe("").handler(query);
      } catch (error) {
        resolve(undefined);
        query.reject(error);
      }
    };
    query.handler = Object.assign(send, query.handler);
  });
}

function runner(sql: Sql): Run {
  const run = async (script: string): Promise<string> => {
    const query = sql.unsafe(script, [], { isInspection: true }).raw();
    // A rejected query fails its transaction, even after a rollback to a savepoint.
    query.reject = (error) => query.resolve({ error });
    const result = await new Promise<object>((resolve) => query.then(resolve as Method));
    if ("error" in result) throw result.error;
    return String([result].flat(3).at(-1));
  };
  return (scripts) => scripts.map(run);
}

/** Empty if the query could not be built, and so has not run. */
function textOf(query: Query): string {
  try {
    const text = query.statement?.string || query.text || "";
    const types = query.statement?.types ?? [];
    if (!types.includes(TIMESTAMPTZ)) return text;
    // A `Date` declares this type, where the server would infer that of a column.
    return text.replace(PLACEHOLDER, (token, name?: string) =>
      name && types[Number(name.slice(1)) - 1] === TIMESTAMPTZ ? `${name}::timestamptz` : token,
    );
  } catch {
    return "";
  }
}

function sentValues(query: Query): unknown[] {
  // Version 3 serialises `parameters` in place.
  if (!("source" in query)) return query.parameters ?? [];
  if (query.source?.values) return query.source.values;
  const values = query.parameters ?? [];
  // The form of a string depends on its parameter's type, which can be JSON.
  if (!values.every(Number.isSafeInteger)) throw new UncertainValue();
  return values.map(String);
}

function encode(value: unknown): string {
  if (value !== null && typeof value !== "string") throw new UncertainValue();
  return encodeValue(value);
}
