/** What Express, Connect and their session middleware need beyond Node's own requests. */

import { runInScope } from "../context.js";
import { hasUnfinishedWork } from "../read-only/connections.js";
import { reportMissingHook } from "../statements.js";
import { guessPattern, parameterNames } from "./names.js";
import { type NodeRequest, type NodeResponse, observe, SCOPE } from "./node-types.js";
import { endStopped } from "./refusal.js";

const IS_PATCHED = Symbol.for("tidings.record.isPatched");
const ROUTINE_KEY = /^(?:cookie|flash)$|[cx]srf/i;

type Next = (error?: unknown) => void;

/** True if Express runs `middleware` before any code that could refuse the request. */
export function isFirstLayer(request: object, middleware: unknown): boolean {
  const { app } = request as NodeRequest;
  const layers = (app?._router ?? app?.router)?.stack;
  // Express 4 begins with two layers of its own.
  const first = layers?.find(({ name }) => name !== "query" && name !== "expressInit");
  return first?.handle === middleware && !app?.parent;
}

/** Follows a request through Express's routers. The result returns its route's pattern. */
export function observeRouting(request: NodeRequest): () => string | undefined {
  const parameters = new Map<string, string>();
  let baseUrl = "";
  // A router assigns the parameters before each layer, and restores `baseUrl` when it is left.
  observe(request, "params", () => {
    patchLayers(request);
    for (const [segment, name] of parameterNames(request.params)) parameters.set(segment, name);
  });
  observe(request, "route", () => {
    baseUrl = request.baseUrl ?? "";
  });
  return () => {
    const path = request.route?.path;
    if (path === undefined) return undefined;
    // Express keeps the matched text of a router's mount path, and not its pattern.
    const prefix = baseUrl && guessPattern(baseUrl, parameters);
    return prefix && path === "/" ? prefix : prefix + String(path);
  };
}

/**
 * Makes each layer run in the scope of its own request. Middleware that calls `next` from a shared
 * connection or a queue would otherwise continue in the scope of another request, or in none.
 */
function patchLayers({ app }: NodeRequest): void {
  // Express 4 has `_router`, and throws if `router` is read.
  const layer = (app?._router ?? app?.router)?.stack?.[0];
  const prototype = layer && Object.getPrototypeOf(layer);
  if (!prototype || prototype === Object.prototype || prototype[IS_PATCHED]) return;
  prototype[IS_PATCHED] = true;
  if (!prototype.handleRequest && !prototype.handle_request) reportMissingHook("handleRequest");
  for (const name of ["handleRequest", "handle_request"]) {
    const handle = prototype[name];
    if (!handle) continue;
    prototype[name] = function (
      this: unknown,
      request: NodeRequest,
      response: NodeResponse,
      next: Next,
    ) {
      const work = () => handle.call(this, request, response, hideStop(request, response, next));
      return SCOPE in request ? runInScope(request[SCOPE], work) : work();
    };
  }
}

/** Keeps a stopped refetch's error from the error handlers, unless they may have to clean up. */
function hideStop(request: NodeRequest, response: NodeResponse, next: Next): Next {
  const guard = request[SCOPE]?.recording.guard;
  if (!guard) return next;
  return (error) => {
    const isError = error && error !== "route" && error !== "router";
    if (isError && guard.isStopped && !hasUnfinishedWork(guard)) endStopped(response, guard);
    else next(error);
  };
}

/** The result returns true if the data of express-session or cookie-session has changed. */
export function observeSession(request: NodeRequest): () => boolean {
  const snapshot = () =>
    JSON.stringify(Object.entries(request.session ?? {}).filter(([key]) => !ROUTINE_KEY.test(key)));
  let initial: string | undefined;
  observe(request, "session", () => {
    if (request.session) initial ??= snapshot();
  });
  // cookie-session replaces the property, and reports even an empty new session as changed.
  return () => {
    if (initial) return snapshot() !== initial;
    const { isNew, isPopulated, isChanged } = Object(request.session);
    return Boolean(isNew ? isPopulated : isChanged);
  };
}
