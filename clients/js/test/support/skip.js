import { appendFileSync } from "node:fs";

/**
 * Returns a test's `skip` option. `reason` reads "what is skipped: how to enable it" and is
 * appended to the file named by `TIDINGS_SKIPPED`. With `CI=true`, throws instead of skipping.
 */
export function skipUnless(isAvailable, reason) {
  if (isAvailable) return false;
  if (process.env.CI === "true") throw new Error(`CI=true forbids skipping ${reason}`);
  if (process.env.TIDINGS_SKIPPED) appendFileSync(process.env.TIDINGS_SKIPPED, `${reason}\n`);
  return reason;
}
