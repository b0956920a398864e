/** Observes the page's script from outside: its socket, its refetches and its public events. */

/** What a tab has seen, across reloads. */
interface History {
  loads: number;
  refetches: number;
  /** A key for each load and refetch, which is the same if the request is repeated. */
  requests: string[];
  updates: number;
  cause: string;
  errors: string[];
}

export function watchUpdates() {
  const key = "tidings-check";
  const empty: History = {
    loads: 0,
    refetches: 0,
    requests: [],
    updates: 0,
    cause: "",
    errors: [],
  };
  const seen: History = JSON.parse(sessionStorage.getItem(key) ?? "null") ?? empty;
  let isSubscribed = false;
  let isSignalled = false;
  let isPostponed = false;
  let reload: Event | undefined;
  const unrecorded = new Set<string>();
  seen.loads++;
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

  addEventListener("pagehide", () => sessionStorage.setItem(key, JSON.stringify(seen)));
  addEventListener("error", (event) => seen.errors.push(event.message));
  addEventListener("unhandledrejection", (event) => seen.errors.push(String(event.reason)));

  function on(name: string, listener: (event: CustomEvent) => void): void {
    document.addEventListener(`tidings:${name}`, (event) => listener(event as CustomEvent));
  }
  function noteCause({ detail }: CustomEvent): void {
    if (detail?.cause) seen.cause = [detail.cause, detail.message].filter(Boolean).join(": ");
  }
  on("state", noteCause);
  on("reload", (event) => {
    noteCause(event);
    reload = event;
  });
  on("refetch", (event) => {
    // Unless the page takes over, the request can still wait for its turn.
    queueMicrotask(() => {
      isSignalled &&= !event.defaultPrevented;
    });
  });
  on("updated", ({ detail }) => {
    seen.updates++;
    isPostponed = Boolean(detail?.isPostponed);
  });

  const nativeFetch = fetch;
  window.fetch = (input, options) => {
    const headers = new Headers(options?.headers ?? (input as Request).headers);
    if (headers.has("Tidings-Refetch")) {
      seen.refetches++;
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
        isSubscribed = true;
        isSignalled ||= data.includes('"refetch"');
      });
    }
  };

  function status() {
    const state = document.documentElement.getAttribute("data-tidings");
    const isStale = state === "stale";
    const isReloading = reload?.defaultPrevented === false;
    return {
      ...seen,
      isLive: isSubscribed || state === "live",
      isUpdateDue: isReloading || (isSignalled && !isStale),
      isStale,
      isPostponed,
    };
  }
  return { status, errors: seen.errors };
}
