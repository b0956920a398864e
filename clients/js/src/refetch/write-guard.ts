/**
 * Keeps the response to a refetch from overwriting the cookie of a write, in any tab of the origin.
 *
 *     tab 1   sends a refetch with the session's cookie
 *     tab 2   starts to sign out     tab 1 aborts its request, which would renew the cookie
 *     tab 2   has the response       tab 1 sends its request again, without the cookie
 *
 * This wraps `fetch` and `XMLHttpRequest`, so the sender of a refetch sees one slow request.
 *
 * An abort loses any token that the refetch has rotated. So a refetch is left alone once its
 * headers have arrived, and a write does not count if it has no cookies, or repeats unprompted.
 */

/** A slower write, such as an upload or one whose tab has died, no longer postpones refetches. */
export const WRITE_WAIT_MS = 5000;
/** After this time, a refetch no longer yields to a series of writes. */
const YIELD_MAX_MS = 2 * WRITE_WAIT_MS;
/** A sign-out can first fetch a CSRF token. */
const AFTER_CLICK_MS = 2000;
/** Writes to one path with shorter pauses are long polls, heartbeats or analytics. */
const REPEAT_MS = 65_000;
const CHECK_INTERVAL_MS = 20;

/** Tabs can run different releases, so this format must stay. A duration of 0 ends the write. */
type Message = [id: number, durationMs: number];

export type RequestHead = [method: string, url: string, headers: Headers];

interface Guard {
  /** When each write of any tab stops holding refetches. */
  writes: Map<number, number>;
  /** Called when a write starts or ends. */
  listeners: Set<(isOtherTab: boolean) => void>;
  xhrs: WeakMap<XMLHttpRequest, OpenedXhr>;
  channel?: BroadcastChannel | undefined;
  isIntercepting?: boolean;
}

/** The page's script and the application's bundles share it. */
const GUARD = Symbol.for("tidings.writes");
const globals = globalThis as { [GUARD]?: Guard };
globals[GUARD] ??= { writes: new Map(), listeners: new Set(), xhrs: new WeakMap() };
const guard = globals[GUARD];
export const openedXhrs = guard.xhrs;

/** Until when a write to each path is a repetition. */
const paths = new Map<string, number>();
/** Each ends a write of this tab. */
const ownWrites = new Set<() => void>();
let clickedAt = -Infinity;

/** It does nothing a second time. A wrapper that adds our headers must be installed afterwards. */
export function guardWrites(): void {
  if (guard.isIntercepting) return;
  guard.isIntercepting = true;
  connectTabs();
  watchNavigation();
  wrapFetch();
  if (globalThis.XMLHttpRequest) wrapXhr(XMLHttpRequest.prototype);
}

export function isAnyTabWriting(): boolean {
  return removeExpired(guard.writes).size > 0;
}

/** Returns a function that removes the listener. */
export function onWrite(listener: (isOtherTab: boolean) => void): () => void {
  guard.listeners.add(listener);
  return () => guard.listeners.delete(listener);
}

/** Returns a function that ends the write, as leaving the document also does. */
export function startWrite(): () => void {
  const id = Math.random();
  const report = (durationMs: number) => {
    guard.channel?.postMessage([id, durationMs]);
    receive([id, durationMs], false);
  };
  const end = () => ownWrites.delete(end) && report(0);
  ownWrites.add(end);
  report(WRITE_WAIT_MS);
  return end;
}

function receive([id, durationMs]: Message, isOtherTab: boolean): void {
  removeExpired(guard.writes).set(id, performance.now() + durationMs);
  // A refetch that is in flight at the end of a slow write also has the old cookie.
  for (const listener of guard.listeners) listener(isOtherTab);
}

/** Returns the same map. */
export function removeExpired<Key>(deadlines: Map<Key, number>): Map<Key, number> {
  for (const [key, deadline] of deadlines) if (deadline <= performance.now()) deadlines.delete(key);
  return deadlines;
}

function connectTabs(): void {
  const open = () => {
    if (!globalThis.BroadcastChannel) return;
    guard.channel ??= new BroadcastChannel("tidings.writes");
    guard.channel.onmessage = ({ data }) => receive(data, true);
    // It would keep Node.js running after an application's tests.
    Object(guard.channel).unref?.();
  };
  open();
  addEventListener("pageshow", open);
  addEventListener("pagehide", () => {
    for (const end of ownWrites) end();
    // A message would evict the page from the back/forward cache.
    guard.channel?.close();
    guard.channel = undefined;
  });
}

function followsClick(): boolean {
  return performance.now() - clickedAt < AFTER_CLICK_MS;
}

function watchNavigation(): void {
  const noteForm = (form: Element) =>
    /post/i.test(`${form.getAttribute("method")}`) && startWrite();
  const noteClick = (event: Event & { key?: string }) => {
    if (!event.isTrusted || (event.key && event.key !== "Enter")) return;
    // The time counts from the end of the handlers, which can wait in `confirm`.
    clickedAt = Infinity;
    setTimeout(() => {
      clickedAt = performance.now();
    });
  };
  const noteSubmit = (event: Event) =>
    setTimeout(() => event.defaultPrevented || noteForm(event.target as Element));
  addEventListener("click", noteClick, true);
  addEventListener("keydown", noteClick, true);
  addEventListener("submit", noteSubmit, true);
  // Many applications sign out with a link.
  addEventListener("beforeunload", () => followsClick() && startWrite());
  if (!globalThis.HTMLFormElement) return;
  const { submit } = HTMLFormElement.prototype;
  HTMLFormElement.prototype.submit = function () {
    noteForm(this);
    submit.call(this);
  };
}

