/**
 * Finds the changes that would undo the work of a script, or leave what it has derived outdated.
 * Each rule compares a live element with its base, and knows no library.
 */

import {
  childrenOf,
  FIELDS,
  isContent,
  isElement,
  isVisible,
  selectWithin,
} from "../../refetch/dom.js";
import { CONTROLS, defaultOf, isTextField, ROW_TICKS } from "../../refetch/reader/controls.js";
import { type Hazard, hazard } from "../hazard.js";
import { needsReset, rowsAmong } from "../morph/apply.js";
import type { Change } from "../morph/change.js";
import { flatten, insertedBy, isEditedText, isResized } from "../morph/diff.js";
import { changedAttributes } from "../morph/digest.js";
import { baseOf, isSlot, liveOf, shownFor } from "../morph/links.js";
import { isRow } from "../morph/pairing.js";
import { DECLARATION, isDeclaration } from "../morph/shadow.js";
import { hasScriptedShadow } from "./shadow-hosts.js";

/** Attributes from which scripts rarely derive anything. */
export const PRESENTATION = /^(class|style|title|alt|hidden|disabled|aria-.*)$/;
/** Attributes that take effect on a component without its help. */
const HOST_PRESENTATION = /^(class|style|hidden|slot|aria-.*)$/;

/** Finds the conflicts that remain even if the page repeats its setup after the update. */
export function findLastingConflict(change: Change, live: Element): Hazard | undefined {
  const finding = inShadowRoot(change, live) ?? inForm(change, live) ?? inHiddenField(change, live);
  return finding ? hazard("modified", live, finding) : undefined;
}

export function findConflict(change: Change, live: Element): Hazard | undefined {
  const listFinding = !live.matches("select") && inList(change, live);
  if (listFinding) return hazard("list", live, listFinding);
  const finding =
    inElement(change, live) ??
    inAttributes(change, live) ??
    inChildren(change, live) ??
    (live.matches("select") && inList(change, live) && "has options that a script has rearranged");
  return finding ? hazard("modified", live, finding) : undefined;
}

function inShadowRoot(change: Change, live: Element): string | undefined {
  const { attributes, children, removed } = change;
  const hasNewDeclaration =
    removed.some(isDeclaration) ||
    children.some((child) => child.change && isDeclaration(child.next)) ||
    insertedBy(change).some((node) => selectWithin(node, DECLARATION).length);
  if (hasNewDeclaration) return "has a new shadow root, which only a page load creates";
  if (!hasScriptedShadow(live)) return undefined;
  const missed = attributes.find((name) => !HOST_PRESENTATION.test(name) && !observes(live, name));
  if (missed) return `has a shadow root, and a new ${missed} that is not in its observedAttributes`;
  // Beside an observed attribute, the children are a fallback, as in <relative-time>.
  if (attributes.some((name) => observes(live, name))) return undefined;
  const hasNewContent =
    isResized(change) ||
    children.some((child) => isContent(child.next) && (child.change || isEditedText(child)));
  const hasSlot = live.shadowRoot?.querySelector("slot");
  return hasNewContent && !hasSlot ? "has new content, and no open slot shows it" : undefined;
}

export function inElement({ base }: Change, live: Element): string | undefined {
  if (live.matches("template")) return "has changed, and scripts may have copied it";
  if (isSlot(base)) return undefined;
  const isField = live.matches(FIELDS);
  if (!isField && !hasForeignNeighbour(live)) return undefined;
  const isRestyled = changedAttributes(base, live).length > 0;
  const isWrapped = live.parentNode !== null && !baseOf(live.parentNode);
  // Widgets also shrink a field to a pixel, so that the browser can still focus it.
  const isReplaced =
    (isRestyled || isWrapped) &&
    (isField ? hasForeignNeighbour(live) || isWrapped : true) &&
    (live.matches("select") || isHiddenItself(live));
  return isReplaced ? "has changed, and a script shows something else in its place" : undefined;
}

/** The attributes whose value the change would replace in the page. */
export function replacedAttributes({ next, attributes }: Change, live: Element): string[] {
  // Classes are merged, and `open` is the reader's.
  return attributes.filter(
    (name) =>
      name !== "class" && name !== "open" && live.getAttribute(name) !== next.getAttribute(name),
  );
}

function inAttributes(change: Change, live: Element): string | undefined {
  const { base } = change;
  for (const name of replacedAttributes(change, live)) {
    if (live.getAttribute(name) !== base.getAttribute(name))
      return `has a new ${name}, which a script has also set`;
    if (PRESENTATION.test(name) || observes(live, name) || live.matches("form")) continue;
    const isMadeByScript = (part: Element) => {
      const shown = liveOf(part);
      return part.matches("canvas") || !shown || hasModifiedChildren(part, shown);
    };
    if (selectWithin(base, "*").some(isMadeByScript)) {
      return `has a new ${name}, and a script has made its content`;
    }
  }
  return undefined;
}

