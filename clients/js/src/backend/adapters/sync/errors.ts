/** The errors that a page is meant to see. */

import { fieldsOf } from "../../../connection/frames.js";

const REFUSAL = "TidingsRefusal";

/** Throw it to refuse a call for good. The page gets `{ message, data }` as the error's `body`. */
export class Refusal extends Error {
  override readonly name: string = REFUSAL;
  readonly data: unknown;

  constructor(message: string, data?: unknown) {
    super(message);
    this.data = data;
  }
}

/** By name, because a bundler can give an application several copies of the class. */
export function isRefusal(error: unknown): error is Refusal {
  return fieldsOf(error).name === REFUSAL;
}

const STATUSES = {
  "bad-request": 400,
  unauthorized: 401,
  "not-permitted": 403,
  "not-found": 404,
  "write-expired": 410,
  "too-large": 413,
  "idempotency-key-reused": 422,
  "mutation-rejected": 422,
  "mutation-failed": 500,
  "query-failed": 500,
  "backend-unavailable": 503,
};

interface Details {
  /** For the page's code. */
  body?: unknown;
  retry?: boolean;
  /** For `onError`, and never for the page. */
  cause?: unknown;
}

/** An error response of the handler. */
export class Failure extends Error {
  readonly code: keyof typeof STATUSES;
  readonly details: Details;

  constructor(code: Failure["code"], message: string, details: Details = {}) {
    super(message, { cause: details.cause });
    this.code = code;
    this.details = details;
  }

  get status(): number {
    return STATUSES[this.code];
  }

  toJSON(): object {
    const { body, retry = false } = this.details;
    return { code: this.code, message: this.message, retry, status: this.status, body };
  }
}

/** The call has not begun, so a page repeats it for as long as it takes. */
export function unavailable(cause: unknown): Failure {
  const message = "the backend is unavailable; its log has the cause";
  return new Failure("backend-unavailable", message, { cause, retry: true });
}
