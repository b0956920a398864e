/** Chooses a sample of controls, and records what clicking them does. */

import { subtract } from "./differences.js";
import type { Target } from "./probe/controls.js";
import type { Tab } from "./tab.js";

/** Orders "select all" first, then new and changed controls. Each kind of control gets a turn. */
export function rankTargets(targets: Target[], before: Target[]): string[] {
  const known = new Set(before.map((target) => target.content));
  const counts = new Map<string, number>();
  return targets
    .map(({ name, kind, content, isSelectAll }) => {
      const isKnown = known.has(content);
      const group = `${isKnown} ${kind}`;
      const turn = counts.get(group) ?? 0;
      counts.set(group, turn + 1);
      if (isSelectAll && turn === 0) return { name, rank: -1 };
      return { name, rank: isKnown ? targets.length + turn : turn };
    })
    .sort((first, second) => first.rank - second.rank)
    .map((target) => target.name);
}

/** Clicks the controls in order. The tab is of no further use, since its requests never finish. */
export async function recordClicks(tab: Tab, names: string[]): Promise<string[]> {
  if (names.length === 0) return [];
  await tab.freeze();
  // The effects of a refetch that is under way would count as those of the first click.
  await tab.settle();
  const lines: string[] = [];
  let before = await tab.call("appearance");
  let errorCount = (await tab.call("status")).errors.length;
  for (const name of names) {
    await tab.call("click", name);
    const { errors } = await tab.settle();
    const after = await tab.call("appearance");
    const effects = {
      sends: await tab.call("takeBlocked"),
      shows: subtract(after, before),
      hides: subtract(before, after),
      throws: errors.slice(errorCount),
    };
    for (const [verb, objects] of Object.entries(effects)) {
      lines.push(...objects.map((object) => `${name} ${verb} ${object}`));
    }
    before = after;
    errorCount = errors.length;
  }
  return lines;
}