/** If the request is a write with cookies, returns a function that reports its response. */
function noteRequest(
  [method, url, headers]: RequestHead,
  credentials: RequestCredentials | undefined,
): (() => void) | undefined {
  if (/GET|HEAD/.test(method) || headers.has("Tidings-Record")) return undefined;
  const { origin, pathname } = new URL(url, document.baseURI);
  const lacksCookies =
    origin === location.origin ? credentials === "omit" : credentials !== "include";
  if (lacksCookies) return undefined;
  const isRepetition = removeExpired(paths).has(pathname) && !followsClick();
  const end = isRepetition ? undefined : startWrite();
  const remember = () => paths.set(pathname, performance.now() + REPEAT_MS);
  remember();
  return () => {
    remember();
    end?.();
  };
}

/**
 * Calls `send` once no tab writes. A write then calls `abort`, and the wait starts again. Returns a
 * function that ends this.
 */
function yieldToWrites(send: () => void, abort: () => void): () => void {
  const deadline = performance.now() + YIELD_MAX_MS;
  let timer = 0;
  let canAbort = false;
  const attempt = () => {
    const isYielding = performance.now() < deadline;
    if (isYielding && isAnyTabWriting()) {
      timer = setTimeout(attempt, CHECK_INTERVAL_MS);
      return;
    }
    send();
    canAbort = isYielding;
  };
  attempt();
  const restart = () => {
    if (!canAbort) return;
    canAbort = false;
    abort();
    attempt();
  };
  guard.listeners.add(restart);
  return () => {
    clearTimeout(timer);
    guard.listeners.delete(restart);
  };
}

/** Reads an option from the arguments of `fetch`. */
function optionOf<Name extends keyof (Request | RequestInit)>(
  name: Name,
  input: RequestInfo | URL,
  init: RequestInit | undefined,
) {
  return init?.[name] ?? (input as Partial<Request>)[name];
}

export function headOf(input: RequestInfo | URL, init: RequestInit | undefined): RequestHead {
  const method = (optionOf("method", input, init) ?? "GET").toUpperCase();
  const url = (input as Partial<Request>).url ?? `${input}`;
  const headers = new Headers(optionOf("headers", input, init));
  // An iterator is exhausted now.
  if (init && Object(init.headers).next) init.headers = headers;
  return [method, url, headers];
}

function wrapFetch(): void {
  const { fetch } = globalThis;
  globalThis.fetch = async (input, init) => {
    const head = headOf(input, init);
    if (head[2].has("Tidings-Refetch") && !(init instanceof Request)) {
      const send = (signal: AbortSignal) => fetch(input, { ...init, signal });
      return sendRefetch(send, optionOf("signal", input, init));
    }
    const end = noteRequest(head, optionOf("credentials", input, init));
    try {
      return await fetch(input, init);
    } finally {
      end?.();
    }
  };
}

function sendRefetch(
  send: (signal: AbortSignal) => Promise<Response>,
  callersSignal: AbortSignal | undefined,
): Promise<Response> {
  let stop: (() => void) | undefined;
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
      send(signal).then(
        (response) => signal.aborted || resolve(response),
        (error) => signal.aborted || reject(error),
      );
    };
    stop = yieldToWrites(start, () => controller?.abort());
  }).finally(stop);
}

interface OpenedXhr {
  args: [method: string, url: string | URL, ...rest: unknown[]];
  head: RequestHead;
  /** Set while it is a refetch that waits for a write, or to be repeated. */
  isWaiting?: boolean;
  end?: (() => void) | undefined;
}

function wrapXhr(prototype: XMLHttpRequest): void {
  const { open, setRequestHeader, send, abort } = prototype;
  prototype.open = function (...args: OpenedXhr["args"]) {
    openedXhrs.get(this)?.end?.();
    openedXhrs.delete(this);
    Reflect.apply(open, this, args);
    openedXhrs.set(this, { args, head: headOf(args[1], { method: args[0] }) });
  };
  prototype.setRequestHeader = function (name, value) {
    setRequestHeader.call(this, name, value);
    openedXhrs.get(this)?.head[2].append(name, value);
  };
  prototype.abort = function () {
    const request = openedXhrs.get(this);
    request?.end?.();
    openedXhrs.delete(this);
    abort.call(this);
    // The browser dispatches these only for a request that it has sent.
    if (!request?.isWaiting) return;
    for (const type of ["abort", "loadend"]) this.dispatchEvent(new Event(type));
  };
  prototype.send = function (body) {
    const request = openedXhrs.get(this);
    if (!request) return send.call(this, body);
    const { args, head } = request;
    // Earlier wrappers of `open` and `send` add their own headers again at each attempt.
    const headers = [...head[2]];
    const start = () => {
      request.isWaiting = false;
      send.call(this, body);
    };
    // Opening it again cancels the request without an event.
    const reopen = () => {
      request.isWaiting = true;
      Reflect.apply(open, this, args);
      for (const [name, value] of headers) setRequestHeader.call(this, name, value);
    };
    this.addEventListener("readystatechange", () => request.end?.(), { once: true });
    const isAsync = args[2] ?? true;
    if (isAsync && head[2].has("Tidings-Refetch")) {
      request.isWaiting = true;
      request.end = yieldToWrites(start, reopen);
      return;
    }
    request.end = noteRequest(head, this.withCredentials ? "include" : undefined);
    start();
  };
}
