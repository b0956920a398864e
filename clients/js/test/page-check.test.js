/**
 * Runs the page check over the gallery. `TIDINGS_GALLERY_SEEDS=2,3` runs every write of every page
 * with each of those seeds, which takes minutes for each.
 */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { formatReport } from "../dist/page-check.js";
import { FLASH_FORM } from "./gallery/forms.js";
import { GALLERY } from "./gallery/index.js";
import { GallerySite } from "./gallery/site.js";
import { launch, skip } from "./support/browser.js";
import { isMatrix } from "./support/matrix.js";

/**
 * One page of each kind. `--matrix` adds the others, whose hazards `page-safety`, `page-setup` and
 * `page-trust` assert in one tab each. A check opens up to five.
 */
const BY_DEFAULT = [
  "a plain form",
  "a list with ticks",
  "Trix",
  "Bootstrap modals",
  "hydrated React",
  "jQuery delegation with Turbo",
  "htmx 2 endless list",
  "bundled htmx 2 buttons",
];

const SEEDS = process.env.TIDINGS_GALLERY_SEEDS?.split(",").map(Number);

/**
 * By default: the first write, and the next harmless one without a reader if it stays live.
 * Only `--matrix` runs two harmless ones.
 */
function runsOf({ writes = [], harmless, staysLive, outcomes }) {
  const all = [...writes, ...harmless];
  if (SEEDS) return all.map((write) => ({ write }));
  const runs = [{ write: all[0], clicks: 2, outcomes }];
  const second = harmless.find((write) => write !== all[0]);
  const needsSecond = isMatrix || !harmless.includes(all[0]);
  if (staysLive && needsSecond) runs.push({ write: second, clicks: 1, actions: [] });
  return runs;
}

describe("the gallery", { skip, concurrency: 4 }, () => {
  let browser;
  before(async () => {
    browser = await launch();
  });
  after(() => browser?.close());

  async function checkWrite(context, page, { write, outcomes, ...options }, seed) {
    const site = await new GallerySite(page, seed).serve(context);
    const report = await site.check(browser, write, options);
    const [{ idle, reader }] = report.writes;
    const summary = formatReport(report);
    assert.ok(report.isPassed, summary);
    assert.notEqual(idle.outcome, "unchanged", summary);
    if (outcomes) {
      assert.deepEqual([idle.outcome, reader?.outcome], [outcomes.idle, outcomes.reader], summary);
    }
    if (!page.harmless.includes(write)) return;
    assert.equal(idle.outcome, "in place", summary);
    // With another seed, a write can miss the rows that the reader has chosen.
    if (page.staysLive && !options.actions)
      assert.match(reader.outcome, /in place|unchanged/, summary);
  }

  for (const seed of SEEDS ?? [1]) {
    for (const name of isMatrix || SEEDS ? Object.keys(GALLERY) : BY_DEFAULT) {
      const page = GALLERY[name];
      for (const run of runsOf(page)) {
        test(`${name}: ${run.write}, seed ${seed}`, (context) =>
          checkWrite(context, page, run, seed));
      }
    }
  }

  test("a form that was filled from flash data keeps its text and its error", async (context) => {
    const site = await new GallerySite(FLASH_FORM).serve(context);
    const report = await site.check(browser, "insert", {
      url: `${site.url}/rejected`,
      actions: [{ scroll: "form" }],
    });
    const [{ reader }] = report.writes;
    assert.ok(reader.isPassed, formatReport(report));
    // This site would render the flash data again after a reload, which a real one does not.
    assert.equal(reader.outcome, "notice", formatReport(report));
  });
});
