/** The decisions of the refetch loop, without a browser. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { decide, findObstacle, isDeclining, statusOf } from "../dist/pages/refetch/loop.js";

const NOW = 100_000;
const DUE = {
  kind: "protected",
  mode: "live",
  isHidden: false,
  dueAt: NOW,
  retryAt: -Infinity,
  busySince: undefined,
  hasLostRecorder: false,
  cachedCount: 0,
  isFailing: false,
};
const ACTIVITIES = ["hasDraft", "isActing", "isAiming", "isBusy"];

/** `active` names the activities that are under way. */
function decideWith(state, active, now = NOW) {
  const entries = ACTIVITIES.map((name) => [name, () => active.includes(name)]);
  return decide({ ...DUE, ...state }, Object.fromEntries(entries), now);
}

/** Each combination of the values in `choices`. */
function combinationsOf(choices) {
  return Object.entries(choices).reduce(
    (states, [name, values]) =>
      states.flatMap((state) => values.map((value) => ({ ...state, [name]: value }))),
    [{}],
  );
}

const STATES = combinationsOf({
  kind: ["morph", "refresh", "protected"],
  mode: ["live", "notify", "off"],
  isHidden: [false, true],
  dueAt: [undefined, NOW - 1, NOW + 700],
  retryAt: [-Infinity, NOW + 3000],
  busySince: [undefined, NOW - 100, NOW - 5000],
  hasLostRecorder: [false, true],
  cachedCount: [0, 1],
  isFailing: [false, true],
});
const ACTIVE = combinationsOf(
  Object.fromEntries(ACTIVITIES.map((name) => [name, [false, true]])),
).map((flags) => ACTIVITIES.filter((name) => flags[name]));

/** By activity: what a morph, a refresh and a protected refresh do. */
const OUTCOMES = {
  hasDraft: ["start", "start", "draft"],
  isActing: ["start", "start", "busy"],
  isAiming: ["pointer", "start", "pointer"],
  isBusy: ["busy", "busy", "busy"],
};

for (const [activity, expected] of Object.entries(OUTCOMES)) {
  test(`${activity} gives ${expected.join(", ")}`, () => {
    const decisions = ["morph", "refresh", "protected"].map((kind) =>
      decideWith({ kind }, [activity]),
    );
    assert.deepEqual(
      decisions.map(({ action, cause }) => cause ?? action),
      expected,
    );
  });
}

test("the pointer delays a refetch for 5 s, and the application for as long as it is busy", () => {
  const after = (waitedMs, activity) => decideWith({ busySince: NOW - waitedMs }, [activity]);
  assert.equal(after(4999, "isAiming").cause, "pointer");
  assert.equal(after(5000, "isAiming").action, "start");
  assert.equal(after(4999, "isBusy").cause, "busy");
  assert.equal(after(5000, "isBusy").cause, "overdue");
  assert.deepEqual(["pace", "busy", "overdue"].map(isDeclining), [false, false, true]);
});

test("a refetch starts only if it is due, allowed and harmless, and no wait is forgotten", () => {
  let startCount = 0;
  for (const state of STATES) {
    for (const active of ACTIVE) {
      const { action, cause, delayMs } = decideWith(state, active);
      const what = JSON.stringify({ state, active });
      assert.equal(action === "idle", state.dueAt === undefined, what);
      // Only these end with an event.
      const endsWithEvent = ["hidden", "mode", "unrecorded"].includes(cause);
      if (action === "wait") assert.equal(delayMs > 0, !endsWithEvent, what);
      if (action !== "start") continue;
      startCount++;
      assert.ok(state.mode === "live" && Math.max(state.dueAt, state.retryAt) <= NOW, what);
      assert.ok(!state.isHidden && !active.includes("isBusy"), what);
      assert.ok(state.kind !== "protected" || !active.includes("hasDraft"), what);
    }
  }
  assert.ok(startCount > 0);
});

test("on a page at rest, the waits lead to a start at the time that is due", () => {
  for (const state of STATES.filter(
    (own) => own.mode === "live" && !own.isHidden && own.dueAt && !own.hasLostRecorder,
  )) {
    let now = NOW;
    for (
      let next = decideWith(state, [], now);
      next.action !== "start";
      next = decideWith(state, [], now)
    ) {
      now += next.delayMs;
    }
    assert.equal(now, Math.max(NOW, state.dueAt, state.retryAt), JSON.stringify(state));
  }
});

test("a page is not live while a change cannot be fetched, waits or fails", () => {
  for (const state of STATES) {
    const what = JSON.stringify(state);
    const { cause } = decideWith({ ...state, isHidden: false }, []);
    const isHeld = cause === "mode" || (state.isFailing && state.mode === "notify");
    const isStuck = isHeld || cause === "unrecorded" || state.cachedCount > 0;
    const isLive = !isStuck && !state.isFailing && state.mode !== "off";
    assert.equal(statusOf(state, false) === "live", isLive, what);
    assert.equal(findObstacle(state) !== undefined, isStuck && state.mode !== "off", what);
    assert.equal(statusOf(state, true), state.mode === "off" ? "offline" : "stale", what);
  }
});
