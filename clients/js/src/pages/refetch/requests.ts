/**
 * The only wrapper of `fetch` and `XMLHttpRequest`. Its observers can add headers to a request, and
 * hide a response from the application, which then sees one slow request:
 *
 *     a refresh sends GET /tasks     an observer adds `Tidings-Refetch`
 *     another tab writes             the write guard aborts the request, and sends it afterwards
 *     it gets a 502                  the observer returns a pause, after which it is sent again
 *     it gets a 200                  the application receives that
 */

import { STOPPED } from "./headers.js";
import type { PageRequest } from "./options.js";
import { type Reply, replyOf } from "./verdict.js";
import { claimGuard, guardAttempt, type OpenedXhr, sharedXhrs } from "./write-guard.js";

/** Each observer sees the headers that the earlier ones have added, whichever was imported first. */
const STAGES = ["router", "queries", "reads", "listeners"] as const;
/** JSON, and the streamed data of routers. Files and endless streams have other types. */
const DATA_TYPE = /[/+]json|x-script|-data/;
const REQUEST_OPTIONS = ["credentials", "mode", "redirect", "referrerPolicy", "signal"] as const;

export interface SentRequest extends PageRequest {
  /** As for `fetch`, with the body in the form that the application has given it. */
  options: RequestInit;
  /** The headers that observers have added. */
  added: Record<string, string>;
}

export interface Received extends Reply {
  source?: Response | XMLHttpRequest | undefined;
  /** True if it was sent again without our headers, which fail a redirect to another origin. */
  isUnmarked?: boolean;
}

export type Send = (changes?: RequestInit) => Promise<Response>;

export interface Observation {
  headers?: Record<string, string> | undefined;
  /** Takes over the sending of a `fetch`. */
  send?(send: Send): Promise<Response>;
  /** Called when the headers of an attempt have arrived, or it has failed. */
  onResponse?(reply: Received): void;
  /**
   * Called after its body, which is empty unless it is data. If `canRepeat`, a promise hides the
   * response, and repeats the request once it has resolved.
   */
  onBody?(reply: Received, body: string, canRepeat: boolean): Promise<unknown> | undefined;
}

interface Observer {
  stage: (typeof STAGES)[number];
  observe(request: SentRequest): Observation | undefined;
  /** True while it must be called synchronously, even if the body of a `Request` is not read yet. */
  isUrgent?(): boolean;
}

const observers: Observer[] = [];
let wrappedFetch: typeof fetch | undefined;
/** Of several bundles in a page, the first has the innermost wrapper, which sees all headers. */
let isGuard = false;

/** It does nothing on a server. */
export function observeRequests(observer: Observer): void {
  if (!globalThis.document) return;
  observers.push(observer);
  observers.sort((left, right) => STAGES.indexOf(left.stage) - STAGES.indexOf(right.stage));
  if (wrappedFetch) return;
  isGuard = claimGuard();
  wrappedFetch = wrapFetch(globalThis.fetch);
  globalThis.fetch = wrappedFetch;
  if (globalThis.XMLHttpRequest) wrapXhr(XMLHttpRequest.prototype);
}

/** Sends a read again, with all options of its original. */
export function repeat(request: SentRequest, added: Record<string, string>): Promise<Response> {
  const { url, method, options } = request;
  const headers = { ...Object.fromEntries(request.headers), ...added };
  // A redirect would take our headers to a third party.
  const mode = isLocal(url) ? "same-origin" : "cors";
  const changes = { method, headers, mode, signal: null, cache: "no-store" } as const;
  return (wrappedFetch ?? fetch)(url, { ...options, ...changes });
}

/** True if the application or an earlier observer has set this header. */
export function hasHeader({ headers, added }: SentRequest, name: string): boolean {
  return headers.has(name) || name in added;
}

/** A `POST` can be a read or a report, whereas these methods imply a write. */
export function declaresWrite({ method }: PageRequest): boolean {
  return /^(PUT|PATCH|DELETE)$/.test(method);
}

