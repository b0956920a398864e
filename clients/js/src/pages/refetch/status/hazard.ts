/** The reasons for which an update waits with any front end. */

/** Utility classes would fill the console. */
const ATTRIBUTE_CHARS_MAX = 60;

/** The manual has the remedies, which would otherwise be a part of every application's bundle. */
const ADVICE = 'See "Messages in the console" in the manual.';

export type Cause =
  "draft" | "busy" | "copy" | "refused" | "notify" | "cache" | "unrecorded" | "unverified";

/** The page's script has causes of its own. */
export interface Hazard<C extends string = string> {
  cause: C;
  element: Element;
  message: string;
  /** What the reader is told. By default, that the page has changed. */
  notice?: "changed" | "unsure" | "moved" | "conflict" | "none";
  conflict?: Conflict;
  /** Takes its place once a later change cannot be fetched. */
  whenBehind?: Hazard;
  /** True if only the reader may reload the page for it. */
  isManual?: boolean;
  /** True if the page has not even fetched the change. */
  isUnfetched?: boolean;
  /** Code that would avoid it, for the console. */
  recipe?: string | undefined;
}

/** What the server has changed in a form that the reader is editing. */
export interface Conflict {
  /** `value` is the new one, and `isEdited` says that the reader has changed this field too. */
  fields: { label: string; value: string; isEdited: boolean }[];
  /** Takes the new values of the fields that the reader has not edited. Unset if it cannot. */
  merge: (() => void) | undefined;
  /** True if the page could not fetch a later change, so that `fields` can be out of date. */
  isIncomplete?: boolean;
  /** Lists the fields for the notice. */
  render: () => HTMLElement;
}

/** The text for the browser's console. */
export function explain({ message, recipe }: Hazard): string {
  return recipe ? `${message}\n${recipe}` : message;
}

/** `finding` continues a sentence that begins with the element. */
export function hazard(cause: Cause, element: Element, finding: string): Hazard {
  return { cause, element, message: messageFor(element, finding, ADVICE) };
}

/** The page is only stale for it. */
export function withoutNotice(reason: Hazard): Hazard {
  return { ...reason, notice: "none" };
}

export function messageFor(element: Element, finding: string, advice = ""): string {
  const attributes = ["id", "name", "class"]
    .filter((name) => element.getAttribute?.(name))
    .map((name) => ` ${name}="${element.getAttribute(name)?.slice(0, ATTRIBUTE_CHARS_MAX)}"`);
  return `<${element.localName}${attributes.join("")}> ${finding}. ${advice}`.trim();
}
