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
  /** True if it has worked only without our headers, as after a redirect to another origin. */
  isMoved?: boolean;
  /** The page's path when it next came to rest. A router can read before it changes the URL. */
  path?: string | undefined;
  isSignalled?: boolean;
  /** True while a refresh is expected to repeat it. */
  isDue?: boolean;
  /** Set if a refresh has not repeated it: "replaced" if that sent another read with its key. */
  idle?: "unused" | "replaced";
  /** Ends its subscription. */
  stop?: () => void;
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
}

/** Returns the keys to reload. None means everything, as does each refresh without keys. */
export function startRefresh(reads: Reads, hasKeys: unknown): string[] {
  const hasUnseenData = [...reads].some((read) => read.isSignalled && !read.target);
  const isDue = (read: Read) => !hasKeys || (hasUnseenData ? !read.target : read.isSignalled);
  const due = [...reads].filter(isDue);
  for (const read of due) read.isDue = true;
  return [...new Set(due.flatMap((read) => read.key ?? []))];
}

/** `sentKeys` are those of the refresh's reads. After a failure, the signals stay. */
export function endRefresh(reads: Reads, sentKeys: unknown[], hasFailed: boolean): void {
  for (const read of reads) {
    if (read.isDue && !hasFailed) {
      read.idle = sentKeys.includes(read.key) ? "replaced" : "unused";
      read.isSignalled = false;
      read.stop?.();
      if (!read.target) reads.delete(read);
    }
    read.isDue = false;
  }
}

/** True if a cache may show this idle read at `path`, although the page has read other things. */
export function mayBeShownAt(read: Read, path: string): unknown {
  // Offering a key that no component uses sends no request.
  return read.path === path || (read.key && read.idle === "unused");
}
