/**
 * Lends Chromium's tabs to one test after another, because a new context and renderer process take
 * a fifth of a short test's CPU time. Each tab has its own context, and so its own clock.
 *
 * A test that changes more than `reset` undoes, such as routes or the viewport, needs `newPage`.
 */

import { BROWSER } from "./browser.js";

/** The tabs of each browser that no test is using. */
const idleTabs = new Map();

/**
 * Returns a blank `page` with no storage or cache for `origin`, and `release`, which ends its use.
 * @param {import("playwright-core").Browser} browser
 * @param {string} origin
 */
export async function borrowTab(browser, origin) {
  const idle = idleTabs.getOrInsert(browser, new Set());
  // The system can give a test the port of an earlier one.
  const tab = idle.values().find(({ origins }) => !origins.has(origin)) ?? { origins: new Set() };
  idle.delete(tab);
  tab.origins.add(origin);
  tab.page ??= await browser.newPage();
  const { page } = tab;
  const ownEvents = page.eventNames();
  async function release() {
    for (const name of page.eventNames()) {
      if (!ownEvents.includes(name)) page.removeAllListeners(name);
    }
    if (BROWSER === "chromium" && (await reset(page))) idle.add(tab);
    else await page.close();
  }
  return { page, release };
}

/** Returns false if the page cannot leave, as when its own reload overtakes the navigation. */
async function reset(page) {
  const context = page.context();
  // Playwright has no public way to remove its clock. The argument stands for a deadline.
  await context._connection.toImpl(context).clock.uninstall({ race: (done) => done });
  try {
    await page.goto("about:blank");
  } catch {
    return false;
  }
  await Promise.all([context.clearCookies(), page.mouse.up(), page.mouse.move(-1, -1)]);
  return true;
}
