/**
 * Records node-postgres at `client.query`, where the connection is known.
 *
 * That call is often made from a callback, which by itself runs in the wrong request:
 *
 *     request 1   holds the pool's last connection
 *     request 2   pool.query(…) waits in pool.connect(callback)
 *     request 1   releases the connection, and so runs the callback, which calls client.query(…)
 *
 * So every callback that the pool or a client receives keeps the scope of its caller.
 */

import { runInScope, type Scope, statementScope } from "../context.js";
import { noteLease, noteRelease, noteUse } from "../read-only/connections.js";
import { isWriteStopped } from "../read-only/guard.js";
import { builtin, shared } from "../runtime.js";
import { DescriptionCache, Session } from "../sessions.js";
import { instrumentation } from "../statements.js";
import {
  type EndWrite,
  encodeValue,
  isRollback,
  keepScope,
  type Method,
  record,
  UncertainValue,
  wrap,
  wrapIfPresent,
} from "./hooks.js";

interface QueryConfig {
  text?: string;
  name?: string;
  values?: unknown[];
  callback?: unknown;
  /** Cursors and streams have this, and are themselves the result of `query`. */
  submit?: unknown;
  handleError?(error: unknown, connection: unknown): void;
  /** Of pg-query-stream. */
  cursor?: QueryConfig;
}

type Prepare = (value: unknown) => string | Uint8Array | null;

export interface PgClient {
  constructor: { Query?: new (config: QueryConfig) => { prepare(connection: object): void } };
  connection?: Partial<
    Record<"parsedStatements" | "submittedNamedStatements", Record<string, string>>
  >;
  connectionParameters?: Record<string, unknown>;
  /** A pool assigns it for each lease. */
  release?(isDiscarded?: unknown): void;
}

export interface PgPool {
  Client: new (...args: unknown[]) => PgClient;
  _clients?: PgClient[];
}

export interface PgModule {
  Client: { prototype: PgClient };
  Pool: { prototype: PgPool };
}

interface State {
  session: Session;
  /** Set while an inspection holds back the application's statements. */
  held?: Promise<unknown> | undefined;
}

/** The methods through which a client drives a cursor or stream. */
const EVENTS = [
  "handleCommandComplete",
  "handleDataRow",
  "handleEmptyQuery",
  "handleError",
  "handlePortalSuspended",
  "handleReadyForQuery",
  "handleRowDescription",
];

const PRISMA_SELECT = /^SELECT "\w+"\."\w+"\."\w+".* OFFSET \$\d+$/;

/** Bounds the descriptions of an application that has a database or role for each tenant. */
const CACHES_MAX = 1024;

const states = shared("pg.states", () => new WeakMap<PgClient, State>());
const caches = shared("pg.descriptions", () => new Map<string, DescriptionCache>());
/** With another library's wrapper between two of ours, an inspection would wait for itself. */
const inspections = shared("pg.inspections", () => new WeakSet<object>());

export function instrumentPgModule({ Client, Pool }: PgModule): void {
  instrumentPgClient(Client.prototype);
  keepScopes(Pool.prototype);
}

export function instrumentPgPool(pool: PgPool): void {
  keepScopes(pool);
  for (const client of pool._clients ?? []) instrumentPgClient(client);
  // A listener would come too late for the statements of the pool's `onConnect`.
  wrap(pool, "Client", () => {
    const Client = class extends pool.Client {};
    instrumentPgClient(Client.prototype);
    return Client as unknown as Method;
  });
}

export function instrumentPgClient(target: PgClient): void {
  wrap(
    target,
    "query",
    (query) =>
      function (config: string | QueryConfig | undefined, ...rest: unknown[]) {
        if (!config || inspections.has(config as object)) return query.call(this, config, ...rest);
        const scope = statementScope();
        const state = stateOf(this);
        const args = [withScope(config, scope), ...rest.map((arg) => keepScope(arg, scope))];
        let endWrite: EndWrite | undefined;
        try {
          endWrite = observe(this, state, scope, config, rest[0], query);
        } catch (error) {
          if (!isWriteStopped(error)) throw error;
          return fail(this, args, error);
        }
        const send = () =>
          state.held ? hold(state, args, () => query.apply(this, args)) : query.apply(this, args);
        return endWrite ? sendWrite(args, send, endWrite) : send();
      },
  );
}

