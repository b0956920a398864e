/** Restricts recording to the paths that the application lists. */

import { shared } from "../runtime.js";
import { listedPaths } from "../settings.js";
import { hasWritingMethod, header, type RequestHead, type Setting } from "./headers.js";

export interface Paths {
  /** Records only these paths, in which `*` matches any text. By default `TIDINGS_ROUTES`. */
  routes?: readonly string[] | undefined;
  /**
   * Records a `POST`, and reports whether a request wrote, only on these paths. By default
   * `TIDINGS_POST_READS`, or else on none.
   */
  postReads?: readonly string[] | undefined;
}

/** The requests that a wrapper has left out. The wrappers within it do the same. */
export function unlistedRequests(): WeakSet<object> {
  return shared("unlisted", () => new WeakSet());
}

/** Returns the setting that lacks a request's path. `target` is a URL, or a path with its query. */
export function excludingSetting(
  method: string | undefined,
  target: string,
  { routes = listedPaths("TIDINGS_ROUTES"), postReads = listedPaths("TIDINGS_POST_READS") }: Paths,
): Setting | undefined {
  if (method === "POST" && !isListed(target, postReads ?? [])) return "post_reads";
  return isListed(target, routes) ? undefined : "routes";
}

/** On other paths, the owner has not accepted that a client learns whether its request wrote. */
export function mayReportWrites(target: string, paths: Paths): boolean {
  return excludingSetting("POST", target, paths) === undefined;
}

/**
 * True for a refetch or a lookup. Anyone can send their headers, so a `POST` must be a listed read.
 * Otherwise its status would show whether it writes, and a failed login would not be counted.
 */
export function isReadOnly(request: RequestHead, target: string, paths: Paths): boolean {
  const isUnprompted =
    header(request, "tidings-refetch") === "1" || header(request, "tidings-lookup") !== "";
  if (!isUnprompted) return false;
  return request.method === "POST" ? mayReportWrites(target, paths) : !hasWritingMethod(request);
}

function isListed(target: string, routes: readonly string[] | undefined): boolean {
  if (!routes) return true;
  const [encoded = ""] = target.replace(/^\w+:\/\/[^/?#]*/, "").split(/[?#]/);
  const path = decode(encoded);
  // Some routers take `/teams/../admin` for `/admin`.
  if (path.split(/[/\\]/).includes("..")) return false;
  return routes.some((route) => matches(route.trim(), path));
}

function decode(path: string): string {
  try {
    return decodeURI(path);
  } catch {
    return path.replace(/%2e/gi, ".");
  }
}

/** Unlike a regular expression, this does not backtrack over a long path. */
function matches(route: string, path: string): boolean {
  const [first = "", ...middle] = route.split("*");
  const last = middle.pop();
  if (last === undefined) return path === first;
  let position = first.length;
  for (const text of middle) {
    const index = path.indexOf(text, position);
    if (index < 0) return false;
    position = index + text.length;
  }
  return path.startsWith(first) && path.slice(position).endsWith(last);
}
