/**
 * The one record of the reader's input. It compares a form before and after each *action*, such as
 * a press or a key, so it needs no event of a widget's own, and ignores what scripts do in between.
 */

import { FOLLOW_UP_MS, HOLD_MAX_MS, RENDER_MS } from "../delays.js";
import { ancestorsOf, isElement, onEvents, selectAll, untraced, visibleText } from "../dom.js";
import { hasHeader, type Observation, observeRequests, type SentRequest } from "../requests.js";
import { codeEditorOf, detectCodeEditor } from "./code-editors.js";
import {
  CONTROLS,
  DIALOGS,
  DIRTY,
  formOf,
  isTextField,
  OFF,
  SEARCH,
  SUBMIT,
  stateAfterReset,
  stateOf,
  statesIn,
  TICKS,
  textsIn,
} from "./controls.js";
import {
  findOpenedDialog,
  findOpenFileChooser,
  findOpenRowMenu,
  formWithOpenList,
  noteOpenDialogs,
  watchFileChoosers,
} from "./dialogs.js";
import { contentOf, Draft } from "./draft.js";
import { findReordered, forgetOrder, forgetPress, watchReordering } from "./reordering.js";
import {
  forgetRejectedTexts,
  isRead,
  observeSave,
  takeInferredTexts,
  takeReturnedFields,
} from "./saves.js";

const ACTIONS = ["pointerdown", "click", "keydown", "beforeinput", "cut", "paste", "drop"];
/** Unfolds a section, as `<summary>` does. */
const DISCLOSURE = "button[aria-expanded][aria-controls]:not([aria-haspopup], [role])";
/**
 * A press on these counts only if it changes the value of a control. A submit button that skips
 * validation can edit its form, as by adding a row.
 */
const PASSIVE = `:is(${CONTROLS}):not([readonly], [type=button]), label, a[href], summary,
  ${DISCLOSURE}, [role=tab], [type=reset], :is(${SUBMIT}):not([formnovalidate])`;
const PRESSABLE = "button, canvas, input, iframe, [role=button], [role=option], [role=slider]";
/** Differs from the state of any control. */
const UNKNOWN = "\0";

interface Action {
  draft: Draft;
  states: Map<Element, string>;
  /** For a press in the form: its content before, and the pressed element if that is a control. */
  content?: string;
  widget?: Element | undefined;
  /** The clicked checkbox or radio button, with the state that the reader has chosen. */
  box?: { control: Element; state: string };
}

/** Called before each action takes effect, and for each `input` event. */
export const inputListeners = new Set<(path: Element[], event: Event) => void>();
/** Called with a form that is saved or reset. */
export const endListeners = new Set<(form: Element) => void>();
/** Called with unsent texts that have left the page. */
export const lossListeners = new Set<(texts: string[], draft: Draft) => void>();

const drafts = new Map<Element, Draft>();
const entered = new WeakSet<Element>();
/** The kind of request that has last sent the input of each form. That of a filter is a read. */
const sentBy = new WeakMap<Element, "read" | "write">();
const watchedFrames = new WeakSet<Document>();
/** One for the form that has the target, and one for the form whose popup may have it. */
let actions: Action[] = [];
/** The states after the last action. A native menu or picker changes its field much later. */
let lastStates = new Map<Element, string>();
let lastForm: Element | undefined;
/** The last action, if it was the first press on something that opens, such as a select. */
let opening: Action | undefined;
let timer = 0;
let pressCount = 0;
let isWatching = false;

