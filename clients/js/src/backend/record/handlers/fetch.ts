/** Records a function that takes a `Request`, or an event with one, and returns a `Response`. */

import { currentGuard, currentScope, isAfterRefetch, runInScope } from "../context.js";
import { WriteStopped } from "../read-only/guard.js";
import type { Guard } from "../recording.js";
import { shared } from "../runtime.js";
import { warnOnce } from "../warnings.js";
import { noteWrittenCookies } from "./cookies.js";
import {
  allowRequestHeaders,
  asksForRecording,
  CONDITIONAL_HEADERS,
  hasWritingMethod,
  isPreflight,
  NESTED,
  RECORDING_HEADER,
  setSkipped,
  WROTE_HEADER,
} from "./headers.js";
import { guessPattern, parameterNames } from "./names.js";
import { wholeServer } from "./node.js";
import { onOverdue, refusal } from "./refusal.js";
import { excludingSetting, isReadOnly, mayReportWrites, unlistedRequests } from "./routes.js";
import { isSuccess, type RecordOptions, Visit } from "./visit.js";
import { reportWrites, writesOnlyScope } from "./writes.js";

type Handler = (args: unknown[]) => unknown;

interface RequestEvent {
  request?: unknown;
  /** A promise in Next.js. */
  params?: unknown;
  /** SvelteKit. */
  route?: { id?: string | null };
  /** React Router. */
  pattern?: string;
}

export function recordFetch(handler: Handler, args: unknown[], options: RecordOptions): unknown {
  const request = [args[0], eventOf(args).request].find(isRequest);
  if (request && isPreflight(request)) return editHeaders(handler(args), allowRequestHeaders);
  if (!request) return handler(args);
  if (isAfterRefetch()) return runInScope(undefined, () => recordFetch(handler, args, options));
  if (!asksForRecording(request)) return runUnrecorded(handler, args, request, options);
  // A request that a recorded one makes within the process stays in its scope.
  const outer = currentScope();
  if (outer && !outer.recording.isWritesOnly) {
    outer.recording.name = options.name ?? outer.recording.name;
    return runNested(handler, args);
  }
  if (unlistedRequests().has(request)) return handler(args);
  // Next.js makes a `Request` of its own from one that `liveServer` has left out.
  const setting = excludingSetting(request.method, request.url, {
    routes: options.routes ?? wholeServer().routes,
    postReads: options.postReads ?? wholeServer().postReads,
  });
  if (!setting) {
    if (outer) outer.recording.mayHaveHiddenWrites = true;
    return record(handler, args, request, options);
  }
  unlistedRequests().add(request);
  const result = runUnrecorded(handler, args, request, options);
  return editHeaders(result, (headers) => setSkipped(headers, setting));
}

/** Only the outermost wrapper stops writes or reports on them, and its `routes` apply. */
function runUnrecorded(
  handler: Handler,
  args: unknown[],
  request: Request,
  options: RecordOptions,
): unknown {
  const work = () => handler(args);
  const seen = shared("unrecorded", () => new WeakSet<Request>());
  if (currentScope() || currentGuard() || seen.has(request)) return work();
  const { routes = wholeServer().routes, postReads = wholeServer().postReads } = options;
  if (isReadOnly(request, request.url, { routes, postReads })) {
    return record(handler, args, request, options, { isRecorded: false });
  }
  if (!hasWritingMethod(request)) return work();
  seen.add(request);
  const isListed = mayReportWrites(request.url, { routes, postReads });
  return isListed ? watchWrites(work, request) : watchCookies(work, request);
}

function watchCookies(work: () => unknown, request: Request): unknown {
  const note = (response: unknown): unknown => {
    if (isResponse(response)) noteWrittenCookies(request, response.headers);
    return response;
  };
  const result = work();
  const isAsync = typeof Object(result).then === "function";
  return isAsync ? Promise.resolve(result).then(note) : note(result);
}

