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

import { parseJson } from "../reads/members.js";

/** A shorter text, such as "ok", is in many pages by chance. */
const TEXT_CHARS_MIN = 3;
/** Bounds the searches for one response. */
const TEXTS_MAX = 2000;

/** The texts of a response, by the path of their member without indexes. */
export type Texts = Map<string, Set<string>>;

/** What the page shows, in the form that `normalize` returns. */
export interface Shown {
  /** All visible text, including that of `fields`. */
  text: string;
  /** The values that the page has put into its fields. */
  fields: string[];
}

/** Styles can change the case and the white space of a text. */
export function normalize(text: string): string {
  return text.trim().replace(/\s+/g, " ").toLowerCase();
}

export function textsOf(body: string): Texts {
  const texts: Texts = new Map();
  let count = 0;
  const visit = (value: unknown, path: string) => {
    if (typeof value === "string") {
      const parts = value.split(/<[^>]*>/).map(normalize);
      for (const part of parts.filter((text) => text.length >= TEXT_CHARS_MIN)) {
        if (count++ < TEXTS_MAX) texts.set(path, (texts.get(path) ?? new Set()).add(part));
      }
    } else if (value && typeof value === "object") {
      for (const [name, member] of Object.entries(value)) {
        visit(member, Array.isArray(value) ? path : `${path}.${name}`);
      }
    }
  };
  // Routers stream a JSON value on each line, some with a prefix such as `P5:`.
  const lines = () => body.split("\n").map((line) => parseJson(line.replace(/^\w+:/, "")));
  visit(parseJson(body) ?? lines(), "");
  return texts;
}

export function allOf(texts: Texts): string[] {
  return [...texts.values()].flatMap((atPath) => [...atPath]);
}

/**
 * True if the page evidently shows `before` and not `after`. `current` has the texts of all
 * responses that are up to date, since one of them can be why a text is still shown.
 */
export function showsOlder(shown: Shown, before: Texts, after: Texts, current: string[]): boolean {
  const isShown = (text: string) => shown.text.includes(text);
  const isUnexplained = (text: string) =>
    isShown(text) && !current.some((longer) => longer.includes(text) && isShown(longer));
  const earlier = new Set(allOf(before));
  return [...before].some(([path, old]) => {
    const now = [...(after.get(path) ?? [])];
    const added = now.filter((text) => !earlier.has(text));
    const removed = [...old].filter((text) => !current.includes(text));
    // A heading can follow the data while a form keeps its copy.
    if (removed.some((text) => shown.fields.includes(text))) return true;
    if (added.some(isShown)) return false;
    const hasGrown = added.length > 0 && now.length > old.size;
    return removed.some(isUnexplained) || (hasGrown && [...old].every(isShown));
  });
}
