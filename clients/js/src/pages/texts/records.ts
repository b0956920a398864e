/** Compares the record that a form shows in the versions of its data. It has no I/O. */

import { parseJson } from "../refetch/bodies.js";

declare const process: { env: { NODE_ENV?: string } };

export interface FormValues {
  /** The values of its text fields. Its record must have at least one. */
  texts: string[];
  all: string[];
  /** Its other texts, among which are the chosen items of a widget. */
  items?: string[];
}

/** The records in each version of one response. */
export interface History {
  earlier: object[][];
  latest: object[];
  /** If false, `latest` can be out of date too. */
  isFollowed: boolean;
}

export interface ChangedText {
  old: string;
  now: string;
}

/** The distinct records that have the most of a form's values, and the `count` of those values. */
interface Matches {
  count: number;
  records: Set<string>;
}

/**
 * The form's record is the object that has the most of its values. Returns "lost" if that has fewer
 * of them afterwards, and "changed" if it differs in another member.
 */
export function compareRecord(
  form: FormValues,
  before: object[],
  after: object[],
): "lost" | "changed" | "same" {
  const old = bestMatches(form, before);
  const current = bestMatches(form, after);
  if (current.count < old.count) return "lost";
  // It has got the change from another response.
  if (current.count > old.count) return "same";
  return [...old.records].every((record) => current.records.has(record)) ? "same" : "changed";
}

/** A development build names the members in which the form's record has changed. */
export function describeChange(form: FormValues, before: object[], after: object[]): string {
  try {
    if (process.env.NODE_ENV !== "production") {
      const membersOf = (records: object[]) =>
        [...bestMatches(form, records).records].map(parseJson).map(Object).flatMap(Object.entries);
      const old = membersOf(before).map(encode);
      const changed = membersOf(after).filter((member) => !old.includes(encode(member)));
      return `may have an old value in [${changed.map(([name]) => name)}]`;
    }
  } catch {
    // Bundlers replace that expression. Without one, a browser has no `process`.
  }
  return "may have an old value";
}

/** Ignores nested data, and the one array into which a router can flatten all its records. */
export function hasOwnChange(form: FormValues, before: object[], after: object[]): boolean {
  const isScalar = ([, member]: [string, unknown]) =>
    Object(member) !== member || member instanceof Date;
  const withoutNested = (records: object[]) =>
    records
      .filter((record) => !Array.isArray(record))
      .map((record) => Object.fromEntries(Object.entries(record).filter(isScalar)));
  return compareRecord(form, withoutNested(before), withoutNested(after)) !== "same";
}

/**
 * True if an earlier version of a response fits the form better than the current data does. If two
 * records fitted equally and one has changed, the form is assumed to show that one.
 */
export function fitsEarlierVersion(form: FormValues, histories: History[]): boolean {
  const responses = histories.map(({ earlier, latest, isFollowed }) => ({
    earlier: earlier.map((records) => bestMatches(form, records)),
    latest: bestMatches(form, latest),
    isFollowed,
  }));
  // The record can have moved to another response.
  const followed = responses.filter(({ isFollowed }) => isFollowed).map(({ latest }) => latest);
  return responses.some(({ earlier, latest }) =>
    earlier.some((old) => [latest, ...followed].every((current) => isBetter(old, current))),
  );
}

/** The texts that have changed, in records with the same key. */
export function changedTexts(
  before: Map<string, object>,
  after: Map<string, object>,
): ChangedText[] {
  const changes: ChangedText[] = [];
  for (const [key, record] of before) {
    const current = Object(after.get(key));
    for (const [name, old] of Object.entries(record)) {
      const now = current[name] === null ? "" : current[name];
      if (old === now || typeof old !== "string" || typeof now !== "string") continue;
      if (/\p{L}/u.test(old)) changes.push({ old: old.trim(), now: now.trim() });
    }
  }
  return changes;
}

function isBetter(first: Matches, second: Matches): boolean {
  if (first.count !== second.count) return first.count > second.count;
  return first.records.size > second.records.size;
}

function bestMatches(form: FormValues, records: object[]): Matches {
  let best: Matches = { count: 0, records: new Set() };
  for (const record of form.texts.length ? records : []) {
    const members = Object.values(record);
    if (!form.texts.some((text) => members.includes(text))) continue;
    const count = countShown(form, members);
    if (count > best.count) best = { count, records: new Set() };
    if (count === best.count) best.records.add(encode(record));
  }
  return best;
}

/** A field matches at most one member. A list counts by its length, if all its items are shown. */
function countShown({ all, items = [] }: FormValues, members: unknown[]): number {
  const unmatched = [...all];
  const isShown = (item: unknown) => {
    const parts = typeof item === "string" ? [item] : Object.values(Object(item));
    return items.some((text) => parts.includes(text));
  };
  let itemCount = 0;
  for (const member of members) {
    if (Array.isArray(member) && member.every(isShown)) itemCount += member.length;
    const isScalar = /string|number|boolean/.test(typeof member);
    const index = isScalar ? unmatched.indexOf(`${member}`) : -1;
    if (index >= 0) unmatched.splice(index, 1);
  }
  return all.length - unmatched.length + itemCount;
}

function encode(record: unknown): string {
  try {
    return JSON.stringify(record, (_name, value) =>
      typeof value === "bigint" ? `${value}` : value,
    );
  } catch {
    // Records that refer to themselves count as equal.
    return "";
  }
}
