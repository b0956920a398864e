/** Keeps the focus in a field that a refresh replaces. Otherwise the reader's next keys are lost. */

import { FIELDS, selectAll } from "../dom.js";
import { currentRoute } from "./use.js";

/** Call before a refresh. Returns a function to call once it has been shown. */
export function keepFocus(): () => void {
  const route = currentRoute();
  let focused = document.activeElement;
  const noteFocus = () => {
    focused = document.activeElement;
  };
  const observer = new MutationObserver(() => {
    const isLost = !focused?.isConnected && document.activeElement === document.body;
    if (isLost && focused?.matches(FIELDS) && route === currentRoute()) {
      focusReplacement(focused as HTMLInputElement);
    }
  });
  addEventListener("focusin", noteFocus);
  observer.observe(document.body, { childList: true, subtree: true });
  return () => {
    removeEventListener("focusin", noteFocus);
    observer.disconnect();
  };
}

function focusReplacement({
  id,
  name,
  value,
  selectionStart,
  selectionEnd,
}: HTMLInputElement): void {
  const candidates = selectAll<HTMLInputElement>(document, FIELDS).filter(
    (field) => field.id === id && field.name === name,
  );
  const [field] = candidates;
  // Fields that are alike can belong to other records.
  if (!field || candidates.length > 1 || !(id || name)) return;
  field.focus({ preventScroll: true });
  if (typeof field.selectionStart !== "number") return;
  if (field.value === value) field.setSelectionRange(selectionStart, selectionEnd);
  else field.selectionStart = field.value.length;
}
