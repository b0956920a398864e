/** JSON requests with a timeout and bounded retries. */

import { delayAfter, directedDelay } from "./backoff.js";
import { after, REQUEST_TIMEOUT_MS, withDeadline } from "./deadline.js";
import { TidingsError, temporary } from "./errors.js";
import { type Fields, fieldsOf } from "./frames.js";
import type { Link } from "./link.js";
import { readBody, readRefusal } from "./response.js";
import { errorOf } from "./subscription.js";

/** With the backoff, this covers an outage of 8 to 15 seconds. */
const RETRIES_MAX = 6;

export type Requester = Pick<Link, "clock" | "random" | "request"> &
  Partial<Pick<Link, "expireToken">> & {
    /** Recognises the server's result, in place of {@link hasPosition}. */
    isResult?: (body: Fields) => boolean;
    /** No retry starts after this time of `clock`. */
    retryUntil?: number;
  };

function hasPosition(body: Fields): boolean {
  return "cursor" in body || "cursors" in body;
}

/**
 * Sends a request, which must be safe to repeat unless `retriesMax` is 0. Rejects with the reason
 * of `signal` when it aborts.
 */
export async function request<T>(
  link: Requester,
  path: string,
  signal: AbortSignal,
  init?: RequestInit,
  retriesMax = RETRIES_MAX,
): Promise<T> {
  for (let failures = 0; ; failures++) {
    signal.throwIfAborted();
    let error: TidingsError;
    let delayMs = delayAfter(failures, link.random);
    const attempt = async (attemptSignal: AbortSignal) => {
      const send = () => link.request(path, { ...init, signal: attemptSignal });
      let response = await send();
      // A token can expire before it is due for renewal, as when it has no `iat`.
      if (response.status === 401 && link.expireToken?.()) {
        await readBody(response);
        response = await send();
      }
      if (response.ok) {
        // A success without a result is from a proxy or a captive portal.
        const body = fieldsOf(await response.json());
        if ((link.isResult ?? hasPosition)(body)) return body as T;
        throw new Error("unexpected response body");
      }
      const frame = await readRefusal(response);
      frame.retry ||= frame.code === "idempotency-key-in-progress";
      if (frame.retryAfterMs) delayMs = directedDelay(frame.retryAfterMs, link.random);
      throw errorOf(frame);
    };
    try {
      return await attemptRequest(link, path, signal, attempt);
    } catch (cause) {
      error = cause as TidingsError;
    }
    signal.throwIfAborted();
    const isTooLate = link.clock.now() + delayMs > (link.retryUntil ?? Infinity);
    if (!error.retry || failures === retriesMax || isTooLate) throw error;
    await new Promise<void>((resolve) => after(link.clock, delayMs, signal, resolve));
  }
}

/** Runs one attempt of a request to `path`, with a timeout. It rejects with a `TidingsError`. */
export async function attemptRequest<T>(
  { clock }: Requester,
  path: string,
  signal: AbortSignal,
  attempt: (attemptSignal: AbortSignal) => Promise<T>,
): Promise<T> {
  try {
    return await withDeadline(clock, REQUEST_TIMEOUT_MS, "the request", attempt, signal);
  } catch (cause) {
    throw cause instanceof TidingsError
      ? cause
      : temporary("connection-lost", `no response from ${path}`, cause);
  }
}
