/** Adds our headers to the router's requests, for which Next.js has no hook but `fetch`. */

import { headersFor, UNAVAILABLE } from "../refetch/headers.js";
import { guardWrites } from "../refetch/write-guard.js";
import type { Refresh, Send } from "./refresh.js";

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
  /** True while the router prefetches links only because a refresh has emptied its cache. */
  readonly declinesPrefetches: boolean;
  readonly refresh: Refresh | undefined;
  /** The recording whose signal has caused the refresh. */
  readonly replaces: string | undefined;
  noteLoad(load: Load): void;
}

export function observeRequests(observer: Observer): void {
  guardWrites();
  const original = globalThis.fetch;
  // The earlier cache does not prefetch after a refresh, and turns a failed prefetch into a reload.
  let hasSegmentCache = Number.parseInt(Reflect.get(globalThis, "next")?.version, 10) >= 16;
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
    hasSegmentCache ||= headers.has("next-router-segment-prefetch");
    if (isPrefetch && hasSegmentCache && observer.declinesPrefetches) {
      return new Response(null, { status: 503 });
    }
    const isRecorded = observer.isRecording && !isPrefetch && url.origin === location.origin;
    const refresh = isRecorded && asksForAllLayouts(headers) ? observer.refresh : undefined;
    const added = isRecorded ? headersFor(refresh !== undefined, observer.replaces) : {};
    for (const [name, value] of Object.entries(added)) headers.set(name, value);
    if (!refresh && !isPrefetch) observer.refresh?.noteNavigation();
    const response = await (refresh
      ? refresh.request((changes) => send({ headers, cache: "no-store", ...changes }))
      : send({ headers }));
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

/** A refresh marks the root of the current tree. A navigation marks a branch, or sends no tree. */
function asksForAllLayouts(headers: Headers): boolean {
  const tree = decodeURIComponent(headers.get("next-router-state-tree") ?? "[]");
  const [, slots = {}, , marker] = JSON.parse(tree);
  return marker === "refetch" && Object.keys(slots).length > 0;
}
