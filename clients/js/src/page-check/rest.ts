/**
 * Tells a loop from refetches that happen once. A page, each of its fragments and each request of
 * its scripts can be refetched late, as when the server was unsure. Only a loop repeats a request.
 */

import type { Status, Tab } from "./tab.js";

/** Ends the wait for a loop whose URL differs in each request. */
const ROUNDS_MAX = 10;

export const requestCount = (status: Status): number => status.loads + status.refetches;

/** Returns true once the tab has neither sent nor awaited a refetch for `restMs`. */
export async function comesToRest(tab: Tab, restMs: number): Promise<boolean> {
  let status = await tab.until(() => true, 0);
  const start = status.requests.length;
  let wasOverdue = false;
  for (let round = 0; round < ROUNDS_MAX; round++) {
    const count = requestCount(status);
    status = await tab.until((current) => requestCount(current) > count, restMs);
    const requests = status.requests.slice(start);
    if (new Set(requests).size < requests.length) return false;
    if (requestCount(status) > count) continue;
    if (!status.isUpdateDue) return true;
    // A loop that has backed off sends nothing for many rounds, but always has a refetch due.
    if (wasOverdue) return false;
    wasOverdue = true;
  }
  return false;
}
