/** A backend's requests to Tidings. */

import { fetchWithToken } from "../../connection/bearer.js";
import { REQUEST_TIMEOUT_MS } from "../../connection/deadline.js";
import { badRequest, TidingsError, temporary } from "../../connection/errors.js";
import { fieldsOf } from "../../connection/frames.js";
import { readBody, readRefusal } from "../../connection/response.js";
import { errorOf } from "../../connection/subscription.js";
import type { Row } from "../../store/rows.js";

export interface ServerOptions {
  /** The default is `TIDINGS_URL`. Separate the nodes of a cluster with commas. */
  url?: string | URL | undefined;
  fetch?: typeof fetch;
}

export const DEFAULT_URL = "http://127.0.0.1:8080";

/**
 * Returns the JSON of `/v1/PATH`, which has the member `expected`. It tries each node in turn, so
 * the request must be safe to repeat.
 */
export async function callServer(
  path: string,
  expected: "cursor" | "handle" | "rows",
  init: RequestInit,
  token: string | undefined,
  options: ServerOptions,
): Promise<Row> {
  const urls = serversOf(options).map((server) => endpointOf(server, path));
  let failure: unknown;
  for (const url of urls) {
    let response: Response;
    try {
      const timed = { signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS), ...init };
      response = await fetchWithToken(options.fetch ?? fetch, url, timed, token);
    } catch (cause) {
      // Next.js ends a prerender by rejecting `fetch` with such an error, and must get it back.
      if (fieldsOf(cause).digest) throw cause;
      const message = `no response from ${url.origin} (start Tidings, or correct TIDINGS_URL)`;
      failure = temporary("connection-failed", message, cause);
      continue;
    }
    if (response.ok) {
      const body = fieldsOf(await readBody(response));
      if (expected in body) return body;
      throw notTidings(`${url.origin}${url.pathname} returned no \`${expected}\``);
    }
    const frame = await readRefusal(response);
    const isForeign = frame.retry && ["refused", "unauthorized"].includes(frame.code);
    // A proxy reports an outage with other statuses than these.
    if (isForeign && response.status < 500 && ![408, 429].includes(response.status)) {
      throw notTidings(`${url.origin}${url.pathname} returned HTTP ${response.status}`);
    }
    const message = [frame.message, frame.detail].filter(Boolean).join(": ");
    failure = errorOf({ ...frame, message });
    if (response.status < 502) break;
  }
  throw failure;
}

/** The addresses of the nodes. */
export function serversOf(options: ServerOptions): string[] {
  return String(options.url || environment("TIDINGS_URL") || DEFAULT_URL).split(",");
}

/** The backend's own token. */
export function tokenOf(options: { token?: string | undefined }): string | undefined {
  return (options.token ?? environment("TIDINGS_TOKEN"))?.trim() || undefined;
}

export function environment(name: string): string | undefined {
  return Reflect.get(globalThis, "process")?.env?.[name]?.trim() || undefined;
}

function notTidings(cause: string): TidingsError {
  const fix = "set TIDINGS_URL to the address of the Tidings server";
  return new TidingsError("bad-answer", `${cause}; ${fix}`, { fix });
}

function endpointOf(server: string, path: string): URL {
  const url = `${server.trim().replace(/\/+$/, "")}/v1/${path}`;
  if (/^https?:\/\//i.test(url) && URL.canParse(url)) return new URL(url);
  const fix = `set TIDINGS_URL or the url option to an address such as ${DEFAULT_URL}`;
  throw badRequest(`${JSON.stringify(server)} is not an HTTP URL; ${fix}`, { fix });
}
