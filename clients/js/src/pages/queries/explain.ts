/** Says in the browser's console why a key is not live. */

import { warnNotLive, whyUnrecorded } from "../refetch/warnings.js";
import { type Call, isOwn } from "./calls.js";

declare const process: { env: { NODE_ENV?: string } };

const CAPTURED = "its `fetch` was captured before Tidings was imported, so it is polled";
const FOREIGN = "if this is your API, add it to `origins`";
const UNDECLARED = "if it is a read, add it to `isRead`";
const NO_REQUEST = "its function has sent no request";

/** Takes a call that has succeeded. */
export function explain(call: Call): void {
  for (const { url, id, status, header } of call.exchanges) {
    if (id || status < 200 || status >= 300) continue;
    warn(url, isForeign(url) ? FOREIGN : whyUnrecorded(header?.("Tidings-Skipped")));
  }
  try {
    // Bundlers replace this expression, so a production build omits the function.
    if (process.env.NODE_ENV !== "production") explainQueryFunction(call);
  } catch {
    // Without a bundler, a browser has no `process`.
  }
}

/** These mistakes are in the page's code, so they show during its development. */
function explainQueryFunction({ key, exchanges, ignored, ids, urls, isRefetch }: Call): void {
  // A first call can read a response that was requested before Tidings was imported.
  for (const { url, header } of isRefetch ? exchanges : []) {
    // A response does not tell the method of its request.
    if (!header) warnNotLive("the request to", url.split(" ")[1] ?? "", CAPTURED);
  }
  // If its own requests are known, the ignored ones are likely to be unrelated.
  if (urls?.length) return;
  for (const request of ignored) {
    if (!isForeign(request) && request.startsWith("POST ")) warn(request, UNDECLARED);
    if (isForeign(request) && !ids.length) warn(request, FOREIGN);
  }
  if (!exchanges.length && !ignored.length) warnNotLive("the key", JSON.stringify(key), NO_REQUEST);
}

function isForeign(request: string): boolean {
  return !isOwn(request.split(" ")[1] ?? "");
}

function warn(request: string, reason: string): void {
  const [method = "", url = ""] = request.split(" ");
  warnNotLive(method, url, reason);
}
