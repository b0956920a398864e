/** Asks for recordings of the requests of query functions, and reports each response to its call. */

import { FOLLOW_UP_MS } from "../refetch/delays.js";
import { operationType } from "../refetch/graphql.js";
import { headersFor, UNAVAILABLE } from "../refetch/headers.js";
import { watchInput } from "../refetch/reader/input.js";
import {
  isData,
  type Observation,
  observeRequests,
  type Received,
  type SentRequest,
} from "../refetch/requests.js";
import { removeExpired, WRITE_WAIT_MS } from "../refetch/write-guard.js";
import {
  activity,
  type Body,
  type Exchange,
  endExchange,
  isOwn,
  noteBody,
  startExchange,
} from "./calls.js";

/** The responses that have passed through our `fetch`, and their clones. */
const seen = new WeakMap<object, Exchange | undefined>();

/** True while the application waits for a write of its own, whose effect it may show already. */
export function isWriting(): boolean {
  return removeExpired(activity.writes).size > 0;
}

/** It does nothing on a server, or a second time. */
export function observeQueries(): void {
  watchInput();
  if (typeof document === "undefined" || activity.isIntercepting) return;
  activity.isIntercepting = true;
  activity.origins.add(location.origin);
  // An `await` would lose the query function on the stack.
  observeRequests({ stage: "queries", observe, isUrgent: () => activity.stack.length > 0 });
  watchBodies();
}

function isQuery(request: SentRequest): boolean {
  const { method, url, headers, body } = request;
  if (method !== "GET" && method !== "POST") return false;
  if (activity.stack.length > 0 || headers.has("Tidings-Record")) return true;
  if (method === "GET") return isOwn(url);
  const type = operationType(body);
  if (!activity.isRead) return type === "query" && isOwn(url);
  return type !== "mutation" && activity.isRead(request);
}

function observe(request: SentRequest): Observation {
  const { method, url, headers, body } = request;
  const ignore = ({ source }: Received) => seen.set(Object(source), undefined);
  // The page's script, the router of Next.js and tRPC's link look after their own requests.
  const isClaimed = [...activity.claimed].some(
    (own) => new URL(own, document.baseURI).href === url,
  );
  if (isClaimed || headers.has("Tidings-Refetch") || headers.has("RSC"))
    return { onResponse: ignore };
  if (isQuery(request)) {
    const exchange = startExchange(`${method} ${url}?${body}`);
    if (!exchange) return { onResponse: ignore };
    // A POST that has had no recording can be meant to renew the session.
    const isRefetch = exchange.isRefetch && (method === "GET" || exchange.replaces);
    const added = isOwn(url) ? headersFor(isRefetch, exchange.replaces) : undefined;
    return { headers: added, onResponse: (reply) => receive(exchange, reply) };
  }
  for (const call of activity.inFlight) call.ignored.push(`${method} ${url}`);
  const postpone = (durationMs: number) =>
    isOwn(url) && removeExpired(activity.writes).set(request, performance.now() + durationMs);
  postpone(WRITE_WAIT_MS);
  return {
    onResponse(reply) {
      ignore(reply);
      postpone(FOLLOW_UP_MS);
    },
  };
}

function receive(exchange: Exchange, { source, isUnmarked, ...reply }: Received): void {
  if (reply.status >= 200 && reply.status < 300) {
    // If the query function rejects the target of a redirect, that is usually a login page.
    if (reply.isRedirected && !(reply.id && isData(reply))) reply.status = 401;
    else if (isUnmarked) reply.id ??= UNAVAILABLE;
  }
  seen.set(Object(source), exchange);
  if (source && "responseURL" in source) {
    // Capturing precedes the application's listeners.
    source.addEventListener("load", () => noteBody(exchange, source.response), true);
  }
  endExchange(exchange, reply);
}

/** A `fetch` that was captured earlier shows only when its response is read. */
function watchBodies(): void {
  for (const name of ["clone", "json", "text"] as const) {
    const original: () => Partial<Promise<Body> & Response> = Response.prototype[name];
    (Response.prototype[name] as typeof original) = function (this: Response) {
      const result = original.call(this);
      if (!seen.has(this)) reportBypass(this);
      const exchange = seen.get(this);
      seen.set(this, exchange).set(result, exchange);
      result.then?.(
        (body) => noteBody(exchange, body),
        () => {},
      );
      return result;
    };
  }
}

/** Makes the keys that can have read this response poll, since it has no recording. */
function reportBypass({ url, status, headers }: Response): void {
  // Another front end has asked for it, and reads it before we have seen it.
  if (headers.has("Tidings-Recording")) return;
  const exchange = url && isOwn(url) && startExchange(`GET ${url}?`);
  if (exchange) endExchange(exchange, { status, id: status < 300 ? UNAVAILABLE : undefined });
}
