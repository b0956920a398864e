/** How long to wait before trying again. */

import { DELAY_MAX_MS, DIRECTED_SPREAD, RETRY_BASE_MS, RETRY_CAP_MS } from "./timeouts.js";

/** A source of numbers in [0, 1). */
export type Random = () => number;

/** The wait after `failures` failures in a row: doubling, half of it fixed and half by chance. */
export function delayAfter(failures: number, random: Random): number {
  const ceiling = Math.min(RETRY_CAP_MS, RETRY_BASE_MS * 2 ** failures);
  return ceiling / 2 + (ceiling / 2) * random();
}

/** The wait for a delay the server gave: never shorter than given, a little spread on top. */
export function directedDelay(delayMs: number, random: Random): number {
  return Math.min(delayMs, DELAY_MAX_MS) * (1 + DIRECTED_SPREAD * random());
}
