/**
 * Finds input that a refresh could overwrite. A form that edits a record copies its values from the
 * loaded data, so a reload can reset it, even if another record has changed.
 *
 *     the reader changes "Bo" to "Bob"        the field is edited
 *     a request contains "Bob"                it was saved or searched for, as was its form
 *     the reader changes it to "Bobby"        it is edited again
 *     the page empties or removes the field   there is nothing left to lose
 */

import { type Observation, observeRequests } from "./reads/requests.js";
import { BUSY_INTERVAL_MS } from "./refetch/limits.js";
import {
  forgetOrder,
  forgetPress,
  hasUnsentOrder,
  watchReordering,
} from "./refetch/reader/reordering.js";
import { sleep } from "./refetch/verdict.js";
import type { RequestHead } from "./refetch/write-guard.js";

type Field = HTMLElement & Partial<Pick<HTMLInputElement, "form" | "value" | "defaultValue">>;

const SEARCH_FIELDS = "[type=search], [role=searchbox], [role=search] *, search *";
const TEXT_FIELDS = "input, textarea, [contenteditable]:not([contenteditable=false])";
/** These have a value that is no text of the reader's. Widgets keep theirs in a hidden field. */
const OTHER_CONTROLS =
  "[type=checkbox], [type=radio], [type=color], [type=range], [type=submit], [type=button], " +
  "[type=hidden], [aria-hidden=true], [readonly], :disabled";

/** Each edited control, with the text that the reader left in it. Ticks and choices have none. */
const edits = new Map<Field, string | undefined>();
/** The text of each field before the reader's first change since it was last saved. */
const originals = new WeakMap<Field, string>();
/** The function below that the page has last called. */
let isBusy = () => false;

/** Hides a response that would overwrite an edit. The request is repeated afterwards. */
const REFETCH: Observation = {
  headers: { "Tidings-Refetch": "1" },
  end(status, _header, _body, isLast) {
    // A refusal leads to another page, as Inertia's 409 does after a deployment.
    const isRefused = status >= 400 && status < 500;
    const wouldLoseInput = () => isBusy() || (isRefused && hasInput());
    if (!isLast && wouldLoseInput()) return waitWhile(wouldLoseInput);
    forgetPress();
    return undefined;
  },
};

if (globalThis.document) watch();

/** True while the page has input that the reader has not sent, except in a search field. */
export function hasUnsentInput(): boolean {
  isBusy = hasUnsentInput;
  return hasInput();
}

function hasInput(): boolean {
  for (const [field, text] of edits) {
    const isReplaced = text !== undefined && text !== textOf(field);
    if (!field.isConnected || isReplaced) edits.delete(field);
  }
  return edits.size > 0 || hasUnsentOrder();
}

/** True while such input is an order, or in a form that the page had filled in. */
export function isEditing(): boolean {
  isBusy = isEditing;
  if (!hasInput()) return false;
  if (hasUnsentOrder()) return true;
  const forms = new Set([...edits.keys()].map(formOf));
  return textFields().some((field) => forms.has(formOf(field)) && filledText(field));
}

function filledText(field: Field): string | undefined {
  return edits.has(field) ? originals.get(field) : textOf(field);
}

function watch(): void {
  // The reader can type into the server's HTML before any script has loaded.
  const focused = textFields().find((field) => field === document.activeElement);
  if (focused && focused.value !== focused.defaultValue) {
    originals.set(focused, focused.defaultValue ?? "");
    noteEdit(focused);
  }
  const listen = (type: string, listener: (target: Field) => void) =>
    addEventListener(type, (event) => listener(event.composedPath()[0] as Field), true);
  listen("beforeinput", noteOriginal);
  listen("input", noteEdit);
  listen("submit", forget);
  listen("reset", forget);
  watchReordering();
  observeRequests((head, body) => {
    if (head[0] !== "GET" && !head[2].has("Tidings-Record")) forgetOrder();
    noteRequest(head, body);
    return head[2].has("Tidings-Refetch") ? REFETCH : { end: () => undefined };
  });
}

/** The reader can start to edit while a refresh is in flight, or waits for an outage to end. */
async function waitWhile(condition: () => boolean): Promise<void> {
  while (condition()) await sleep(BUSY_INTERVAL_MS);
}

function textFields(): Field[] {
  const fields = [...document.querySelectorAll<Field>(TEXT_FIELDS)];
  return fields.filter((field) => !field.matches(`${SEARCH_FIELDS}, ${OTHER_CONTROLS}`));
}

function textOf(field: Field): string {
  return (field.value ?? field.textContent ?? "").trim();
}

/** The fields of a dialog count as a form, as do all that have neither. */
function formOf(field: Field): Element | null {
  return field.form ?? field.closest("form, dialog, [role=dialog]");
}

function noteOriginal(field: Field): void {
  if (edits.get(field) !== textOf(field)) originals.set(field, textOf(field));
}

function noteEdit(field: Field): void {
  if (field.matches(SEARCH_FIELDS)) return;
  if (!originals.has(field)) {
    // Without a button that submits it, a tick or a choice takes effect at once.
    if (field.form?.querySelector("[type=submit], button:not([type])")) edits.set(field, undefined);
    return;
  }
  const noteText = () => {
    if (textOf(field) === originals.get(field)) edits.delete(field);
    else edits.set(field, textOf(field));
  };
  noteText();
  // An input mask changes the text after this event.
  setTimeout(() => edits.has(field) && noteText());
}

function forget(form: Element | null): void {
  for (const field of edits.keys()) {
    if (formOf(field) === form) edits.delete(field);
  }
}

function noteRequest([, url]: RequestHead, body: unknown): void {
  if (!edits.size) return;
  const sentText = typeof body === "string" ? body : "";
  const hasFields = body instanceof FormData || body instanceof URLSearchParams;
  const values = [
    ...new URL(url, document.baseURI).searchParams.values(),
    ...(hasFields ? body : new URLSearchParams(sentText)).values(),
  ].map((value) => `${value}`.trim());
  for (const [field, text] of edits) {
    if (text && (values.includes(text) || sentText.includes(JSON.stringify(text)))) {
      forget(formOf(field));
    }
  }
}
