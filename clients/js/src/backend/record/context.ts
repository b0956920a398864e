/** The request that the running code works for. */

import type { Guard, Recording, Scope } from "./recording.js";
import { currentValue, runWith } from "./runtime.js";

export type { Scope };

/** The scope whose statements are wanted. It is undefined once the recording is over. */
export function currentScope(): Scope | undefined {
  const scope = currentValue() as Scope | undefined;
  return scope?.recording.isOver ? undefined : scope;
}

/** The scope to which a driver reports. Code that outlives a refetch's recording still has one. */
export function statementScope(): Scope | undefined {
  const scope = currentValue() as Scope | undefined;
  return scope?.recording.isOver ? scope.recording.guard?.lateScope : scope;
}

/** The guard of the refetch that the running code works for, until that expires. */
export function currentGuard(): Guard | undefined {
  const guard = (currentValue() as Scope | undefined)?.recording.guard;
  return guard?.isExpired ? undefined : guard;
}

/** A server can call a handler in an earlier refetch's context, which must not stop its writes. */
export function isAfterRefetch(): boolean {
  return currentGuard()?.recording.respondedAt !== undefined;
}

export function isInDriver(): boolean {
  return Boolean((currentValue() as Scope | undefined)?.isDriver);
}

/** The current request's recording, even if it is over or Tidings is unavailable. */
export function currentRecording(): Recording | undefined {
  const recording = (currentValue() as Scope | undefined)?.recording;
  return recording?.isWritesOnly ? undefined : recording;
}

/** Runs `work`, and everything that it starts, in `scope`. */
export function runInScope<T>(scope: Scope | undefined, work: () => T): T {
  return runWith(scope, work);
}

/** Like `runInScope`, for a driver that can reach its database by HTTP or through a worker. */
export function runInDriver<T>(scope: Scope | undefined, work: () => T): T {
  return runWith(scope && { ...scope, isDriver: true }, work);
}
