/** Follows the `GET`s of client components, which `router.refresh()` does not repeat. */

import { connect, watchReads } from "../../pages/reads/connect.js";
import type { PageRequest } from "../../pages/refetch/options.js";
import { hasHeader, isLocal, type SentRequest } from "../../pages/refetch/requests.js";

/** The author has not asked for reloads, and has no option with which to exclude a read. */
const WITHOUT_RELOAD = {
  isManual: true,
  recipe: "To reload for it, or to exclude it, call connectPage beside <Live />.",
};

let disconnect: (() => void) | undefined;

/** A change to such a response makes the page stale. It does nothing a second time. */
export function followPlainReads(url: string): void {
  watchReads();
  disconnect ??= connect({ url, isRead }, WITHOUT_RELOAD);
}

export function stopPlainReads(): void {
  disconnect?.();
  disconnect = undefined;
}

/** True for the router's requests, the files of a build, and those of the development server. */
export function isInternal({ url, headers }: PageRequest): boolean {
  return headers.has("RSC") || /\/(_next\/|__next)/.test(new URL(url).pathname);
}

/** The query libraries ask for their own recordings. */
function isRead(request: PageRequest): boolean {
  const { method, url } = request;
  const isClaimed = hasHeader(request as SentRequest, "Tidings-Record");
  const isApplications = isLocal(url) && !isInternal(request);
  const hasConnectPage = Symbol.for("tidings.connections") in globalThis;
  return method === "GET" && isApplications && !isClaimed && !hasConnectPage;
}
