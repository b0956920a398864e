/** What a store shows of a channel. It is needed before the code for channels has loaded. */

import type { TidingsError } from "../connection/errors.js";
import type { Member, RosterUser } from "../connection/frames.js";
import type { EventNotice, WatchState } from "../connection/notice.js";
import type { Row } from "./rows.js";

export interface ChannelState {
  readonly status: WatchState;
  /** Records by type, in no particular order. */
  readonly records: Readonly<Record<string, readonly Row[]>>;
  /** Truncated in a large channel; `total` is exact. */
  readonly members: readonly Member[];
  readonly total: number;
  /** One element for each `actor`. Truncated in a large channel; `totalUsers` is exact. */
  readonly users: readonly RosterUser[];
  readonly totalUsers: number;
  /** This page's member ID. */
  readonly self: string | undefined;
  /** The most recent events, oldest first: as many as the option `last` requests. */
  readonly events: readonly EventNotice[];
  /** The response of the last catch-up read. */
  readonly data: unknown;
  readonly error: TidingsError | undefined;
}

export const PENDING_CHANNEL: ChannelState = {
  status: "pending",
  records: {},
  members: [],
  total: 0,
  users: [],
  totalUsers: 0,
  self: undefined,
  events: [],
  data: undefined,
  error: undefined,
};
