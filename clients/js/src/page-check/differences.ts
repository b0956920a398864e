/**
 * Compares the facts of two tabs. A word that differs between two fresh loads matches any word:
 *
 *     fresh load     token = a81f     Stock: 5
 *     second load    token = 77c0     Stock: 5
 *     updated page   token = 03be     Stock: 1     only "Stock" is reported
 */

import { hasOnlyAged } from "./ages.js";
import type { Probe } from "./probe/index.js";

export type Kind = keyof ReturnType<Probe["facts"]> | "click" | "input" | "notice" | "rest";
export type Facts = Partial<Record<Kind, string[]>>;

export interface Difference {
  kind: Kind;
  /** Lines that only the updated page has. */
  unexpected: string[];
  /** Lines that only the fresh load has. */
  missing: string[];
}

/** A page is no worse for having fewer of these than a fresh load. */
const FAULTS: Kind[] = ["widget", "overlap", "error"];
const SEPARATOR = /([\s=&?",]+)/;
/** Recognising these by name saves most pages with a form the second load. */
const CSRF_TOKEN = /\b((?:csrfmiddlewaretoken|authenticity_token)"? ?= ?)[^&\s]+/g;

/** Removes one occurrence from `lines` for each of `others`. */
export function subtract(lines: string[], others: string[] = []): string[] {
  const counts = new Map<string, number>();
  for (const line of others) counts.set(line, (counts.get(line) ?? 0) + 1);
  return lines.filter((line) => {
    const count = counts.get(line) ?? 0;
    counts.set(line, count - 1);
    return count <= 0;
  });
}

/** True if `line` has every word on which two loads agree. */
function isVariant(line: string, first: string, second: string): boolean {
  const words = line.split(SEPARATOR);
  const firstWords = first.split(SEPARATOR);
  const secondWords = second.split(SEPARATOR);
  if (firstWords.length !== secondWords.length) {
    return words[0] === firstWords[0] || firstWords[0] !== secondWords[0];
  }
  return (
    words.length === firstWords.length &&
    firstWords.every((word, index) => word !== secondWords[index] || word === words[index])
  );
}

function compareLines(actual: string[], first: string[], second: string[]) {
  const varying = subtract(first, second);
  const counterparts = subtract(second, first);
  const stable = subtract(first, varying);
  const unexpected = subtract(actual, stable);
  const missing = subtract(stable, actual);
  for (const [index, line] of varying.entries()) {
    const counterpart = counterparts[index];
    const found = unexpected.findIndex(
      (other) => isVariant(other, line, counterpart ?? line) || hasOnlyAged(other, line),
    );
    if (found >= 0) unexpected.splice(found, 1);
    else if (counterpart !== undefined) missing.push(line);
  }
  return withoutAged(subtract(unexpected, counterparts.slice(varying.length)), missing);
}

function withoutAged(shown: string[], expected: string[]) {
  const missing = [...expected];
  const unexpected = shown.filter((line) => {
    const index = missing.findIndex((other) => hasOnlyAged(line, other));
    if (index >= 0) missing.splice(index, 1);
    return index < 0;
  });
  return { unexpected, missing };
}

function compareOrder(actual: string[], first: string[], second: string[]): Difference[] {
  const varying = new Set([...subtract(actual, first), ...subtract(first, actual)]);
  for (const line of [...subtract(first, second), ...subtract(second, first)]) varying.add(line);
  const stable = (lines: string[]) => lines.filter((line) => !varying.has(line));
  const shown = stable(actual);
  const expected = stable(first);
  const index = expected.findIndex((line, position) => line !== shown[position]);
  if (index < 0 || expected.join() !== stable(second).join()) return [];
  const describe = (lines: string[]) => [`line ${index + 1}: ${lines[index]}`];
  return [{ kind: "text", unexpected: describe(shown), missing: describe(expected) }];
}

const isEmpty = ({ unexpected, missing }: Difference) => unexpected.length + missing.length === 0;

export function compare(actual: Facts, first: Facts, second: Facts = first): Difference[] {
  return (Object.keys(actual) as Kind[]).flatMap((kind) => {
    const linesOf = (facts: Facts) =>
      (facts[kind] ?? []).map((line) => line.replace(CSRF_TOKEN, "$1*"));
    const lists = [linesOf(actual), linesOf(first), linesOf(second)] as const;
    const difference = { kind, ...compareLines(...lists) };
    if (FAULTS.includes(kind)) difference.missing = [];
    if (!isEmpty(difference)) return [difference];
    return kind === "text" ? compareOrder(...lists) : [];
  });
}

/** Keeps the differences that the update made: a page with a notice may show its earlier state. */
export function madeSince(before: Facts, actual: Facts, differences: Difference[]): Difference[] {
  return differences
    .map(({ kind, unexpected, missing }) => {
      const added = subtract(actual[kind] ?? [], before[kind]);
      const removed = subtract(before[kind] ?? [], actual[kind]);
      return {
        kind,
        unexpected: unexpected.filter((line) => added.includes(line)),
        missing: missing.filter((line) => removed.includes(line)),
      };
    })
    .filter((difference) => !isEmpty(difference));
}

/** A failure that needs no fresh load to compare with. */
export function fault(kind: Kind, lines: string[]): Difference[] {
  return lines.length > 0 ? [{ kind, unexpected: lines, missing: [] }] : [];
}
