/**
 * Ends what a stopped refetch has left open. This code works until its write raises an error, and
 * anyone can send a refetch's header:
 *
 *     const client = await pool.connect();
 *     await client.query("begin");
 *     await client.query("update …");     rolled back once the error has been handled
 *     await client.query("commit");
 *     client.release();                   closed a second later, so that the pool can replace it
 *
 * It errs towards leaving a connection alone: one that other code has used since is not touched.
 */

import { runInScope, type Scope } from "../context.js";
import type { Guard } from "../recording.js";
import { RULES } from "../rules.js";
import { shared } from "../runtime.js";
import { type Dialect, split, wordsOf } from "../sql-text.js";

/** How long the application has to release a connection after a stopped write. */
const RELEASE_WAIT_MS = 1000;
const BOUNDARY = /\b(?:abort|begin|commit|end|listen|rollback|start)\b/i;

/** Connections, each of which one refetch holds, with the function that ends that. */
class Holds {
  readonly #holders = new WeakMap<object, Guard>();
  readonly #ends = new WeakMap<Guard, Map<object, () => unknown>>();

  holderOf(connection: object): Guard | undefined {
    return this.#holders.get(connection);
  }

  /** Replaces any earlier hold. Without a guard, it only removes that. */
  set(connection: object, guard: Guard | undefined, end: () => unknown): void {
    this.delete(connection);
    if (!guard || guard.isExpired) return;
    this.#holders.set(connection, guard);
    this.#ends.set(guard, (this.#ends.get(guard) ?? new Map()).set(connection, end));
  }

  delete(connection: object): void {
    const guard = this.#holders.get(connection);
    if (guard) this.#ends.get(guard)?.delete(connection);
    this.#holders.delete(connection);
  }

  hasAny(guard: Guard): boolean {
    return Boolean(this.#ends.get(guard)?.size);
  }

  /** Returns a function that ends those of the guard's present holds that remain by then. */
  deferEnd(guard: Guard): () => void {
    const holds = [...(this.#ends.get(guard) ?? [])];
    return () => {
      for (const [connection, end] of holds) {
        if (this.#ends.get(guard)?.get(connection) !== end) continue;
        this.delete(connection);
        // It fails if the connection is lost, or if the transaction has ended without a statement.
        runInScope(guard.lateScope, async () => end()).catch(() => {});
      }
    };
  }
}

const leases = shared("leases", () => new Holds());
const transactions = shared("transactions", () => new Holds());

/** Takes a connection that a pool has handed out. `close` must make room for another. */
export function noteLease(connection: object, scope: Scope | undefined, close: () => unknown) {
  leases.set(connection, scope?.recording.guard, close);
}

/** Takes a transaction that has begun without a statement. */
export function noteBegin(connection: object, scope: Scope | undefined, rollBack: () => unknown) {
  transactions.set(connection, scope?.recording.guard, rollBack);
}

/** Takes a connection that is released, or a transaction that ends without a statement. */
export function noteRelease(connection: object): void {
  leases.delete(connection);
  transactions.delete(connection);
}

/** Takes each script that a connection runs, in any scope or in none. */
export function noteUse(
  connection: object,
  scope: Scope | undefined,
  { sql, dialect }: { sql: string; dialect: Dialect },
  rollBack: () => unknown,
): void {
  const guard = scope?.recording.guard;
  if (leases.holderOf(connection) !== guard) leases.delete(connection);
  if (!(guard ?? transactions.holderOf(connection)) || !BOUNDARY.test(sql)) return;
  for (const statement of split(sql, dialect)) {
    const words = wordsOf(statement, dialect);
    if (/^(?:begin|start)\b/i.test(words)) transactions.set(connection, guard, rollBack);
    // Such a connection is meant to outlive the request.
    else if (/^listen\b/i.test(words)) leases.delete(connection);
    else if (RULES.transaction_end.test(words) && !RULES.savepoint_rollback.test(words)) {
      transactions.delete(connection);
    }
  }
}

/** True if the application's error handlers can still have to roll back or release something. */
export function hasUnfinishedWork(guard: Guard): boolean {
  return guard.hasForcedRollback || leases.hasAny(guard) || transactions.hasAny(guard);
}

/** Call it for each stopped write. */
export function cleanUpConnections(guard: Guard): void {
  // Other requests can share the connection, and their writes must not join this transaction.
  afterMicrotasks(() => {
    if (!transactions.hasAny(guard)) return;
    guard.hasForcedRollback = true;
    transactions.deferEnd(guard)();
  });
  if (leases.hasAny(guard)) setTimeout(leases.deferEnd(guard), RELEASE_WAIT_MS);
}

/** Runs `work` after the promises that can settle now, and before any I/O if the runtime can. */
function afterMicrotasks(work: () => void): void {
  const nextTick = Reflect.get(globalThis, "process")?.nextTick ?? setTimeout;
  queueMicrotask(() => nextTick(work));
}
