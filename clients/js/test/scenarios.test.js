/**
 * Runs each scenario of `scenarios/table.js` with the front ends of `scenarios/front-ends.js`.
 * A test is named "FRONT END: SCENARIO", so `--test-name-pattern` can select by either.
 */

import { after, before, describe, test } from "node:test";

import { FRONT_ENDS } from "./scenarios/front-ends.js";
import { READS } from "./scenarios/reads.js";
import { openTab } from "./scenarios/tab.js";
import { SCENARIOS } from "./scenarios/table.js";
import { VERIFICATIONS } from "./scenarios/verification.js";
import { launch, skip } from "./support/browser.js";
import { isMatrix } from "./support/matrix.js";

/** One front end that morphs, and one that refreshes. */
const FOR_EVERY_SCENARIO = ["page script", "connectPage"];

/** Unless `--matrix` runs them all, the other front ends take turns at every second scenario. */
function frontEndsOf({ appliesTo = () => true }, index) {
  const names = Object.keys(FRONT_ENDS).filter((name) => appliesTo(FRONT_ENDS[name]));
  const others = names.filter((name) => !FOR_EVERY_SCENARIO.includes(name));
  const turn = index % 2 === 0 ? [others[(index / 2) % others.length]] : [];
  const chosen = [...FOR_EVERY_SCENARIO, ...turn];
  return names.filter((name) => isMatrix || chosen.includes(name));
}

describe("scenarios", { skip, concurrency: 3 }, () => {
  let browser;
  before(async () => {
    browser = await launch();
  });
  after(async () => {
    await browser?.close();
    for (const frontEnd of Object.values(FRONT_ENDS)) await frontEnd.stop?.();
  });

  function add(prefix, frontEnd, { name, settings, run, skip }) {
    test(`${prefix}: ${name}`, { skip }, async (t) =>
      run(await openTab(browser, t, frontEnd, settings)),
    );
  }

  for (const [index, scenario] of [...SCENARIOS, ...VERIFICATIONS].entries()) {
    for (const name of frontEndsOf(scenario, index)) add(name, FRONT_ENDS[name], scenario);
  }
  for (const scenario of READS) add("reads", scenario.frontEnd, scenario);
});
