/** Wraps `fetch` and `XMLHttpRequest`, so that a failed read can be repeated unseen. */

import { guardWrites, headOf, openedXhrs, type RequestHead } from "../refetch/write-guard.js";

export interface Observation {
  /** What the next attempt adds to the request. */
  headers?: Record<string, string> | undefined;
  /**
   * Reports an attempt. The status is 0 after a network error or an abort. Unless `isLast` is set,
   * a promise hides the attempt from the application, and repeats the request once it has resolved.
   */
  end(
    status: number,
    header: (name: string) => string | null | undefined,
    body: string,
    isLast?: boolean,
  ): Promise<unknown> | undefined;
}

type Observer = (head: RequestHead, body: unknown) => Observation;

/** JSON, and the streamed data of routers. Files and endless streams have other types. */
const DATA_TYPE = /[/+]json|x-script|-data/;

export function observeRequests(observe: Observer): void {
  guardWrites();
  wrapFetch(observe);
  if (globalThis.XMLHttpRequest) wrapXhr(XMLHttpRequest.prototype, observe);
}

function wrapFetch(observe: Observer): void {
  const { fetch } = globalThis;
  globalThis.fetch = async (input, init) => {
    // Spreading a request would lose its members.
    if (init instanceof Request) return globalThis.fetch(new Request(input, init));
    const head = headOf(input, init);
    const observation = observe(head, init?.body ?? (input as Partial<Request>).body);
    for (;;) {
      const added = observation.headers;
      const isRefetch = added?.["Tidings-Refetch"];
      const sent = fetch(input, added ? markedOptions(init, head, added) : init);
      let response: Response | undefined;
      let isAborted = false;
      const fail = (error: Error | undefined) => {
        isAborted = error?.name !== "TypeError";
        // A client can abort once it has read the body, which ends our copy of it too.
        if (isRefetch || !isAborted) response = undefined;
        return undefined;
      };
      response = await sent.catch(fail);
      const header = (name: string) => response?.headers?.get(name);
      const hasData = header("Tidings-Recording") && header("Content-Type")?.match(DATA_TYPE);
      const reading = hasData ? response?.clone().text().catch(fail) : undefined;
      const end = (body: string | undefined, isLast: boolean) =>
        observation.end(response?.status ?? 0, header, body ?? "", isLast);
      // Only a refetch waits for its body, so that a stream still shows as it arrives.
      if (reading && !isRefetch) {
        reading.then((body) => end(body, true));
        return sent;
      }
      const pause = end(await reading, isAborted);
      if (!pause) return sent;
      await pause;
    }
  };
}

function markedOptions(
  init: RequestInit | undefined,
  [method, url, own]: RequestHead,
  added: Record<string, string>,
): RequestInit {
  const headers = new Headers(own);
  const options: RequestInit = { ...init, headers };
  for (const [name, value] of Object.entries(added)) headers.set(name, value);
  if (headers.has("Tidings-Refetch")) options.cache = "no-store";
  // A redirect would take our headers to a third party, so it is made to fail.
  const isLocal = new URL(url, document.baseURI).origin === location.origin;
  if (isLocal && method === "GET") options.mode = "same-origin";
  return options;
}

function wrapXhr(prototype: XMLHttpRequest, observe: Observer): void {
  const { open, setRequestHeader, send } = prototype;
  /** Each looks at its request after an event, until it has ended. */
  const checks = new WeakMap<XMLHttpRequest, () => void>();
  function onEvent(this: XMLHttpRequest, event: Event): void {
    checks.get(this)?.();
    if (openedXhrs.get(this)?.isWaiting) event.stopImmediatePropagation();
  }

  prototype.open = function (...args: unknown[]) {
    // Clients add their listeners after `open`, so these can hide a failure from them.
    for (const type of ["readystatechange", "load", "error", "timeout", "loadend"]) {
      this.addEventListener(type, onEvent, true);
    }
    Reflect.apply(open, this, args);
  };
  prototype.send = function (body) {
    const first = openedXhrs.get(this);
    if (!first) return send.call(this, body);
    const headers = [...first.head[2]];
    const observation = observe(first.head, body);
    // `getResponseHeader` logs an error for a header that CORS hides.
    const header = (name: string) =>
      this.getAllResponseHeaders().match(new RegExp(`^${name}: (.*)`, "im"))?.[1];
    const start = () => {
      const request = openedXhrs.get(this) as typeof first;
      for (const [name, value] of Object.entries(observation.headers ?? {})) {
        if (!request.head[2].has(name)) setRequestHeader.call(this, name, value);
      }
      checks.set(this, async () => {
        const isAborted = openedXhrs.get(this) !== request;
        if (!isAborted && this.readyState < 4) return;
        checks.delete(this);
        const { response } = this;
        const text = typeof response === "string" ? response : JSON.stringify(response);
        const pause = observation.end(this.status, header, text, isAborted);
        if (!pause) return;
        request.isWaiting = true;
        await pause;
        if (openedXhrs.get(this) !== request) return void observation.end(0, header, "", true);
        Reflect.apply(open, this, first.args);
        for (const [name, value] of headers) setRequestHeader.call(this, name, value);
        start();
      });
      send.call(this, body);
    };
    start();
  };
}
