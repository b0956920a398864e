/**
 * Records mysql2 at `connection.addCommand`, through which `query`, `execute` and prepared
 * statements pass, also with promises. By then, `query` has written its values into the text, so
 * `??`, arrays, objects and `queryFormat` need no rule here.
 *
 * A pool and a socket call back in the context of another request, so each callback and event
 * keeps the scope of its caller.
 */

import { type Scope, statementScope } from "../context.js";
import { noteLease, noteRelease } from "../read-only/connections.js";
import { hasMethods, keepScope, type Method, wrap, wrapIfPresent } from "./hooks.js";
import { type Call, type Finish, INSPECTION_QUERY, MysqlSession } from "./mysql.js";

interface Command {
  /** Of `query` and `execute`. */
  sql?: string;
  /** Of `prepare`. */
  query?: string;
  /** Of `execute`. */
  statement?: { query: string };
  parameters?: unknown[];
  onResult?: Method | undefined;
  emit: Method;
  once(event: "end", listener: () => void): void;
}

interface Connection {
  destroy(): void;
  escape(value: unknown): string;
  query(options: object, callback: (error: unknown, rows: [unknown[]]) => void): void;
}

interface Pool {
  listeners(event: "connection"): unknown[];
  prependListener(event: "connection", listener: (connection: Connection) => void): void;
}

/** Takes the module, a pool or a connection. Returns false for anything else. */
export function instrumentMysql2(driver: unknown): boolean {
  const { Connection, Pool, connection, pool } = Object(driver);
  if (isConnection(Connection?.prototype) && isPool(Pool?.prototype)) {
    instrumentConnection(Connection.prototype);
    instrumentPool(Pool.prototype);
    return true;
  }
  // A wrapper for promises has the other as a member.
  const corePool = [pool, driver].find(isPool);
  const coreConnection = [connection, driver].find(isConnection);
  if (corePool) instrumentPool(corePool);
  else if (coreConnection) instrumentConnection(coreConnection);
  return Boolean(corePool ?? coreConnection);
}

function isConnection(value: unknown): value is Connection {
  return hasMethods(value, "addCommand", "execute", "unprepare");
}

function isPool(value: unknown): value is Pool {
  return hasMethods(value, "getConnection", "execute", "_removeConnection");
}

function instrumentPool(target: Pool): void {
  wrap(
    target,
    "getConnection",
    (get) =>
      function (callback: Method<void>) {
        // The application's own listener can run `SET`.
        if (!this.listeners("connection").includes(instrumentConnection)) {
          this.prependListener("connection", instrumentConnection);
        }
        const scope = statementScope();
        const receive = (error: unknown, connection?: Connection) => {
          if (connection) instrumentLease(connection, scope);
          return callback(error, connection);
        };
        return get.call(this, keepScope(receive, scope));
      },
  );
}

function instrumentLease(connection: Connection, scope: Scope | undefined): void {
  instrumentConnection(connection);
  const session = MysqlSession.of(connection);
  noteLease(session, scope, () => connection.destroy());
  wrapIfPresent(connection, "release", (release) => () => {
    noteRelease(session);
    return release.call(connection);
  });
}

function instrumentConnection(target: Connection): void {
  wrap(
    target,
    "addCommand",
    (add) =>
      function (command: Command) {
        const scope = statementScope();
        command.onResult = keepScope(command.onResult, scope);
        command.emit = keepScope(command.emit, scope);
        try {
          observe(this, command, scope);
        } catch (error) {
          queueMicrotask(() => fail(command, error));
          return command;
        }
        return add.call(this, command);
      },
  );
}

/** Ends a command that was not sent. A pool releases its connection at `end`. */
function fail(command: Command, error: unknown): void {
  try {
    if (command.onResult) command.onResult(error);
    else command.emit("error", error);
  } finally {
    command.emit("end");
  }
}

function observe(connection: Connection, command: Command, scope: Scope | undefined): void {
  const session = MysqlSession.of(connection);
  const { query, onResult } = command;
  const sql = command.sql ?? command.statement?.query;
  if (typeof sql === "string") {
    const finish = session.observe(callOf(connection, sql, command.parameters ?? []), scope);
    if (finish) reportResult(command, finish);
  } else if (query && onResult && scope) {
    // The application can catch the error of `prepare`, and then executes nothing.
    command.onResult = function (...outcome) {
      const call = { ...callOf(connection, query, undefined), hasRun: true };
      if (outcome[0]) session.observe(call, scope)?.(undefined);
      return onResult.apply(this, outcome);
    };
  } else if ("user" in command || "resetConnectionResponse" in command) {
    session.noteReset();
    // `changeUser` can also select another database.
    if ("user" in command) session.forgetDescription();
  }
}

function callOf(connection: Connection, sql: string, values: Call["values"]): Call {
  const inspect = () =>
    new Promise<unknown[]>((resolve, reject) => {
      connection.query(INSPECTION_QUERY, (error, rows) =>
        error ? reject(error) : resolve(rows[0]),
      );
    });
  const rollBack = () => void connection.query({ sql: "rollback" }, () => {});
  return { sql, values, inspect, rollBack, escape: (time) => connection.escape(time) };
}

function reportResult(command: Command, finish: Finish): void {
  const { onResult } = command;
  if (!onResult) {
    finish([]);
    return;
  }
  let hasResult = false;
  command.onResult = function (...outcome) {
    hasResult = true;
    finish(outcome[0] ? undefined : outcome[1]);
    return onResult.apply(this, outcome);
  };
  // If `execute` cannot prepare its statement, it ends without a result.
  command.once("end", () => setTimeout(() => hasResult || finish(undefined)));
}
