/**
 * Knows whether the page is in the middle of something. A refresh waits for that, because a library
 * can answer it from a request that is in flight, and a write may be followed by a reload anyway.
 */

import { QUIET_MAX_MS, TICK_MS } from "../reads/limits.js";
import { sleep } from "./verdict.js";
import { removeExpired } from "./write-guard.js";

/** When each request, click or navigation stops counting. */
const activities = new Map<unknown, number>();

/** Replaces any earlier duration of the same activity. */
export function noteActivity(activity: unknown, durationMs: number): void {
  removeExpired(activities).set(activity, performance.now() + durationMs);
}

/** Waits for as long as `isBusy` says, and for a bounded time until the activities have ended. */
export async function waitForRest(isBusy: () => unknown): Promise<void> {
  const deadline = performance.now() + QUIET_MAX_MS;
  do await sleep(TICK_MS);
  while (isBusy() || (removeExpired(activities).size && performance.now() < deadline));
}
