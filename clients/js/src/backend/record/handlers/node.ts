/** Records the requests of `node:http`: in one handler, in middleware, or in the whole process. */

import { currentGuard, currentScope, isAfterRefetch, runInScope, type Scope } from "../context.js";
import type { Recording } from "../recording.js";
import { builtin, shared } from "../runtime.js";
import { warnOnce } from "../warnings.js";
import { noteWrittenCookies, type SessionRule } from "./cookies.js";
import { checkPolicy } from "./csp.js";
import { observeRouting, observeSession } from "./express.js";
import {
  allowRequestHeaders,
  asksForRecording,
  CONDITIONAL_HEADERS,
  hasWritingMethod,
  header,
  isPreflight,
  type ResponseHeaders,
  setRecording,
  setSkipped,
} from "./headers.js";
import { guessPattern } from "./names.js";
import {
  beforeHooks,
  headersOf,
  NEXT_META,
  type NodeRequest,
  type NodeResponse,
  SCOPE,
  wrap,
} from "./node-types.js";
import { asksForLoader, serveLoader, templatePages } from "./pages.js";
import { endStopped, withhold } from "./refusal.js";
import { markReload } from "./reload.js";
import {
  excludingSetting,
  isReadOnly,
  mayReportWrites,
  type Paths,
  unlistedRequests,
} from "./routes.js";
import { protectSessions, SessionWatcher } from "./session-middleware.js";
import { applySpareCookies } from "./spare-cookie.js";
import { observeUser } from "./user.js";
import { isSuccess, type RecordOptions, Visit } from "./visit.js";
import { reportWrites, writesOnlyScope } from "./writes.js";

export interface ServerOptions extends RecordOptions {
  /** Also records a browser's requests for pages, which a template's `scriptTag` makes live. */
  pages?: boolean | undefined;
}

interface WrapperOptions extends ServerOptions {
  isOutermost?: boolean;
}

/**
 * Names a recorded request in flight. Next.js makes some rewrites by a request to its own port,
 * with the same headers. That request continues the recording that the middleware has begun.
 */
const PARENT_HEADER = "tidings-parent";

function scopesByKey(): Map<string, Scope> {
  return shared("parents", () => new Map());
}

interface WholeServer extends Paths {
  isRecorded: boolean;
  hasLivePages: boolean;
}

/** What `liveServer` and the component for Next.js know of each other. */
export function wholeServer(): WholeServer {
  return shared("wholeServer", () => ({ isRecorded: false, hasLivePages: false }));
}

export function recordServers(options: ServerOptions): void {
  if (wholeServer().isRecorded) return;
  wholeServer().isRecorded = true;
  wholeServer().routes = options.routes;
  wholeServer().postReads = options.postReads;
  type Emit = (event: string, ...args: unknown[]) => boolean;
  for (const name of ["node:http", "node:https"]) {
    const prototype = builtin<{ Server?: { prototype: { emit: Emit } } }>(name)?.Server?.prototype;
    if (!prototype) continue;
    const { emit } = prototype;
    prototype.emit = function (event, ...args) {
      const work = () => emit.call(this, event, ...args);
      return event === "request" ? recordNode(work, args, options) !== false : work();
    };
  }
}

export function isNodeCall([request, response]: unknown[]): boolean {
  return Boolean(Object(request).headers) && typeof Object(response).writeHead === "function";
}

/** Calls `work`, which handles the request and the response that `args` starts with. */
export function recordNode(work: () => unknown, args: unknown[], options: WrapperOptions): unknown {
  const [request, response] = args as [NodeRequest, NodeResponse];
  if (options.pages && asksForLoader(request)) return serveLoader(request, response);
  applySpareCookies(request);
  const parent = scopesByKey().get(header(request, PARENT_HEADER));
  if (!parent && !request[SCOPE]) skipIfUnlisted(request, response, options);
  const isAllowed = !unlistedRequests().has(request);
  if (isAllowed) markReload(request);
  // An outer wrapper without the option `pages` has not recorded a page.
  if (request[SCOPE] || (SCOPE in request && !(options.pages && isLivePage(request, options)))) {
    const scope = request[SCOPE];
    if (scope && options.name) scope.recording.name = options.name;
    return runInScope(scope, work);
  }
  if (parent) return enter(parent, args, work);
  const isAsked = asksForRecording(request) || isLivePage(request, options);
  if (isAllowed && isAsked) return record(work, args, options);
  // A query library sends our headers to every route, so a preflight must allow them everywhere.
  if (isPreflight(request)) beforeHeaders(response, (_status, all) => allowRequestHeaders(all));
  // A request without a server is made within the process, perhaps by one that is recorded.
  const isInternal = !request.socket?.server && !isAfterRefetch();
  if (isInternal && currentGuard()) return work();
  const target = request.originalUrl ?? request.url ?? "/";
  if (isReadOnly(request, target, options)) return runReadOnly(work, args, options);
  if (hasWritingMethod(request) && !(isInternal && currentScope())) {
    const isListed = mayReportWrites(target, options);
    if (isListed) return watchWrites(work, request, response);
    beforeHeaders(response, (_status, headers) => noteWrittenCookies(request, headers));
  }
  if (isInternal) return work();
  // The socket can still have the context of an earlier request.
  request[SCOPE] = undefined;
  return runInScope(undefined, work);
}

