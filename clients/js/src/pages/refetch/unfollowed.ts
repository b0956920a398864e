/** In development, names each request to the application whose response nothing keeps current. */

import { isDevelopment } from "./dom.js";
import type { PageRequest } from "./options.js";
import { pauseMs } from "./reader/use.js";
import { declaresWrite, hasHeader, isLocal, observeRequests } from "./requests.js";
import type { Reply } from "./verdict.js";

/** The files of a Next.js build, and the requests of its development server. */
export const INTERNAL_PATH = /\/(_next\/|__next)/;
const FILE_TYPE = /^(image|font|audio|video)\/|css|javascript|wasm/;

/** The bundles of a page share it, so that each path is named once. */
const NAMED = Symbol.for("tidings.unfollowed");
const globals = globalThis as { [NAMED]?: Set<string> };

let isWatching = false;

/** `remedy` says how this front end can follow a request. */
export function watchUnfollowed(remedy: string): void {
  if (isWatching || !isDevelopment()) return;
  isWatching = true;
  observeRequests({
    stage: "listeners",
    observe(request) {
      // A read that gets no recording has a warning of its own, and a router's prefetch needs none.
      if (["Tidings-Record", "Tidings-Refetch", "RSC"].some((name) => hasHeader(request, name)))
        return undefined;
      const isPrompted = pauseMs() > 0;
      return {
        onResponse(reply) {
          if (!reply.id && mayBeRead(request, reply, isPrompted)) nameUnfollowed(request, remedy);
        },
      };
    },
  });
}

/** For the requests that have ended before this script ran, whose methods are unknown. */
export function nameEarlierRequests(remedy: string): void {
  const entries = performance.getEntriesByType("resource") as PerformanceResourceTiming[];
  for (const { name, initiatorType } of entries) {
    if (["fetch", "xmlhttprequest"].includes(initiatorType))
      nameUnfollowed({ method: "", url: name }, remedy);
  }
}

/** Without the recorder's word, a `POST` is taken for a write if the reader has caused it. */
export function mayBeRead(
  request: PageRequest,
  { status, header }: Reply,
  isPrompted: boolean,
): boolean {
  if (INTERNAL_PATH.test(request.url)) return false;
  if (status !== 200 || FILE_TYPE.test(header?.("Content-Type") ?? "")) return false;
  if (request.method === "GET") return true;
  const wrote = header?.("Tidings-Wrote");
  return !declaresWrite(request) && (wrote ? wrote === "0" : !isPrompted);
}

export function nameUnfollowed(
  { method, url }: Pick<PageRequest, "method" | "url">,
  remedy: string,
): void {
  const request = `${method} ${url.split("?")[0]}`.trim();
  globals[NAMED] ??= new Set();
  if (!isDevelopment() || !isLocal(url) || globals[NAMED].has(request)) return;
  globals[NAMED].add(request);
  console.info(
    `Tidings: ${request} is not followed, so what the page shows of it can be out of date. ${remedy}`,
  );
}
