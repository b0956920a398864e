/** Chooses the controls of the seeded reader, and observes which control each action reaches. */

import type { Controls } from "./controls.js";
import type { Elements } from "./elements.js";

export type Gesture = "point" | "click" | "tap" | "key" | "type" | "select" | "save";

export interface Choice {
  x: number;
  y: number;
  /** The characters that operate the control while it has the focus. */
  keys: string;
}

export interface Reached {
  /** Missing if the action landed beside every control. */
  control: string | undefined;
  /** The name of the field that it changed. */
  field?: string | undefined;
}

export function createAim(elements: Elements, controls: Controls) {
  const { all, excerpt, isTick, isVisible, keyOf, rowOf } = elements;
  const submit = "[type=submit], form button:not([type])";
  const link = "a[href]:not([href^='#'], [href^='javascript:'])";
  const text = `textarea, input:not([type]), [type=text], [type=search],
    [contenteditable]:not([contenteditable=false])`;
  const unusable = ":disabled, [readonly], [type=file], [data-tidings-draft=off]";
  const formOf = (element: Element) => (element as HTMLInputElement).form;
  let gesture: Gesture | undefined;
  let reached: Reached | undefined;
  let editedForm: HTMLFormElement | null | undefined;

  function requestOf(button: Element): string | undefined {
    const form = formOf(button);
    if (!form || !button.matches(submit)) return undefined;
    // In a larger form, hidden fields hold versions and row counts, which identify no record.
    const isSingle = !form.querySelector(`${text}, select, [type=checkbox], tr`);
    const fields = isSingle ? all<HTMLInputElement>("[type=hidden]", [form]) : [];
    const action = button.getAttribute("formaction") ?? form.getAttribute("action");
    return [action, ...fields.map(({ name, value }) => `${name}=${value}`)].join(" ").trim();
  }

  /** Says what a control acts on. Labels are a last resort, since a write can rename a record. */
  function describe(control: Element): string {
    const row = rowOf(control);
    const value = (isTick(control) || control.matches("button")) && control.getAttribute("value");
    const request = control.matches(link) ? control.getAttribute("href") : requestOf(control);
    const object = [request, value].filter(Boolean).join(" ");
    const record = row && (keyOf(row) ?? (!object && (row.id || excerpt(row))));
    const label = !object && !control.matches(`${text}, select`) && excerpt(control);
    const name = !row && (control.getAttribute("name") ?? label);
    return [control.localName, name, object, record && `of ${record}`].filter(Boolean).join(" ");
  }

  function describeAround(element: Element | null): string | undefined {
    if (!element || element.closest("[data-tidings-notice]")) return undefined;
    const isControl = element.matches(`${text}, select, input`) || controls.isClickable(element);
    return isControl ? describe(element) : describeAround(element.parentElement);
  }

  function candidates(wanted: Gesture): HTMLElement[] {
    if (wanted === "type") return all(text);
    if (wanted === "select") return all("select:not([multiple]):has(option + option)");
    if (wanted === "key") return all(`a[href], button, summary, [type=checkbox], ${submit}`);
    if (wanted !== "save") return all("*").filter(controls.isClickable);
    // The first button is the form's default. A later one can be Delete.
    return all(submit)
      .filter((button) => editedForm && formOf(button) === editedForm)
      .slice(0, 1);
  }

  function keysFor(control: Element): string {
    if (control.matches(text)) return "draft";
    const option = control.querySelector("option:not(:checked, :disabled)");
    if (option) return excerpt(option).slice(0, 1);
    return control.matches("a") ? "\n" : " ";
  }

  /** Scrolls to a control that nothing covers. `share`, from 0 to 1, decides which. */
  function choose(wanted: Gesture, share: number, shouldFocus: boolean): Choice | undefined {
    const usable = candidates(wanted).filter(
      (other) => isVisible(other) && !other.closest(unusable),
    );
    const start = Math.floor(share * usable.length);
    const control = [...usable.slice(start), ...usable.slice(0, start)].find(controls.reveal);
    if (!control) return undefined;
    if (shouldFocus) control.focus();
    const { x, y, width, height } = control.getBoundingClientRect();
    return { x: x + width / 2, y: y + height / 2, keys: keysFor(control) };
  }

  function cancel(event: Event): void {
    event.preventDefault();
    event.stopImmediatePropagation();
  }

  function observe(event: Event): void {
    const target = event.target as HTMLElement;
    reached ??= { control: describeAround(target) };
    if (event.type === "input") {
      reached.field = [...controls.fields()].find(([, field]) => field === target)?.[0];
      editedForm = formOf(target);
    }
    if (event.type !== "click") return;
    const isSave = gesture === "save" && candidates(gesture)[0]?.contains(target);
    // The page would otherwise wait for a navigation that the guard has blocked.
    const isLeaving = target.closest(`${link}, ${submit}, [data-tidings-notice]`);
    if (!isSave && (isLeaving || gesture === "save")) cancel(event);
  }

  /** Call before the page's scripts run. */
  function watchActions(untraced: (run: () => void) => void): void {
    // An action that races with a reload arrives in a document whose guard is still off.
    for (const type of ["pointerdown", "mousedown", "pointerup", "mouseup", "click", "keydown"]) {
      addEventListener(type, (event) => event.isTrusted && !gesture && cancel(event), true);
    }
    // The page's script drops an activation at the window, so that it does not get here.
    for (const type of ["click", "beforeinput", "input"]) {
      const listener = (event: Event) => event.isTrusted && untraced(() => observe(event));
      document.addEventListener(type, listener, true);
    }
  }

  return {
    choose,
    watchActions,
    describeControls: () => candidates("click").map(describe),
    /** Describes the control at a point, or else the focused one. */
    aim: (point: Choice | null) =>
      describeAround(point ? document.elementFromPoint(point.x, point.y) : document.activeElement),
    beginAction(next: Gesture): void {
      gesture = next;
      reached = undefined;
    },
    reached: () => reached,
  };
}
