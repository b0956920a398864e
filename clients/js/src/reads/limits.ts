/** The limits of `connectPage`. Without imports in this module, bundlers inline them. */

/** The signals of one commit arrive within this time. Waits look at the page this often. */
export const TICK_MS = 25;
/** The time for the application to use a response, and to send the request that depends on it. */
export const FOLLOW_UP_MS = 100;
/** A page that navigates can first load code, and only then read. */
export const NAVIGATION_MS = 400;
/** A slower `GET`, such as a long poll, no longer postpones a refresh. */
export const GET_WAIT_MS = 2000;
/** Nor does any other request, or a series of them, after this time. */
export const QUIET_MAX_MS = 5000;

/** A response with status 200 can report a lasting error, so that is shown after about 6 s. */
export const FAULTY_BODY_RETRIES = 3;
/** The server acknowledges a subscription within this time. */
export const ACK_MAX_MS = 5000;
