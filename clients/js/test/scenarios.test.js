/**
 * Runs each scenario of `scenarios/table.js` with each front end of `scenarios/front-ends.js`.
 * A test is named "FRONT END: SCENARIO", so `--test-name-pattern` can select by either.
 */

import { after, before, describe, test } from "node:test";

import { FRONT_ENDS } from "./scenarios/front-ends.js";
import { READS } from "./scenarios/reads.js";
import { openTab } from "./scenarios/tab.js";
import { SCENARIOS } from "./scenarios/table.js";
import { launch, skip } from "./support/browser.js";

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

  for (const [prefix, frontEnd] of Object.entries(FRONT_ENDS)) {
    for (const scenario of SCENARIOS) {
      if (!scenario.appliesTo || scenario.appliesTo(frontEnd)) add(prefix, frontEnd, scenario);
    }
  }
  for (const scenario of READS) add("reads", scenario.frontEnd, scenario);
});
