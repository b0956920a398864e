/** Wraps `fetch` and `XMLHttpRequest`, to ask for recordings and to report each response. */

import { GRAPHQL_MUTATION } from "../refetch/graphql.js";
import { headersFor, UNAVAILABLE } from "../refetch/headers.js";
import { AFTER_WRITE_MS } from "../refetch/limits.js";
import {
  guardWrites,
  headOf,
  openedXhrs,
  type RequestHead,
  removeExpired,
  WRITE_WAIT_MS,
} from "../refetch/write-guard.js";
import {
  activity,
  type Body,
  type Exchange,
  endExchange,
  noteBody,
  type Reply,
  replyOf,
  startExchange,
} from "./calls.js";

interface Observation {
  /** Set if the request is to be recorded. */
  headers?: Record<string, string> | undefined;
  exchange?: Exchange;
  end(reply: Reply): void;
}

/** True while the application waits for a write of its own, whose effect it may show already. */
export function isWriting(): boolean {
  return removeExpired(activity.writes).size > 0;
}

/** It does nothing on a server, or a second time. */
export function intercept(): void {
  if (typeof document === "undefined" || activity.isIntercepting) return;
  activity.isIntercepting = true;
  activity.origins.add(location.origin);
  guardWrites();
  interceptFetch();
  if (globalThis.XMLHttpRequest) interceptXhr(XMLHttpRequest.prototype);
}

function isOwn(url: string): boolean {
  return activity.origins.has(new URL(url).origin);
}

function observe([method, target, headers]: RequestHead, sent: unknown): Observation | undefined {
  const url = new URL(target, document.baseURI).href;
  // The page's script, the router of Next.js and tRPC's link look after their own requests.
  if (headers.has("Tidings-Refetch") || headers.has("RSC") || activity.claimed.has(target)) {
    return undefined;
  }
  const body = typeof sent === "string" ? sent : "";
  const isQuery =
    activity.stack.length > 0 ||
    headers.has("Tidings-Record") ||
    (method === "GET"
      ? isOwn(url)
      : !GRAPHQL_MUTATION.test(body) && activity.isRead?.({ method, url, headers, body }));
  if (isQuery && (method === "GET" || method === "POST")) {
    const exchange = startExchange(`${method} ${url}?${body}`);
    if (!exchange) return undefined;
    // A POST can renew the session, which a refetch must not do.
    const isRefetch = exchange.isRefetch && method === "GET";
    const added = isOwn(url) ? headersFor(isRefetch, exchange.replaces) : undefined;
    return { headers: added, exchange, end: (reply) => endExchange(exchange, reply) };
  }
  for (const call of activity.inFlight) call.ignored.push(`${method} ${url}`);
  if (!isOwn(url)) return undefined;
  const postpone = (durationMs: number) =>
    removeExpired(activity.writes).set(headers, performance.now() + durationMs);
  postpone(WRITE_WAIT_MS);
  return { end: () => postpone(AFTER_WRITE_MS) };
}

type Read = Partial<Promise<Body> & Response>;

/** The responses that have passed through our `fetch`, and their clones. */
const seen = new WeakMap<object, Exchange | undefined>();

function interceptFetch(): void {
  const { fetch } = globalThis;
  globalThis.fetch = async (input, init) => {
    const response = await observedFetch(fetch, input, init);
    seen.set(Object(response), seen.get(response));
    return response;
  };
  // A `fetch` that was captured earlier shows only when its response is read.
  for (const name of ["clone", "json", "text"] as const) {
    const original: () => Read = Response.prototype[name];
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

async function observedFetch(
  fetch: typeof globalThis.fetch,
  input: RequestInfo | URL,
  init: RequestInit | undefined,
): Promise<Response> {
  // Spreading a request would lose its members.
  if (init instanceof Request) return observedFetch(fetch, new Request(input, init), undefined);
  const head = headOf(input, init);
  const [method, url, headers] = head;
  // With a query function on the stack, `isRead` is not asked, and an `await` would lose that call.
  const needsBody =
    activity.isRead && !activity.stack[0] && headers.get("Content-Type")?.includes("json");
  const body =
    init?.body ?? (needsBody && input instanceof Request && (await input.clone().text()));
  const observation = observe(head, body);
  if (!observation) return fetch(input, init);

  const changes: RequestInit = { headers };
  for (const [name, value] of Object.entries(observation.headers ?? {})) headers.set(name, value);
  if (headers.has("Tidings-Refetch")) changes.cache = "no-store";
  // A redirect would take our headers to a third party, so it is made to fail.
  const isLocal = new URL(url, document.baseURI).origin === location.origin;
  if (isLocal && method === "GET") changes.mode = "same-origin";
  let reply: Reply = { status: 0 };
  try {
    let isRepeated = false;
    const sent = fetch(input, observation.headers ? { ...init, ...changes } : init);
    const response = await sent.catch((error) => {
      if (!observation.headers || method !== "GET" || error?.name !== "TypeError") throw error;
      isRepeated = true;
      return fetch(input, init);
    });
    reply = replyOf(response.status, (name) => response.headers.get(name));
    // If the query function rejects the target of a redirect, that is usually a login page.
    if (response.redirected && response.ok && !reply.id) reply.status = 401;
    else if (isRepeated && response.ok) reply.id ??= UNAVAILABLE;
    seen.set(response, observation.exchange);
    return response;
  } finally {
    observation.end(reply);
  }
}

/** Makes the keys that can have read this response poll, since it has no recording. */
function reportBypass({ url, status }: Response): void {
  const exchange = url && isOwn(url) && startExchange(`GET ${url}?`);
  if (exchange) endExchange(exchange, { status, id: status < 300 ? UNAVAILABLE : undefined });
}

function interceptXhr(prototype: XMLHttpRequest): void {
  const { setRequestHeader, send } = prototype;
  prototype.send = function (body) {
    const request = openedXhrs.get(this)?.head;
    const observation = request && observe(request, body);
    if (observation) {
      for (const [name, value] of Object.entries(observation.headers ?? {})) {
        if (!request[2].has(name)) setRequestHeader.call(this, name, value);
      }
      const [url] = new URL(request[1], document.baseURI).href.split("#");
      const end = () => {
        // `getResponseHeader` logs an error for a header that CORS hides.
        const all = this.getAllResponseHeaders();
        const header = (name: string) => new RegExp(`^${name}: (.*)`, "im").exec(all)?.[1];
        const reply = replyOf(this.status, header);
        // As with `fetch`, the target of a redirect is usually a login page.
        if (this.status === 200 && this.responseURL !== url && !reply.id) reply.status = 401;
        observation.end(reply);
      };
      this.addEventListener("readystatechange", end, { once: true });
      // Capturing precedes the application's listeners.
      const noteResponse = () => noteBody(observation.exchange, this.response);
      this.addEventListener("load", noteResponse, true);
    }
    send.call(this, body);
  };
}
