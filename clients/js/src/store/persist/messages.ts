/** The messages between the tabs of one user. They contain only cloneable values. */

import type { Published, PublishOptions } from "../../connection/channels/publishes.js";
import type { Phase } from "../../connection/connection.js";
import type { Cursor } from "../../connection/cursor.js";
import { parseJson, type RowsFrame } from "../../connection/frames.js";
import { jsonOf } from "../../connection/limits.js";
import type { Notice } from "../../connection/notice.js";
import type { Follower } from "../../connection/subscription.js";
import type { MutationResult } from "../mutations.js";
import type { PlainError } from "./plain-error.js";
import type { Result, StoredWrite } from "./storage.js";

/** The state of the leader's connection. */
export interface Status {
  readonly phase: Phase;
  readonly error?: PlainError | undefined;
  /** The newest build that the server has announced. */
  readonly update?: string | undefined;
  /** The server's `auth.tenant_claim`, once it has responded. */
  readonly tenantClaim?: string | undefined;
  /** The server's name for the user, if a cookie authenticates the connection. */
  readonly cookieName?: string | undefined;
}

type Request = Omit<Follower, "take" | "takeRows">;

export type Publish = [
  scope: string,
  event: string,
  data: unknown,
  options?: PublishOptions | undefined,
];

/** `term` identifies one period of leadership. Only its leader acts on a message that has one. */
export type Message =
  | { t: "ping"; build: string }
  | { t: "leader"; build: string; term: string; status: Status; serverTime: number | undefined }
  | { t: "join"; term: string; id: string; request: Request; result: Result | undefined }
  | { t: "leave"; id: string }
  | { t: "deliver"; id: string; items: (Notice | RowsFrame)[]; cursor: Cursor | undefined }
  | { t: "publish"; term: string; id: string; request: Publish }
  | { t: "ack"; id: string; result?: Published; error?: PlainError }
  | { t: "position"; scope: string }
  | { t: "reconnect" }
  | { t: "resume" }
  | { t: "write"; write: StoredWrite }
  | { t: "remove"; id: string; result: MutationResult | undefined }
  | { t: "forget"; ids: string[] };

/** Copies the argument `name` as JSON would. */
export function copyJson<T>(name: string, value: T): T {
  return parseJson(jsonOf(name, value)) as T;
}
