/**
 * Keeps one thing live, such as a query or a page, from the IDs of its recordings.
 *
 *     follow(["a"])    subscribes to a
 *     a is `changed`   `refetch` is called, once the scheduler allows it and the tab is visible
 *     follow(["b"])    the refetch is over; a is held until b is acknowledged
 *
 * `follow` drops the signals of earlier recordings. None is lost: a write either precedes the start
 * of b, so that its response includes it, or the server signals it for b.
 */

import { Follower } from "./follower.js";
import { BUSY_INTERVAL_MS, REFETCH_TIMEOUT_MS } from "./limits.js";
import { type Reason, Scheduler } from "./scheduler.js";

export class Refetcher {
  readonly #scheduler = new Scheduler(Math.random);
  readonly #follower: Follower;
  readonly #refetch: () => void;
  readonly #isBusy: () => boolean;
  #isStopped = true;
  #isRunning = false;
  #timer = 0;

  /**
   * @param url The URL of Tidings.
   * @param refetch Starts a refetch, which ends with the next `follow` or `fail`.
   * @param isBusy Postpones a refetch for as long as it returns true.
   */
  constructor(url: string, refetch: () => void, isBusy = () => false) {
    this.#follower = new Follower(url, (reason) => this.signal(reason));
    this.#refetch = refetch;
    this.#isBusy = isBusy;
  }

  /** The followed recordings that the server has signalled. */
  get signalled(): string[] {
    return this.#follower.signalled;
  }

  /**
   * Takes the recordings of what is now shown, whether or not `refetch` has loaded it. Call it for
   * each response, even if its ID repeats, as `unavailable` does.
   * @param isChanged False if the content is the same as before, which slows sustained refetching.
   */
  follow(ids: string[], isChanged = true): void {
    document.addEventListener("visibilitychange", this.step);
    this.#isStopped = false;
    if (this.#isRunning) {
      this.#scheduler.finish(isChanged ? "changed" : "unchanged", performance.now());
    }
    this.#isRunning = false;
    this.#scheduler.cancel();
    this.#follower.follow(ids);
    this.step();
  }

  /** Ends the refetch in flight, if there is one. It is repeated after a delay. */
  fail(retryAfterMs = 0): void {
    if (!this.#isRunning) return;
    this.#isRunning = false;
    this.#scheduler.finish("failed", performance.now(), retryAfterMs);
    this.step();
  }

  /** Asks for a refetch, as the server does. */
  signal(reason: Reason): void {
    this.#scheduler.signal(reason, performance.now());
    this.step();
  }

  /** Unsubscribes and stops refetching, until the next `follow`. */
  stop(): void {
    document.removeEventListener("visibilitychange", this.step);
    clearTimeout(this.#timer);
    this.#isStopped = true;
    this.#follower.follow([]);
    this.fail();
  }

  /** Starts a refetch that is due, or sets its timer. */
  readonly step = (): void => {
    if (this.#isRunning) return;
    clearTimeout(this.#timer);
    const dueAt = this.#scheduler.dueAt;
    if (dueAt === undefined || this.#isStopped || document.hidden) return;
    const delayMs = dueAt - performance.now();
    if (delayMs > 0 || this.#isBusy()) {
      this.#timer = setTimeout(this.step, delayMs > 0 ? delayMs : BUSY_INTERVAL_MS);
      return;
    }
    this.#scheduler.start();
    this.#isRunning = true;
    this.#timer = setTimeout(() => this.fail(), REFETCH_TIMEOUT_MS);
    this.#refetch();
  };
}
