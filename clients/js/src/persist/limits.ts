/** The constants of the offline store. Without imports in this module, bundlers inline them. */

/** The version of the stored format, and of the messages between tabs. */
export const FORMAT = 1;

/** How long a transaction may take before the store continues without it. */
export const STORAGE_WAIT_MS = 5_000;
/** 30 days. Unused results, failed writes and other users' writes are deleted at this age. */
export const RETENTION_MS = 2_592_000_000;
/** The delay between a change to a result and saving it. */
export const SAVE_MS = 250;

/** How long a token function has before the device's last user is assumed. */
export const TOKEN_WAIT_MS = 3_000;
/** Consecutive 401s renew the token at most this often, because each renewal resumes the queue. */
export const RENEW_INTERVAL_MS = 10_000;

/** An acknowledgement precedes the patch or gap that shows the rows to be outdated. */
export const LIVE_WAIT_MS = 100;

export const PENDING_MAX = 5_000;
/** 6 days. The server keeps an idempotency key for 7; the difference allows for a wrong clock. */
export const WRITE_AGE_MAX_MS = 518_400_000;
/** How long the result of a write that has left storage may take to arrive from another tab. */
export const RESULT_WAIT_MS = 5_000;

export const PING_MS = 1_000;
/** Pings are counted rather than timed, because a hidden tab's timers run once a minute. */
export const UNANSWERED_PINGS_MAX = 4;
/** How long a published event waits for the leader, whose own limit is 10 s. */
export const PUBLISH_MS = 12_000;
