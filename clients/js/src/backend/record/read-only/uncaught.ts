/**
 * Keeps the error of a stopped write from ending the process, and out of its log. The application
 * does not catch it if nothing awaits the write, or if that runs in a timer. A listener for
 * `uncaughtException` would also change what happens to other errors.
 */

import { currentGuard } from "../context.js";
import { shared } from "../runtime.js";
import { isWriteStopped } from "./guard.js";

const EVENTS: unknown[] = ["uncaughtException", "uncaughtExceptionMonitor", "unhandledRejection"];

/** Call it before each stop, because libraries such as signal-exit restore an earlier method. */
export function ignoreUncaughtStops(): void {
  skipCalls(Object(globalThis).process, "emit", ([event, error]) => {
    // The application can replace our error with one of its own.
    return EVENTS.includes(event) && (isWriteStopped(error) || currentGuard()?.isStopped);
  });
  // Frameworks such as Hono log the errors of handlers there by default.
  skipCalls(console, "error", (args) => args.some(isWriteStopped));
}

/** A skipped call returns true, which for an event means that it was handled. */
function skipCalls(target: object, name: string, isSkipped: (args: unknown[]) => unknown): void {
  const hooks = shared("uncaught", () => new WeakSet<object>());
  const original = Object(target)[name];
  if (typeof original !== "function" || hooks.has(original)) return;
  function hook(this: unknown, ...args: unknown[]): unknown {
    return isSkipped(args) ? true : original.apply(this, args);
  }
  hooks.add(hook);
  Reflect.set(target, name, hook);
}
