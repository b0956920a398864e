/**
 * What the reader has done in one form and not saved. It errs towards unsaved, which costs a notice.
 *
 *     the reader changes "Bo" to "Bob"          the field is an *edit*, until it is "Bo" again
 *     they press a widget, which adds a tag     that counts while the form differs from before
 *     they press a star, and no text differs    that counts until the form is saved
 *     a request with "Bob" gets a 422           nothing changes
 *     another one gets a 200                    the form is saved
 */

import { withoutTags, wordsOf } from "../bodies.js";
import { SUBMISSION_MS } from "../delays.js";
import { ancestorsOf, isElement, isShown, selectAll, textOf } from "../dom.js";
import { isLocal } from "../requests.js";
import { codeEditorOf } from "./code-editors.js";
import {
  CLEAN,
  DIALOGS,
  DIRTY,
  FORMS,
  isTextField,
  MARKED,
  stateOf,
  statesIn,
  textsIn,
} from "./controls.js";

interface Edit {
  original: string;
  /** The state in which the reader has left the control, and its texts at that time. */
  state: string;
  texts: string[];
}

export class Draft {
  /** A form, a dialog, a marked element, or a control that is in none. */
  readonly form: Element;
  readonly edits = new Map<Element, Edit>();
  /** The pressed elements whose effect is unknown, such as a canvas. */
  readonly widgets = new Set<Element>();
  /** True from the form's submission until the next edit, or until that has failed. */
  isSubmitted = false;
  /** Counts the actions that may have changed more than the values of controls. */
  presses = 0;
  #requests = 0;
  #submittedAt = -Infinity;
  /** Kept, because a dialog can lose its role when it closes. */
  readonly #dialog: Element | undefined;
  readonly #content: string;
  readonly #wasMarked: boolean;
  readonly #path = location.pathname;

  /** Call before the reader's first action takes effect. `path` leads from its target outwards. */
  constructor(form: Element, path: Node[] = ancestorsOf(form)) {
    this.form = form;
    this.#content = contentOf(form);
    this.#dialog = dialogAmong(path);
    this.#wasMarked = form.matches(MARKED);
  }

