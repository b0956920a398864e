/** Adds our headers to the router's requests, for which Next.js has no hook but `fetch`. */

import { headersFor } from "../refetch/headers.js";
import { UNAVAILABLE } from "../refetch/refetcher.js";
import { guardWrites } from "../refetch/write-guard.js";

/** The statuses of a proxy whose application is restarting or overloaded. */
const TEMPORARY_STATUSES = [408, 429, 502, 503, 504];
/** A refresh of a 404 page reloads it, which must not become a fast loop. */
const RELOAD_AGE_MIN_MS = 30_000;
const RETRY_MIN_MS = 1000;
const RETRY_MAX_MS = 15_000;
const METADATA_ONLY_TREE = encodeURIComponent('["",{},null,"metadata-only"');

/** Server components that the router has received, and can show now or later. */
export interface Load {
  path: string;
  /** Undefined if the request was not recorded, as with a prefetch. */
  id: string | undefined;
  /** False if it has nothing that the router could show at another path. */
  hasLayouts: boolean;
}

export interface Observer {
  /** False while nothing is live, so that requests stay as they are. */
  readonly isRecording: boolean;
  readonly isRefreshing: boolean;
  /** The recording whose signal has caused the refresh. */
  readonly replaces: string | undefined;
  noteLoad(load: Load): void;
}

export function observeRequests(observer: Observer): void {
  guardWrites();
  const original = globalThis.fetch;
  globalThis.fetch = (input, init) => {
    const send = (changes?: RequestInit) =>
      original(input, changes ? { ...init, ...changes } : init);
    // The router passes a plain object.
    const names = Object.keys(init?.headers ?? {}).map((name) => name.toLowerCase());
    if (names.includes("next-action")) return send().then(noteRedirect);
    if (!init || !names.includes("rsc") || input instanceof Request) return send();
    return request(new URL(input, location.href), init, send);
  };

  function noteRedirect(response: Response): Response {
    const [target] = response.headers.get("x-action-redirect")?.split(";") ?? [];
    if (!target) return response;
    const path = new URL(target, location.href).pathname;
    observer.noteLoad({ path, id: undefined, hasLayouts: true });
    return response;
  }

  async function request(url: URL, init: RequestInit, send: Send): Promise<Response> {
    const headers = new Headers(init.headers);
    // Only its priority sets the prefetch of `<Link prefetch>` apart from a navigation.
    const isPrefetch = headers.has("next-router-prefetch") || init.priority === "low";
    const isRecorded = observer.isRecording && !isPrefetch && url.origin === location.origin;
    const isRefetch = isRecorded && observer.isRefreshing && isCurrent(url);
    const added = isRecorded ? headersFor(isRefetch, observer.replaces) : {};
    for (const [name, value] of Object.entries(added)) headers.set(name, value);
    const response = await (isRefetch ? sendPatiently(send, headers) : send({ headers }));
    const isStatic =
      response.headers.has("x-nextjs-prerender") ||
      headers.get("next-router-segment-prefetch") === "/_tree";
    if (!response.ok || (isPrefetch && isStatic)) return response;
    observer.noteLoad({
      path: new URL(response.url || url).pathname,
      id: isRecorded ? (response.headers.get("Tidings-Recording") ?? UNAVAILABLE) : undefined,
      hasLayouts: !headers.get("next-router-state-tree")?.startsWith(METADATA_ONLY_TREE),
    });
    return response;
  }
}

type Send = (changes?: RequestInit) => Promise<Response>;

function isCurrent(url: URL): boolean {
  const search = new URLSearchParams(url.search);
  search.delete("_rsc");
  const isSameSearch = String(search) === String(new URLSearchParams(location.search));
  return url.pathname === location.pathname && isSameSearch;
}

/**
 * Waits for an application that is down. After a failed refresh, Next.js loads the URL as a
 * document, which would replace the page and its unsaved input with the browser's error.
 */
async function sendPatiently(send: Send, headers: Headers): Promise<Response> {
  const init = { headers, cache: "no-store" as const };
  for (let delayMs = RETRY_MIN_MS; ; delayMs = Math.min(2 * delayMs, RETRY_MAX_MS)) {
    try {
      const response = await send(init);
      const isEarlyReload = response.status === 404 && performance.now() < RELOAD_AGE_MIN_MS;
      if (!isEarlyReload && !TEMPORARY_STATUSES.includes(response.status)) return response;
    } catch (error) {
      // A redirect to another origin, such as a login page, fails in the same way as the network.
      const probe = await send({ ...init, redirect: "manual" }).catch(() => undefined);
      if (!(error instanceof TypeError) || probe?.type === "opaqueredirect") throw error;
    }
    await new Promise((resolve) => setTimeout(resolve, delayMs * (1 - Math.random() / 4)));
  }
}
