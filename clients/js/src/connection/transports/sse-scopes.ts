/** Which scopes can share an SSE stream, and which of them an event belongs to. */

import type { Fields } from "../frames.js";
import { prefixOf } from "../scope.js";

/**
 * Names the feed a scope belongs to. One SSE stream has one id, so it carries scopes of one feed.
 * Events and queries get a stream per scope: a client can't see which of them share one.
 */
export function feedOf(scope: string): string {
  return /^(doc:\/\/[^/]*\/?|doc|hold)/.exec(scope)?.[0] ?? scope;
}

/**
 * True if `named` is the server's spelling of the channel scope `requested`. The server omits
 * undeclared parameters, and percent-encodes more characters than `encodeURIComponent`.
 */
export function isSameTopic(requested: string, named: string): boolean {
  const [name, params] = splitScope(requested);
  const [serverName, declared] = splitScope(named);
  return name === serverName && [...declared].every(([key, value]) => params.get(key) === value);
}

/** The `catch_up` that a gap or a stream's first beat has for the channel `scope`. */
export function catchUpOf(scope: string, fields: Fields): string | undefined {
  if (!fields.catch_ups) return (fields.catch_up as string | null) ?? undefined;
  const urls = Object.entries(fields.catch_ups);
  return urls.find(([named]) => isSameTopic(scope, named))?.[1] ?? undefined;
}

function splitScope(scope: string): [name: string, params: URLSearchParams] {
  const name = prefixOf(scope, "?");
  // In a scope, `+` is not a space.
  return [name, new URLSearchParams(scope.slice(name.length).replaceAll("+", "%2B"))];
}
