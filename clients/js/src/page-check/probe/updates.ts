/** Observes the page's script from outside: its socket, its refetches and its public events. */

import type { Delays, measureDelays } from "./delays.js";

/** What a tab has seen, across reloads. */
interface History extends Delays {
  loads: number;
  reloads: number;
  refetches: number;
  /** A key for each load and refetch, which is the same if the request is repeated. */
  requests: string[];
  updates: number;
  cause: string;
  errors: string[];
}

export function watchUpdates(measure: typeof measureDelays) {
  // The loader traces later versions of this method.
  const { querySelector } = Element.prototype;
  const key = "tidings-check";
  const empty: History = {
    loads: 0,
    reloads: 0,
    noticeMs: 0,
    ageMaxMs: 0,
    refetches: 0,
    requests: [],
    updates: 0,
    cause: "",
    errors: [],
  };
  const seen: History = JSON.parse(sessionStorage.getItem(key) ?? "null") ?? empty;
  const delays = measure(seen, Date.now);
  let socketUrl = "";
  let stateEvent: Event | undefined;
  let isSignalled = false;
  let isUnloading = false;
  let isPostponed = false;
  let reload: Event | undefined;
  const unrecorded = new Set<string>();
  seen.loads++;
  const [navigation] = performance.getEntriesByType("navigation") as PerformanceNavigationTiming[];
  if (navigation?.type === "reload") {
    seen.reloads++;
    addEventListener("DOMContentLoaded", delays.shown);
  } else {
    seen.behindSince = undefined;
  }
  // A reload counts as a refetch of the page.
  noteRequest(location.href, new Headers({ Accept: "text/html" }));

  /** The headers tell a page from a fragment or from data with the same URL. */
  function noteRequest(url: string, headers: Headers): void {
    const { pathname, search } = new URL(url, document.baseURI);
    const isUnrecorded = headers.get("Tidings-Record") === "1";
    const ownHeaders = [...headers].filter(([name]) => !name.startsWith("tidings-"));
    const request = JSON.stringify([pathname, search, ownHeaders, isUnrecorded]);
    // It can take two requests to get the first recording of a script's data.
    if (isUnrecorded && !unrecorded.has(request)) unrecorded.add(request);
    else seen.requests.push(request);
  }

  // If the next document has another process, it can start before `pagehide`.
  for (const type of ["beforeunload", "pagehide"]) {
    addEventListener(type, (event) => {
      // Before a reload, the page's script tries whether the page would prompt its reader.
      if (!event.isTrusted) return;
      isUnloading = true;
      observeState();
      sessionStorage.setItem(key, JSON.stringify(seen));
    });
  }
  addEventListener("error", (event) => seen.errors.push(event.message));
  addEventListener("unhandledrejection", (event) => seen.errors.push(String(event.reason)));

  function on(name: string, listener: (event: CustomEvent) => void): void {
    document.addEventListener(`tidings:${name}`, (event) => listener(event as CustomEvent));
  }
  function noteCause({ detail }: CustomEvent): void {
    if (detail?.cause) seen.cause = [detail.cause, detail.message].filter(Boolean).join(": ");
  }
  const stateObserver = new MutationObserver(observeState);
  on("state", (event) => {
    noteCause(event);
    stateEvent = event;
    stateObserver.observe(document.documentElement, { childList: true });
    queueMicrotask(observeState);
  });
  on("reload", (event) => {
    noteCause(event);
    reload = event;
  });
  on("refetch", (event) => {
    // Unless the page takes over, the request can still wait for its turn.
    queueMicrotask(() => {
      isSignalled &&= !event.defaultPrevented;
      if (event.defaultPrevented) delays.refetched();
    });
  });
  on("updated", ({ detail }) => {
    seen.updates++;
    delays.shown();
    isPostponed = Boolean(detail?.isPostponed);
  });

  const nativeFetch = fetch;
  window.fetch = (input, options) => {
    const headers = new Headers(options?.headers ?? (input as Request).headers);
    if (headers.has("Tidings-Refetch")) {
      seen.refetches++;
      delays.refetched();
      noteRequest(input instanceof Request ? input.url : String(input), headers);
      isSignalled = false;
    }
    return nativeFetch(input, options);
  };

  window.WebSocket = class extends WebSocket {
    constructor(url: string | URL, protocols?: string | string[]) {
      super(url, protocols);
      this.addEventListener("message", ({ data }) => {
        if (!String(data).includes('"recording:')) return;
        socketUrl = this.url;
        if (data.includes('"changed"')) delays.signalled();
        isSignalled ||= data.includes('"refetch"');
      });
    }
  };

  function observeState() {
    const root = document.documentElement;
    const state = root.getAttribute("data-tidings");
    const isStale = state === "stale";
    const isShown = querySelector.call(root, "[data-tidings-notice]") !== null;
    // A page that cancels the event shows a notice of its own.
    const hasNotice = isStale && (isShown || stateEvent?.defaultPrevented === true);
    delays.observe({ isStale, hasNotice });
    return { state, isStale, hasNotice };
  }

  function status() {
    const { state, isStale, hasNotice } = observeState();
    const isReloading = reload?.defaultPrevented === false;
    return {
      ...seen,
      socketUrl,
      hasNotice,
      isLive: socketUrl !== "" || state === "live",
      isUpdateDue: isReloading || (isSignalled && !isStale),
      isStale,
      isPostponed,
      isUnloading,
    };
  }
  return { status, errors: seen.errors };
}
