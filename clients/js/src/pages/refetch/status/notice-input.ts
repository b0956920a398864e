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
/** An event on the document, because a page can have several bundles. */
export const DISMISSED = "tidings.dismissed";

/** The page's own notice can need these. */
const CLICK_EVENTS = ["mousedown", "touchstart", "pointerup", "mouseup", "touchend", "click"];
const EVENTS = [...CLICK_EVENTS, "pointerdown", "focusin", "focusout", "keydown"];

/** Those of the latest notice. */
let handlers: ((event: Event) => void)[] = [];

// Some libraries also capture events at the window, so these listeners are added before theirs.
for (const type of globalThis.document?.documentElement ? EVENTS : []) {
  addEventListener(
    type,
    (event) => {
      for (const handle of handlers) handle(event);
    },
    true,
  );
}

export function handleInput(
  notice: HTMLElement,
  content: { conflict?: Conflict | undefined; texts: string[] },
  isCustom: boolean,
): void {
  let previousFocus: HTMLElement | null = null;
  const returnFocus = () => notice.contains(document.activeElement) && previousFocus?.focus();
  const close = () => {
    returnFocus();
    content.texts.length = 0;
    notice.remove();
    document.dispatchEvent(new Event(DISMISSED));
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
  let isPressed = false;
  const handle = (event: Event) => {
    const isInside = event.composedPath().includes(notice);
    if (event.type === "pointerdown") isPressed = isInside;
    // The page must see the end of its own drag.
    if (!isInside || (event.type.endsWith("up") && !isPressed)) return;
    const target = event.target as Element;
    const from = (event as FocusEvent).relatedTarget as HTMLElement | null;
    if (!isCustom || !CLICK_EVENTS.includes(event.type)) event.stopImmediatePropagation();
    if (event.type === "focusin" && !notice.contains(from)) previousFocus = from;
    // A click must not take the focus from the reader's field.
    if (event.type === "mousedown" && !target.closest("textarea, dl")) event.preventDefault();
    if (event.type === "click") activate(target);
  };
  handlers = [createKeyHandler(notice, close)];
  if (isCustom) for (const type of EVENTS) notice.addEventListener(type, handle);
  else handlers.push(handle);
}

/** The notice is last in the order of Tab. F6 is the usual key between the regions of a window. */
function createKeyHandler(notice: HTMLElement, close: () => void): (event: Event) => void {
  let previousKey = "";
  return (event) => {
    if (!(event instanceof KeyboardEvent)) return;
    // A dialog's focus trap can have taken the focus back.
    const isForNotice = previousKey === "F6" || event.composedPath().includes(notice);
    previousKey = event.key;
    if (!notice.isConnected) return;
    if (event.key === "F6") takeFocus(notice);
    else if (event.key === "Escape" && isForNotice) close();
    else return;
    event.preventDefault();
    event.stopImmediatePropagation();
  };
}

function takeFocus(notice: HTMLElement): void {
  const hideFromTrap = (event: Event) => event.stopPropagation();
  addEventListener("focusout", hideFromTrap, true);
  selectAll<HTMLElement>(notice, "textarea, button")[0]?.focus();
  removeEventListener("focusout", hideFromTrap, true);
}
