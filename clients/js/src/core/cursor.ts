/**
 * Positions in a feed: `<epoch>:<seq>` in the protocol, `<epoch>-<seq>` as an id of an SSE event.
 *
 * A cursor is opaque to applications: keep it, hand it back as `since`. Sequences are compared as
 * decimal text, because they may exceed what a JavaScript number holds exactly.
 */

/** A position as the server gave it. Store it as a string. */
export type Cursor = string & { readonly cursor?: never };

/** How one cursor stands to another; `unrelated` if their epochs differ. */
export type Order = "before" | "same" | "after" | "unrelated";

// An epoch of 1 to 64 characters, then a u64 without leading zeros: 20 digits at most.
const CURSOR = /^([A-Za-z0-9._-]{1,64})[:-](0|[1-9][0-9]{0,19})$/;

/** Cursors by scope. As JSON they are an object, so that they can be stored and given back. */
export class Cursors extends Map<string, Cursor> {
  toJSON(): Record<string, Cursor> {
    return Object.fromEntries(this);
  }
}

/** Reads a cursor in either spelling, returns the one with the colon; undefined if it is none. */
export function parse(text: unknown): Cursor | undefined {
  if (typeof text !== "string") return undefined;
  const match = CURSOR.exec(text);
  return match ? `${match[1]}:${match[2]}` : undefined;
}

/** The epoch of a cursor: another epoch means that the sequence began anew. */
export function epochOf(cursor: Cursor): string {
  return cursor.slice(0, cursor.lastIndexOf(":"));
}

/** Where `a` stands, seen from `b`. */
export function compare(a: Cursor, b: Cursor): Order {
  if (a === b) return "same";
  if (epochOf(a) !== epochOf(b)) return "unrelated";
  // The epochs are equal and there are no leading zeros, so the shorter cursor is the earlier one.
  const isEarlier = a.length === b.length ? a < b : a.length < b.length;
  return isEarlier ? "before" : "after";
}

/** True if both cursors exist, and `a` is earlier than `b` in the same epoch. */
export function isBefore(a: Cursor | undefined, b: Cursor | undefined): boolean {
  return !!a && !!b && compare(a, b) === "before";
}

/** Like `isBefore`, but also true for equal cursors: what `a` names was already seen at `b`. */
export function isCovered(a: Cursor | undefined, b: Cursor | undefined): boolean {
  return !!a && (a === b || isBefore(a, b));
}
