/** Checks one write: opens the tabs, runs the write, and compares each tab with fresh loads. */

import { setTimeout as delay } from "node:timers/promises";
import { rankTargets, recordClicks } from "./clicks.js";
import { compare, type Difference, type Facts, fault, madeSince, subtract } from "./differences.js";
import type { Options } from "./options.js";
import type { Context } from "./playwright.js";
import { enterInput, type Input, lostInput, mixedForms, replay } from "./reader.js";
import type { RefetchWrites } from "./refetch-writes.js";
import { AGE_MAX_MS, type Outcome, type TabReport, type WriteReport } from "./report.js";
import { comesToRest, requestCount } from "./rest.js";
import { Tab } from "./tab.js";
import { CLOCK_STEP_MS, tokenMask } from "./tokens.js";

/** A page does not reload within 3 s of input, so only after that is a notice final. */
const INPUT_PAUSE_MS = 3500;
/** An update waits for 1 s after the pointer has moved. */
const POINTER_PAUSE_MS = 1100;

type Role = "idle" | "reader" | "morphed";
type Snapshot = Awaited<ReturnType<typeof snapshot>>;

/** A tab that is open during the write. */
interface Subject {
  role: Role;
  tab: Tab;
  before: Snapshot;
  input?: Input | undefined;
}

const delayUntil = (time: number) => delay(Math.max(0, time - performance.now()));

async function snapshot(tab: Tab) {
  return {
    status: await tab.settle(),
    facts: await tab.call("facts"),
    values: await tab.call("values"),
    targets: await tab.call("targets"),
  };
}

function outcomeOf(before: Snapshot, after: Snapshot): Outcome {
  if (after.status.isStale) return after.status.hasNotice ? "notice" : "stale";
  if (after.status.loads > before.status.loads) return "reloaded";
  const hasUpdated = after.status.updates > before.status.updates;
  const hasRefetched = after.status.refetches > before.status.refetches;
  const hasChanged = hasRefetched && compare(after.facts, before.facts).length > 0;
  return hasUpdated || hasChanged ? "in place" : "unchanged";
}

export class Trial {
  readonly #context: Context;
  readonly #options: Options;
  readonly #number: number;
  readonly #tabs = new Set<Tab>();

  constructor(context: Context, options: Options, number: number) {
    this.#context = context;
    this.#options = options;
    this.#number = number;
  }

