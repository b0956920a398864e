/** Follows the `GET`s of client components, which `router.refresh()` does not repeat. */

import { connect, hasAuthorsConnection } from "../../pages/reads/connect.js";
import type { PageRequest } from "../../pages/refetch/options.js";
import { hasHeader, isLocal, type SentRequest } from "../../pages/refetch/requests.js";
import { INTERNAL_PATH } from "../../pages/refetch/unfollowed.js";

let disconnect: (() => void) | undefined;

/** A change to such a response makes the page stale. It does nothing a second time. */
export function followPlainReads(url: string): void {
  disconnect ??= connect({ url, drafts: "wait", isRead }, true);
}

export function stopPlainReads(): void {
  disconnect?.();
  disconnect = undefined;
}

/** The router and the query libraries ask for their own recordings. */
function isRead(request: PageRequest): boolean {
  const { method, url } = request;
  const isClaimed = ["RSC", "Tidings-Record"].some((name) =>
    hasHeader(request as SentRequest, name),
  );
  const isApplications = isLocal(url) && !INTERNAL_PATH.test(new URL(url).pathname);
  return method === "GET" && isApplications && !isClaimed && !hasAuthorsConnection();
}