/** Stops the writes of a refetch or a lookup that is not recorded. */
async function runReadOnly(
  work: () => unknown,
  args: unknown[],
  options: WrapperOptions,
): Promise<unknown> {
  const [request, response] = args as [NodeRequest, NodeResponse];
  const visit = await Visit.start(request, args, options, { isRecorded: false });
  if (response.destroyed) return;
  if (visit.guard) withhold(request, response, visit.guard);
  finishWith(request, response, visit);
  if (hasWritingMethod(request)) reportBeforeHeaders(visit.scope, request, response);
  return enter(visit.scope, args, work);
}

function watchWrites(work: () => unknown, request: NodeRequest, response: NodeResponse): unknown {
  const scope = writesOnlyScope();
  // This keeps the scope from one layer of Express to the next.
  observeRouting(request);
  reportBeforeHeaders(scope, request, response);
  attach(scope, request, response);
  return runInScope(scope, work);
}

function reportBeforeHeaders(
  { recording }: Scope,
  request: NodeRequest,
  response: NodeResponse,
): void {
  let isEnded = false;
  wrap(response, "end", (end, args) => {
    isEnded = true;
    return end(...args);
  });
  beforeHeaders(response, (status, headers) => {
    reportWrites(recording, request, { status, headers, isEnded });
    if (!recording.isWritesOnly) return;
    recording.isOver = true;
    noteWrittenCookies(request, headers);
  });
}

function skipIfUnlisted(request: NodeRequest, response: NodeResponse, paths: Paths): void {
  const target = request.originalUrl ?? request.url ?? "/";
  const setting = excludingSetting(request.method, target, paths);
  if (!setting || unlistedRequests().has(request)) return;
  unlistedRequests().add(request);
  if (asksForRecording(request)) {
    beforeHeaders(response, (_status, all) => setSkipped(all, setting));
  }
}

/** A browser cannot add a header to the request for a document. */
function isLivePage(request: NodeRequest, { pages = false }: ServerOptions): boolean {
  const isDocument = request.method === "GET" && header(request, "accept").includes("text/html");
  return isDocument && (pages || wholeServer().hasLivePages);
}

async function record(
  work: () => unknown,
  args: unknown[],
  options: WrapperOptions,
): Promise<unknown> {
  const [request, response] = args as [NodeRequest, NodeResponse];
  const visit = await Visit.start(request, args, options);
  // The client has left meanwhile, so a handler that streams would wait for `close` forever.
  if (response.destroyed) return;
  const { scope } = visit;
  scope.recording.hasFailed = () => !isSuccess(response.statusCode);
  scope.recording.isOutermost = wholeServer().isRecorded || Boolean(options.isOutermost);
  if (templatePages().isOn) observeUser(scope.recording, request, response);
  const key = crypto.randomUUID();
  request.headers[PARENT_HEADER] = key;
  scopesByKey().set(key, scope);
  const session = new SessionWatcher(request);
  scope.recording.findSessionChanges = () => session.changes();
  const beforeSave = () => keepTokens(response, session, scope.recording);
  if (visit.guard) withhold(request, response, visit.guard, beforeSave);
  let cookieRules: SessionRule[] = [];
  if (asksForRecording(request)) {
    removeConditions(request);
    beforeHeaders(response, (status, all) => visit.annotate(status, all, cookieRules));
  } else if (options.pages) {
    beforeHeaders(response, (status, all) => {
      if (!scope.recording.isInPage) return;
      visit.reportWrite(all);
      if (isSuccess(status)) setRecording(all, scope.recording.id);
      else scope.recording.isWithdrawn = true;
    });
  }
  finishWith(request, response, visit, () => {
    scopesByKey().delete(key);
    const { isInPage, tagNonce } = scope.recording;
    if (isInPage && isSuccess(response.statusCode)) checkPolicy(request, response, tagNonce);
  });
  if (hasWritingMethod(request)) reportBeforeHeaders(scope, request, response);
  if (asksForRecording(request)) observeBody(response, visit);
  if (scope.recording.isRefetch) cookieRules = protectSessions(request, response, beforeSave);
  else if (header(request, "hx-request"))
    scope.recording.hasChangedSession = observeSession(request);
  return enter(scope, args, work);
}

/** A token that is rotated after the headers is saved as usual. */
function keepTokens(response: NodeResponse, session: SessionWatcher, recording: Recording): void {
  const { keptSessionKeys: keys, guard } = recording;
  if (keys.length === 0 || (response.headersSent && !session.hasRestored)) return;
  session.restoreTokens(keys);
  if (session.hasRestored && !guard?.isStopped) guard?.stop();
}

