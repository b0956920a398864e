/**
 * Describes what a click on a control would act on, so that it can be compared after an update.
 *
 *     <tr> Tea  <a href=/7/delete>Delete</a>    "/7/delete": its URL names the record
 *     <tr id=j7> 40% <button>Cancel</button>    "Cancel", and the row's key "j7"
 *     <tr id=j8> 10% <button>Cancel</button>    "j8" can be a position, if an update shifts the texts
 *     <button>Vote (12)</button>                "Vote": a count names no record
 *     <tr> Tea  <button>Delete</button>         "Delete", and the row's text "Tea Delete"
 *     <div> Tea <div><button>Delete</button>    the same: it takes two parents to tell it from
 *     <div> Jam <div><button>Delete</button>    the other buttons with that label
 *
 * The element alone proves nothing, because a list that is keyed by position reuses it for another
 * record. This errs towards a difference, which costs the reader one click.
 */

import { ancestorsOf, childrenOf, FIELDS, isElement, selectAll, textOf } from "../dom.js";
import { isTextField, SUBMIT, TICKS } from "../reader/controls.js";
import { mayBeToken } from "../tokens.js";

const ROWS = "tr, li, article, [role=row]";
/** Widget libraries hide the real checkbox, and draw theirs after it, without text. */
const DRAWN_TICKS = `:is(${TICKS}) + *`;
const CONTROLS = `${FIELDS}, a, button, label, summary, [onclick], :is(${ROWS})[tabindex],
  [role=button], [role=checkbox], [role=switch], [role=option], [role^=menuitem]`;
/** A script can make a whole row clickable. */
export const TARGETS = `${CONTROLS}, ${ROWS}`;
const LINKS = "[href]:not([href=''], [href^='#'], [href^='javascript:' i])";
const ADDRESSED = `${LINKS}, [value], [data-id], [data-pk]`;
/** With their brackets and separators, as in "Vote (1,024)". */
const COUNTS = /[\p{N}\p{P}\s]/gu;
/** Omits the fields of a list's rows. */
const PARAMETERS = `[type=hidden]:not(form :is(${ROWS}) *)`;

/** What the reader has seen at one place. Without its element, it can be stored as JSON. */
export interface Target {
  element?: Element | undefined;
  box: Pick<DOMRect, "left" | "top" | "right" | "bottom">;
  label: string;
  /** How many parents up its record is shown, and the text there. */
  depth: number;
  context: string;
  /** Set if the text does not matter: the key of that parent, or empty if the control is unique. */
  key?: string | undefined;
  /** Set if that key can be a position: the texts of the row and its siblings. */
  rows?: string[] | undefined;
}

/** The control or clickable row that a click on `element` would activate. */
export function activatedBy(element: Element | undefined): Element | undefined {
  const control = element?.closest(CONTROLS);
  if (control || !element) return control ?? undefined;
  const drawn = element.closest(DRAWN_TICKS);
  const isCheckbox = drawn !== null && !textOf(drawn).trim();
  const isClickable = isCheckbox || getComputedStyle(element).cursor === "pointer";
  return isClickable ? (element.closest(ROWS) ?? element) : undefined;
}

/** Returns a function that describes the elements of the page as it is now. */
export function createDescriber(): (element: Element) => Target {
  const label = memoize(labelOf);
  const context = memoize(contextOf);
  const rowsIn = memoize((list: Node) => childrenOf(list).filter(isElement).map(context));
  const withTag = memoize((tag: string) => selectAll(document.body, CSS.escape(tag)));
  return (element) => {
    const scopes = ancestorsOf(element);
    const isAlike = (other: Element) => other !== element && label(other) === label(element);
    const alike = withTag(element.localName).filter(isAlike);
    let others = alike.filter((other) => context(other) === context(element));
    const hasAddress =
      (element.matches(ADDRESSED) && !isEditable(element)) || requestOf(element) !== "";
    const row = hasAddress && !others.length ? element : element.closest(ROWS);
    let depth = 0;
    while (others.length) {
      const scope = scopes[++depth] as Element;
      const parents = others.flatMap((other) => other.parentElement ?? []);
      others = parents.filter((other) => other !== scope && context(other) === context(scope));
      if (scope === document.body) break;
    }
    depth = Math.max(depth, scopes.indexOf(row ?? element));
    const box = element.getBoundingClientRect();
    const keyScope = depth ? scopes[depth] : document;
    const isAmbiguous = alike.some((other) => keyScope?.contains(other));
    const key = isAmbiguous ? undefined : keyOf(keyScope);
    const rows =
      key && isNumberedInSequence(keyScope) ? rowsIn(scopes[depth + 1] as Node) : undefined;
    return {
      element,
      box,
      depth,
      key,
      rows,
      label: label(element),
      context: context(scopes[depth]),
    };
  };
}

