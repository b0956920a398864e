/** A fresh load comes later than the update, so it can have "5 minutes ago" for "4 minutes ago". */

const SECONDS: Record<string, number> = { s: 1, m: 60, h: 3600, d: 86_400 };
const AMOUNT = /\b(\d+ ?|an? )([smhd])(?:econd|inute|our|ay)?s?\b/g;
/** What Django, Rails and Moment.js print for a row that has just been written. */
const RECENT = /\b(?:(?:just )?now|less than a minute ago|a few seconds ago)\b/;
/** Such as "1 hour, 5 minutes ago", or the running clock "1h 5m 20s". */
const AGE = new RegExp(`${RECENT.source}|(?:${AMOUNT.source},? )+(?:ago|\\d+s)\\b`, "g");
/** The longest time that the check takes from an update to a fresh load, with some to spare. */
const ELAPSED_MAX_S = 120;

/** True if `later` differs from `earlier` only by the time that has passed. */
export function hasOnlyAged(earlier: string, later: string): boolean {
  if (earlier.replace(AGE, "") !== later.replace(AGE, "")) return false;
  const before = agesIn(earlier);
  const after = agesIn(later);
  const hasAged = ({ seconds, step }: Age, index: number) => {
    const elapsed = (after[index]?.seconds ?? -1) - seconds;
    return elapsed >= 0 && elapsed <= Math.max(step, ELAPSED_MAX_S);
  };
  return before.length === after.length && before.every(hasAged);
}

interface Age {
  seconds: number;
  /** The seconds in its smallest unit. */
  step: number;
}

function agesIn(line: string): Age[] {
  return (line.match(AGE) ?? []).map((text) => {
    const age = { seconds: 0, step: 0 };
    for (const [, count, unit = ""] of text.matchAll(AMOUNT)) {
      age.step = SECONDS[unit] ?? 0;
      age.seconds += age.step * (/\d/.test(`${count}`) ? Number(count) : 1);
    }
    return age;
  });
}