export function isLocal(url: string): boolean {
  return new URL(url, document.baseURI).origin === location.origin;
}

/** Takes the arguments of `fetch`. */
export function describeRequest(input: RequestInfo | URL, init?: RequestInit): SentRequest {
  // The `Request` of a frame or a polyfill is no instance of ours.
  const base: Partial<Request> = Object(input);
  const method = (init?.method ?? base.method ?? "GET").toUpperCase();
  const url = new URL(base.url ?? `${input}`, document.baseURI).href;
  const headers = new Headers(init?.headers ?? base.headers);
  // An iterator is exhausted now.
  if (init && Object(init.headers).next) init.headers = headers;
  // An XMLHttpRequest ignores the body of a GET.
  const body = method === "GET" ? null : (init?.body ?? base.body ?? null);
  const inherited = REQUEST_OPTIONS.map((name) => [name, init?.[name] ?? base[name]]);
  const options = { ...init, ...Object.fromEntries(inherited), body };
  return { method, url, headers, body: typeof body === "string" ? body : "", options, added: {} };
}

/** `getResponseHeader` would log an error for a header that CORS hides. */
export function headerOf(xhr: XMLHttpRequest, name: string): string | undefined {
  return new RegExp(`^${name}: (.*)`, "im").exec(xhr.getAllResponseHeaders())?.[1];
}

/** The attempts of one request, on either transport. */
class Attempts {
  readonly request: SentRequest;
  readonly observations: Observation[] = [];
  #isUnmarked = false;

  constructor(request: SentRequest) {
    this.request = request;
    for (const { stage, observe } of observers) {
      try {
        const observation = observe(request) ?? {};
        Object.assign(request.added, observation.headers);
        this.observations.push(observation);
      } catch (error) {
        // Listeners read the page's forms and widgets, which must not keep a save from being sent.
        if (stage !== "listeners") throw error;
        console.warn("Tidings:", error);
      }
    }
  }

  /** The headers to add to the next attempt. */
  get added(): [string, string][] {
    return this.#isUnmarked ? [] : Object.entries(this.request.added);
  }

  get isRefetch(): boolean {
    return hasHeader(this.request, "Tidings-Refetch");
  }

  get needsBody(): boolean {
    return this.observations.some((observation) => observation.onBody);
  }

  /** Starts an attempt. Returns a function to call when its headers have arrived. */
  start(send: () => void, abort: () => void): (() => void) | undefined {
    if (!isGuard) return void send();
    const { request, isRefetch } = this;
    const isRead = /GET|HEAD/.test(request.method) || hasHeader(request, "Tidings-Record");
    const { credentials } = request.options;
    const hasCookies = isLocal(request.url) ? credentials !== "omit" : credentials === "include";
    const kind = isRefetch ? "refetch" : !isRead && hasCookies ? "write" : "other";
    return guardAttempt(kind, request.url, send, abort);
  }

  /** Call after a network error. Returns true if the request is to be sent without our headers. */
  removeHeaders(): boolean {
    if (this.request.method !== "GET" || !this.added.length) return false;
    this.#isUnmarked = true;
    return true;
  }

  reportResponse(reply: Received): void {
    reply.isUnmarked = this.#isUnmarked;
    const stoppedId = reply.header?.(STOPPED);
    // The next attempt names the recording that has told the server the route.
    if (stoppedId) this.request.added["Tidings-Record"] = stoppedId;
    for (const observation of this.observations) observation.onResponse?.(reply);
  }

  /** Returns the pause before the next attempt, if there is one. */
  reportBody(reply: Received, body: string, canRepeat: boolean): Promise<unknown> | undefined {
    reply.isUnmarked = this.#isUnmarked;
    this.#isUnmarked = false;
    for (const observation of this.observations) {
      const pause = observation.onBody?.(reply, body, canRepeat);
      if (pause) return pause;
    }
    return undefined;
  }
}

