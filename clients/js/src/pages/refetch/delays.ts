/**
 * The durations that stand in for a fact which no event reports. Each is a guess, so add none: use
 * an event, a header of the recorder, or the notice. Timeouts and pacing stay with their modules.
 */

/** The signals of one commit have arrived. Waits look at the page this often. */
export const TICK_MS = 25;
/** The application has handled a key or a response, and has sent the request that depends on it. */
export const FOLLOW_UP_MS = 100;
/** The page has shown the effect of a response, a press or a navigation, with its transitions. */
export const RENDER_MS = 500;
/** Scripts have set the page up, also after a timer or an import. */
export const SETUP_MS = 2000;
/** The reader's click or save has had its consequences: requests, a new page, a closed dialog. */
export const CONSEQUENCES_MS = 2000;
/** A form that was submitted has sent its request. */
export const SUBMISSION_MS = 1000;
/** The signal of a write has followed its response. */
export const SIGNAL_LAG_MS = 1000;
/** A request that the reader has not caused, and that has no response yet, is a long poll. */
export const LONG_POLL_MS = 2000;
/** Writes to one path with shorter pauses are long polls, heartbeats or analytics. */
export const REPEAT_MS = 65_000;
/** A press has ended, although a native menu has swallowed that event. */
export const HOLD_MAX_MS = 2000;
/** A navigation that has not replaced the document was cancelled, or was a download. */
export const LEAVING_MS = 10_000;
/** The router of Next.js has asked for the visible links again after a refresh. */
export const PREFETCH_PAUSE_MS = 2000;
