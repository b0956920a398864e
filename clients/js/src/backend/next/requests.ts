/** Adds our headers to the router's requests, for which Next.js has no hook but `fetch`. */

import { headersFor, UNAVAILABLE } from "../../pages/refetch/headers.js";
import {
  isLocal,
  type Observation,
  observeRequests,
  type Received,
  type Send,
  type SentRequest,
} from "../../pages/refetch/requests.js";
import type { Refresh } from "./refresh.js";

const METADATA_ONLY_TREE = encodeURIComponent('["",{},null,"metadata-only"');

/** Server components that the router has received, and can show now or later. */
export interface Load {
  path: string;
  /** Undefined if the request was not recorded, as with a prefetch. */
  id: string | undefined;
  /** False if it has nothing that the router could show at another path. */
  hasLayouts: boolean;
  /** Returns the response, once it has arrived. */
  rows?: () => string;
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

export function observeRouter(observer: Observer): void {
  // The earlier cache does not prefetch after a refresh, and turns a failed prefetch into a reload.
  let hasSegmentCache = Number.parseInt(Reflect.get(globalThis, "next")?.version, 10) >= 16;
  observeRequests({ stage: "router", observe });

  function observe({ url, headers, options, added }: SentRequest): Observation | undefined {
    if (headers.has("next-action")) {
      if (observer.refresh) observer.refresh.isAwaited = true;
      return { onResponse: noteRedirect };
    }
    if (!headers.has("rsc")) return undefined;
    // Only its priority sets the prefetch of `<Link prefetch>` apart from a navigation.
    const isPrefetch = headers.has("next-router-prefetch") || options.priority === "low";
    hasSegmentCache ||= headers.has("next-router-segment-prefetch");
    if (isPrefetch && hasSegmentCache && observer.declinesPrefetches) {
      return { send: async () => new Response(null, { status: 503 }) };
    }
    const isRecorded = observer.isRecording && !isPrefetch && isLocal(url);
    const refresh = isRecorded && asksForAllLayouts(headers) ? observer.refresh : undefined;
    if (!refresh && !isPrefetch) observer.refresh?.noteNavigation();
    const send = async (sendOriginal: Send) => {
      const response = await (refresh?.request(sendOriginal, added, hasSegmentCache) ??
        sendOriginal());
      const isStatic =
        response.headers.has("x-nextjs-prerender") ||
        headers.get("next-router-segment-prefetch") === "/_tree";
      if (!response.ok || (isPrefetch && isStatic)) return response;
      const load: Load = {
        path: new URL(response.url || url).pathname,
        id: isRecorded ? (response.headers.get("Tidings-Recording") ?? UNAVAILABLE) : undefined,
        hasLayouts: !headers.get("next-router-state-tree")?.startsWith(METADATA_ONLY_TREE),
      };
      const keepRows = (text: string) => Object.assign(load, { rows: () => text });
      const reading =
        isRecorded &&
        response
          .clone()
          .text()
          .then(keepRows, () => {});
      if (refresh?.isFailed === false) await reading;
      observer.noteLoad(load);
      return response;
    };
    return { headers: isRecorded ? headersFor(refresh, observer.replaces) : undefined, send };
  }

  function noteRedirect({ header }: Received): void {
    const [target] = header?.("x-action-redirect")?.split(";") ?? [];
    if (!target) return;
    const path = new URL(target, location.href).pathname;
    observer.noteLoad({ path, id: undefined, hasLayouts: true });
  }
}

/** A refresh marks the root of the current tree. A navigation marks a branch, or sends no tree. */
function asksForAllLayouts(headers: Headers): boolean {
  const tree = decodeURIComponent(headers.get("next-router-state-tree") ?? "[]");
  const [, slots = {}, , marker] = JSON.parse(tree);
  return marker === "refetch" && Object.keys(slots).length > 0;
}
