/** A reload by the page's script counts as a refetch, but can send only a cookie. */

import { header } from "./headers.js";
import type { NodeRequest } from "./node-types.js";

export function markReload(request: NodeRequest): void {
  if (!isReload(request) || header(request, "tidings-refetch")) return;
  request.headers["tidings-refetch"] = "1";
  // Hono's adapter reads this list.
  request.rawHeaders?.push("Tidings-Refetch", "1");
}

export function isReload(request: NodeRequest): boolean {
  if (!/(^|;)\s*tidings-reload=1\s*(;|$)/.test(header(request, "cookie"))) return false;
  const mode = header(request, "sec-fetch-mode");
  const isNavigation = mode ? mode === "navigate" : header(request, "accept").includes("text/html");
  return request.method === "GET" && isNavigation;
}