export function inChildren(change: Change, live: Element): string | undefined {
  const { children, removed } = change;
  if (needsReset(change, live)) return "has new content, where a script has removed or replaced it";
  const isRewritten = children.filter(isEditedText).some((child) => {
    const text = liveOf(child.base as Node)?.nodeValue;
    return isContent(child.next) && text !== child.base?.nodeValue && text !== child.next.nodeValue;
  });
  if (isRewritten) return "has new text, which a script has also set";
  const hasMovedPart = (child: Node) =>
    selectWithin(child, "*").some((part) => {
      const shown = liveOf(part);
      return shown?.isConnected && !liveOf(child)?.contains(shown);
    });
  return removed.some(hasMovedPart) ? "loses content that a script has moved" : undefined;
}

export function inList(change: Change, live: Element): string | undefined {
  const { base, children, removed } = change;
  if (isResized(change)) {
    // A fragment with one element stands for the row that it has replaced.
    const own = new Set(
      childrenOf(base).flatMap((child) => {
        const shown = shownFor(child).filter(isContent);
        return shown.length === 1 ? shown : [];
      }),
    );
    const others = childrenOf(live).filter((child) => isContent(child) && !own.has(child));
    const losesFragment = removed.some((child) => shownFor(child).filter(isElement).length > 1);
    if (losesFragment || rowsAmong(others, change).length) {
      return "gains or loses rows, and a script or another response has added some";
    }
  }
  const isListItem = (node: Node) => isRow(node) && !node.matches("[role=tabpanel]");
  const affectsRow = children.some(
    (child) => (child.change || !child.base) && isListItem(child.next),
  );
  const isReordered = change.isRearranged && !isResized(change);
  if (!affectsRow && !isReordered && !removed.some(isListItem)) return undefined;
  const gone = new Set(removed);
  const rows = childrenOf(base).filter((child) => !gone.has(child) && isListItem(child));
  const isArranged = isArrangedByScript(rows as Element[], live, change.isRearranged);
  return isArranged ? "has rows that a script has filtered, sorted, paged or moved" : undefined;
}

function isArrangedByScript(rows: Element[], live: Element, isRearranged: boolean): boolean {
  const positions = new Map(childrenOf(live).map((child, index) => [child, index]));
  let previous = -1;
  return rows.some((row) => {
    const shown = shownFor(row).find(isElement);
    if (!shown) return true;
    const position = positions.get(shown);
    // A row that is elsewhere, as in a drawer, can still be updated there.
    if (position === undefined) return isRearranged;
    if (position < previous) return true;
    previous = position;
    const isRestyled = hasOtherStyle(row, shown);
    const mayBeTab = !isRearranged && !row.matches("li, tr, article, [data-id], [data-pk]");
    const isHiddenByServer = /display: *none/.test(row.getAttribute("style") ?? "");
    return isRestyled && !mayBeTab && !isHiddenByServer && isHiddenItself(shown);
  });
}

/** An editor keeps the text of a hidden field, and would submit the old text with a new version. */
function inForm(change: Change, live: Element): string | undefined {
  if (!live.matches("form")) return undefined;
  const changes = flatten(change);
  const fields = changes.filter(
    ({ base, isKept }) => !isKept && base.matches(FIELDS) && !base.matches(ROW_TICKS),
  );
  if (!fields.length) return undefined;
  const keepsField = changes.some(
    ({ base, isKept }) => isKept && selectWithin(base, CONTROLS).length,
  );
  if (keepsField) return "has new values both inside and outside an element that is kept";
  const isEditor = (element: Element) => !baseOf(element)?.matches("[contenteditable], iframe");
  const hasEditor = selectWithin(live, "[contenteditable], iframe").some(isEditor);
  const isMirrored = hasEditor && fields.some((field) => field.live && !isVisible(field.live));
  return isMirrored ? "has new hidden values, and a script has built an editor in it" : undefined;
}

/** An editor that stands for this field would write its old text back. */
function inHiddenField({ base, next }: Change, live: Element): string | undefined {
  if (!live.matches(FIELDS) || !isTextField(live) || defaultOf(base) === defaultOf(next))
    return undefined;
  const parent = live.parentElement;
  const isInHiddenWrapper = parent && !baseOf(parent) && isHiddenItself(parent);
  const isHidden = isInHiddenWrapper || (hasOtherStyle(base, live) && isHiddenItself(live));
  return isHidden ? "has a new value, and a script has hidden it" : undefined;
}

export function hasModifiedChildren(base: Element, live: Element): boolean {
  const bases = childrenOf(base).filter(isContent);
  const lives = childrenOf(live).filter(isContent);
  const isIntact = (child: Node, index: number) =>
    liveOf(child) === lives[index] && child.nodeValue === lives[index]?.nodeValue;
  return bases.length !== lives.length || !bases.every(isIntact);
}

export function hasForeignNeighbour(live: Element): boolean {
  const neighbours = [live.previousElementSibling, live.nextElementSibling];
  return neighbours.some((neighbour) => neighbour && !baseOf(neighbour));
}

function hasOtherStyle(base: Element, live: Element): boolean {
  return ["class", "style", "hidden"].some(
    (name) => live.getAttribute(name) !== base.getAttribute(name),
  );
}

function isHiddenItself(live: Element): boolean {
  const { display, visibility, width } = getComputedStyle(live);
  return display === "none" || visibility === "hidden" || width === "1px";
}

/** True if `live` is a custom element that follows this attribute by itself. */
export function observes(live: Element, name: string): boolean {
  const { observedAttributes } = live.constructor as { observedAttributes?: string[] };
  return observedAttributes?.includes(name) ?? false;
}
