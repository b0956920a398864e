/**
 * Protects what the user has entered during one update.
 *
 * A *unit* is a form, or a control that has none. An edited unit is not updated at all: a new
 * hidden `lock_version` under the old text would overwrite a colleague's edit. It is updated again
 * once the edits are undone or saved, or the server renders the same values.
 *
 * A list with bulk actions is a form too. So a form whose edits are only choices is updated for as
 * long as that leaves its fields alone, apart from the checkboxes of rows that come and go.
 */

import { KEPT } from "../../../library/assets/morph.js";
import { createDigest, keyOf, shapeOf } from "../../../library/assets/pairing.js";
import { watchSubmissions } from "./libraries.js";

const CONTROLS = "input, select, textarea, [contenteditable]";
const TICKS = "[type=checkbox], [type=radio]";
const CHOICES = `${TICKS}, select`;
const ROW_TICKS = "[type=checkbox][value]:not([checked])";
/** Widgets write to these, and the browser keeps no default for them. */
const WITHOUT_DEFAULT = "[type=hidden], [contenteditable]";

/** @type {WeakMap<Element, string>} Their states when the user first touched the unit. */
const initialStates = new WeakMap();
/** @type {WeakSet<Element>} Forms that were not edited since they were submitted. */
const submitted = new WeakSet();
/** @type {WeakSet<Element>} Forms whose last submission is known to have succeeded. */
const accepted = new WeakSet();
/** @type {WeakMap<Element, string>} The states of controls in their form's last submission. */
const sentStates = new WeakMap();

/** Starts to note what cannot be read from the DOM later. */
export function watchEdits() {
  for (const type of ["pointerdown", "focusin", "beforeinput", "input", "submit", "reset"]) {
    addEventListener(type, noteEvent, true);
  }
  watchSubmissions((form) => accepted.add(form));
}

/** @param {Event} event */
function noteEvent({ type, target }) {
  if (!(target instanceof Element)) return;
  const unit = unitOf(target.closest(CONTROLS) ?? target);
  if (!unit.matches(`form, ${CONTROLS}`)) return;
  if (type === "submit") {
    submitted.add(unit);
    accepted.delete(unit);
    for (const control of controlsOf(unit)) sentStates.set(control, stateOf(control));
  } else if (type === "input") {
    submitted.delete(unit);
    sentStates.delete(target);
  }
  for (const control of selectWithin(unit, WITHOUT_DEFAULT)) {
    if (type === "submit" || type === "reset") initialStates.delete(control);
    else if (!initialStates.has(control)) initialStates.set(control, stateOf(control));
  }
}

export class Edits {
  /** @type {Map<Element, Element[]>} The unsaved controls of each edited unit. */
  #units = new Map();
  /** @type {Map<Node, Element[]>} The edited units and changed ticks of each row. */
  #rows = new Map();
  /** @type {Element[]} */
  #unchanged = [];
  /** @type {HTMLInputElement[]} */
  #chosen = [];
  /** @type {Map<Element, string>} Controls that show a saved value, and their defaults. */
  #saved = new Map();
  /** @type {Map<Element, boolean>} The results of `isHeld`, by unit. */
  #held = new Map();
  /** @type {Set<Element>} Units whose edits the response has too. */
  #rendered = new Set();
  /** The keys of the row checkboxes in the response. */
  #offered;

