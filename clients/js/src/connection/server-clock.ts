/** The server's time, estimated from its last report. The device's clock may be wrong by days. */

import type { Clock } from "./clock.js";

/** If the device's two clocks differ by more, it has slept or its time has been set. */
const DRIFT_MAX_MS = 60_000;

export class ServerClock {
  readonly #clock: Clock;
  #last: { timeMs: number; now: number; wall: number; isEstimate: boolean } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The server's time is `timeMs` now, by its own report or by another tab's estimate. */
  set(timeMs: number | undefined, isEstimate = false): void {
    if (!timeMs) return;
    this.#last = { timeMs, now: this.#clock.now(), wall: this.#clock.wall(), isEstimate };
  }

  /** A recent time that the server's clock has certainly reached. Undefined if it must be asked. */
  lowerBound(): number | undefined {
    if (!this.#last || this.#last.isEstimate) return undefined;
    const { timeMs, now, wall } = this.#last;
    const elapsedMs = this.#clock.now() - now;
    const driftMs = Math.abs(this.#clock.wall() - wall - elapsedMs);
    return driftMs > DRIFT_MAX_MS ? undefined : timeMs + elapsedMs;
  }

  /** In Unix milliseconds. Undefined until the server has reported it. */
  now(): number | undefined {
    if (!this.#last) return undefined;
    const { timeMs, now, wall } = this.#last;
    // The monotonic clock can stand still during sleep, and the wall clock can be set back.
    return timeMs + Math.max(this.#clock.now() - now, this.#clock.wall() - wall);
  }
}
