/** A clock that a test moves, and a wait for what promises have to do. */

export class FakeClock {
  #now = 0;
  #wallAhead = 1_000_000;
  #timers = new Map();
  #count = 0;

  now = () => this.#now;
  wall = () => this.#now + this.#wallAhead;

  schedule = (delayMs, run) => {
    const id = ++this.#count;
    this.#timers.set(id, { at: this.#now + delayMs, run });
    return () => this.#timers.delete(id);
  };

  get pending() {
    return this.#timers.size;
  }

  /** Waits for a timer that is due in exactly `ms`, and runs it. */
  async runTimerOf(ms) {
    const isSet = () => [...this.#timers.values()].some(({ at }) => at === this.#now + ms);
    await until(isSet, `a timer of ${ms} ms`);
    await this.advance(ms);
  }

  /** Moves time on, running timers in order and letting promises settle after each. */
  async advance(ms) {
    const end = this.#now + ms;
    await settle();
    for (;;) {
      const next = [...this.#timers].sort(([, a], [, b]) => a.at - b.at)[0];
      if (next === undefined || next[1].at > end) break;
      this.#timers.delete(next[0]);
      this.#now = Math.max(this.#now, next[1].at);
      next[1].run();
      await settle();
    }
    this.#now = end;
  }

  /** The machine sleeps: no timer runs. The monotonic clock runs on or stands still. */
  sleep(ms, { standsStill }) {
    if (standsStill) this.#wallAhead += ms;
    else this.#now += ms;
  }

  /** Somebody sets the wall clock. */
  shiftWall(ms) {
    this.#wallAhead += ms;
  }
}

/** Lets every promise that can settle do so. */
export async function settle() {
  for (let turn = 0; turn < 3; turn++) await new Promise((resolve) => setImmediate(resolve));
}

/** Waits until `condition` holds; the bound only ends a test that has failed. */
export async function until(condition, what = condition.toString()) {
  // Only a hang reaches it: other tests share the machine.
  const end = performance.now() + 60_000;
  for (let pauseMs = 2; ; ) {
    const start = performance.now();
    if (await condition()) return;
    const now = performance.now();
    if (now > end) throw new Error(`never happened: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
    // A look into a browser costs milliseconds of CPU time, so such looks become rarer.
    const pauseMaxMs = now - start > 1 ? 100 : 25;
    pauseMs = Math.min(1.3 * pauseMs, pauseMaxMs);
  }
}
