/**
 * Decides when to refetch. It has no clock, timer or I/O: every time is passed in, in milliseconds.
 *
 *      0  `unsure`     due in about a second
 *    300  `changed`    due now; the caller starts a refetch
 *    350  `changed`    not due, because one is in flight
 *    400  finished     due now, for the signal that came meanwhile
 */

/** The delay after a doubt or a failure starts here, and doubles while they repeat. */
const DELAY_MIN_MS = 1000;
const DELAY_MAX_MS = 60_000;
/** The interval of sustained refetching. It grows while the content stays the same. */
const INTERVAL_MIN_MS = 3000;
const INTERVAL_MAX_MS = 30_000;
/** Lets a page that was at rest refetch five times without waiting. */
const BURST_MS = 4 * INTERVAL_MIN_MS;
/** A few refetches without a visible change are normal, for example after a restart. */
const UNCHANGED_FREE = 3;
/** A verification follows a refetch sooner only if a cache has returned the same recording. */
const VERIFICATION_PAUSE_MS = 500;

/**
 * "verify" asks for a verification: nothing is known to have changed. Any other reason replaces it.
 * @typedef {"changed" | "unsure" | "expired" | "verify"} Reason
 */
/** @typedef {"changed" | "unchanged" | "failed" | "cancelled"} Outcome */

export class Scheduler {
  /** @type {{reason: Reason, at: number} | undefined} */
  #pending;
  /** @type {Reason | undefined} The reason for the refetch in flight. */
  #running;
  #doubts = 0;
  #failures = 0;
  #unchanged = 0;
  #retryAt = -Infinity;
  #finishedAt = -Infinity;
  /** When the refetches so far would have ended, had each taken a whole interval. */
  #paidUntil = -Infinity;
  #random;

  /** @param {() => number} random Returns a number from 0 to 1. */
  constructor(random) {
    this.#random = random;
  }

  /** The time at which to call `start`, if a refetch is wanted and none is in flight. */
  get dueAt() {
    if (!this.#pending || this.#running) return undefined;
    return Math.max(this.#pending.at, this.#retryAt, this.#paidUntil - BURST_MS);
  }

  /** @returns {Reason} The reason for the refetch in flight, or else for the next one. */
  get reason() {
    return this.#running ?? this.#pending?.reason ?? "expired";
  }

  /**
   * @param {Reason} reason
   * @param {number} now
   */
  signal(reason, now) {
    const restMs = reason === "verify" ? VERIFICATION_PAUSE_MS : DELAY_MAX_MS;
    if (!this.#pending && !this.#running && now - this.#finishedAt > restMs) {
      this.#doubts = 0;
      this.#unchanged = 0;
    }
    if (reason === "changed") {
      this.#doubts = 0;
      this.#pending = { reason, at: now };
    } else {
      this.#pending ??= { reason, at: now + this.#delay(this.#doubts++) };
      if (this.#pending.reason === "verify") this.#pending.reason = reason;
    }
    // Its response can already have the change.
    if (this.#running === "verify") this.#running = reason;
  }

  /** Forgets the signals and failures so far, because newer content has arrived. */
  cancel() {
    this.#pending = undefined;
    this.#failures = 0;
    this.#retryAt = -Infinity;
  }

  /** Returns to the shortest interval, although the content has stayed the same. */
  endSlowdown() {
    this.#unchanged = 0;
    this.#paidUntil = Math.min(this.#paidUntil, this.#finishedAt + INTERVAL_MIN_MS + BURST_MS);
  }

  /** Returns the reason for the refetch. */
  start() {
    this.#running = this.reason;
    this.#pending = undefined;
    return this.#running;
  }

  /**
   * @param {Outcome} outcome
   * @param {number} now
   * @param {number} retryAfterMs The delay that the application asked for after a failure.
   */
  finish(outcome, now, retryAfterMs = 0) {
    if (outcome === "failed" || outcome === "cancelled") {
      this.#pending ??= { reason: this.#running ?? "expired", at: now };
      if (this.#pending.reason === "verify") this.#pending.reason = this.reason;
      this.#retryAt = now + Math.max(retryAfterMs, this.#delay(this.#failures++));
    } else {
      this.#failures = 0;
      this.#unchanged = outcome === "unchanged" ? this.#unchanged + 1 : 0;
    }
    const growth = 1.5 ** Math.max(0, this.#unchanged - UNCHANGED_FREE);
    const interval = Math.min(INTERVAL_MIN_MS * growth, INTERVAL_MAX_MS);
    this.#paidUntil = Math.max(this.#paidUntil, now) + interval;
    this.#finishedAt = now;
    this.#running = undefined;
  }

  /**
   * The jitter keeps pages that were signalled together from refetching together.
   * @param {number} repeats
   */
  #delay(repeats) {
    return Math.min(DELAY_MIN_MS * 2 ** repeats, DELAY_MAX_MS) * (1 - this.#random() / 4);
  }
}
