/** Reports each request to the application whose response nothing keeps current. */

import { isDevelopment } from "./dom.js";
import { operationType } from "./graphql.js";
import type { PageRequest } from "./options.js";
import { pauseMs, watchUse } from "./reader/use.js";
import { declaresWrite, hasHeader, isLocal, observeRequests } from "./requests.js";
import { reportUnfollowed } from "./status/status.js";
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
  if (isWatching || !globalThis.document) return;
  isWatching = true;
  watchUse();
  observeRequests({
    stage: "listeners",
    observe(request) {
      // A prefetch of Next.js needs no recording.
      if (hasHeader(request, "RSC") || isExempt?.(request)) return undefined;
      return {
        onResponse(reply) {
          if (reply.header?.("Tidings-Skipped")) reportUnfollowed();
          // A read that has asked for a recording has a warning of its own.
          if (!reply.id && !hasHeader(request, "Tidings-Record"))
            noteUnfollowed(request, reply, remedy);
        },
      };
    },
  });
}

/** In development, names the requests that have ended before this script ran, whose methods are unknown. */
export function nameEarlierRequests(remedy: string): void {
  if (!isDevelopment()) return;
  const entries = performance.getEntriesByType("resource") as PerformanceResourceTiming[];
  for (const { name, initiatorType } of entries) {
    if (["fetch", "xmlhttprequest"].includes(initiatorType) && isLocal(name))
      nameUnfollowed({ method: "The request to", url: name }, remedy);
  }
}

/** Names a request unless its method, its GraphQL or `Tidings-Wrote` marks it as a write. */
export function noteUnfollowed(
  request: PageRequest,
  { status, header }: Reply,
  remedy: string,
): void {
  const isWrite =
    header?.("Tidings-Wrote") === "1" ||
    declaresWrite(request) ||
    operationType(request.body) === "mutation";
  const hasContent = status === 200 && CONTENT_TYPE.test(header?.("Content-Type") ?? "");
  if (!hasContent || isWrite || !isLocal(request.url)) return;
  nameUnfollowed(request, remedy);
  // Once the reader has acted, a `POST` can be a save, even a rejected one that has written nothing.
  if (request.method === "GET" || pauseMs() === -Infinity) reportUnfollowed();
}

function nameUnfollowed(
  { method, url }: Pick<PageRequest, "method" | "url">,
  remedy: string,
): void {
  const finding = `is not followed, so what the page shows of it can be out of date. ${remedy}`;
  warnOfRequest(method, url, finding, "info");
}
