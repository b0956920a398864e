/** Knows when the page is being left, and whether the browser would ask the reader first. */

/** Marks our own `beforeunload`, for the listeners of every bundle. */
const TRIAL = Symbol.for("tidings.trial");

export function onLeaving(listener: () => void): void {
  addEventListener("beforeunload", (event) => TRIAL in event || listener());
}

/**
 * True if the page cancels `beforeunload`, as a guard for unsaved changes does. Its listeners run,
 * as they would if the reader chose to stay.
 */
export function wouldPrompt(): boolean {
  // Browsers prompt only in a page that has had input.
  if (navigator.userActivation?.hasBeenActive === false) return false;
  // This type has no constructor, and a plain event would ignore what a handler returns.
  const event = document.createEvent("BeforeUnloadEvent");
  event.initEvent("beforeunload", false, true);
  Reflect.set(event, TRIAL, true);
  return !dispatchEvent(event) || event.returnValue !== "";
}
