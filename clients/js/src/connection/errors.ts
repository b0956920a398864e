/** The one error type of the client; `code` says what a caller can do about it. */

/** Codes made by the client itself. A server's own codes come through unchanged. */
export type ClientErrorCode =
  | "bad-answer" // a catch-up URL did not answer with success
  | "bad-request" // the caller's argument is not usable; nothing was sent
  | "catch-up-failed" // a read after a gap failed and will be tried again
  | "closed" // the client, watch or channel was closed by the caller
  | "connection-failed" // a connection could not be opened, or ended; it is tried again
  | "connection-lost" // no answer came; the server may or may not have acted
  | "dial-failed" // the token or the address could not be had; it is tried again
  | "events-omitted" // a projection has reached events that were trimmed or deleted
  | "protocol-version" // the server speaks another version of the sync protocol
  | "queue-full" // too much is waiting already; nothing was sent
  | "refused" // the server closed the connection for good without a reason of its own
  | "signed-out" // the token is no longer good and no other could be had
  | "timeout" // no connection or no answer came in time
  | "token-renewal-failed"; // the token function failed; it is called again

/** What is known of a failure besides its message. */
export interface ErrorDetails {
  /** What the reader can do about it. */
  fix?: string | undefined;
  /** More of this one request. */
  detail?: string | undefined;
  /** True if the same call may succeed later. */
  retry?: boolean | undefined;
  /** The scope it is about; absent if it is about the connection. */
  scope?: string | undefined;
  /** The HTTP status of an action's response. */
  status?: number | undefined;
  /** The parsed JSON of an action's response. */
  body?: unknown;
  /** The error beneath. */
  cause?: unknown;
}

/** Everything this library rejects with or hands to a listener. */
export class TidingsError extends Error {
  /** Stable: compare with this, never with the message. */
  declare readonly code: ClientErrorCode | (string & {});
  /** What the reader can do about it. */
  declare readonly fix: string | undefined;
  /** More of this one request. */
  declare readonly detail: string | undefined;
  /** True if the same call may succeed later. */
  declare readonly retry: boolean;
  /** The scope it is about. */
  declare readonly scope: string | undefined;
  /** The HTTP status, if an action refused a mutation. */
  declare readonly status?: number | undefined;
  /** The parsed JSON of that response. */
  declare readonly body?: unknown;

  constructor(code: TidingsError["code"], message: string, details: ErrorDetails = {}) {
    super(message, details.cause === undefined ? undefined : details);
    const { fix, detail, retry = false, scope, status, body } = details;
    Object.assign(this, { code, fix, detail, retry, scope, name: "TidingsError" });
    if (status) Object.assign(this, { status, body });
  }
}

/** The caller's argument is not usable, and nothing was sent. */
export function badRequest(message: string, details?: ErrorDetails): TidingsError {
  return new TidingsError("bad-request", message, details);
}

export function closedError(subject: "client" | "watch" | "channel"): TidingsError {
  return new TidingsError("closed", `the ${subject} was closed`);
}

/** `limit` items of one kind are pending in `queue`, and nothing was sent. */
export function queueFull(
  queue: string,
  limit: number,
  items: string,
  details?: ErrorDetails,
): TidingsError {
  const message = `${queue} is full: ${limit} ${items} are awaiting a response`;
  return new TidingsError("queue-full", message, details);
}

export function userChanged(): TidingsError {
  return new TidingsError("signed-out", "the user changed before the response arrived");
}

export function renewalFailed(cause: unknown): TidingsError {
  return temporary("token-renewal-failed", "token renewal failed", cause);
}

/** An error that is worth a retry. Its message ends with that of `cause`. */
export function temporary(code: ClientErrorCode, message: string, cause?: unknown): TidingsError {
  const suffix = cause instanceof Error ? `: ${cause.message}` : "";
  return new TidingsError(code, message + suffix, { cause, retry: true });
}

/**
 * Calls a listener of the application. What it throws is reported as an uncaught error, so that
 * one faulty listener neither goes unseen nor stops the others.
 */
export function callListener<A extends unknown[]>(
  listener: ((...args: A) => void) | undefined,
  ...args: A
): void {
  try {
    listener?.(...args);
  } catch (error) {
    queueMicrotask(() => {
      throw error;
    });
  }
}