  async run(
    write: () => unknown,
    refetchWrites: RefetchWrites,
  ): Promise<Omit<WriteReport, "write">> {
    try {
      const first = await this.#openSubject("reader");
      await refetchWrites.start(first.tab);
      const reader = first.input && first;
      const morphed = this.#options.tryMorph ? await this.#openSubject("morphed") : undefined;
      const idle: Subject = reader ? await this.#openSubject("idle") : { ...first, role: "idle" };
      const subjects = [idle, reader, morphed].filter((subject) => subject !== undefined);
      const unrest = this.#number === 1 ? await this.#watchRest(idle.tab, "before") : [];
      for (const subject of subjects) subject.before.status = await subject.tab.settle();
      if (first.input) await delayUntil(first.input.finishedAt + POINTER_PAUSE_MS);
      await write();
      await Promise.all(subjects.map((subject) => this.#awaitUpdate(subject)));
      unrest.push(...(await this.#watchRest(idle.tab, "after")));
      const idleReport = await this.#judge(idle, unrest);
      const hasReloaded = idleReport.outcome === "reloaded";
      const morphReport = morphed && hasReloaded ? await this.#judge(morphed) : undefined;
      const readerReport = reader && (await this.#judge(reader));
      return {
        isPassed: idleReport.isPassed && (readerReport?.isPassed ?? true),
        isReloadNeedless: morphReport && morphReport.outcome !== "reloaded" && morphReport.isPassed,
        idle: idleReport,
        reader: readerReport,
        morphed: morphReport,
      };
    } finally {
      for (const tab of this.#tabs) await this.#close(tab);
    }
  }

  async #open(input?: Input, isCached = true): Promise<Tab> {
    const tab = new Tab(await this.#context.newPage());
    this.#tabs.add(tab);
    if (!isCached) await tab.turnOffCache();
    await tab.load(this.#options.url, this.#options.ignore ?? []);
    if (input) await replay(tab, input);
    return tab;
  }

  async #close(tab: Tab): Promise<void> {
    this.#tabs.delete(tab);
    await tab.page.close();
  }

  async #openSubject(role: Role): Promise<Subject> {
    const tab = await this.#open();
    if (role === "morphed") await tab.call("forceMorph");
    const input = role === "reader" ? await enterInput(tab, this.#options.actions) : undefined;
    return { role, tab, input, before: await snapshot(tab) };
  }

  async #watchRest(tab: Tab, when: string): Promise<Difference[]> {
    const { restMs = 4000 } = this.#options;
    if (restMs === 0 || (await comesToRest(tab, restMs))) return [];
    return fault("rest", [`the page keeps refetching or reloading ${when} the write`]);
  }

  async #awaitUpdate({ role, tab, before }: Subject): Promise<void> {
    const { waitMs = 12_000 } = this.#options;
    const start = requestCount(before.status);
    await tab.until((status) => status.isStale || requestCount(status) > start, waitMs);
    const { loads } = await tab.settle();
    if (role !== "idle") return;
    await tab.until((status) => !status.isStale || status.hasNotice, AGE_MAX_MS);
    // A page that has just reloaded is stale until it may reload again.
    if (loads > 1) await tab.until((status) => !status.isStale, waitMs);
  }

  async #judge(subject: Subject, faults: Difference[] = []): Promise<TabReport> {
    const { role, tab, before, input } = subject;
    if (input && (await tab.settle()).isStale) {
      await delayUntil(input.finishedAt + INPUT_PAUSE_MS);
    }
    const after = await snapshot(tab);
    const outcome = outcomeOf(before, after);
    await this.#screenshot(tab, role);
    const found = await this.#compare(subject, after);
    await this.#close(tab);

    const differences = [...faults, ...found.filter(({ kind }) => kind !== "page")];
    if (input) differences.push(...lostInput(input, before.values, after.values));
    if (!input && after.status.isStale) {
      differences.push(...fault("notice", ["the page is stale, although nobody has touched it"]));
    }
    const linesOf = (wanted: string) => found.find(({ kind }) => kind === wanted)?.missing ?? [];
    return {
      outcome,
      cause: outcome === "reloaded" || after.status.isStale ? after.status.cause : undefined,
      isPassed: differences.length === 0,
      differences,
      outside: subtract(linesOf("page"), linesOf("text")),
      actions: input?.actions,
    };
  }

  /** Compares a tab with a fresh load that gets the same input and the same clicks. */
  async #compare({ role, tab, before, input }: Subject, after: Snapshot): Promise<Difference[]> {
    const fresh = await this.#open(input);
    const loadedAt = performance.now();
    await this.#screenshot(fresh, `${role}-fresh`);
    const isWaiting = input && (after.status.isStale || after.status.isPostponed);
    const shouldClick = !isWaiting && outcomeOf(before, after) === "in place";
    const available = new Set((await fresh.call("targets")).map((target) => target.name));
    const names = rankTargets(after.targets, before.targets)
      .filter((name) => available.has(name))
      .slice(0, shouldClick ? (this.#options.clicks ?? 8) : 0);

    const observe = async (other: Tab): Promise<Facts> => {
      const facts = { ...(await other.call("facts")), click: await recordClicks(other, names) };
      await this.#close(other);
      return facts;
    };
    const actual = { ...after.facts, click: await recordClicks(tab, names) };
    const first = await observe(fresh);
    const differencesGiven = (second: Facts): Difference[] => {
      if (!isWaiting) return compare(actual, first, second);
      // Tokens are renewed even in an outdated form, which has no counterpart in a fresh load.
      const mask = tokenMask(first.form, second.form);
      const masked = (facts: Facts): Facts => ({ ...facts, form: facts.form?.map(mask) ?? [] });
      const earlier = masked(before.facts);
      const shown = masked(actual);
      const found = compare(shown, masked(first), masked(second));
      const mixed = mixedForms(earlier, shown, masked(first), found);
      return [...madeSince(earlier, shown, found), ...mixed];
    };
    if (differencesGiven(first).length === 0) return [];
    await delayUntil(loadedAt + CLOCK_STEP_MS);
    // After a 304, the second load would have the random words of the first.
    return differencesGiven(await observe(await this.#open(input, false)));
  }

  async #screenshot(tab: Tab, name: string): Promise<void> {
    await tab.screenshot(this.#options.screenshots, `${this.#number}-${name}`);
  }
}