/** Returns what `query` would, and reports the error as it does for a closed connection. */
function fail(client: PgClient, args: unknown[], error: unknown): unknown {
  const config: QueryConfig = Object(args[0]);
  const callback = [...args, config.callback].find((arg) => typeof arg === "function");
  if (config.submit) {
    if (callback) config.callback ??= callback;
    queueMicrotask(() => config.handleError?.(error, client.connection));
    return config;
  }
  if (!callback) return Promise.reject(error);
  queueMicrotask(() => (callback as Method<void>)(error));
  return undefined;
}

/** Reports the result, whether a callback or a promise gets it. `send` uses the changed `args`. */
function sendWrite(args: unknown[], send: Method<void>, endWrite: EndWrite): unknown {
  const config: QueryConfig = Object(args[0]);
  if (config.submit) {
    endWrite([]);
    return send();
  }
  const report = (error: unknown, results?: unknown) =>
    endWrite(
      error || isRollback(results)
        ? "failed"
        : [results].flat().map((result) => Object(result).rowCount),
    );
  const reporting = (callback: unknown): Method =>
    function (...outcome) {
      report(outcome[0], outcome[1]);
      return (callback as Method).apply(this, outcome);
    };
  const index = args.findLastIndex((arg) => typeof arg === "function");
  if (index >= 0) args[index] = reporting(args[index]);
  else if (typeof config.callback === "function") config.callback = reporting(config.callback);
  return send()?.then(
    (results: unknown) => {
      report(undefined, results);
      return results;
    },
    (error: unknown) => {
      report(error);
      throw error;
    },
  );
}

function keepScopes(pool: PgPool): void {
  let connects = 0;
  wrap(
    pool,
    "connect",
    (connect) =>
      function (...args: unknown[]) {
        connects += 1;
        const scope = statementScope();
        const [callback] = args;
        if (typeof callback !== "function") {
          const lease = connect.apply(this, args);
          if (!scope?.recording.guard) return lease;
          return lease.then((client: PgClient) => watchLease(client, scope));
        }
        const receive = (error: unknown, client?: PgClient, release?: unknown) =>
          client?.release && scope?.recording.guard
            ? callback(error, watchLease(client, scope), client.release)
            : callback(error, client, release);
        return connect.call(this, keepScope(receive, scope));
      },
  );
  wrap(
    pool,
    "query",
    (query) =>
      function (...args: unknown[]) {
        const scope = statementScope();
        const earlierConnects = connects;
        const result = query.apply(
          this,
          args.map((arg) => keepScope(arg, scope)),
        );
        if (scope && connects === earlierConnects) {
          scope.recording.statements.markLost(
            "a pool ran a statement without one of its clients",
            "turn off options such as Neon's `poolQueryViaFetch`",
          );
        }
        if (scope) checkPrisma(args[0], scope);
        return result;
      },
  );
}

function watchLease(client: PgClient, scope: Scope): PgClient {
  let { release } = client;
  client.release = (isDiscarded) => {
    if (release) noteRelease(client);
    release?.call(client, isDiscarded);
  };
  noteLease(client, scope, () => {
    client.release?.(true);
    // The pool throws if the application releases it too.
    release = undefined;
  });
  return client;
}

/** Prisma merges the queries of several requests before they reach the pool. */
function checkPrisma(config: unknown, { recording }: Scope): void {
  if (instrumentation().hasPrisma || !PRISMA_SELECT.test(Object(config).text ?? "")) return;
  recording.statements.markIncomplete(
    "a pool ran a statement in Prisma's style, but no Prisma client is instrumented",
    "pass the PrismaClient to instrument()",
  );
}

function stateOf(client: PgClient): State {
  let state = states.get(client);
  if (state) return state;
  const { host, port, database, user, options } = client.connectionParameters ?? {};
  const key = JSON.stringify([host, port, database, user, options]);
  const cache = caches.get(key) ?? new DescriptionCache();
  if (caches.size >= CACHES_MAX) caches.clear();
  caches.set(key, cache);
  state = { session: new Session(cache) };
  states.set(client, state);
  return state;
}