function wrapFetch(original: typeof fetch): typeof fetch {
  return async function wrapper(input, init?): Promise<Response> {
    // Spreading a request would lose its members.
    if (init instanceof Request) return wrapper(new Request(input, init));
    const request = describeRequest(input, init);
    const isJson = /[/+]json\b/.test(request.headers.get("Content-Type") ?? "");
    const hasUnreadBody = input instanceof Request && isJson && !init?.body && !input.keepalive;
    if (hasUnreadBody && !observers.some((observer) => observer.isUrgent?.())) {
      request.body = await input.clone().text();
      request.options.body = request.body || null;
    }
    return sendFetch(new Attempts(request), (changes = {}) => {
      const unused = input instanceof Request && changes.signal ? input.clone() : input;
      return original(unused, Object.keys(changes).length ? { ...init, ...changes } : init);
    });
  };
}

async function sendFetch(attempts: Attempts, sendOriginal: Send): Promise<Response> {
  const send: Send = (changes) => attemptFetch(attempts, sendOriginal, changes);
  const sender = attempts.observations.find((observation) => observation.send);
  for (;;) {
    let isAborted = false;
    const noteError = (error: Error | undefined) => {
      isAborted = error?.name !== "TypeError";
      return undefined;
    };
    const sent = sender?.send?.(send) ?? send();
    const response = await sent.catch(noteError);
    if (!response && !isAborted && attempts.removeHeaders()) continue;
    const reply = { ...replyOf(response), source: response };
    attempts.reportResponse(reply);
    const hasData = attempts.needsBody && isData(reply);
    const reading = hasData ? response?.clone().text().catch(noteError) : undefined;
    const report = (body: string | undefined) => {
      // A client can abort once it has read the body, which ends our copy of it too.
      const isCutOff = hasData && body === undefined && (attempts.isRefetch || !isAborted);
      const canRepeat = attempts.isRefetch && !isAborted;
      return attempts.reportBody(isCutOff ? { status: 0 } : reply, body ?? "", canRepeat);
    };
    // Only a refetch waits for its body, so that a stream still shows as it arrives.
    const pause =
      reading && !attempts.isRefetch ? void reading.then(report) : report(await reading);
    if (!pause) return sent;
    await pause;
  }
}

export function isData({ header }: Reply): boolean {
  return DATA_TYPE.test(header?.("Content-Type") ?? "");
}

function attemptFetch(attempts: Attempts, send: Send, own?: RequestInit): Promise<Response> {
  const { request, added, isRefetch } = attempts;
  const changes = { ...own };
  if (added.length) {
    changes.headers = new Headers(request.headers);
    for (const [name, value] of added) changes.headers.set(name, value);
    if (isRefetch) changes.cache = "no-store";
    // A redirect would take our headers to a third party, so it is made to fail.
    if (request.method === "GET" && isLocal(request.url)) changes.mode = "same-origin";
  }
  const callersSignal = isRefetch ? request.options.signal : undefined;
  let end: (() => void) | undefined;
  let controller: AbortController | undefined;
  return new Promise<Response>((resolve, reject) => {
    if (callersSignal?.aborted) throw callersSignal.reason;
    callersSignal?.addEventListener("abort", () => {
      controller?.abort(callersSignal.reason);
      reject(callersSignal.reason);
    });
    const start = () => {
      controller = new AbortController();
      const { signal } = controller;
      Promise.resolve(send(isRefetch ? { ...changes, signal } : changes)).then(
        (response) => signal.aborted || resolve(response),
        (error) => signal.aborted || reject(error),
      );
    };
    end = attempts.start(start, () => controller?.abort());
  }).finally(end);
}

