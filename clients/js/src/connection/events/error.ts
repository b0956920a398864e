/** The event log's errors. */

import { TidingsError } from "../errors.js";
import { isFields, known, readError } from "../frames.js";
import { camelCase, type Fields } from "./codec.js";

/** An expectation that failed. */
export interface VersionConflict {
  name: string;
  expected: number;
  /** 0 if the aggregate is missing or deleted. */
  currentVersion: number;
  /** Both are present if the write expected an incarnation. */
  expectedIncarnation?: number;
  currentIncarnation?: number;
  deleted?: boolean;
}

/** The further members of an error, by the codes that have them. */
export interface ErrorMembers {
  /** `version-conflict`, and `bad-parameter` for a trim out of range. */
  currentVersion?: number;
  /** `version-conflict`, if the write expected an incarnation. */
  currentIncarnation?: number;
  /** `version-conflict`: every aggregate that failed, by name. */
  conflicts?: VersionConflict[];
  /** `events-trimmed`: the lowest readable version. */
  floor?: number;
  /** `aggregate-deleted`. */
  incarnation?: number;
  /** `aggregate-deleted`: the last version. */
  version?: number;
  /** `aggregate-deleted`: whether an append can create it again. */
  recreate?: boolean;
  /** `idempotency-key-superseded`: the client's highest sequence number. */
  sequence?: number;
  /** `multiple-shards` and `shard-required`. */
  numShards?: number;
  /** `latency-too-high`. */
  maxLatencyMs?: number;
  /** `too-many-subscribers`. */
  limit?: number;
  /** `cursor-invalid`. */
  reason?: "epoch" | "ahead";
  /** `cursor-invalid`: the shard's newest position. */
  head?: string;
  /** The delay that the server asks for before a retry. */
  retryAfterMs?: number;
}

/** The server rejected a call or ended a watch. */
export class EventLogError extends TidingsError {
  /** The error's number, such as 2003 for `version-conflict`, if it has one. */
  readonly number: number | undefined;
  readonly members: Readonly<ErrorMembers>;

  /** `fields` is the error as the server sent it. */
  constructor(fields: Fields) {
    const frame = readError(fields);
    super(frame.code, frame.detail ? `${frame.message}: ${frame.detail}` : frame.message, frame);
    const { t, id, scope, ended, code, message, fix, detail, retry, number, ...members } = fields;
    const conflicts = (members.conflicts as object[] | undefined)?.map(camelCase);
    this.name = "EventLogError";
    this.number = number as number | undefined;
    this.members = camelCase(known({ ...members, conflicts, retry_after_ms: frame.retryAfterMs }));
  }
}

export function isTransient(error: unknown): error is TidingsError {
  return error instanceof TidingsError && error.retry;
}

/** Converts an error of a watch's connection or subscription to the event log's codes. */
export function toLogError(error: TidingsError | undefined): TidingsError {
  const { code, cause, detail, fix, message = "the connection was lost" } = error ?? {};
  if (code === "signed-out" && cause instanceof TidingsError) return toLogError(cause);
  if (isFields(cause) && !(cause instanceof Error)) {
    // An error inside an SSE stream has no `retry`, but the transport knows that it is temporary.
    return new EventLogError({ retry: error?.retry, ...cause });
  }
  if (error && (!error.retry || code === "timeout")) return error;
  // An SSE stream ends with a reason instead of an error.
  if (detail === "too-slow" || detail === "log-damaged") {
    return new EventLogError({ code: detail, message, retry: detail === "too-slow" });
  }
  return new TidingsError("connection-lost", message, { cause, detail, fix, retry: true });
}
