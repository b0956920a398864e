/**
 * Handles the reader's input in the notice, and hides it from the page. A dialog would take a click
 * outside itself, or Escape, as the order to close, and so discard what the reader has typed.
 */

import { selectAll } from "../dom.js";
import { findDraft } from "../reader/input.js";
import type { Conflict } from "./hazard.js";
import { translate } from "./messages.js";
import { reload } from "./reload.js";

export const DISMISS = "data-tidings-dismiss";
export const MERGE = "data-tidings-merge";

/** The page's own notice can need these. */
const CLICK_EVENTS = ["mousedown", "touchstart", "pointerup", "mouseup", "touchend", "click"];
const EVENTS = [...CLICK_EVENTS, "pointerdown", "focusin", "focusout", "keydown"];

export function handleInput(
  notice: HTMLElement,
  content: { conflict?: Conflict | undefined; texts: string[] },
  isCustom: boolean,
  signal: AbortSignal,
): void {
  let previousFocus: HTMLElement | null = null;
  const returnFocus = () => notice.contains(document.activeElement) && previousFocus?.focus();
  const close = () => {
    returnFocus();
    content.texts.length = 0;
    notice.remove();
  };
  const activate = (target: Element) => {
    if (target.closest(`[${MERGE}]`)) {
      returnFocus();
      content.conflict?.merge?.();
    } else if (target.closest(`[${DISMISS}]`)) {
      close();
    } else if (target.closest("button")) {
      const losesInput = findDraft() !== undefined || content.texts.length > 0;
      if (!losesInput || confirm(translate("confirm"))) reload();
    }
  };
  const handle = (event: Event) => {
    if (!event.composedPath().includes(notice)) return;
    const target = event.target as Element;
    const from = (event as FocusEvent).relatedTarget as HTMLElement | null;
    if (!isCustom || !CLICK_EVENTS.includes(event.type)) event.stopPropagation();
    if (event.type === "focusin" && !notice.contains(from)) previousFocus = from;
    // A click must not take the focus from the reader's field.
    if (event.type === "mousedown" && !target.closest("textarea, dl")) event.preventDefault();
    if (event.type === "click") activate(target);
  };
  // Libraries capture events at the document, so only the window precedes them.
  const source: EventTarget = isCustom ? notice : globalThis;
  for (const type of EVENTS) source.addEventListener(type, handle, { capture: !isCustom, signal });
  handleKeys(notice, close, signal);
}

/** The notice is last in the order of Tab. F6 is the usual key between the regions of a window. */
function handleKeys(notice: HTMLElement, close: () => void, signal: AbortSignal): void {
  let previousKey = "";
  const handle = (event: KeyboardEvent) => {
    // A dialog's focus trap can have taken the focus back.
    const isForNotice = previousKey === "F6" || event.composedPath().includes(notice);
    previousKey = event.key;
    if (!notice.isConnected) return;
    if (event.key === "F6") takeFocus(notice);
    else if (event.key === "Escape" && isForNotice) close();
    else return;
    event.preventDefault();
    event.stopPropagation();
  };
  addEventListener("keydown", handle, { capture: true, signal });
}

function takeFocus(notice: HTMLElement): void {
  const hideFromTrap = (event: Event) => event.stopPropagation();
  addEventListener("focusout", hideFromTrap, true);
  selectAll<HTMLElement>(notice, "textarea, button")[0]?.focus();
  removeEventListener("focusout", hideFromTrap, true);
}
