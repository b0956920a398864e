/**
 * Measures how long a page is behind, and how long it shows a notice. It has no clock or I/O.
 *
 *     0 s   a signal
 *     1 s   the refetch; the page becomes stale
 *     5 s   another signal and refetch
 *     9 s   the page is live again, so its greatest age was 9 s
 */

export interface Delays {
  noticeMs: number;
  ageMaxMs: number;
  /** The time of the oldest signal whose refetch has not been shown. */
  behindSince?: number | undefined;
}

export function measureDelays(delays: Delays, now: () => number) {
  let signalledAt: number | undefined;
  let noticeAt: number | undefined;
  let isStale = false;

  function noteAge(since: number | undefined): void {
    if (since !== undefined) delays.ageMaxMs = Math.max(delays.ageMaxMs, now() - since);
  }

  function shown(): void {
    noteAge(delays.behindSince);
    if (!isStale) delays.behindSince = undefined;
  }

  return {
    shown,
    signalled(): void {
      signalledAt ??= now();
    },
    refetched(): void {
      noteAge(signalledAt);
      // Unless the page is stale, its previous refetch had nothing to show.
      if (!isStale) delays.behindSince = signalledAt ?? delays.behindSince;
      signalledAt = undefined;
    },
    /** Brings the figures up to date. Call it whenever the state changes. */
    observe(state: { isStale: boolean; hasNotice: boolean }): void {
      if (noticeAt !== undefined) delays.noticeMs += now() - noticeAt;
      noticeAt = state.hasNotice ? now() : undefined;
      noteAge(signalledAt);
      if (!isStale && !state.isStale) return;
      isStale = state.isStale;
      delays.behindSince ??= now();
      shown();
    },
  };
}