/** True if activating `element` now does what activating `target` would have done. */
export function isSameTarget(target: Target, element: Element): boolean {
  if (target.element?.isConnected && target.element !== element) return false;
  const scope = ancestorsOf(element)[target.depth];
  if (labelOf(element) !== target.label) return false;
  if (contextOf(scope) === target.context) return true;
  // "Delete order 7" can have become "Delete order 8", above a second such button.
  if (target.key === undefined) return false;
  const now = createDescriber()(element);
  if (now.key !== target.key) return false;
  // The next update can remove the evidence, so the target loses its key.
  if (mayBeRenumbered(target, now)) target.key = undefined;
  return target.key !== undefined;
}

/** True if a row's text has changed as it would if its ID, such as `row-21`, were a position. */
function mayBeRenumbered({ context, rows }: Target, now: Target): boolean {
  if (!rows) return false;
  const hasMovedAway = now.rows?.some((text, index) => text === context && rows[index] !== text);
  // The last row can be replaced from the next page, which moves no other row.
  const isReplaced =
    rows.at(-1) === context && context.replace(COUNTS, "") !== now.context.replace(COUNTS, "");
  return hasMovedAway || isReplaced || rows.includes(now.context);
}

/** The name of the record that `row` shows, if it has one. The document needs none. */
function keyOf(row: Node | undefined): string | undefined {
  if (!isElement(row)) return "";
  return dataIdOf(row) ?? (isPosition(row) ? undefined : `${row.getAttribute("id")}`);
}

function dataIdOf(element: Element): string | null {
  return element.getAttribute("data-id") ?? element.getAttribute("data-pk");
}

/** True for `row-0`, for `row-2` in a list that starts with 0 or 1, and for an ID without a number. */
function isPosition(row: Element): boolean {
  let first = row;
  while (numberOf(first.previousElementSibling) === numberOf(first) - 1) {
    first = first.previousElementSibling as Element;
  }
  return !(numberOf(first) > 1);
}

function isNumberedInSequence(row: Node | undefined): boolean {
  if (!isElement(row) || dataIdOf(row)) return false;
  const number = numberOf(row);
  return (
    numberOf(row.previousElementSibling) === number - 1 ||
    numberOf(row.nextElementSibling) === number + 1
  );
}

function numberOf(row: Element | null): number {
  return Number(/\d+$/.exec(row?.getAttribute("id") ?? "")?.[0]);
}

/** True if its record is now at another place, rather than only changed. */
export function hasMoved({ element, depth, context }: Target, pressed: Element): boolean {
  const others = selectAll(document.body, CSS.escape(pressed.localName));
  const showsRecord = (other: Element) =>
    !ancestorsOf(pressed)[depth]?.contains(other) &&
    contextOf(ancestorsOf(other)[depth]) === context;
  return element !== pressed || others.some(showsRecord);
}

export function covers({ box }: Target, { x, y }: MouseEvent): boolean {
  // A click's coordinates are rounded down.
  return x > box.left - 1 && x <= box.right && y > box.top - 1 && y <= box.bottom;
}

function labelOf(element: Element): string {
  const attributes = ["href", "value", "formaction", "data-id", "data-pk"].map((name) =>
    element.getAttribute(name),
  );
  // The number in `form-0-DELETE` is only a position.
  const name = element.getAttribute("name")?.replace(/\d+/g, "");
  // React writes what the reader types into the markup.
  if (isEditable(element)) return `${name}`;
  const words = element.matches(LINKS) ? "" : contextOf(element).replace(COUNTS, "");
  return [element.localName, name, ...attributes, words, requestOf(element)].join();
}

function isEditable(element: Element): boolean {
  return isTextField(element) || element.matches("select, [type=search]");
}

/** The URL and the hidden values that a submit button sends. */
function requestOf(element: Element): string {
  const { form } = element as HTMLButtonElement;
  if (!form || !element.matches(SUBMIT)) return "";
  const fields = selectAll(form, PARAMETERS).filter((field) => !mayBeToken(field));
  const values = fields.map((field) => field.getAttribute("value"));
  return [form.getAttribute("action"), ...values].join();
}

/** The tiles of a gallery have no text. */
function contextOf(scope: Node | undefined): string {
  if (!isElement(scope) || scope.matches(FIELDS)) return "";
  const images = selectAll(scope, "img").map((image) => image.getAttribute("src"));
  return [stableText(scope), images, dataIdOf(scope)].join();
}

/** An age, such as "1 minute ago", counts by its date. */
function stableText(element: Element): string {
  let text = textOf(element);
  for (const time of selectAll<HTMLTimeElement>(element, "time[datetime]")) {
    text = text.replace(textOf(time), time.dateTime);
  }
  return text;
}

function memoize<K, V>(compute: (key: K) => V): (key: K) => V {
  const results = new Map<K, V>();
  return (key) => {
    if (!results.has(key)) results.set(key, compute(key));
    return results.get(key) as V;
  };
}
