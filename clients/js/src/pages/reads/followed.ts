/**
 * The reads whose data a page may show. Only a refresh reveals which of them it does show:
 *
 *     open /issues     reads a    a is followed
 *     go to /teams     reads b    a stays followed, since it can have the layout's data
 *     a is signalled              the refresh repeats only b, so a becomes idle
 *     Back             no read    a cache may show a, so there is another refresh
 *
 * Following too much costs a refresh. Following too little misses a change.
 */

import type { SentRequest } from "../refetch/requests.js";
import type { Reason } from "../refetch/scheduler.js";
import type { Subscription } from "../refetch/subscription.js";

/** Older responses are forgotten. A view with more requests than this is rare. */
const BODIES_MAX = 200;
/** Beyond this many reads, the idle ones are forgotten. Others become idle when they expire. */
const READS_MAX = 1000;

export interface Read {
  /** Its key, method, URL and body. It is empty for data whose request was not seen. */
  target: string;
  /** They can select a part of the data, or differ in each request, as a trace's ID does. */
  headers?: string;
  key?: string | undefined;
  /** Its recording, if it has one. */
  id?: string | null | undefined;
  /** Set if it has failed: "new" if it is expected to recover, so that it is polled. */
  fault?: "new" | "old" | undefined;
  /** The successes in a row that have had no recording. */
  unrecordedCount?: number;
  /** True if it has worked only without our headers, as after a redirect to another origin. */
  isMoved?: boolean;
  /** The page's route when it was next quiet. A router can read before it changes the URL. */
  route?: string | undefined;
  /** Shared by the reads that have no pause or click between them. */
  batch?: number;
  /** Set if the fallback may repeat it. */
  request?: SentRequest | undefined;
  /** The latest response, and the last one that the page is known to have shown. */
  body?: string | undefined;
  shownBody?: string | undefined;
  signal?: Reason | undefined;
  sentAt?: number;
  /** The time from the page's own write to the signal. Infinite if it was sent after that write. */
  signalLagMs?: number;
  /** True if only the fallback has received another user's change. */
  isOutdated?: boolean;
  /** True if it has preceded the first click on its route, unlike the read of a dialog. */
  isInitial?: boolean;
  /** True if a click has removed one of its texts from the page. */
  isClosed?: boolean;
  /** True while the page is requesting it again. */
  isLoading?: boolean;
  /** True while a refresh is expected to repeat it. */
  isDue?: boolean;
  /** Set if a refresh has not repeated it: "replaced" if that sent another read with its key. */
  idle?: "unused" | "replaced";
  /** True if it has become idle although its data had changed. */
  isOmitted?: boolean;
  subscription?: Subscription | undefined;
  /** Ends its subscription. */
  stop?: (() => void) | undefined;
}

/** Oldest first. */
export type Reads = Set<Read>;

/** Puts `read` in the place of the earlier reads that it repeats. */
export function addRead(reads: Reads, read: Read): void {
  for (const other of reads) {
    const isRepeated = other.headers === read.headers || other.isDue || other.idle;
    const isExcess = other.idle && reads.size > READS_MAX;
    if (isExcess || (other.target === read.target && isRepeated)) {
      other.stop?.();
      reads.delete(other);
    }
  }
  reads.add(read);
  const forgotten = { request: undefined, body: undefined, shownBody: undefined };
  Object.assign([...reads].at(-BODIES_MAX) ?? {}, forgotten);
}

/** Returns the keys to reload. None means everything, as does each refresh without keys. */
export function startRefresh(reads: Reads, hasKeys: boolean): string[] {
  const hasUnseenData = [...reads].some((read) => read.signal && !read.target);
  const isDue = (read: Read) => !hasKeys || (hasUnseenData ? !read.target : read.signal);
  const due = [...reads].filter(isDue);
  for (const read of due) read.isDue = true;
  return [...new Set(due.flatMap((read) => read.key ?? []))];
}

/** `sentKeys` are those of the refresh's reads. After a failure, the signals stay. */
export function endRefresh(reads: Reads, sentKeys: unknown[], hasFailed: boolean): void {
  for (const read of reads) {
    if (read.isDue && !hasFailed) {
      read.idle = sentKeys.includes(read.key) ? "replaced" : "unused";
      read.isOmitted ||= read.signal === "changed";
      read.signal = undefined;
      // A request that is being retried needs its mode.
      if (!read.isLoading) read.stop?.();
      if (!read.target) reads.delete(read);
    }
    read.isDue = false;
  }
}

/** True if a cache may show this idle read at `route`, although the page has read other things. */
export function mayBeShownAt(read: Read, route: string): boolean {
  // Offering a key that no component uses sends no request.
  return read.route === route || (Boolean(read.key) && read.idle === "unused");
}
