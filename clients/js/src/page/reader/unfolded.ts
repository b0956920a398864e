/**
 * Finds text that the reader has unfolded, such as a message in a list. Opening it often marks it
 * as read, and a list of unread messages would then remove it while it is being read.
 *
 * A long text always counts. A short one can also be a row's menu, a tooltip or a confirmation,
 * after which the reader expects the row to go. So it counts only if all of this holds:
 *
 *     it appears with a click or a key      a hint appears under the pointer
 *     that input is not on a control        a button shows a question, or "Deleting this row"
 *     it has a sentence outside controls    a menu has links or short items
 *     it takes room in the page             a dropdown or a tooltip floats above it
 *     nothing else was clicked since        the reader has answered, or moved on
 */

import {
  childrenOf,
  isElement,
  isVisible,
  onEvents,
  selectWithin,
  textOf,
} from "../../refetch/dom.js";
import { CONTROLS } from "../../refetch/reader/controls.js";
import { untraced } from "../trace.js";

const LONG_TEXT_CHARS_MIN = 100;
/** Less text is a label, or is read before an update can remove it. */
const SENTENCE_CHARS_MIN = 20;
const WIDGETS = `${CONTROLS}, button, label, [role=button], [role^=menu], [role=listbox]`;
const NOT_PROSE = `${WIDGETS}, a, [role=tooltip], [role=status], [role=alert]`;

/** The elements with a long text that were hidden in a visible parent just before an input. */
const folded = new WeakSet<Element>();
/** The elements whose sentence counts at present. */
let sentences: Element[] = [];

export function watchFolded(): void {
  onEvents(["pointerdown", "click", "keydown"], ({ type, target }) => {
    if (!isElement(target) || (type === "keydown" && target.matches(CONTROLS))) return;
    const isClickedText = (element: Element) =>
      element === target && getComputedStyle(element).cursor !== "pointer";
    sentences = sentences.filter(type === "click" ? isClickedText : isShown);
    const mayOpenArticle = type !== "pointerdown" && !target.closest(WIDGETS);
    const hidden = findFolded(mayOpenArticle ? SENTENCE_CHARS_MIN : LONG_TEXT_CHARS_MIN);
    for (const element of hidden) {
      if (textOf(element).length >= LONG_TEXT_CHARS_MIN) folded.add(element);
    }
    // The page's own listeners run after this one.
    if (mayOpenArticle) setTimeout(() => sentences.push(...hidden.flatMap(sentencesIn)));
  });
}

export function hasUnfoldedText(root: Node): boolean {
  // biome-ignore lint/performance/useDomNodeTextContent: hidden text must not count.
  const shownText = (element: Element) => untraced(() => (element as HTMLElement).innerText ?? "");
  const isRead = (element: Element) =>
    sentences.includes(element) ||
    (folded.has(element) && shownText(element).length >= LONG_TEXT_CHARS_MIN);
  return selectWithin(root, "*").some((element) => isRead(element) && isShown(element));
}

/** Returns the elements with that much text which are hidden in a visible parent. */
function findFolded(charsMin: number): Element[] {
  const hidden: Element[] = [];
  const visit = (parent: Element, isParentShown: boolean) => {
    for (const child of childrenOf(parent).filter(isElement)) {
      if (textOf(child).length < charsMin) continue;
      const isChildShown = isShown(child);
      if (isParentShown && !isChildShown) hidden.push(child);
      visit(child, isChildShown);
    }
  };
  visit(document.body, true);
  return hidden;
}

function sentencesIn(element: Element): Element[] {
  if (!isShown(element) || element.matches(NOT_PROSE)) return [];
  if (/absolute|fixed/.test(getComputedStyle(element).position)) return [];
  const children = childrenOf(element);
  const ownText = children.map((child) => (child instanceof Text ? child.data : "")).join("");
  const isSentence = ownText.replace(/\s+/g, " ").trim().length >= SENTENCE_CHARS_MIN;
  return isSentence ? [element] : children.filter(isElement).flatMap(sentencesIn);
}

/** The content of a closed `<details>` can have a box. */
function isShown(element: Element): boolean {
  return element.checkVisibility?.() ?? isVisible(element);
}