function watchWrites(work: () => unknown, request: Request): unknown {
  const scope = writesOnlyScope();
  const { recording } = scope;
  const report = (response: unknown): unknown => {
    recording.isOver = true;
    if (!isResponse(response)) return response;
    const { body, status } = response;
    const headers = new Headers(response.headers);
    noteWrittenCookies(request, headers);
    reportWrites(recording, request, { status, headers, isEnded: !body });
    const isSame = headers.get(WROTE_HEADER) === response.headers.get(WROTE_HEADER);
    return isSame ? response : copy(response, body, headers);
  };
  const fail = (error: unknown): never => {
    recording.isOver = true;
    throw error;
  };
  return runInScope(scope, () => {
    try {
      const result = work();
      const isAsync = typeof Object(result).then === "function";
      return isAsync ? Promise.resolve(result).then(report, fail) : report(result);
    } catch (error) {
      return fail(error);
    }
  });
}

/** SvelteKit's `handle` gets `{ event, resolve }`, and its endpoints the event itself. */
function eventOf([first]: unknown[]): RequestEvent {
  // A request of Next.js's edge runtime throws if it is used as an event.
  if (isRequest(first)) return {};
  const { event } = Object(first);
  return event?.request ? event : Object(first);
}

async function editHeaders(result: unknown, edit: (headers: Headers) => void): Promise<unknown> {
  const response = await result;
  if (!isResponse(response)) return response;
  const headers = new Headers(response.headers);
  edit(headers);
  return copy(response, response.body, headers);
}

async function runNested(handler: Handler, args: unknown[]): Promise<unknown> {
  const response = await handler(args);
  if (!isResponse(response) || !response.ok || response.headers.has(RECORDING_HEADER)) {
    return response;
  }
  const headers = new Headers(response.headers);
  headers.set(RECORDING_HEADER, NESTED);
  return copy(response, response.body, headers);
}

async function record(
  handler: Handler,
  args: unknown[],
  request: Request,
  options: RecordOptions,
  { isRecorded } = { isRecorded: true },
): Promise<unknown> {
  const event = eventOf(args);
  const pattern = event.route?.id ?? event.pattern?.replace(/^\/?/, "/");
  const name = options.name ?? pattern;
  const visit = await Visit.start(
    request,
    [event, ...args.slice(1)],
    { ...options, name },
    { isRecorded },
  );
  const findName = async () => {
    const params = await (event.params ?? (args[1] as RequestEvent | undefined)?.params);
    return guessPattern(new URL(request.url).pathname, new Map(parameterNames(params)));
  };
  const finish = () => {
    visit.noteResponse();
    return visit.finish(findName);
  };
  let result: unknown;
  try {
    const passed = isRecorded ? withoutConditions(args, request) : args;
    // A Prisma query starts when it is awaited, which must happen within the scope.
    const handling = runInScope(visit.scope, async () => await handler(passed));
    result = await (visit.guard ? unlessStopped(handling, visit.guard) : handling);
  } catch (thrown) {
    if (isResponse(thrown) && thrown.ok) throw await complete(request, thrown, visit, finish);
    await finish();
    throw thrown;
  }
  if (isResponse(result)) return complete(request, result, visit, finish);
  if (isRecorded && typeof Object(result).headers?.get !== "function") {
    warnOnce(
      "a handler returned no Response, so it is not live; wrap the framework's middleware in " +
        "`liveHandler` instead, or call `liveServer`",
    );
  }
  await finish();
  return result;
}

/** After a stopped write, it resolves to a response, whatever the handler does. */
function unlessStopped(handling: Promise<unknown>, guard: Guard): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const cancel = onOverdue(guard, () => resolve(new Response()));
    const settle = (usual: (value: unknown) => void) => (value: unknown) => {
      cancel();
      if (!guard.isStopped) usual(value);
      else resolve(isResponse(value) ? value : new Response());
    };
    handling.then(settle(resolve), settle(reject));
  });
}