  /** False once everything is undone or saved, or the form is removed. */
  get hasInput(): boolean {
    if (!this.form.isConnected) return false;
    if (this.form.matches(DIRTY)) return true;
    // The flag can overlook text, such as a tag that awaits Enter.
    if (this.form.matches(CLEAN)) return [...this.edits.values()].some(({ texts }) => texts.length);
    if (this.edits.size) return true;
    // React reuses the element of a closed editor for what takes its place.
    if (this.#wasMarked && !this.form.matches(FORMS)) return false;
    if (this.widgets.size) return true;
    return this.presses > 0 && contentOf(this.form) !== this.#content;
  }

  /** The input counts again if the dialog still has it when it is reopened. */
  get isClosed(): boolean {
    return isClosed(this.#dialog);
  }

  get isSending(): boolean {
    return this.#requests > 0;
  }

  noteSubmission(): void {
    this.isSubmitted = true;
    this.#submittedAt = performance.now();
  }

  noteEdit(control: Element, before: string): void {
    const previous = this.edits.get(control);
    const original = previous?.original ?? before;
    const state = stateOf(control);
    this.isSubmitted = false;
    // A field for tags empties itself, and shows its text beside it.
    if (!state && previous?.texts.some((text) => textOf(this.form).includes(text))) this.presses++;
    if (state === original) this.edits.delete(control);
    else this.edits.set(control, { original, state, texts: textsIn(control) });
  }

  /** Forgets the edits that the page has overwritten or removed, and returns their unsent texts. */
  takeReplaced(): string[] {
    const replaced = [...this.edits].filter(
      ([control, { state }]) => !control.isConnected || stateOf(control) !== state,
    );
    for (const [control] of replaced) this.edits.delete(control);
    // A mask has reformatted a text, or a wizard keeps it in memory.
    if (replaced.some(([control]) => !control.isConnected || stateOf(control))) this.presses++;
    const isReused = replaced.some(([control]) => control.isConnected);
    if (isReused && location.pathname !== this.#path) this.clear();
    const unsent = this.isSending ? [] : replaced;
    return unsent.flatMap(([control, { texts }]) => offerableText(control, texts));
  }

  clear(): void {
    this.edits.clear();
    this.widgets.clear();
    this.presses = 0;
  }

  /**
   * Takes the names and values in a request. If it sends this form or some of its fields, returns
   * a function that takes its outcome.
   */
  noteRequest(
    url: string,
    values: Set<string>,
    kind: "write" | "filter" | "lookup",
  ): ((isSaved: boolean) => void) | undefined {
    const typed = [...this.edits].filter(([, edit]) => edit.texts.length);
    const carried = typed.filter(([control, edit]) => carries(values, control, edit.texts));
    const isWhole =
      typed.length && !this.isSubmitted
        ? carried.length === typed.length && kind === "write"
        : carried.length > 0 ||
          this.#isSentBy(url, values) ||
          (kind === "write" && this.#isEmptiedBy(values)) ||
          (kind === "write" && !typed.length && this.#isSubmission(url));
    if (kind === "lookup" || (!isWhole && !carried.length)) return undefined;
    const sent = isWhole ? [...this.edits] : carried;
    const { presses } = this;
    this.#requests++;
    return (isSaved) => {
      this.#requests--;
      this.isSubmitted &&= isSaved;
      if (!isSaved) return;
      for (const [control, { state }] of sent) {
        const edit = this.edits.get(control);
        if (edit && edit.state !== state) edit.original = state;
        else this.edits.delete(control);
      }
      if (isWhole && !this.edits.size && presses === this.presses) this.clear();
    };
  }

  /** A request with only the changed choices can have nothing by which to recognise it. */
  #isSubmission(url: string): boolean {
    const isRecent = performance.now() - this.#submittedAt < SUBMISSION_MS;
    return this.isSubmitted && isRecent && isLocal(url);
  }

  /** A field without a form has no other text by which its request could be recognised. */
  #isEmptiedBy(values: Set<string>): boolean {
    const isEmptied = [...this.edits].some(
      ([control, { texts }]) => !texts.length && (codeEditorOf(control) ?? control) === this.form,
    );
    return isEmptied && [...values].some((value) => !withoutTags(value).trim());
  }

  /** For input that a request has in another form, such as a checked box or a date. */
  #isSentBy(url: string, values: Set<string>): boolean {
    const action = this.form.getAttribute("action");
    if (this.isSubmitted && action && new URL(action, document.baseURI).href === url) return true;
    const filled = [...statesIn(this.form).keys()].filter((control) => textsIn(control).length);
    const isNamed = (control: Element) => {
      const name = control.getAttribute("name") || control.id || "\0";
      const isInPath = this.isSubmitted && new URL(url).pathname.split("/").includes(name);
      return !isTextField(control) && (values.has(name) || isInPath);
    };
    return (
      filled.some((control) => carries(values, control, textsIn(control))) ||
      [...this.edits.keys(), ...this.widgets].some(isNamed) ||
      (this.isSubmitted && !filled.length)
    );
  }
}

/** The text of a control that the notice may show, if it has any. */
export function offerableText(control: Element, texts: string[]): string[] {
  return texts.length && !control.matches("[type=password]") ? [texts.join("\n")] : [];
}

/** A field's text must be a whole value. That of an editor is sent with markup around its parts. */
export function carries(values: Set<string>, control: Element, texts: string[]): boolean {
  if (control.matches("input, textarea") && !codeEditorOf(control)) {
    return texts.every((text) => values.has(text) || values.has(`${Number(text)}`));
  }
  const sent = new Set([...values].flatMap(wordsOf));
  const words = texts.flatMap(wordsOf);
  return words.length > 0 && words.every((word) => sent.has(word));
}

/** The form's text and the states of its controls. */
export function contentOf(form: Element): string {
  return JSON.stringify([textOf(form), ...statesIn(form).values()]);
}

export function dialogAmong(path: Node[]): Element | undefined {
  const elements = path.filter(isElement);
  const isFloating = (element: Element) => getComputedStyle(element).position === "fixed";
  return elements.find((element) => element.matches(DIALOGS)) ?? elements.find(isFloating);
}

/** A closed dialog can leave its empty wrapper on the screen. */
export function isClosed(dialog: Element | undefined): boolean {
  if (!dialog) return false;
  const parts = selectAll(dialog, "*");
  return !(parts.length ? parts : [dialog]).some(isShown);
}
