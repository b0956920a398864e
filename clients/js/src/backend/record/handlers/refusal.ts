/** Keeps the page's session token if a refetch rotates it, and withholds the response. */

import { RECORDING_HEADER } from "./headers.js";
import { type NodeResponse, wrap } from "./node-types.js";
import type { SessionWatcher } from "./session-middleware.js";
import { isSuccess } from "./visit.js";

/** A page keeps its content after this status. */
const REFUSAL_STATUS = 503;
const CONTENT_HEADERS = [
  RECORDING_HEADER,
  "Tidings-Rotated",
  "Content-Encoding",
  "Transfer-Encoding",
];

/**
 * Call it before other hooks are added to `response`, and call its result before the session is
 * saved. A token that is rotated after the headers is saved as usual.
 */
export function keepTokens(
  response: NodeResponse,
  session: SessionWatcher,
  keys: string[],
): () => void {
  if (keys.length === 0) return () => {};
  let isRefused = false;
  const restore = () => {
    if (!response.headersSent || session.hasRestored) session.restoreTokens(keys);
  };
  wrap(response, "writeHead", (writeHead, args) => {
    isRefused = session.hasRestored && isSuccess(Number(args[0]));
    if (!isRefused) return writeHead(...args);
    for (const name of CONTENT_HEADERS) response.removeHeader(name);
    response.setHeader("Content-Length", 0);
    return writeHead(REFUSAL_STATUS);
  });
  for (const method of ["write", "end"] as const) {
    wrap(response, method, (send, args) => {
      restore();
      if (session.hasRestored && !response.headersSent) response.writeHead(response.statusCode);
      return isRefused
        ? send("", ...args.filter((arg) => typeof arg === "function"))
        : send(...args);
    });
  }
  return restore;
}
