/** When the page's script refetches. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { Scheduler } from "../src/pages/refetch/scheduler.js";

/** Signals as soon as each refetch has finished, and returns how long each had to wait. */
function waits(count, reason, outcome, scheduler = new Scheduler(() => 0), start = 0) {
  let now = start;
  return Array.from({ length: count }, () => {
    scheduler.signal(reason, now);
    const wait = Math.max(0, scheduler.dueAt - now);
    now += wait;
    scheduler.start();
    scheduler.finish(outcome, now);
    return wait;
  });
}

test("signals during a refetch cause one more, after it", () => {
  const scheduler = new Scheduler(() => 0);
  assert.equal(scheduler.dueAt, undefined);
  scheduler.signal("changed", 10);
  assert.equal(scheduler.dueAt, 10);
  assert.equal(scheduler.start(), "changed");
  scheduler.signal("changed", 20);
  scheduler.signal("changed", 30);
  assert.equal(scheduler.dueAt, undefined);
  scheduler.finish("changed", 40);
  assert.ok(scheduler.dueAt <= 40);
  scheduler.start();
  scheduler.finish("changed", 50);
  assert.equal(scheduler.dueAt, undefined);
});

test("repeated doubts wait from a second to a minute", () => {
  for (const reason of ["unsure", "expired"]) {
    const seconds = waits(8, reason, "changed").map((wait) => wait / 1000);
    assert.deepEqual(seconds, [1, 2, 4, 8, 16, 32, 60, 60]);
  }
  assert.deepEqual(waits(2, "unsure", "changed", new Scheduler(() => 1)), [750, 1500]);
});

test("verifications delay neither each other nor a change, unless a cache repeats them", () => {
  const scheduler = new Scheduler(() => 0);
  for (let now = 0; now <= 600_000; now += 25_000) {
    assert.deepEqual(waits(1, "verify", "unchanged", scheduler, now), [1000]);
  }
  assert.deepEqual(waits(1, "changed", "changed", scheduler, 601_000), [0]);
  assert.deepEqual(waits(4, "verify", "unchanged"), [1000, 2000, 4000, 8000]);
});

test("any other reason replaces a verification, which replaces none", () => {
  for (const reason of ["changed", "unsure", "expired"]) {
    for (const [first, second] of [
      ["verify", reason],
      [reason, "verify"],
    ]) {
      for (const step of ["waiting", "running", "failed"]) {
        const scheduler = new Scheduler(() => 0);
        scheduler.signal(first, 0);
        if (step !== "waiting") scheduler.start();
        scheduler.signal(second, 1);
        if (step === "failed") scheduler.finish("failed", 2);
        assert.equal(scheduler.reason, reason, `${first}, ${second}, ${step}`);
      }
    }
  }
});

test("a change ends the delay of a doubt, but a doubt does not delay a change", () => {
  const scheduler = new Scheduler(() => 0);
  scheduler.signal("unsure", 0);
  scheduler.signal("changed", 300);
  scheduler.signal("expired", 301);
  assert.equal(scheduler.dueAt, 300);
  assert.equal(scheduler.start(), "changed");
});

test("sustained changes slow to one refetch in three seconds", () => {
  assert.deepEqual(waits(8, "changed", "changed"), [0, 0, 0, 0, 0, 3000, 3000, 3000]);
});

test("unchanged content slows refetching further, until it changes", () => {
  const scheduler = new Scheduler(() => 0);
  const slowed = waits(14, "changed", "unchanged", scheduler);
  assert.equal(slowed.at(-1), 30_000);
  const now = slowed.reduce((sum, wait) => sum + wait);
  assert.deepEqual(waits(3, "changed", "changed", scheduler, now), [30_000, 3000, 3000]);
});

test("a page that was at rest starts afresh", () => {
  const scheduler = new Scheduler(() => 0);
  const now = waits(14, "unsure", "unchanged", scheduler).reduce((sum, wait) => sum + wait);
  assert.deepEqual(waits(2, "expired", "unchanged", scheduler, now + 3_600_000), [1000, 2000]);
});

test("a failed refetch is repeated with back-off, which a change does not shorten", () => {
  const seconds = waits(8, "changed", "failed").map((wait) => wait / 1000);
  assert.deepEqual(seconds, [0, 1, 2, 4, 8, 16, 32, 60]);

  const scheduler = new Scheduler(() => 0);
  scheduler.signal("changed", 0);
  scheduler.start();
  scheduler.finish("failed", 100, 90_000);
  assert.equal(scheduler.dueAt, 90_100);
  assert.equal(scheduler.start(), "changed");
});
