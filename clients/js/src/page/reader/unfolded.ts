/**
 * Finds text that the reader has unfolded, such as a message in a list. Opening it often marks it
 * as read, and a list of unread messages would then remove it while it is being read.
 */

import { childrenOf, isElement, isVisible, onEvents, selectWithin, textOf } from "../dom.js";
import { untraced } from "../trace.js";
import { CONTROLS } from "./controls.js";

/** Less text is a row's menu or a confirmation, after which the reader expects the row to go. */
const TEXT_CHARS_MIN = 100;

/** The elements that were hidden in a visible parent just before an input. */
const folded = new WeakSet<Element>();

export function watchFolded(): void {
  onEvents(["pointerdown", "click", "keydown"], ({ type, target }) => {
    const isTyping = type === "keydown" && isElement(target) && target.matches(CONTROLS);
    if (!isTyping) noteFolded(document.body, true);
  });
}

export function hasUnfoldedText(root: Node): boolean {
  // biome-ignore lint/performance/useDomNodeTextContent: hidden text must not count.
  const shownText = (element: Element) => untraced(() => (element as HTMLElement).innerText ?? "");
  return selectWithin(root, "*").some(
    (element) =>
      folded.has(element) && isShown(element) && shownText(element).length >= TEXT_CHARS_MIN,
  );
}

function noteFolded(parent: Element, isParentShown: boolean): void {
  for (const child of childrenOf(parent).filter(isElement)) {
    if (textOf(child).length < TEXT_CHARS_MIN) continue;
    const isChildShown = isShown(child);
    if (isParentShown && !isChildShown) folded.add(child);
    noteFolded(child, isChildShown);
  }
}

/** The content of a closed `<details>` can have a box. */
function isShown(element: Element): boolean {
  return element.checkVisibility?.() ?? isVisible(element);
}
