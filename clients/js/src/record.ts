/**
 * Live endpoints for Node.js. A wrapper starts a recording for a request that asks for one, and an
 * instrumented driver adds the statements that run for it.
 *
 * | step | module |
 * |---|---|
 * | A request arrives, and its response gets the ID | `backend/record/handlers` |
 * | The code that it runs knows its recording | `backend/record/context` |
 * | Its statements are noted | `backend/record/drivers`, `backend/record/statements` |
 * | A refetch's writes are stopped | `backend/record/read-only` |
 * | Tidings is called before and after it | `backend/record/server` |
 */

import { currentRecording, statementScope } from "./backend/record/context.js";
import { recordManually } from "./backend/record/drivers/manual.js";
import { isFirstLayer } from "./backend/record/handlers/express.js";
import { recordFetch } from "./backend/record/handlers/fetch.js";
import { asksForRefetch, type RequestHead } from "./backend/record/handlers/headers.js";
import {
  isNodeCall,
  recordNode,
  recordServers,
  type ServerOptions,
} from "./backend/record/handlers/node.js";
import { templatePages } from "./backend/record/handlers/pages.js";
import { unlistedRequests } from "./backend/record/handlers/routes.js";
import type { RecordOptions } from "./backend/record/handlers/visit.js";

export { scriptTag } from "./backend/record/handlers/pages.js";
export { instrument } from "./backend/record/instrument.js";
export { liveRouter } from "./backend/record/trpc.js";
export type { RecordOptions, ServerOptions };

/**
 * Records each request that asks for it, in the process's `node:http` and `node:https` servers.
 * In Next.js, call it in `register` of `instrumentation.ts`. It does nothing in the edge runtime.
 */
export function liveServer(options: Omit<ServerOptions, "name"> = {}): void {
  if (options.pages) templatePages().isOn = true;
  recordServers(options);
}

/**
 * Records a handler that takes a `Request`, or an event with a `request`, and returns a `Response`;
 * or one that takes Node's request and response.
 */
export function liveHandler<Args extends unknown[], Result>(
  handler: (...args: Args) => Result,
  options: RecordOptions = {},
): (...args: Args) => Result | Promise<Awaited<Result>> {
  return function (this: unknown, ...args) {
    const call = (passed: unknown[]) => handler.apply(this, passed as Args);
    if (isNodeCall(args)) return recordNode(() => call(args), args, options) as Result;
    return recordFetch(call, args, options) as Result;
  };
}

/** Middleware for Express and Connect. It belongs before all other middleware. */
export function liveMiddleware(
  options: ServerOptions = {},
): (request: object, response: object, next: () => void) => void {
  if (options.pages) templatePages().isOn = true;
  return function middleware(request, response, next) {
    const isOutermost = isFirstLayer(request, middleware);
    recordNode(next, [request, response], { ...options, isOutermost });
  };
}

/**
 * True if no person asked for the request, so that it should not count as a visit. Without an
 * argument, it is about the request that the running code works for.
 */
export function isRefetch(request?: RequestHead): boolean {
  if (!request) return currentRecording()?.isRefetch ?? false;
  return asksForRefetch(request) && !unlistedRequests().has(request);
}

/**
 * Adds a statement to the current request's recording, for a database layer that `instrument` does
 * not take. The placeholders are `?`, or `$1` on Postgres. Outside a recording, it does nothing.
 */
export function record(sql: string, params: readonly unknown[] = []): void {
  const scope = statementScope();
  scope?.recording.statements.defer(() => recordManually(scope, sql, params))();
}

/**
 * Makes the current response refetch after any write to these tables, or at that age. It is for
 * what the recorder cannot see, such as a cache, another service or the time.
 */
export function follow(
  tables: string | readonly string[],
  { maxAgeS }: { maxAgeS?: number | undefined } = {},
): void {
  const names = [tables].flat();
  if (!names.every((name) => typeof name === "string")) {
    throw new TypeError("`follow` takes the SQL name of a table, or an array of them");
  }
  if (maxAgeS !== undefined && !(Number.isSafeInteger(maxAgeS) && maxAgeS > 0)) {
    throw new RangeError(`\`maxAgeS\` must be a positive integer, found ${maxAgeS}`);
  }
  const recording = currentRecording();
  if (!recording) return;
  recording.hasCalledFollow = true;
  recording.follow(names, maxAgeS);
}