function observeBody(response: NodeResponse, visit: Visit): void {
  // Only Express's `send` has the body before `compression` does.
  for (const method of ["send", "write", "end"].filter((name) => name in response)) {
    wrap(Object(response), method, (send, args) => {
      if (method === "send" || !response.getHeader("Content-Encoding")) visit.noteBody(args[0]);
      return send(...args);
    });
  }
}

function attach(scope: Scope, request: NodeRequest, response: NodeResponse): void {
  request[SCOPE] = scope;
  // Their listeners, such as one for the end of the body, would run in the socket's context.
  for (const emitter of [request, response]) {
    wrap(emitter, "emit", (emit, event) => runInScope(scope, () => emit(...event)));
  }
}

function enter(scope: Scope, args: unknown[], work: () => unknown) {
  const [request, response, next] = args as [NodeRequest, NodeResponse, unknown];
  attach(scope, request, response);
  const start = () => {
    try {
      return work();
    } catch (error) {
      // Express 4 and Connect catch an exception, but a rejection would end the process.
      if (typeof next !== "function") throw error;
      return next(error);
    }
  };
  const { guard } = scope.recording;
  // A Prisma query starts when it is awaited, which must happen within the scope.
  return runInScope(scope, async () => await start()).catch((error) => {
    if (!guard?.isStopped) throw error;
    endStopped(response, guard);
  });
}

function finishWith(
  request: NodeRequest,
  response: NodeResponse,
  visit: Visit,
  onEnd?: () => void,
): void {
  const [path = "/"] = (request.originalUrl ?? request.url ?? "/").split("?");
  const findRoute = observeRouting(request);
  const findName = () =>
    request[NEXT_META]?.match?.definition?.pathname ?? findRoute() ?? guessPattern(path, new Map());
  // A response that is made within the process may never close.
  const willClose = request.socket?.server && !visit.isBlocking;
  // Sessions and compression delay the real `end`.
  beforeHooks(response, "end", () => visit.noteResponse());
  let onSent: (sent: Promise<void>) => void;
  visit.keepRunning(new Promise<void>((resolve) => (onSent = resolve)));
  let onClose: () => void;
  const closed = new Promise<void>((resolve) => (onClose = resolve));
  let sent: Promise<void> | undefined;
  const finish = () => {
    if (!sent) onEnd?.();
    sent ??= visit.finish(findName, willClose ? closed : undefined);
    onSent(sent);
    return sent;
  };
  // Next.js already adds as many listeners as Node allows without a warning.
  wrap(response, "emit", (emit, event) => {
    // The client has left, but it can use the chunks that it has received.
    if (event[0] === "close") {
      onClose();
      void finish();
    }
    return emit(...event);
  });
  let isDelayed = false;
  wrap(response, "end", (end, args) => {
    if (!isDelayed && (!visit.isBlocking || visit.recording.isOver)) {
      const result = end(...args);
      void finish();
      return result;
    }
    // To the application the response has ended, and a second `end` must not overtake the first.
    isDelayed = true;
    Object.defineProperty(response, "writableEnded", { value: true, configurable: true });
    if (!response.headersSent) response.writeHead(response.statusCode);
    finish()
      .then(() => end(...args))
      .catch((error) => {
        warnOnce(`a response failed, because its \`end\` threw ${error?.code ?? error?.name}`);
        response.destroy?.();
      });
    return response;
  });
}

function removeConditions({ headers, rawHeaders = [] }: NodeRequest): void {
  for (const name of CONDITIONAL_HEADERS) delete headers[name];
  // Hono's adapter reads this list. Node's own getters rely on its length, so it is kept.
  for (let i = 0; i < rawHeaders.length; i += 2) {
    const name = rawHeaders[i]?.toLowerCase() ?? "";
    if (CONDITIONAL_HEADERS.includes(name)) rawHeaders[i] = `x-ignored-${name}`;
  }
}

/** Node calls `writeHead` for implicit headers too. Later hooks wrap ours, and so run before it. */
function beforeHeaders(
  response: NodeResponse,
  listener: (status: number, headers: ResponseHeaders) => void,
): void {
  wrap(response, "writeHead", (writeHead, args) => {
    if (response.headersSent) return writeHead(...args);
    const [status, second, third] = args;
    const hasMessage = typeof second === "string";
    const headers = headersOf(response);
    const given = headerPairs(hasMessage ? third : (third ?? second));
    for (const [name] of given) headers.delete(name);
    for (const [name, value] of given) headers.append(name, value);
    listener(Number(status), headers);
    return hasMessage ? writeHead(status, second) : writeHead(status);
  });
}

/** `writeHead` takes an object, a list of pairs, or a flat list of names and values. */
function headerPairs(headers: unknown): [string, string][] {
  if (!Array.isArray(headers)) return Object.entries(headers ?? {});
  if (Array.isArray(headers[0])) return headers;
  return headers.flatMap((name, i) => (i % 2 === 0 ? [[name, headers[i + 1]]] : []));
}
