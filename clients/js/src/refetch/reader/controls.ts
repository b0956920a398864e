/** The values of controls, and the forms that they belong to. */

import { untraced } from "../../page/trace.js";
import { FIELDS, selectAll } from "../dom.js";

export const CONTROLS = `${FIELDS}, [contenteditable]`;
export const TICKS = "[type=checkbox], [type=radio]";
export const CHOICES = `${TICKS}, select`;
export const ROW_TICKS = "[type=checkbox][value]:not([checked])";

/** A *unit* is what is updated whole or not at all: a form, or a control that has none. */
export function unitOf(element: Element): Element {
  const owner = "form" in element && element.form;
  return owner instanceof HTMLFormElement ? owner : (element.closest("form") ?? element);
}

export function controlsOf(unit: Element): Element[] {
  if (!unit.matches("form")) return [unit];
  const root = unit.hasAttribute("id") ? (unit.getRootNode() as ParentNode) : unit;
  return selectAll(root, CONTROLS).filter((control) => unitOf(control) === unit);
}

export function stateOf(control: Element): string {
  if (control instanceof HTMLSelectElement) {
    return Array.from(control.selectedOptions, (option) => option.value).join();
  }
  const input = control as HTMLInputElement;
  if (control.matches(TICKS)) return String(input.checked);
  return untraced(() => String(input.value ?? control.innerHTML));
}

export function defaultOf(control: Element): string {
  if (control instanceof HTMLSelectElement) {
    return Array.from(defaultOptions(control), (option) => option?.value).join();
  }
  const input = control as HTMLInputElement;
  return String(control.matches(TICKS) ? input.defaultChecked : input.defaultValue);
}

/** True if a visible field differs from what its form would reset it to. */
export function isDirty(field: Element): boolean {
  const state = stateOf(field);
  if (state === defaultOf(field)) return false;
  if (field.matches(CHOICES)) return true;
  // The browser derives some defaults, such as the middle of a range.
  const copy = field.cloneNode(true) as Element;
  const form = document.createElement("form");
  // With this attribute, Firefox would not give the copy to that form.
  copy.removeAttribute("form");
  form.append(copy);
  HTMLFormElement.prototype.reset.call(form);
  return state !== stateOf(copy);
}

function defaultOptions(select: HTMLSelectElement): (HTMLOptionElement | undefined)[] {
  const options = [...select.options];
  const marked = options.filter((option) => option.defaultSelected);
  if (select.multiple) return marked;
  const first = options.find((option) => !option.matches("[disabled], optgroup[disabled] *"));
  return [marked.at(-1) ?? (select.size > 1 ? undefined : first)];
}

export function reset(control: Element): void {
  const input = control as HTMLInputElement;
  if (control instanceof HTMLSelectElement) {
    for (const option of control.options) option.selected = option.defaultSelected;
  } else if (control.matches(TICKS)) {
    input.checked = input.defaultChecked;
  } else {
    input.value = input.defaultValue;
  }
}
