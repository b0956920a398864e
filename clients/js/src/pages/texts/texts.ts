/**
 * Compares the texts in two responses with those that a page shows. It has no I/O.
 *
 *     before   {"tasks": [{"title": "Buy milk", "state": "open"}]}
 *     after    {"tasks": [{"title": "Buy tea", "state": "done"}]}
 *     page     Open | Done | Buy milk
 *
 * At `tasks.title`, the page has the removed text and lacks the added one, so it is out of date.
 * `tasks.state` proves nothing, since both of its texts are there. Nor do numbers and times, which
 * pages format in their own way.
 */

import { decode, isObject, leavesOf, partsOf } from "../refetch/bodies.js";

/** A shorter text, such as "ok", is in many pages by chance. */
const TEXT_CHARS_MIN = 3;
/** Bounds the searches for one response. */
const TEXTS_MAX = 2000;

/** The texts of a response, by the path of their member without indexes. */
export type Texts = Map<string, Set<string>>;

/** Styles can change the case and the white space of a text. */
export function normalize(text: string): string {
  return text.trim().replace(/\s+/g, " ").toLowerCase();
}

export function textsOf(body = ""): Texts {
  const texts: Texts = new Map();
  let count = 0;
  for (const [member, value] of leavesOf(decode(body) ?? body)) {
    if (typeof value !== "string") continue;
    const path = member.replace(/\[\d+\]/g, "");
    const parts = value.split(/<[^>]*>/).map(normalize);
    for (const part of parts.filter((text) => text.length >= TEXT_CHARS_MIN)) {
      if (count++ < TEXTS_MAX) texts.set(path, (texts.get(path) ?? new Set()).add(part));
    }
  }
  return texts;
}

/** The members of `data` that are empty, true or false, as `NAME=VALUE`. */
export function flagsOf(data: unknown): string[] {
  return partsOf(data)
    .filter(Array.isArray)
    .filter(([name, value]) => typeof name === "string" && [null, "", true, false].includes(value))
    .map(([name, value]) => `${name}=${value ?? ""}`);
}

/** The objects and arrays at any depth of `data`. */
export function recordsOf(data: unknown): object[] {
  return partsOf(data).filter(isObject);
}

/** The objects with an `id`. Their key also has their members' names, since types share IDs. */
export function recordsById(data: unknown): Map<string, object> {
  const hasId = ({ id }: { id?: unknown }) => /string|number/.test(typeof id);
  const records: { id?: unknown }[] = recordsOf(data).filter(hasId);
  return new Map(records.map((record) => [`${record.id} ${Object.keys(record)}`, record]));
}

export function allOf(texts: Texts): string[] {
  return [...texts.values()].flatMap((atPath) => [...atPath]);
}

/**
 * True if the normalized text `shown` evidently has `before` and not `after`. `current` has the texts of all
 * responses that are up to date, since one of them can be why a text is still shown.
 */
export function showsOlder(shown: string, before: Texts, after: Texts, current: string[]): boolean {
  const isShown = (text: string) => shown.includes(text);
  const isUnexplained = (text: string) =>
    isShown(text) && !current.some((longer) => longer.includes(text) && isShown(longer));
  const earlier = new Set(allOf(before));
  return [...before].some(([path, old]) => {
    const now = [...(after.get(path) ?? [])];
    const added = now.filter((text) => !earlier.has(text));
    const removed = [...old].filter((text) => !current.includes(text));
    if (added.some(isShown)) return false;
    const hasGrown = added.length > 0 && now.length > old.size;
    return removed.some(isUnexplained) || (hasGrown && [...old].every(isShown));
  });
}

/** The texts that `after` has gained, and that are in `shown`. */
export function shownAdditions(shown: string, before: Texts, after: Texts): string[] {
  const earlier = new Set(allOf(before));
  return allOf(after).filter((text) => !earlier.has(text) && shown.includes(text));
}

/** True if `shown` has a text that `after` has gained, and none that it has lost. */
export function showsNewer(shown: string, before: Texts, after: Texts): boolean {
  const added = shownAdditions(shown, before, after);
  // "Tea" is a part of its replacement "Green tea".
  const rest = added.reduce((text, part) => text.replaceAll(part, "\n"), shown);
  return added.length > 0 && !showsOlder(rest, before, new Map(), allOf(after));
}