  /** @param {Document} next The response. */
  constructor(next) {
    this.#offered = new Set(Array.from(next.querySelectorAll(ROW_TICKS), keyOf));
    for (const control of document.querySelectorAll(CONTROLS)) {
      if (!isChanged(control)) {
        this.#unchanged.push(control);
        continue;
      }
      const unit = unitOf(control);
      const isSaved = accepted.has(unit) && sentStates.get(control) === stateOf(control);
      if (isSaved) this.#saved.set(control, defaultOf(control));
      else append(this.#units, unit, control);
      const row = unit !== control && control.matches(TICKS) && rowOf(control);
      if (row) append(this.#rows, row, control);
    }
    for (const [unit, controls] of this.#units) {
      const row = rowOf(unit);
      if (row) append(this.#rows, row, unit);
      for (const control of controls) {
        if (control instanceof HTMLInputElement && control.checked) this.#chosen.push(control);
      }
    }
  }

  /** The changed controls and their units. */
  get elements() {
    return [...[...this.#units].flat(2), ...this.#saved.keys()];
  }

  /**
   * True if `live` is an edited unit or one of its controls, and the update could harm an edit.
   * @param {Element} live
   * @param {Element} base
   * @param {Element} next
   */
  isHeld = (live, base, next) => {
    if (!live.matches(`form, ${CONTROLS}`)) return false;
    const unit = unitOf(live);
    const changed = this.#units.get(unit);
    if (!changed) return false;
    if (!this.#held.has(unit)) {
      const rendered = new Set(controlsOf(unitOf(next)).map(entryOf));
      if (changed.every((control) => rendered.has(entryOf(control)))) this.#rendered.add(unit);
      const isSafe = this.#rendered.has(unit) || sparesChoices(changed, unitOf(base), unitOf(next));
      this.#held.set(unit, !isSafe);
    }
    return this.#held.get(unit) === true;
  };

  /**
   * True if `node` holds text that the user would lose, or a choice of a form that stays. A tick
   * goes with its row.
   * @param {Node} node
   */
  isNeeded = (node) =>
    [...this.#units].some(([unit, controls]) => {
      const isUnsaved = unit.matches("form") ? !submitted.has(unit) : unit.matches(":focus");
      const hasText = controls.some((control) => !control.matches(CHOICES));
      if (node.contains(unit)) return isUnsaved && hasText;
      const isGone = (/** @type {Element} */ control) =>
        control.matches(ROW_TICKS) && !this.#offered.has(keyOf(control));
      const isLost = (/** @type {Element} */ control) => node.contains(control) && !isGone(control);
      return unit.contains(node) && !this.#rendered.has(unit) && controls.some(isLost);
    });

  /**
   * False if `live` is a row with edits, and `next` may show another record.
   * @param {Node} live
   * @param {Node} next
   * @param {boolean} isCertain
   */
  isSame(live, next, isCertain) {
    return (this.#rows.get(live) ?? []).every((unit) => {
      if (!isCertain || !(next instanceof Element)) return false;
      return selectWithin(next, unit.localName).some((other) => keyOf(other) === keyOf(unit));
    });
  }

  /** Call after the update. A control that was ever edited ignores its new default by itself. */
  finish() {
    // A new default in a group of radio buttons takes the tick.
    for (const control of this.#chosen) control.checked = true;
    const groups = new Set(this.#chosen.map((control) => control.name));
    for (const control of this.#unchanged) {
      if (initialStates.has(control)) initialStates.set(control, stateOf(control));
      const isOutvoted = control.matches("[type=radio]") && groups.has(nameOf(control));
      if (!isOutvoted && isChanged(control)) reset(control);
    }
    for (const [control, old] of this.#saved) if (defaultOf(control) !== old) reset(control);
  }
}

/**
 * True if a form's edits are only choices or kept controls, and its other fields stay the same.
 * @param {Element[]} changed
 * @param {Element} base
 * @param {Element} next
 */
function sparesChoices(changed, base, next) {
  const isChoice = (/** @type {Element} */ control) =>
    control.matches(CHOICES) || control.closest(KEPT);
  if (!next.matches("form") || !changed.every(isChoice)) return false;
  const isField = (/** @type {Element} */ control) =>
    !control.matches(`${ROW_TICKS}, [type=submit], [type=button]`) && !control.closest(KEPT);
  const digest = createDigest();
  const fieldsOf = (/** @type {Element} */ form) =>
    [form.cloneNode(), ...controlsOf(form).filter(isField)].map(digest).join();
  return fieldsOf(base) === fieldsOf(next);
}

/** @param {Element} unit */
function controlsOf(unit) {
  const all = unit.matches("form") ? unit.ownerDocument.querySelectorAll(CONTROLS) : [unit];
  return [...all].filter((control) => unitOf(control) === unit);
}

/** @param {Element} control */
function entryOf(control) {
  return `${keyOf(control)} ${stateOf(control)}`;
}

/** @param {Element} control */
function defaultOf(control) {
  if (control instanceof HTMLSelectElement) {
    return Array.from(defaultOptions(control), (option) => option?.value).join();
  }
  const input = /** @type {HTMLInputElement} */ (control);
  return String(control.matches(TICKS) ? input.defaultChecked : input.defaultValue);
}

/** @param {Element} control */
function nameOf(control) {
  return control.getAttribute("name") ?? "";
}

/**
 * @param {Element} element
 * @returns {Element}
 */
function unitOf(element) {
  const owner = "form" in element && element.form;
  return owner instanceof HTMLFormElement ? owner : (element.closest("form") ?? element);
}

/**
 * Returns the item of a list that `unit` belongs to.
 * @param {Element} unit
 */
function rowOf(unit) {
  const item = unit.closest("li, tr");
  if (item) return item;
  // Only its text tells what a checkbox without a value is for.
  const isAnonymous = unit.matches(TICKS) && !unit.matches("[value], [id]");
  let labelled;
  for (let row = unit; row.parentElement; row = row.parentElement) {
    if (row !== unit && !row.textContent?.trim()) continue;
    if (isAnonymous && row !== unit) labelled ??= row;
    const isAlike = (/** @type {Element} */ sibling) =>
      sibling !== row &&
      shapeOf(sibling) === shapeOf(row) &&
      selectWithin(sibling, unit.localName).length;
    if (row !== unit && [...row.parentElement.children].some(isAlike)) return row;
  }
  return labelled;
}

/** @param {Element} control */
function stateOf(control) {
  if (control instanceof HTMLSelectElement) {
    return Array.from(control.selectedOptions, (option) => option.value).join();
  }
  const input = /** @type {HTMLInputElement} */ (control);
  return String(control.matches(TICKS) ? input.checked : (input.value ?? control.textContent));
}

/** @param {Element} control */
function isChanged(control) {
  if (control instanceof HTMLSelectElement) {
    const defaults = defaultOptions(control);
    return [...control.options].some((option) => option.selected !== defaults.includes(option));
  }
  const state = stateOf(control);
  if (control.matches(WITHOUT_DEFAULT)) return state !== (initialStates.get(control) ?? state);
  const input = /** @type {HTMLInputElement} */ (control);
  if (control.matches(TICKS)) return input.checked !== input.defaultChecked;
  if (state === input.defaultValue) return false;
  // The browser derives some defaults, such as the middle of a range.
  const copy = /** @type {Element} */ (control.cloneNode(true));
  const form = document.createElement("form");
  form.append(copy);
  HTMLFormElement.prototype.reset.call(form);
  return state !== stateOf(copy);
}

/** @param {HTMLSelectElement} select */
function defaultOptions({ options, multiple, size }) {
  const marked = [...options].filter((option) => option.defaultSelected);
  if (multiple) return marked;
  const first = [...options].find((option) => !option.matches("[disabled], optgroup[disabled] *"));
  return [marked.at(-1) ?? (size > 1 ? undefined : first)];
}

/** @param {Element} control */
function reset(control) {
  const input = /** @type {HTMLInputElement} */ (control);
  if (control instanceof HTMLSelectElement) {
    for (const option of control.options) option.selected = option.defaultSelected;
  } else if (control.matches(TICKS)) {
    input.checked = input.defaultChecked;
  } else {
    input.value = input.defaultValue;
  }
}

/**
 * @param {Element} root Is included if it matches.
 * @param {string} selector
 */
function selectWithin(root, selector) {
  return [...(root.matches(selector) ? [root] : []), ...root.querySelectorAll(selector)];
}

/**
 * @template K, V
 * @param {Map<K, V[]>} lists
 * @param {K} key
 * @param {V} value
 */
function append(lists, key, value) {
  lists.get(key)?.push(value) ?? lists.set(key, [value]);
}