/** It does nothing on a server, or a second time. */
export function watchInput(): void {
  if (isWatching || !globalThis.document?.documentElement) return;
  isWatching = true;
  onEvents([...ACTIONS, "input"], (event) => noteEvent(event, event.composedPath()));
  onEvents(["pointerup", "pointercancel"], () => actions.length && endActionsAfter(RENDER_MS));
  onEvents(["submit"], ({ target }) => {
    endActions();
    const draft = allDrafts().find(({ form }) => form.contains(target as Node));
    draft?.noteSubmission();
  });
  onEvents(["reset"], ({ target }) => endDraft(target as Element));
  addEventListener("blur", () => setTimeout(noteFocusedFrame));
  noteFocusedFrame();
  watchReordering();
  watchFileChoosers();
  observeRequests({ stage: "listeners", observe });
  // The reader can type into the server's HTML before any script has loaded.
  const used = globalThis.CSS?.supports?.("selector(:user-valid)")
    ? ", :user-valid, :user-invalid"
    : "";
  for (const field of selectAll(document, `:is(input, select, textarea):is(:focus${used})`)) {
    if (stateOf(field) !== stateAfterReset(field)) noteUnobservedEdit(field);
  }
}

/** Takes the value of a field for the reader's, who has entered it into an earlier element. */
export function noteRestored(field: Element, original?: string): void {
  entered.add(field);
  noteUnobservedEdit(field, original);
}

function noteUnobservedEdit(field: Element, original = stateAfterReset(field)): void {
  const form = formOf(ancestorsOf(field).filter(isElement));
  if (form) draftOf(form).noteEdit(field, original);
}

/** Includes those in closed dialogs. */
export function allDrafts(): Draft[] {
  noteEffects();
  for (const [field, original] of takeReturnedFields()) noteRestored(field, original);
  if (isWatching) for (const form of selectAll(document, DIRTY)) draftOf(form);
  for (const [form, draft] of drafts) {
    const isInAction = actions.some((action) => action.draft === draft);
    const texts = draft.takeReplaced();
    if (texts.length) for (const listener of lossListeners) listener(texts, draft);
    if (!isInAction && !draft.hasInput) drafts.delete(form);
  }
  return [...drafts.values()].filter((draft) => draft.hasInput);
}

export function findDraft(): Draft | undefined {
  const list = findReordered();
  const unsaved = allDrafts().find((draft) => !draft.isClosed) ?? (list && new Draft(list));
  return unsaved ?? findPendingDraft();
}

/** A press on a widget is judged only when it has taken effect. Until then it counts as input. */
export function findPendingDraft(): Draft | undefined {
  return actions.find(({ draft, content }) => content !== undefined && !draft.hasInput)?.draft;
}

/** A refresh also waits for a dialog, a list of options or a row's menu that has no input yet. */
export function findDraftOrDialog(): Draft | undefined {
  const dialog =
    findOpenedDialog() ?? formWithOpenList() ?? findOpenRowMenu() ?? findOpenFileChooser();
  return findDraft() ?? (dialog && new Draft(dialog));
}

/** True while an action may still begin a draft. */
export function isActing(): boolean {
  return actions.length > 0;
}

/** True if the reader has ever changed this control. */
export function isEntered(control: Element): boolean {
  return entered.has(control);
}

export function wasSavedByWrite(form: Element): boolean {
  return sentBy.get(form) === "write";
}

export function endDraft(form: Element): void {
  endActions();
  drafts.delete(form);
  for (const listener of endListeners) listener(form);
}

/** Call before a refresh. The result lists the typed texts that have vanished since. */
export function watchForLoss(): (() => string[]) | undefined {
  if (!isWatching) return undefined;
  endActions();
  allDrafts();
  forgetPress();
  const lost: string[] = [];
  const inferred = takeInferredTexts();
  const earlierPresses = pressCount;
  // After a press, such as on Cancel, the reader can have discarded them.
  const collect = (texts: string[], { isSubmitted }: Draft) =>
    pressCount === earlierPresses && !isSubmitted && lost.push(...texts);
  lossListeners.add(collect);
  // A search is no draft, so no refresh waits for it.
  const focused = document.activeElement;
  const isTyped = focused?.matches(`input:not(${TICKS})`) && isEntered(focused);
  let search = isTyped && focused?.closest(SEARCH) ? stateOf(focused) : "";
  const forgetOnInput = () => {
    search = "";
    inferred.length = 0;
  };
  inputListeners.add(forgetOnInput);
  return () => {
    inputListeners.delete(forgetOnInput);
    if (search) lost.push(search);
    lost.push(...inferred.filter((text) => !isTextInPage(text)));
    allDrafts();
    lossListeners.delete(collect);
    return lost.filter((text) => ![...statesIn(document.body).values()].includes(text));
  };
}

