/** The time limits of refetches. Without imports in this module, bundlers inline them. */

/** A refetch that has not ended after this time has failed. */
export const REFETCH_TIMEOUT_MS = 60_000;
/** How often a refetch that is due asks again whether it can start. */
export const BUSY_INTERVAL_MS = 100;

/** The time for the application to read the response to a write, and to refetch by itself. */
export const AFTER_WRITE_MS = 100;

/** How long one refetch can make others wait for their turn. */
export const TURN_MAX_MS = 2000;
export const RETRY_AFTER_MAX_MS = 600_000;
