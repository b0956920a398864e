/**
 * Tells whether the reader has *state*: anything in the page that a reload would lose.
 *
 * Most state, such as an open tab or a sorted table, is no value of a control. But it shows, so the
 * page's text and values are compared with those before the reader's first input. This errs towards
 * state: a clock that ticks after that input counts too.
 */

import {
  childrenOf,
  detach,
  isElement,
  isVisible,
  onEvents,
  selectAll,
  selectWithin,
} from "../../refetch/dom.js";
import { CHOICES, CONTROLS, stateOf, unitOf } from "../../refetch/reader/controls.js";
import { baseOf } from "../morph/links.js";
import { currentTrace, untraced } from "../trace.js";
import { changedElements, isCancelled, isEntered, isSaved } from "./input.js";

/** A reader who has just clicked or scrolled is about to do so again. */
const QUIET_MS = 3000;
const INPUT_EVENTS = ["pointerdown", "click", "keydown", "beforeinput", "dragover", "wheel"];
const DIALOGS = ":is(dialog[open], [aria-modal=true], [role$=dialog], :popover-open, :fullscreen)";
const BUTTONS = "[type=checkbox], [type=radio], [type=submit], [type=button], [type=reset]";

let lastClicked: Node | null = null;

export class Reader {
  /** The time of the last input. */
  #inputAt = -Infinity;
  /** The fingerprint that the page would have without the reader. Unset until the first input. */
  #expected: number | undefined;
  /** The values that scripts had set when the page was opened. */
  #presets = new Map<Element, string>();
  #isPressing = false;
  /** True after Back, when the browser or Turbo fills in what the reader had entered. */
  #isRestored = navigationEntry()?.type === "back_forward";

  start(): void {
    onEvents(INPUT_EVENTS, (event) => {
      if (!event.isTrusted) return;
      this.#inputAt = performance.now();
      this.#expected ??= fingerprint();
    });
    // An endless list grows without any other input.
    addEventListener("scroll", () => {
      this.#expected ??= fingerprint();
    });
    onEvents(["pointerdown", "pointerup", "pointercancel", "contextmenu"], ({ type }) => {
      this.#isPressing = type === "pointerdown";
    });
    onEvents(["popstate", "click"], ({ type, target }) => {
      if (isElement(target) && !isInPopup(target)) lastClicked = target;
      this.#isRestored = type === "popstate";
    });
    const trace = currentTrace();
    // What the reader did before the script arrived is unknown, so no fingerprint will match.
    if (trace?.isTouched) this.#expected = Number.NaN;
    else if (trace) this.reset();
  }

  /** Call when the document shows a new page. */
  reset(isRestored = this.#isRestored): void {
    const presets = isRestored ? [] : changedElements();
    this.#presets = new Map(presets.map((control) => [control, stateOf(control)]));
    this.#expected = undefined;
  }

  /** Adds the values that scripts have set since, as from a slow response, unless the reader may have. */
  addPresets(): void {
    if (this.#expected !== undefined) return;
    // Input in a frame does not reach the page, so a frame is never a preset.
    const controls = changedElements().filter((element) => element.matches(CONTROLS));
    for (const control of controls) this.#presets.set(control, stateOf(control));
  }

  /** Runs an update, whose changes are not the reader's. */
  disregard<T>(update: () => T): T {
    if (this.#expected === undefined) return update();
    const before = fingerprint();
    const result = update();
    this.#expected += fingerprint() - before;
    return result;
  }

  /** The time until the reader counts as having paused. */
  get pauseMs(): number {
    return this.#inputAt + QUIET_MS - performance.now();
  }

  get hasState(): boolean {
    if (this.#unsaved().length || isPlaying(document.body)) return true;
    if (this.#expected === undefined) return false;
    const focused = `:is(${CONTROLS}):focus:not(${BUTTONS}), :focus-visible`;
    return (
      this.#isPressing ||
      selectAll(document.body, focused).length > 0 ||
      getSelection()?.isCollapsed === false ||
      hasOpenDialog(document.body) ||
      this.#expected !== fingerprint()
    );
  }

  /** The forms and controls with text that is not saved. */
  get drafts(): Element[] {
    return this.#unsaved()
      .filter((control) => !control.matches(CHOICES))
      .map(unitOf);
  }

  /** Removes `nodes`, apart from the drafts in them. */
  removeAllButDrafts(nodes: Node[], drafts: Node[] = this.drafts): void {
    for (const node of nodes.filter((node) => !drafts.includes(node))) {
      const hasDraft = drafts.some((draft) => node.contains(draft));
      if (hasDraft) this.removeAllButDrafts(childrenOf(node), drafts);
      else detach(node);
    }
  }

  /** True if `control` still has the value that a script had set when the page was opened. */
  isPreset(control: Element): boolean {
    return !isEntered(control) && this.#presets.get(control) === stateOf(control);
  }

  #unsaved(): Element[] {
    return changedElements().filter(
      (control) => !isSaved(control) && !this.isPreset(control) && !isCancelled(unitOf(control)),
    );
  }
}

export function navigationEntry(): PerformanceNavigationTiming | undefined {
  return performance.getEntriesByType("navigation")[0] as PerformanceNavigationTiming | undefined;
}

/**
 * A sum over the lines of text and the values, so that an update's part can be subtracted. Each is
 * hashed with its predecessor, so that their order counts.
 */
function fingerprint(): number {
  // biome-ignore lint/performance/useDomNodeTextContent: hidden text must not count.
  const lines = untraced(() => document.body.innerText).split("\n");
  const values = selectAll(document.body, CONTROLS).filter(isVisible).map(stateOf);
  // WebKit leaves options out of the text.
  const lists = selectAll<HTMLSelectElement>(document.body, "select[multiple], select[size]");
  const options = lists.map((list) => Array.from(list.options, (option) => option.value).join());
  let sum = 0;
  let previous = 0;
  for (const text of [...lines, ...values, ...options].filter(Boolean)) {
    let hash = 1;
    for (let index = 0; index < text.length; index++) {
      hash = Math.imul(hash, 31) + text.charCodeAt(index);
    }
    sum += Math.imul(hash ^ (previous >>> 1), 0x9e3779b1);
    previous = hash;
  }
  return sum;
}

/** True if removing `node` would interrupt the reader, or leave a backdrop or a tooltip behind. */
export function isInUse(node: Node): boolean {
  const hasPopup = (name: string, selector: string) =>
    selectWithin(node, selector).some(
      (element) => baseOf(element)?.getAttribute(name) !== element.getAttribute(name),
    );
  return (
    hasOpenDialog(node) ||
    (node.contains(lastClicked) && isInPopup(document.activeElement)) ||
    isPlaying(node) ||
    hasPopup("aria-expanded", "[aria-expanded=true]") ||
    hasPopup("aria-describedby", "[aria-describedby]:is(:hover, :focus)")
  );
}

/** Scripts add a popup to the body, far from the button that has opened it. */
function isInPopup(focused: Element | null): boolean {
  const popup = focused?.closest("body > *");
  return Boolean(popup && !baseOf(popup));
}

function hasOpenDialog(root: Node): boolean {
  const isShown = (dialog: Element) =>
    isVisible(dialog) && getComputedStyle(dialog).visibility === "visible";
  return selectWithin(root, DIALOGS).some(isShown);
}

function isPlaying(root: Node): boolean {
  const players = selectWithin(root, "audio, video:not([autoplay][muted])") as HTMLMediaElement[];
  return players.some((player) => !player.ended && (!player.paused || player.currentTime > 0));
}
