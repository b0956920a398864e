/** What Express, Connect and their session middleware need beyond Node's own requests. */

import { runInScope } from "../context.js";
import { header } from "./headers.js";
import { guessPattern, parameterNames } from "./names.js";
import { type NodeRequest, type NodeResponse, SCOPE, wrap } from "./node-types.js";
import { hasCsrfToken, isReload } from "./reload.js";

const IS_PATCHED = Symbol.for("tidings.record.isPatched");
const ROUTINE_KEY = /^(?:cookie|flash)$|[cx]srf/i;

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
  for (const name of ["handleRequest", "handle_request"]) {
    const handle = prototype[name];
    if (!handle) continue;
    prototype[name] = function (this: unknown, request: NodeRequest, ...rest: unknown[]) {
      const work = () => handle.call(this, request, ...rest);
      return SCOPE in request ? runInScope(request[SCOPE], work) : work();
    };
  }
}

/** Keeps express-session from saving or touching the session, and from renewing its cookie. */
export function freezeSession(request: NodeRequest, response: NodeResponse): void {
  let isWrapped = false;
  observe(request, "session", () => {
    if (!request.sessionStore || !request.session) return;
    // A CSRF token can be bound to the ID of a session that the reload has just created.
    if (isReload(request) && !header(request, "cookie").includes(request.sessionID ?? "")) return;
    const needsToken = isReload(request) && !hasCsrfToken(request);
    const { session } = request;
    const saveSession = Object(session).save?.bind(session);
    const hasNewToken = () => needsToken && hasCsrfToken(request);
    const save = (done?: () => void) => (hasNewToken() ? saveSession(done) : void done?.());
    Object.defineProperty(session, "save", { value: save, configurable: true });
    if (isWrapped) return;
    isWrapped = true;
    // By now the middleware has hooked both methods. Its hooks ignore a session without an ID.
    for (const method of ["writeHead", "end"] as const) {
      wrap(response, method, (original, args) => {
        if (hasNewToken()) return original(...args);
        const { sessionID } = request;
        request.sessionID = undefined;
        try {
          return original(...args);
        } finally {
          request.sessionID = sessionID;
        }
      });
    }
  });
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

/** The names of the cookies of cookie-session that a refetch must not send. */
export function sessionCookies(request: NodeRequest): string[] {
  const { sessionOptions } = request;
  if (!sessionOptions) return [];
  if (isReload(request) && hasCsrfToken(request) && request.session?.isChanged) return [];
  const name = sessionOptions.name ?? "session";
  return [name, `${name}.sig`];
}

/** Calls `onAssigned` now, and after each assignment of the property. */
function observe(request: NodeRequest, name: keyof NodeRequest, onAssigned: () => void): void {
  onAssigned();
  if (Object.getOwnPropertyDescriptor(request, name)?.get) return;
  let value = request[name];
  Object.defineProperty(request, name, {
    configurable: true,
    enumerable: true,
    get: () => value,
    set(assigned) {
      value = assigned;
      onAssigned();
    },
  });
}