async function complete(
  request: Request,
  response: Response,
  visit: Visit,
  finish: () => Promise<void>,
): Promise<Response> {
  const headers = new Headers(response.headers);
  visit.annotate(response.status, headers);
  const { body, status } = response;
  const { guard } = visit;
  reportWrites(visit.scope.recording, request, { status, headers, isEnded: !body });
  if (!body || (!guard && (!isSuccess(status) || visit.recording.isOver))) {
    const sent = finish();
    visit.keepRunning(sent);
    if (visit.isBlocking) await sent;
    return guard?.isStopped ? refusal(headers, guard) : copy(response, body, headers);
  }
  let onSent: (sent: Promise<void>) => void;
  visit.keepRunning(new Promise<void>((resolve) => (onSent = resolve)));
  const onEnd = async () => {
    const sent = finish();
    onSent(sent);
    if (visit.isBlocking) await sent;
  };
  const stream = streamInScope(body, visit, onEnd);
  if (!guard) return copy(response, stream.body, headers);
  // Some servers send a body that fails in its first turn as if it were complete.
  await new Promise((resolve) => setTimeout(resolve, 0));
  if (!stream.isAborted()) return copy(response, stream.body, headers);
  await stream.end();
  return refusal(headers, guard);
}

/**
 * Reads `body` within the scope, since producing a chunk can run statements. `onEnd` is also called
 * after a cancellation or an error, because the client can use the chunks that it has received.
 * A stopped write aborts the body, unless that is complete.
 */
function streamInScope(body: ReadableStream, visit: Visit, onEnd: () => Promise<void>) {
  const reader = body.getReader();
  let ending: Promise<void> | undefined;
  const end = () => (ending ??= onEnd());
  let state: "open" | "cancelled" | "aborted" = "open";
  const source: UnderlyingDefaultSource = {
    start(controller) {
      visit.guard?.onStop(() => {
        if (ending) return;
        state = "aborted";
        controller.error(new WriteStopped());
        void end();
        reader.cancel().catch(() => {});
      });
    },
    async pull(controller) {
      const chunk = await runInScope(visit.scope, () => reader.read()).catch(async (error) => {
        await end();
        throw error;
      });
      visit.noteBody(chunk.value);
      if (chunk.done) await end();
      if (state !== "open") return;
      if (chunk.done) controller.close();
      else controller.enqueue(chunk.value);
    },
    async cancel(reason) {
      state = "cancelled";
      await Promise.all([end(), reader.cancel(reason)]);
    },
  };
  // With room for a second chunk, a body of one chunk ends even if nothing reads it.
  const stream = new ReadableStream(source, { highWaterMark: 2 });
  return { body: stream, end, isAborted: () => state === "aborted" };
}

function withoutConditions(args: unknown[], request: Request): unknown[] {
  if (!CONDITIONAL_HEADERS.some((name) => request.headers.has(name))) return args;
  try {
    for (const name of CONDITIONAL_HEADERS) request.headers.delete(name);
    return args;
  } catch {
    // Cloudflare's requests have immutable headers.
    const mutable = new Request(request);
    for (const name of CONDITIONAL_HEADERS) mutable.headers.delete(name);
    if (args[0] === request) return [mutable, ...args.slice(1)];
    Reflect.set(eventOf(args), "request", mutable);
    return args;
  }
}

/** The original can have immutable headers, or be shared between requests. */
function copy(response: Response, body: ReadableStream | null, headers: Headers): Response {
  // A caller can use the `cookies` of a NextResponse.
  const Class = "cookies" in response ? (response.constructor as typeof Response) : Response;
  return new Class(body, { status: response.status, statusText: response.statusText, headers });
}

// Frameworks replace the global classes, so `instanceof` is unreliable.
function isRequest(value: unknown): value is Request {
  const { method, headers } = Object(value);
  return typeof method === "string" && typeof headers?.get === "function";
}

/** False too for a response that cannot be copied, such as that of a WebSocket upgrade. */
function isResponse(value: unknown): value is Response {
  const response = Object(value);
  return (
    typeof response.headers?.get === "function" && response.status >= 200 && !response.body?.locked
  );
}
