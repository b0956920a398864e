/** Withholds the response of a refetch whose write was stopped, or whose session token is kept. */

import type { Guard } from "../recording.js";
import { extend, preventCaching, RECORDING_HEADER, type ResponseHeaders } from "./headers.js";
import { headersOf, type NodeRequest, type NodeResponse, wrap } from "./node-types.js";
import { isReload } from "./reload.js";

const STOPPED_HEADER = "Tidings-Stopped";
/** A page keeps its content after this status. */
const REFUSAL_STATUS = 503;
/** A browser keeps its document after this one. */
const RELOAD_STATUS = 204;
/** A handler that ignores the error never responds, as with a rejection in Express 4. */
const RESPONSE_WAIT_MS = 5000;
const CONTENT_HEADERS = [
  RECORDING_HEADER,
  "Tidings-Rotated",
  "Tidings-Wrote",
  "Content-Disposition",
  "Content-Encoding",
  "Content-Length",
  "ETag",
  "Location",
  "Refresh",
  "Transfer-Encoding",
];
const HEADER_METHODS = ["appendHeader", "removeHeader", "setHeader", "setHeaders", "writeHead"];

/** Cookies stay, because an allowed write can have stored the token that one of them holds. */
function refuse(headers: ResponseHeaders, { recording }: Guard): void {
  for (const name of CONTENT_HEADERS) headers.delete(name);
  preventCaching(headers);
  headers.set("Tidings-Recorder", "1");
  headers.set(STOPPED_HEADER, recording.id);
  extend(headers, "Access-Control-Expose-Headers", STOPPED_HEADER);
}

/** The response to give in place of one with these headers. */
export function refusal(headers: Headers, guard: Guard): Response {
  refuse(headers, guard);
  return new Response(null, { status: REFUSAL_STATUS, headers });
}

/** Calls `listener` if a stopped handler takes too long to respond. The result cancels that. */
export function onOverdue(guard: Guard, listener: () => void): () => void {
  let timer: number | undefined;
  let isCancelled = false;
  guard.onStop(() => {
    if (!isCancelled) timer = setTimeout(listener, RESPONSE_WAIT_MS);
  });
  return () => {
    isCancelled = true;
    clearTimeout(timer);
  };
}

/** Call it before other hooks are added to `response`. `beforeSend` can still stop the refetch. */
export function withhold(
  request: NodeRequest,
  response: NodeResponse,
  guard: Guard,
  beforeSend: () => void = () => {},
): void {
  let isRefused = false;
  let isEnded = false;
  const cancel = onOverdue(guard, () => endStopped(response, guard));
  guard.onStop(() => {
    if (response.headersSent) endStopped(response, guard);
  });
  wrap(response, "writeHead", (writeHead, args) => {
    if (!guard.isStopped || response.headersSent) return writeHead(...args);
    isRefused = true;
    const headers = headersOf(response);
    refuse(headers, guard);
    if (isReload(request)) return writeHead(RELOAD_STATUS, "No Content");
    headers.set("Content-Length", "0");
    return writeHead(REFUSAL_STATUS, "Service Unavailable");
  });
  for (const method of ["write", "end"] as const) {
    wrap(response, method, (send, args) => {
      beforeSend();
      if (guard.isStopped && !response.headersSent) response.writeHead(response.statusCode);
      if (method === "end") cancel();
      if (!isRefused) return send(...args);
      if (method === "end" && !isEnded) send();
      isEnded ||= method === "end";
      const done = args.find((arg) => typeof arg === "function");
      if (done) queueMicrotask(done as () => void);
      return method === "end" ? response : true;
    });
  }
}

/** Ends the response of a stopped refetch for a handler that has not. */
export function endStopped(response: NodeResponse, { recording }: Guard): void {
  if (recording.respondedAt !== undefined) return;
  const isRefusal = !response.headersSent || response.getHeader(STOPPED_HEADER) !== undefined;
  if (isRefusal) response.end();
  else response.destroy?.();
  recording.respondedAt ??= performance.now();
  // The handler can still be running, and must not fail for that.
  for (const name of response.headersSent ? HEADER_METHODS : []) {
    Reflect.set(response, name, () => response);
  }
}
