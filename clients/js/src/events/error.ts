/** The event log's errors. */

import { TidingsError } from "../core/errors.js";
import { readError } from "../core/frames.js";
import { camelCase, type Fields } from "./codec.js";

/** An expectation that failed. */
export interface VersionConflict {
  name: string;
  expected: number;
  /** 0 if the aggregate is missing or deleted. */
  currentVersion: number;
  deleted?: boolean;
}

/** The further members of an error, by the codes that have them. */
export interface ErrorMembers {
  /** `version-conflict`, and `bad-parameter` for a trim out of range. */
  currentVersion?: number;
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
    const conflicts = Array.isArray(members.conflicts) && members.conflicts.map(camelCase);
    this.name = "EventLogError";
    this.number = number as number | undefined;
    this.members = camelCase({ ...members, ...(conflicts && { conflicts }) });
  }
}

export function isTransient(error: unknown): error is TidingsError {
  return error instanceof TidingsError && error.retry;
}

export function connectionLost(message: string, cause?: unknown): TidingsError {
  return new TidingsError("connection-lost", message, { cause, retry: true });
}
