/**
 * Watches one user's page from outside its frame. The page does not need this: the script of
 * Tidings updates it, and this module only reports what happens.
 */

import { report } from "../console/api.js";
import { update } from "../console/dom.js";

/** @import { Cause } from "../console/api.js" */
/** @import { Refetches } from "./refetches.js" */

/** @param {Cause} cause */
function keyOf({ cause, table, columns }) {
  return [cause, table, ...columns].join(" ");
}

/**
 * What a form's button asks for.
 * @param {HTMLButtonElement | null} button
 */
function actionOf(button) {
  if (button?.form?.id === "edit") return "edited a task";
  if (button?.name === "assignee") return "reassigned a task";
  if (button?.name !== "status") return "added a task";
  return button.value === "done" ? "finished a task" : "reopened a task";
}

export class Frame {
  #frame;
  #state;
  #refetches;
  #onState;
  /** @type {Map<string, { query: string, html: string }>} What the page shows, by element ID. */
  #parts = new Map();
  /** @type {Promise<Cause[]>} The server's counts after the previous fetch. */
  #causes = Promise.resolve([]);
  #isSubmitting = false;
  isOffline = false;

  /**
   * @param {Element} pane
   * @param {Refetches} refetches
   * @param {() => void} onState
   */
  constructor(pane, refetches, onState) {
    this.#frame = /** @type {HTMLIFrameElement} */ (pane.querySelector("iframe"));
    this.#state = /** @type {HTMLElement} */ (pane.querySelector(".state"));
    this.#refetches = refetches;
    this.#onState = onState;
    this.user = pane.ariaLabel ?? "";
    this.route = new URL(this.#frame.src).pathname;
    refetches.add(this);
    this.#frame.addEventListener("load", () => this.#attach());
    if (this.#frame.contentDocument?.readyState === "complete") this.#attach();
  }

  #attach() {
    const page = this.#frame.contentDocument;
    if (!page?.getElementById("content")) return;
    this.#causes = this.#readCauses();
    const queries = this.#findChanges(page, this.#isSubmitting);
    if (this.#isSubmitting) this.#refetches.showLoad(this, queries);
    this.#isSubmitting = false;
    page.addEventListener("submit", ({ submitter }) => {
      this.#isSubmitting = true;
      const action = actionOf(/** @type {HTMLButtonElement | null} */ (submitter));
      this.#refetches.showClick(this, action);
    });
    page.addEventListener("tidings:refetch", (event) => {
      const { reason } = /** @type {CustomEvent} */ (event).detail;
      if (this.#isSubmitting || reason === "verify") return;
      this.#refetches.showSignal(this, reason, this.#newCauses());
    });
    page.addEventListener("tidings:updated", () => {
      if (this.#isSubmitting) return;
      this.#refetches.showUpdate(this, this.#findChanges(page, true));
    });
    page.addEventListener("tidings:state", () => this.#showState(page));
    this.#showState(page);
  }

  /** @param {Document} page */
  #showState(page) {
    const state = page.documentElement.dataset.tidings;
    if (!state) return;
    update(this.#state, state);
    this.#state.classList.toggle("live", state === "live");
    this.isOffline = state === "offline";
    // A form that is submitted now would leave the browser's error page in the frame.
    this.#frame.inert = this.isOffline;
    this.#onState();
  }

  /**
   * Returns the names of the queries whose elements differ from those of the previous call.
   * @param {Document} page
   * @param {boolean} isUpdate False for a first view.
   */
  #findChanges(page, isUpdate) {
    const previous = this.#parts;
    /** @type {Set<string>} */
    const changed = new Set();
    this.#parts = new Map();
    for (const part of page.querySelectorAll("[data-query]")) {
      const query = part.getAttribute("data-query") ?? "";
      const html = part.innerHTML.replaceAll(' data-tidings-changed=""', "");
      this.#parts.set(part.id, { query, html });
      if (isUpdate && previous.get(part.id)?.html !== html) changed.add(query);
    }
    const ids = [...this.#parts.keys()];
    const hasSameRows = ids.join() === [...previous.keys()].join();
    if (!hasSameRows) changed.add("list");
    return [...changed].sort();
  }

  #readCauses() {
    const reading = report("route", { name: this.route });
    return reading.then(({ causes }) => causes).catch(() => []);
  }

  /** The causes that the server has counted since the previous fetch. */
  async #newCauses() {
    const earlier = this.#causes;
    this.#causes = this.#readCauses();
    const [before, after] = await Promise.all([earlier, this.#causes]);
    const totals = new Map(before.map((cause) => [keyOf(cause), cause.refetches.total]));
    return after.filter((cause) => cause.refetches.total !== totals.get(keyOf(cause)));
  }
}
