/** The values of controls, and the forms that they belong to. */

import { childrenOf, FIELDS, selectAll, selectWithin, untraced } from "../dom.js";
import { codeEditorOf, codeIn, withoutLineNumbers } from "./code-editors.js";

export const CONTROLS = `${FIELDS}, [contenteditable]`;
export const TICKS = "[type=checkbox], [type=radio]";
export const CHOICES = `${TICKS}, select`;
export const ROW_TICKS = "[type=checkbox][value]:not([checked])";
export const DIALOGS = "dialog, [aria-modal=true], [role$=dialog]";
export const MARKED = "[data-tidings-draft], [data-tidings-dirty]";
export const FORMS = `form, ${MARKED}, ${DIALOGS}`;
/** The application's own flag for unsaved changes. */
export const DIRTY = "[data-tidings-dirty=true i]";
export const CLEAN = "[data-tidings-dirty=false i]";
export const SEARCH = "[type=search], [role=searchbox], [role=search], search";
export const SUBMIT = "[type=submit], form button:not([type])";
export const OFF = "[data-tidings-draft=off i]";

const WIDGET_STATES = ["aria-checked", "aria-pressed", "aria-valuenow"];
/** A custom element contributes to its form under a name. */
const WITH_STATE = `${CONTROLS}, iframe, [name]:not(form, button), [${WIDGET_STATES.join("], [")}]`;
const TEXT_TYPE = /^(text|textarea|email|url|tel|password|number|date.*|time|month|week)$/;

/** Returns the form that an event's path is in, unless input there is no draft. */
export function formOf(path: Element[]): Element | undefined {
  // The search field of a combo box chooses a value for its form.
  const excluded = `:is(${SEARCH}):not([role=combobox]), ${OFF}`;
  if (path.some((element) => element.matches(excluded))) return undefined;
  for (const element of path) {
    const owner = element.matches(CONTROLS) && (element as HTMLInputElement).form;
    if (owner && !owner.contains(element)) return owner;
    if (!element.matches(FORMS)) continue;
    // A component's dialog shows the children of its host.
    const root = element.getRootNode();
    return root instanceof ShadowRoot && selectAll(element, "slot").length ? root.host : element;
  }
  const field = path.find((element) => isTextField(element) && !element.matches("[readonly]"));
  return field && (codeEditorOf(field) ?? field);
}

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
  const codeEditor = codeEditorOf(control);
  if (codeEditor) return codeIn(codeEditor);
  if (control.matches(FIELDS)) return untraced(() => input.value);
  const editor = editorOf(control);
  // An emptied editor keeps a line break.
  if (editor) return untraced(() => editor.innerHTML.replace(/^(<\/?(p|div|br)\b[^>]*>)*$/, ""));
  const attributes = WIDGET_STATES.map((name) => control.getAttribute(name));
  const form = control.localName.includes("-") && !("value" in control) && control.closest("form");
  const value = form ? new FormData(form).getAll(control.getAttribute("name") ?? "") : input.value;
  return [value, input.checked, ...attributes].join("");
}

export function statesIn(root: Element): Map<Element, string> {
  return new Map(selectWithin(root, WITH_STATE).map((control) => [control, stateOf(control)]));
}

/** The element with the text of a rich-text editor. */
function editorOf(control: Element): Element | undefined {
  const element = control instanceof HTMLIFrameElement ? control.contentDocument?.body : control;
  const isRoot = control.matches("iframe, [contenteditable]");
  return isRoot && (element as HTMLElement | undefined)?.isContentEditable ? element : undefined;
}

export function isTextField(control: Element): boolean {
  if (control.matches(FIELDS)) return TEXT_TYPE.test((control as HTMLInputElement).type);
  return editorOf(control) !== undefined;
}

/** The text of a field, or the pieces of text in an editor. Other controls have none. */
export function textsIn(control: Element): string[] {
  if (codeEditorOf(control)) return [withoutLineNumbers(stateOf(control))].filter(Boolean);
  const piecesOf = (node: Node): string[] =>
    node.nodeType === Node.TEXT_NODE ? [node.nodeValue ?? ""] : childrenOf(node).flatMap(piecesOf);
  const editor = editorOf(control);
  const texts = editor ? piecesOf(editor) : isTextField(control) ? [stateOf(control)] : [];
  return texts.map((text) => text.trim()).filter(Boolean);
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
  return field.matches(CHOICES) || state !== stateAfterReset(field);
}

/** Unlike `defaultOf`, it includes what the browser derives, such as the middle of a range. */
export function stateAfterReset(field: Element): string {
  const copy = field.cloneNode(true) as Element;
  const form = document.createElement("form");
  // With this attribute, Firefox would not give the copy to that form.
  copy.removeAttribute("form");
  form.append(copy);
  HTMLFormElement.prototype.reset.call(form);
  return stateOf(copy);
}

export function defaultOptions(select: HTMLSelectElement): (HTMLOptionElement | undefined)[] {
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
