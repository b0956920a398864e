/** Wraps `fetch` and `XMLHttpRequest`, to ask for recordings and to report each response. */

import { activity, endExchange, type Reply, replyOf, startExchange } from "./calls.js";
import { headersFor, UNAVAILABLE } from "./headers.js";
import { AFTER_WRITE_MS } from "./limits.js";
import { guardWrites, headOf, openedXhrs, WRITE_WAIT_MS } from "./write-guard.js";

interface Observation {
  /** Set if the request is to be recorded. */
  headers?: Record<string, string> | undefined;
  end(reply: Reply): void;
}

/** True while the application waits for a write of its own, whose effect it may show already. */
export function isWriting(): boolean {
  for (const write of activity.writes) {
    if (write.until < performance.now()) activity.writes.delete(write);
  }
  return activity.writes.size > 0;
}

/** It does nothing on a server, or a second time. */
export function intercept(): void {
  if (typeof document === "undefined" || activity.isIntercepting) return;
  activity.isIntercepting = true;
  guardWrites();
  interceptFetch();
  if (globalThis.XMLHttpRequest) interceptXhr(XMLHttpRequest.prototype);
}

function isOwn(url: URL): boolean {
  return url.origin === location.origin || activity.origins.has(url.origin);
}

function observe(method: string, target: string, headers: Headers): Observation | undefined {
  const url = new URL(target, document.baseURI);
  // The page's script, the router of Next.js and tRPC's link look after their own requests.
  if (headers.has("Tidings-Refetch") || headers.has("RSC") || activity.claimed.has(target)) {
    return undefined;
  }
  const isQuery = activity.stack.length > 0 || headers.has("Tidings-Record");
  if (method === "GET" || (method === "POST" && isQuery)) {
    const exchange = isOwn(url) || isQuery ? startExchange(url.href) : undefined;
    if (!exchange) return undefined;
    // A POST can renew the session, which a refetch must not do.
    const isRefetch = exchange.isRefetch && method === "GET";
    const added = isOwn(url) ? headersFor(isRefetch, exchange.replaces) : undefined;
    return { headers: added, end: (reply) => endExchange(exchange, reply) };
  }
  if (!isOwn(url)) return undefined;
  isWriting();
  const write = { until: performance.now() + WRITE_WAIT_MS };
  activity.writes.add(write);
  return {
    end() {
      write.until = performance.now() + AFTER_WRITE_MS;
    },
  };
}

function interceptFetch(): void {
  const { fetch } = globalThis;
  const seen = new WeakSet<Response>();
  globalThis.fetch = async (input, init) => {
    const response = await observedFetch(fetch, input, init);
    seen.add(Object(response));
    return response;
  };
  // A `fetch` that was captured earlier shows only when its response is read.
  for (const name of ["clone", "json", "text"] as const) {
    const original: () => unknown = Response.prototype[name];
    Reflect.set(Response.prototype, name, function (this: Response) {
      const result = original.call(this);
      if (!seen.has(this)) reportBypass(this);
      seen.add(this).add(Object(result));
      return result;
    });
  }
}

async function observedFetch(
  fetch: typeof globalThis.fetch,
  input: RequestInfo | URL,
  init: RequestInit | undefined,
): Promise<Response> {
  // Spreading a request would lose its members.
  if (init instanceof Request) return observedFetch(fetch, new Request(input, init), undefined);
  const [method, url, headers] = headOf(input, init);
  const observation = observe(method, url, headers);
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
    return response;
  } finally {
    observation.end(reply);
  }
}

let hasWarned = false;

/** Makes the keys that can have read this response poll, since it has no recording. */
function reportBypass({ url, status }: Response): void {
  const exchange = url && isOwn(new URL(url)) && startExchange(url);
  if (!exchange) return;
  endExchange(exchange, { status, id: status < 300 ? UNAVAILABLE : undefined });
  if (hasWarned || !exchange.isRefetch) return;
  hasWarned = true;
  console.warn(
    "Tidings: a query uses a `fetch` that was captured before Tidings was imported, so it is " +
      "polled; import Tidings first, or give your client `(...args) => fetch(...args)`",
  );
}

function interceptXhr(prototype: XMLHttpRequest): void {
  const { setRequestHeader, send } = prototype;
  prototype.send = function (body) {
    const request = openedXhrs.get(this)?.head;
    const observation = request && observe(...request);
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
    }
    send.call(this, body);
  };
}
