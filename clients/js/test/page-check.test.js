/**
 * Runs the page check over the gallery. By default, each page gets its first write that may reload
 * and its first harmless one. `TIDINGS_GALLERY_SEEDS=2,3` runs all writes with each of those seeds.
 */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { formatReport } from "../dist/page-check.js";
import { FLASH_FORM } from "./gallery/forms.js";
import { GALLERY } from "./gallery/index.js";
import { GallerySite } from "./gallery/site.js";
import { launch, skip } from "./support/browser.js";

const SEEDS = process.env.TIDINGS_GALLERY_SEEDS?.split(",").map(Number);

describe("the gallery", { skip, concurrency: 4 }, () => {
  let browser;
  before(async () => {
    browser = await launch();
  });
  after(() => browser?.close());

  async function checkWrite(context, page, write, seed) {
    const site = await new GallerySite(page, seed).serve(context);
    const report = await site.check(browser, write, { clicks: SEEDS ? 8 : 2 });
    const [{ idle, reader }] = report.writes;
    const summary = formatReport(report);
    assert.ok(report.isPassed, summary);
    assert.notEqual(idle.outcome, "unchanged", summary);
    if (!page.harmless?.includes(write)) return;
    assert.equal(idle.outcome, "in place", summary);
    if (page.staysLive) assert.match(reader.outcome, /in place|unchanged/, summary);
  }

  for (const seed of SEEDS ?? [1]) {
    for (const [name, page] of Object.entries(GALLERY)) {
      const lists = [page.writes ?? [], page.harmless ?? []];
      for (const write of lists.flatMap((list) => (SEEDS ? list : list.slice(0, 1)))) {
        test(`${name}: ${write}, seed ${seed}`, (context) =>
          checkWrite(context, page, write, seed));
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
    assert.match(reader.outcome, /in place|notice/);
  });
});