function observe(
  client: PgClient,
  state: State,
  scope: Scope | undefined,
  config: string | QueryConfig,
  argument: unknown,
  query: Method<PgClient>,
): EndWrite | undefined {
  const source: QueryConfig =
    typeof config === "string" ? { text: config } : (config.cursor ?? config);
  const { parsedStatements, submittedNamedStatements } = client.connection ?? {};
  const { name = "" } = source;
  const sql = source.text ?? parsedStatements?.[name] ?? submittedNamedStatements?.[name];
  if (typeof sql !== "string") {
    scope?.recording.statements.markLost("pg ran a query without `text`", "pass its text");
    return;
  }
  const values = Array.isArray(argument) && !source.submit ? argument : (source.values ?? []);
  const run = (script: string) => enqueue(state, () => inspect(client, query, script));
  const endWrite =
    scope &&
    record(scope, {
      dialect: "postgres",
      sql,
      session: client,
      params: () => values.map((value) => encode(value, client)),
      describe: () => state.session.describe(sql, (scripts) => scripts.map(run)),
    });
  state.session.note(sql, values);
  noteUse(client, scope, { sql, dialect: "postgres" }, () => Object(client).query("rollback"));
  return endWrite;
}

function withScope(config: string | QueryConfig, scope: Scope | undefined): unknown {
  if (typeof config === "string") return config;
  if (config.submit) {
    for (const name of EVENTS) wrapIfPresent(config, name, (handle) => keepScope(handle, scope));
  } else if (config.callback) {
    const value = keepScope(config.callback, scope);
    return Object.create(config, { callback: { value, writable: true, enumerable: true } });
  }
  return config;
}

/** Runs `step` after the earlier ones. pg has deprecated its own queue. */
function enqueue<Result>(state: State, step: () => Result | Promise<Result>): Promise<Result> {
  const result = (state.held ?? Promise.resolve()).then(step);
  const finish = () => {
    if (state.held === held) state.held = undefined;
  };
  const held = result.then(finish, finish);
  state.held = held;
  return result;
}

/** Postpones a call of `query`, and returns what that would. */
function hold(state: State, args: unknown[], call: () => unknown): unknown {
  // In an array, the statement's promise does not delay the next step.
  const sent = enqueue(state, () => [call()]);
  const config: QueryConfig = Object(args[0]);
  if (config.submit) return config;
  const callback = [...args, config.callback].find((arg) => typeof arg === "function");
  if (!callback) return sent.then(([result]) => result);
  sent.catch(callback as Method);
  return undefined;
}

async function inspect(client: PgClient, query: Method<PgClient>, text: string): Promise<string> {
  const config = { text, rowMode: "array", types: { getTypeParser: () => String } };
  inspections.add(config);
  const results = await runInScope(undefined, () => query.call(client, config));
  return [results].flat().at(-1).rows[0]?.[0];
}

function encode(value: unknown, client: PgClient): string {
  if (value === null || value === undefined) return "null";
  if (Array.isArray(value)) return `[${value.map((item) => encode(item, client))}]`;
  if (typeof value === "boolean" || Number.isSafeInteger(value)) return String(value);
  const prepared = typeof value === "object" ? prepareOf(client)(value) : String(value);
  type Buffers = { isUtf8(bytes: Uint8Array): boolean };
  // pg sends bytes in the binary format, where they can also be a text.
  if (prepared instanceof Uint8Array && builtin<Buffers>("node:buffer")?.isUtf8(prepared)) {
    throw new UncertainValue();
  }
  return encodeValue(prepared);
}

/** Returns pg's own conversion, which knows its settings. A client reveals it only to `bind`. */
function prepareOf({ constructor: { Query } }: PgClient): Prepare {
  let prepare: Prepare | undefined;
  const bind = (options: { valueMapper: Prepare }) => {
    prepare = options.valueMapper;
  };
  const ignore = () => {};
  const connection = { bind, parse: ignore, describe: ignore, execute: ignore, sync: ignore };
  if (Query) new Query({ text: "" }).prepare(connection);
  if (!prepare) throw new UncertainValue();
  return prepare;
}