function isTextInPage(text: string): boolean {
  const fieldTexts = [...statesIn(document.body).keys()].map((control) =>
    textsIn(control).join("\n"),
  );
  return fieldTexts.includes(text) || visibleText().includes(text);
}

function noteEvent(event: Event & { key?: string }, targets: EventTarget[]): void {
  const path = targets.filter(isElement);
  const [target] = path;
  const { type, key, isTrusted } = event;
  if (!target || path.some((element) => element.matches("[data-tidings-notice]"))) return;
  // Scripts dispatch `input` when they fill a form, but so do password managers.
  const mayBeReaders =
    type === "input" && target.matches(":focus, select, [type=file]") && !isBlank(target);
  if (!isTrusted && !mayBeReaders && type !== "blur") return;
  detectCodeEditor(target);
  for (const listener of inputListeners) listener(path, event);

  const control = path.find((element) => element.matches(`${CONTROLS}, iframe`));
  if (type === "input" && control) entered.add(control);
  if (type === "click" && control?.matches(TICKS)) {
    noteClickedBox(control);
    return;
  }
  if (key === "Enter" || (type === "pointerdown" && !control)) pressCount++;

  // A `keydown` starts an action, and its `input` continues it. Autofill has only the `input`.
  const form = formOf(path);
  const findAction = () => actions.find(({ draft }) => draft.form === form);
  const isFirstEvent = /pointerdown|keydown|blur/.test(type) || (form && !findAction());
  const isPress = key === "Enter" || key === " " || /pointerdown|click|drop|blur/.test(type);
  if (isFirstEvent) {
    // Where there is no text to delete, these keys can remove a tag or a chosen item.
    const isRemoval = (key === "Backspace" || key === "Delete") && !textsIn(target).length;
    startActions(form, path, isPress, isRemoval);
    // While a modal popup is open, a press beside it reaches only the root.
    undoOpening(key === "Escape" || (isPress && target.matches("html, body")));
  }
  const states = findAction()?.states;
  if (control && isFirstEvent && type === "input") {
    states?.set(control, lastStates.get(control) ?? UNKNOWN);
  } else if (control && !states?.has(control)) {
    // It is in a shadow root, or outside its form.
    states?.set(control, stateOf(control));
  }

  if (codeEditorOf(target)) {
    // It can draw its text in a later frame.
    endActionsAfter(RENDER_MS);
  } else if (type === "input") {
    noteEffects();
    // An input mask changes the text after this event.
    endActionsAfter(0);
  } else if (type === "pointerdown") {
    endActionsAfter(HOLD_MAX_MS);
  } else {
    endActionsAfter(isPress ? RENDER_MS : FOLLOW_UP_MS);
  }
}

/** A box has its new state during its `click`. A framework can then put the old one back. */
function noteClickedBox(control: Element): void {
  const state = stateOf(control);
  const action = actions.find(({ states }) => (states.get(control) ?? state) !== state);
  if (action && !control.closest(`${SEARCH}, ${OFF}`)) action.box = { control, state };
}

function isBlank(field: Element): boolean {
  return isTextField(field) && !isEntered(field) && !stateOf(field) && !stateAfterReset(field);
}

/** The text in a frame of another origin is unknown, so its focus counts as a press. */
function isPassive(element: Element | undefined): boolean {
  if (element instanceof HTMLIFrameElement) return element.contentDocument !== null;
  return element?.matches(PASSIVE) ?? false;
}

