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
import type { LoadedRead } from "../texts/shown-reads.js";

/** Older responses are forgotten. A view with more requests than this is rare. */
const BODIES_MAX = 200;
/** Beyond this many reads, the idle ones are forgotten. Others become idle when they expire. */
const READS_MAX = 1000;

/**
 * A read is *idle* once a refresh has not repeated it: "replaced" if that sent another read with its
 * key, and otherwise "unused".
 */
type State = "followed" | "unused" | "replaced";

export interface Read extends LoadedRead {
  /** Its key, method, URL and body. It is empty for data whose request was not seen. */
  target: string;
  /** They can select a part of the data, or differ in each request, as a trace's ID does. */
  headers: string;
  key: string | undefined;
  sentAt: number;
  state: State;
  request?: SentRequest | undefined;
  /** True while the page is requesting it again. */
  isLoading?: boolean;

  /** Its recording, if it has one. */
  id?: string | null | undefined;
  /** The latest response. */
  body?: string | undefined;
  /** Set if it has failed: "new" if it is expected to recover, so that it is polled. */
  fault?: "new" | "old" | undefined;
  /** The successes in a row that have had no recording. */
  unrecordedCount?: number;
  /** True if it has worked only without our headers, as after a redirect to another origin. */
  isMoved?: boolean;

  subscription?: Subscription | undefined;
  signal?: Reason | undefined;
  /** The time from the page's own write to the signal. Infinite if it was sent after that write. */
  signalLagMs?: number;
  /** True if its data has changed, and the page has been left as it is. */
  isOmitted?: boolean;
  /** True if only the fallback has received another user's change. */
  isOutdated?: boolean;
}

/** Oldest first. */
export type Reads = Set<Read>;

/** Stands for data whose request was not seen, such as that of the document. */
export function unseenRead(id?: string): Read {
  return {
    target: "",
    headers: "",
    key: undefined,
    sentAt: performance.now(),
    state: "followed",
    id,
  };
}

export function isIdle({ state }: Read): boolean {
  return state !== "followed";
}

/** Puts `read` in the place of the earlier reads that it repeats. */
export function addRead(reads: Reads, read: Read, due: Set<Read>): void {
  for (const other of reads) {
    const isRepeated = other.headers === read.headers || due.has(other) || isIdle(other);
    const isExcess = isIdle(other) && reads.size > READS_MAX;
    if (isExcess || (other.target === read.target && isRepeated)) reads.delete(other);
  }
  reads.add(read);
  const forgotten = { request: undefined, body: undefined, shownBody: undefined };
  Object.assign([...reads].at(-BODIES_MAX) ?? {}, forgotten);
}

/** The reads that a refresh is expected to repeat. Without keys, that is all of them. */
export function findDue(reads: Reads, hasKeys: boolean): Set<Read> {
  const hasUnseenData = [...reads].some((read) => read.signal && !read.target);
  const isDue = (read: Read) => !hasKeys || (hasUnseenData ? !read.target : read.signal);
  return new Set([...reads].filter(isDue));
}

/**
 * Makes the `due` reads idle that a refresh has not replaced. `sentKeys` are those of its own reads.
 * `isFinal` is false if the fallback repeats them when they are shown again.
 */
export function retireOmitted(
  reads: Reads,
  due: Set<Read>,
  sentKeys: unknown[],
  isFinal: boolean,
): void {
  for (const read of due) {
    read.state = sentKeys.includes(read.key) ? "replaced" : "unused";
    read.isOmitted ||= isFinal && (read.signal === "changed" || read.signal === "verify");
    read.signal = undefined;
    if (!read.target) reads.delete(read);
  }
}

/** True if a cache may show this idle read at `route`, although the page has read other things. */
export function mayBeShownAt(read: Read, route: string): boolean {
  // Offering a key that no component uses sends no request.
  return read.route === route || (Boolean(read.key) && read.state === "unused");
}
