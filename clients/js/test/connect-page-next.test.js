/** `connectPage` beside the router of `<Live />`, on a clock that the test moves. */

import "./support/query-page.js";

import assert from "node:assert/strict";
import { test } from "node:test";

import { connectPage } from "@tidings/client/page";

import { LiveRouter } from "../dist/backend/next/live-router.js";
import { FakeClock } from "./support/clock.js";
import { APP, SCRIPTED } from "./support/query-page.js";

const clock = new FakeClock();
performance.now = clock.now;
globalThis.setTimeout = (run, delayMs = 0) => clock.schedule(delayMs, run);
globalThis.clearTimeout = (cancel) => typeof cancel === "function" && cancel();

test("a refresh without a read is neither reported nor repeated", async (t) => {
  const warnings = [];
  t.mock.method(console, "warn", (warning) => warnings.push(warning));
  location.href = `${APP}/`;
  document.body = { innerText: "From a server component", innerHTML: "" };
  document.querySelector = () => null;
  document.readyState = "complete";
  new LiveRouter();
  const refresh = t.mock.fn();
  t.after(connectPage({ url: SCRIPTED, refresh }));
  // This is longer than any delay of the scheduler.
  await clock.advance(130_000);
  assert.deepEqual([warnings, refresh.mock.callCount()], [[], 1]);
});
