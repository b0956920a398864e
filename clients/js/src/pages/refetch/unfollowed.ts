/** In development, names each request to the application whose response nothing keeps current. */

import { isDevelopment } from "./dom.js";
import type { PageRequest } from "./options.js";
import { declaresWrite, hasHeader, isLocal, observeRequests } from "./requests.js";
import type { Reply } from "./verdict.js";
import { warnOfRequest } from "./warnings.js";

/** Data, markup and text, but no other files. */
const CONTENT_TYPE = /json|html|plain|csv|\/xml|text\/x-|-data/;

let isWatching = false;

/** `remedy` describes how this front end can follow a request. */
export function watchUnfollowed(
  remedy: string,
  isExempt?: (request: PageRequest) => boolean,
): void {
  if (isWatching || !isDevelopment()) return;
  isWatching = true;
  observeRequests({
    stage: "listeners",
    observe(request) {
      // A read that gets no recording has a warning of its own, and a prefetch of Next.js needs none.
      const isClaimed = hasHeader(request, "Tidings-Record") || hasHeader(request, "RSC");
      if (isClaimed || isExempt?.(request)) return undefined;
      return {
        onResponse(reply) {
          if (!reply.id && mayBeRead(request, reply)) nameUnfollowed(request, remedy);
        },
      };
    },
  });
}

/** For the requests that have ended before this script ran, whose methods are unknown. */
export function nameEarlierRequests(remedy: string): void {
  if (!isDevelopment()) return;
  const entries = performance.getEntriesByType("resource") as PerformanceResourceTiming[];
  for (const { name, initiatorType } of entries) {
    if (["fetch", "xmlhttprequest"].includes(initiatorType))
      nameUnfollowed({ method: "The request to", url: name }, remedy);
  }
}

/** A request counts as a read unless its method or `Tidings-Wrote` marks it as a write. */
export function mayBeRead(request: PageRequest, { status, header }: Reply): boolean {
  const hasWritten = declaresWrite(request) || header?.("Tidings-Wrote") === "1";
  return status === 200 && !hasWritten && CONTENT_TYPE.test(header?.("Content-Type") ?? "");
}

/** Call only in development. */
export function nameUnfollowed(
  { method, url }: Pick<PageRequest, "method" | "url">,
  remedy: string,
): void {
  const finding = `is not followed, so what the page shows of it can be out of date. ${remedy}`;
  if (isLocal(url)) warnOfRequest(method, url, finding, "info");
}
