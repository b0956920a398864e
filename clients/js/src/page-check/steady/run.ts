/** Keeps writing while a seeded reader works in one tab, and nobody touches another. */

import { setTimeout as delay } from "node:timers/promises";

import type { Options } from "../options.js";
import type { Context } from "../playwright.js";
import type { RefetchWrites } from "../refetch-writes.js";
import { idleFailure, type SteadyReport, type SteadyTabReport } from "../report.js";
import { type Status, Tab } from "../tab.js";
import { CLOCK_STEP_MS, tokenMask } from "../tokens.js";
import { SeededReader } from "./seeded-reader.js";

/** A tab's status at the start, or at the end of a write's interval. */
export type Sample = Status & { staleExits: number };

export function summarize(samples: Sample[]): SteadyTabReport {
  const report = { updates: 0, inPlace: 0, reloads: 0, noticeMs: 0, ageMaxMs: 0 };
  const causes = new Set<string>();
  for (const [index, after] of samples.entries()) {
    const before = samples[index - 1];
    if (!before) continue;
    const reloads = after.reloads - before.reloads;
    if (reloads > 0 || after.isStale || after.staleExits > before.staleExits) {
      report.updates++;
      if (after.cause) causes.add(after.cause);
    } else if (after.updates > before.updates || after.refetches > before.refetches) {
      report.updates++;
      report.inPlace++;
    }
    report.reloads += reloads;
    report.noticeMs += after.noticeMs - before.noticeMs;
    report.ageMaxMs = after.ageMaxMs;
  }
  return { ...report, causes: [...causes] };
}

async function measure(
  tabs: { idle: Tab; used: Tab },
  reader: SeededReader,
  writes: (() => unknown)[],
  { durationMs = 0, intervalMs = 5000 }: Options,
): Promise<SteadyReport> {
  const idle: Sample[] = [];
  const used: Sample[] = [];
  const startedAt = performance.now();
  let writeCount = 0;
  let elapsedMs = 0;
  let isOver = false;

  async function sample(): Promise<void> {
    idle.push({ ...(await tabs.idle.status()), staleExits: 0 });
    used.push({ ...(await tabs.used.status()), staleExits: reader.staleExits });
    elapsedMs = Math.round(performance.now() - startedAt);
  }
  async function keepWriting(): Promise<void> {
    do {
      const dueAt = performance.now() + intervalMs;
      await writes[writeCount++ % writes.length]?.();
      // A slow command still leaves the page time to update.
      await delay(Math.max(dueAt - performance.now(), intervalMs / 2));
      await sample();
    } while (!isOver && elapsedMs < durationMs);
  }
  async function keepActing(): Promise<void> {
    while (!isOver) await reader.act();
    await reader.checkInput();
  }

  await sample();
  const loops = [keepWriting(), keepActing()];
  await Promise.race(loops).catch(() => {});
  isOver = true;
  // A failure must not close the tabs under the other loop.
  await Promise.allSettled(loops);
  await Promise.all(loops);
  const actions = reader.report;
  const idleReport = summarize(idle);
  const isPassed =
    actions.wrong.length + actions.lostInput.length === 0 && !idleFailure(idleReport);
  return {
    isPassed,
    elapsedMs,
    writeCount,
    actions,
    idle: idleReport,
    reader: summarize(used),
  };
}

export async function runSteadily(
  context: Context,
  options: Options,
  writes: (() => unknown)[],
  refetchWrites: RefetchWrites,
): Promise<SteadyReport> {
  const { url, ignore = [], seed = 1, allowSaves = false } = options;
  const idle = new Tab(await context.newPage());
  const used = new Tab(await context.newPage());
  try {
    await idle.load(url, ignore);
    await refetchWrites.start(idle);
    const controls = await idle.call("describeControls");
    await delay(CLOCK_STEP_MS);
    await used.turnOffCache();
    await used.load(url, ignore, { watchesActions: true });
    const mask = tokenMask(controls, await used.call("describeControls"));
    const clock = { now: () => performance.now(), sleep: delay };
    const reader = new SeededReader(used, { url, seed, allowSaves, mask, clock });
    const report = await measure({ idle, used }, reader, writes, options);
    await idle.screenshot(options.screenshots, "steady-idle");
    await used.screenshot(options.screenshots, "steady-reader");
    return report;
  } finally {
    await idle.page.close();
    await used.page.close();
  }
}
