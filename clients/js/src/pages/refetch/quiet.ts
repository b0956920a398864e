/**
 * Knows whether the page is in the middle of something. A refresh waits for that, because a library
 * can answer it from a request that is in flight, and a write may be followed by a refresh anyway.
 */

import { TICK_MS } from "./delays.js";
import { removeExpired } from "./write-guard.js";

/** After this time, a request or a series of them no longer postpones a refresh. */
export const QUIET_MAX_MS = 5000;

/** When each request, click or navigation stops counting. */
const activities = new Map<unknown, number>();

/** Replaces any earlier duration of the same activity. */
export function noteActivity(activity: unknown, durationMs: number): void {
  removeExpired(activities).set(activity, performance.now() + durationMs);
}

/** True if a refresh that has waited for this long can start. */
export function isQuiet(waitedMs: number): boolean {
  return waitedMs >= (removeExpired(activities).size ? QUIET_MAX_MS : TICK_MS);
}

/** Waits until the page is quiet, and for as long as `isBusy` says. */
export async function waitForQuiet(isBusy?: () => unknown): Promise<void> {
  const startedAt = performance.now();
  do await sleep(TICK_MS);
  while (isBusy?.() || !isQuiet(performance.now() - startedAt));
}

export function sleep(delayMs: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, delayMs));
}
