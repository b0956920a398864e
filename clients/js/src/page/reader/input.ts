/** Finds what has been entered and not saved, also where a widget holds it. */

import {
  ancestorsOf,
  FIELDS,
  isElement,
  isVisible,
  onEvents,
  selectAll,
  selectWithin,
} from "../../refetch/dom.js";
import { CONTROLS, controlsOf, isDirty, stateOf, unitOf } from "../../refetch/reader/controls.js";
import { watchSubmissions } from "../libraries.js";
import { baseOf, liveOf } from "../morph/links.js";

/** Widgets write to these, and the browser keeps no default for them. */
const WITHOUT_DEFAULT = "[type=hidden], [contenteditable]";

/** The states of such controls when the reader first touched their unit. */
const initialStates = new WeakMap<Element, string>();
/** The same for the controls and options that scripts have put into a form. */
const initialStructures = new Map<Element, string>();
/** Elements that count as edited, though no value shows it, such as an editor's frame. */
const assumed = new Set<Element>();
/** Controls and units that have had an `input` event. */
const entered = new WeakSet<Element>();
/** Forms that were not edited since they were submitted. */
const submitted = new WeakSet<Element>();
/** Forms whose last submission is known to have succeeded. */
const accepted = new WeakSet<Element>();
/** The states of controls in their form's last submission. */
const sentStates = new WeakMap<Element, string>();

/** Starts to note what cannot be read from the DOM later. */
export function watchInput(): void {
  onEvents(["pointerdown", "click", "keydown", "beforeinput", "input", "drop"], noteInput);
  onEvents(["submit", "reset"], noteSubmission);
  // The events of a frame do not reach its page.
  addEventListener("blur", () => setTimeout(noteFocusedFrame));
  noteFocusedFrame();
  watchSubmissions((form) => {
    accepted.add(form);
    forgetWidgets(form);
  });
}

function noteFocusedFrame(): void {
  const focused = document.activeElement;
  if (focused?.matches("iframe")) assumed.add(focused);
}

function noteInput(event: Event): void {
  const { type, target } = event;
  if (!isElement(target)) return;
  const unit = unitOf(target.closest(CONTROLS) ?? target);
  if (type === "input") {
    entered.add(target).add(unit);
    submitted.delete(unit);
    sentStates.delete(target);
  }
  const isInShadow = type === "input" && event.isTrusted && !target.matches(CONTROLS);
  const isDrawing = type === "pointerdown" && target.matches("form canvas");
  if (isInShadow || isDrawing) assumed.add(target);
  if (!unit.matches(`form, ${CONTROLS}`)) return;
  if (!initialStructures.has(unit)) initialStructures.set(unit, structureOf(unit));
  for (const control of selectWithin(unit, WITHOUT_DEFAULT)) {
    if (!initialStates.has(control)) initialStates.set(control, stateOf(control));
  }
}

function noteSubmission({ type, target: form }: Event): void {
  if (!isElement(form)) return;
  if (type === "reset") {
    forgetWidgets(form);
    return;
  }
  submitted.add(form);
  accepted.delete(form);
  for (const control of controlsOf(form)) sentStates.set(control, stateOf(control));
}

function forgetWidgets(form: Element): void {
  initialStructures.delete(form);
  for (const element of assumed) if (unitOf(element) === form) assumed.delete(element);
  for (const control of selectAll(form, WITHOUT_DEFAULT)) initialStates.delete(control);
}

/** A chooser with two lists moves options, and a form with nested records adds fields. */
function structureOf(unit: Element): string {
  const parts = selectAll(unit, `:is(${FIELDS})[name], select[name] option`);
  const isScripts = (part: Element) => {
    const origin = baseOf(part)?.parentNode;
    return !origin || liveOf(origin) !== part.parentNode;
  };
  const describe = (part: Element) => `${part.getAttribute("name")}=${part.getAttribute("value")}`;
  return parts.filter(isScripts).map(describe).join();
}

export function isChanged(control: Element): boolean {
  if (!control.matches(WITHOUT_DEFAULT)) return isDirty(control);
  return initialStates.has(control) && initialStates.get(control) !== stateOf(control);
}

/** Takes the present state of a control as the server's. */
export function acceptState(control: Element): void {
  if (initialStates.has(control)) initialStates.set(control, stateOf(control));
}

export function isSaved(control: Element): boolean {
  return accepted.has(unitOf(control)) && sentStates.get(control) === stateOf(control);
}

/** True for a form in a closed dialog, which a script may have filled in, but the reader has not. */
export function isCancelled(unit: Element): boolean {
  const isClosedDialog = (element: Element) =>
    !isVisible(element) &&
    (element.matches("dialog") || getComputedStyle(element).position === "fixed");
  return !entered.has(unit) && ancestorsOf(unit).filter(isElement).some(isClosedDialog);
}

export function isSubmitted(form: Element): boolean {
  return submitted.has(form);
}

/** False for a field that a script has set without the reader, as far as is known. */
export function isEntered(element: Element): boolean {
  return entered.has(element) || !element.matches(FIELDS) || element.matches(WITHOUT_DEFAULT);
}

/** Returns the controls, widgets and forms that the reader or a script has changed. */
export function changedElements(): Element[] {
  for (const elements of [assumed, initialStructures]) {
    for (const element of elements.keys()) if (!element.isConnected) elements.delete(element);
  }
  const rebuilt = [...initialStructures].flatMap(([unit, structure]) =>
    structureOf(unit) === structure ? [] : unit,
  );
  return [...selectAll(document, CONTROLS).filter(isChanged), ...assumed, ...rebuilt];
}

export function assumeEdited(element: Element): void {
  assumed.add(element);
}