function startActions(
  form: Element | undefined,
  path: Element[],
  isPress: boolean,
  isRemoval: boolean,
): void {
  endActions();
  allDrafts();
  forgetRejectedTexts();
  noteOpenDialogs();
  const pressed = path.find((element) => element.matches(`${PASSIVE}, ${PRESSABLE}`));
  const isOnWidget = isPress && !isPassive(pressed);
  // A list of options or a calendar is often far from its form, which has or has had the focus.
  const isPopup = path.some((element) =>
    element.matches(`${DIALOGS}, [role=listbox], [role=menu]`),
  );
  const opener = isPopup || lastForm?.contains(document.activeElement) ? lastForm : undefined;
  const choosing = isPress ? formWithOpenList() : undefined;
  for (const own of new Set([form, opener, choosing])) {
    if (!own?.isConnected) continue;
    const draft = draftOf(own, own === form ? path : undefined);
    const action: Action = { draft, states: statesIn(own) };
    const mayChange = isRemoval || own === choosing || (isOnWidget && (own === form || isPopup));
    if (mayChange) action.content = contentOf(own);
    if (isOnWidget && own === form) {
      const hasPointer = getComputedStyle(path[0] ?? own).cursor === "pointer";
      action.widget = pressed ?? (hasPointer ? path[0] : undefined);
    }
    actions.push(action);
  }
  // A calendar can be a dialog itself, and take several presses.
  const isOwnForm = !isPopup || !opener?.isConnected || form?.matches("form");
  if (isOwnForm) lastForm = form ?? opener;
}

/** A widget that is opened and then closed at once has no input. Call when an action has started. */
function undoOpening(isDismissal: boolean): void {
  const press = actions.find(({ widget }) => widget?.hasAttribute("aria-expanded"));
  if (opening?.widget && (isDismissal || press?.widget === opening.widget)) {
    opening.draft.widgets.delete(opening.widget);
    if (press) press.widget = undefined;
  }
  opening = press?.widget && !press.draft.widgets.has(press.widget) ? press : undefined;
}

export function draftOf(form: Element, path?: Element[]): Draft {
  const draft = drafts.get(form) ?? new Draft(form, path);
  drafts.set(form, draft);
  return draft;
}

/** Adds what the current actions have changed so far to their drafts. */
function noteEffects(): void {
  for (const { draft, states } of actions) {
    for (const [control, before] of states) {
      if (stateOf(control) === before || control.closest(`${SEARCH}, ${OFF}`)) continue;
      draft.noteEdit(control, before);
      // No request carries an emptied filter.
      if (sentBy.get(draft.form) === "read" && !stateOf(control)) draft.edits.delete(control);
      states.set(control, stateOf(control));
      entered.add(control);
    }
  }
}

export function endActions(): void {
  noteEffects();
  for (const { draft, content, widget, box } of actions) {
    if (box && stateOf(box.control) !== box.state) draft.widgets.add(box.control);
    if (content === undefined) continue;
    const hasEffect = content !== contentOf(draft.form);
    if (widget && !hasEffect) draft.widgets.add(widget);
    if (widget || hasEffect) draft.presses++;
  }
  lastStates = actions[0]?.states ?? lastStates;
  actions = [];
}

function endActionsAfter(delayMs: number): void {
  clearTimeout(timer);
  timer = setTimeout(endActions, delayMs);
}

/** The events of a frame do not reach its page. */
function noteFocusedFrame(): void {
  const frame = document.activeElement;
  if (!(frame instanceof HTMLIFrameElement)) return;
  const forward = (event: Event) => noteEvent(event, ancestorsOf(frame));
  forward(new Event("blur"));
  const inner = frame.contentDocument;
  if (!inner || watchedFrames.has(inner)) return;
  watchedFrames.add(inner);
  for (const type of [...ACTIONS, "input"])
    untraced(() => inner.addEventListener(type, forward, true));
}

function observe(request: SentRequest): Observation | undefined {
  if (hasHeader(request, "Tidings-Refetch")) return undefined;
  if (!isRead(request)) {
    forgetOrder();
    // The press on Save belongs to what is saved.
    endActions();
  }
  if (!drafts.size) return undefined;
  return observeSave(request, allDrafts(), (form) => {
    sentBy.set(form, isRead(request) ? "read" : "write");
    // The reader can have gone on typing.
    if (allDrafts().some((draft) => draft.form === form)) return;
    for (const listener of endListeners) listener(form);
  });
}
