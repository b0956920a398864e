/**
 * Finds what differs between the base and the *next* response, without touching the page.
 *
 *     base              live                      next              after `apply`
 *     <h1 class=a>      <h1 class="a sticky">     <h1 class=b>      <h1 class="sticky b">
 *                       <input type=search>                         <input type=search>
 *     <time>9:00        <time>an hour ago         <time>9:00        <time>an hour ago
 *     <time>9:30        <time>30 minutes ago      <time>9:45        <time>9:45
 *
 * Only the first and the last line are changes, so the work of scripts in the others stays. The
 * last would undo such work, which `safety/` notices before it is applied.
 */

import { childrenOf, isContent, isElement, KEPT } from "../../refetch/dom.js";
import { adoptChildren } from "./adopt.js";
import type { Change, Child } from "./change.js";
import { changedAttributes, type Digest } from "./digest.js";
import { isFilled, liveOf, shownFor } from "./links.js";
import { Pairing } from "./pairing.js";
import { adoptDeclaration } from "./shadow.js";

export interface DiffOptions {
  digest: Digest;
  /** False to replace a node, rather than update it. */
  isSame?: (live: Node, next: Node, isCertain: boolean) => boolean;
  /** True to ignore how an element differs, as if it had `data-keep`. */
  isKept?: (live: Element, next: Element) => boolean;
  /** The same for an element of the base, even if the page no longer has it. */
  isIgnored?: (base: Element, next: Element) => boolean;
}

export function diff(base: Element, next: Element, options: DiffOptions): Change | undefined {
  if (options.digest(base) === options.digest(next)) return undefined;
  if (options.isIgnored?.(base, next)) return undefined;
  const linked = liveOf(base);
  const isShown = linked && (!base.parentNode || shownFor(base)[0] === linked);
  const live = isShown ? linked : undefined;
  if (live && options.isKept?.(live, next)) return undefined;
  // A base without a parent only holds the children that are to be updated.
  const isMarkedKept = base.parentNode !== null && (live ?? base).matches(KEPT);
  const change: Change = {
    base,
    next,
    live,
    isKept: isMarkedKept,
    attributes: [],
    children: [],
    removed: [],
    isRearranged: false,
  };
  if (change.isKept) return change;
  const isLeftToFragment = () => shownFor(base).length > 0 && !hasOtherSource(base, next);
  if (!live) return isLeftToFragment() ? undefined : change;
  change.attributes = changedAttributes(base, next);
  if (!isFilled(base) && !base.matches("script")) diffChildren(change, live, options);
  const isEmpty =
    !change.attributes.length &&
    !change.isRearranged &&
    !change.children.some((child) => child.change || isEditedText(child));
  return isEmpty && !base.matches("template") ? undefined : change;
}

/** True if `next` would load another fragment than `base`. */
function hasOtherSource(base: Node, next: Node): boolean {
  const isUrl = (name: string) => /^src$|^href$|hx-(get|vals)$/.test(name);
  return changedAttributes(base as Element, next as Element).some(isUrl);
}

function diffChildren(change: Change, live: Element, options: DiffOptions): void {
  adoptDeclaration(change.base, change.next, live);
  const nexts = childrenOf(change.next);
  const { partners, certain } = new Pairing(nexts, childrenOf(change.base), options.digest);
  const children = nexts.map((next): Child => {
    const base = partners.get(next);
    // A new placeholder loads its own fragment.
    if (base && isFilled(base) && hasOtherSource(base, next)) return { next };
    const shown = base && liveOf(base);
    const isOther = shown && options.isSame?.(shown, next, certain.has(next)) === false;
    return isOther ? { next } : { next, base };
  });
  adoptChildren(change.base, live, children, options.digest);
  for (const child of children) {
    if (isElement(child.base)) child.change = diff(child.base, child.next as Element, options);
  }
  const bases = childrenOf(change.base);
  const staying = new Set(children.map((child) => child.base));
  change.children = children;
  change.removed = bases.filter((base) => !staying.has(base));
  change.isRearranged =
    change.removed.length > 0 || children.some(({ base }, index) => !base || base !== bases[index]);
}

export function isEditedText({ base, next }: Child): boolean {
  return base !== undefined && base.nodeValue !== next.nodeValue;
}

/** The new children of a change. */
export function insertedBy(change: Change): Node[] {
  return change.children.flatMap((child) => (child.base ? [] : child.next));
}

/** Returns `change` and all the changes inside it. */
export function flatten(change: Change): Change[] {
  return [
    change,
    ...change.children.flatMap((child) => (child.change ? flatten(child.change) : [])),
  ];
}

/** True if children come or go, other than comments and white space. */
export function isResized(change: Change): boolean {
  return change.isRearranged && [...insertedBy(change), ...change.removed].some(isContent);
}