function wrapXhr(prototype: XMLHttpRequest): void {
  const { open, setRequestHeader, send, abort } = prototype;
  const xhrs = isGuard ? sharedXhrs : new WeakMap<XMLHttpRequest, OpenedXhr>();
  function onEvent(this: XMLHttpRequest, event: Event): void {
    xhrs.get(this)?.advance?.();
    if (xhrs.get(this)?.isWaiting) event.stopImmediatePropagation();
  }
  prototype.open = function (...args: OpenedXhr["args"]) {
    xhrs.get(this)?.cancel?.();
    xhrs.delete(this);
    // Clients add their listeners after `open`, so these can hide a failure from them.
    for (const type of ["readystatechange", "load", "error", "timeout", "loadend"]) {
      this.addEventListener(type, onEvent, true);
    }
    Reflect.apply(open, this, args);
    xhrs.set(this, { args, head: [args[0].toUpperCase(), `${args[1]}`, new Headers()] });
  };
  prototype.setRequestHeader = function (name, value) {
    setRequestHeader.call(this, name, value);
    xhrs.get(this)?.head[2].append(name, value);
  };
  prototype.abort = function () {
    const opened = xhrs.get(this);
    opened?.cancel?.();
    xhrs.delete(this);
    abort.call(this);
    // The browser dispatches these only for a request that it has sent.
    if (!opened?.isWaiting) return;
    for (const type of ["abort", "loadend"]) this.dispatchEvent(new Event(type));
  };
  prototype.send = function (body) {
    const opened = xhrs.get(this);
    if (opened)
      sendXhr(this, opened, body as XMLHttpRequestBodyInit, { open, setRequestHeader, send });
    else send.call(this, body);
  };
}

function sendXhr(
  xhr: XMLHttpRequest,
  opened: OpenedXhr,
  body: XMLHttpRequestBodyInit,
  original: Pick<XMLHttpRequest, "open" | "setRequestHeader" | "send">,
): void {
  const [method, url, headers] = opened.head;
  const credentials = xhr.withCredentials ? "include" : "same-origin";
  const request = describeRequest(url, { method, headers, body, credentials });
  const attempts = new Attempts(request);
  const isAsync = opened.args[2] !== false;
  let endGuard: (() => void) | undefined;
  let hasResponse = false;
  const start = () => {
    opened.isWaiting = false;
    hasResponse = false;
    for (const [name, value] of attempts.added) {
      if (!request.headers.has(name)) original.setRequestHeader.call(xhr, name, value);
    }
    original.send.call(xhr, body);
  };
  // This cancels the request without an event. Earlier wrappers add their own headers again.
  const reopen = () => {
    opened.isWaiting = true;
    Reflect.apply(original.open, xhr, opened.args);
    for (const [name, value] of request.headers) original.setRequestHeader.call(xhr, name, value);
  };
  const repeatAfter = async (pause: Promise<unknown>) => {
    opened.isWaiting = true;
    await pause;
    // The events of the hidden response are over only in the next task.
    await new Promise((resolve) => setTimeout(resolve));
    if (!opened.advance) return;
    reopen();
    endGuard = attempts.start(start, reopen);
  };
  const report = (reply: Received, isDone: boolean, canRepeat: boolean): void => {
    endGuard?.();
    if (!reply.status && canRepeat && attempts.removeHeaders())
      return void repeatAfter(Promise.resolve());
    if (!hasResponse) attempts.reportResponse(reply);
    hasResponse = true;
    if (!isDone) return;
    const text = attempts.needsBody ? textOf(xhr) : "";
    const pause = attempts.reportBody(reply, text, canRepeat && attempts.isRefetch);
    if (pause) return void repeatAfter(pause);
    opened.advance = undefined;
    opened.cancel = undefined;
  };
  opened.cancel = () => report({ status: 0 }, true, false);
  opened.advance = () => {
    if (opened.isWaiting || xhr.readyState < xhr.HEADERS_RECEIVED) return;
    const { status, responseURL } = xhr;
    const header = (name: string) => headerOf(xhr, name);
    const isRedirected = status > 0 && responseURL !== request.url.split("#")[0];
    const reply = { status, id: header("Tidings-Recording"), isRedirected, header, source: xhr };
    report(reply, xhr.readyState === xhr.DONE, isAsync);
  };
  opened.isWaiting = true;
  if (isAsync) endGuard = attempts.start(start, reopen);
  else start();
}

function textOf({ response, responseType }: XMLHttpRequest): string {
  if (responseType === "json") return JSON.stringify(response);
  return typeof response === "string" ? response : "";
}
