/** Publishes whether the page is current: as an attribute, as an event, and as a notice. */

import type { Reader } from "../../page/reader/state.js";
import { dispatch, isElement, selectAll } from "../dom.js";
import type { Hazard } from "./hazard.js";
import { reload } from "./reload.js";

export type State = "live" | "stale" | "offline";

const DISMISS = "data-tidings-dismiss";
/** One set of colours that stands out on light and dark pages. A CSP allows styles set by script. */
const BOX_STYLE = `all: initial; position: fixed; z-index: 2147483647; inset: auto 0 16px;
  margin: auto; width: fit-content; max-width: calc(100vw - 24px); box-sizing: border-box;
  display: flex; align-items: center; gap: 4px; padding: 0 4px 0 16px; border-radius: 8px;
  border: 1px solid #6b7280; background: #1f2937; color: #fff; box-shadow: 0 4px 16px #0005;
  font: 14px/1.3 system-ui, sans-serif`;
const BUTTON_STYLE = `all: revert; min-width: 44px; height: 44px; padding: 0 10px; border: 0;
  background: none; cursor: pointer; font: inherit; flex: none`;

export class Status {
  #state: State | undefined;
  #message: string | undefined;
  #notice: HTMLElement | undefined;
  #reader: Reader;

  constructor(reader: Reader) {
    this.#reader = reader;
  }

  /** `state` is unset on a page that is not live. `hazard` is why it is stale. */
  set(state: State | undefined, hazard?: Hazard): void {
    if (hazard && hazard.message !== this.#message) {
      console.info(`Tidings: the page is out of date: ${hazard.message}`, hazard.element);
    }
    this.#message = hazard?.message;
    if (state === this.#state) return;
    this.#state = state;
    this.#notice?.remove();
    if (!state) {
      delete document.documentElement.dataset.tidings;
      return;
    }
    document.documentElement.dataset.tidings = state;
    const isWanted = dispatch(document, "tidings:state", { state, ...hazard });
    if (isWanted && state === "stale") this.#notice = showNotice(this.#reader, hazard);
  }
}

function showNotice(reader: Reader, hazard: Hazard | undefined): HTMLElement {
  // An application can load its entry twice.
  for (const other of selectAll(document, "[data-tidings-notice]")) other.remove();
  const notice = document.createElement("div");
  notice.setAttribute("role", "status");
  notice.setAttribute("data-tidings-notice", "");
  const [template] = selectAll<HTMLTemplateElement>(document, "template#tidings-notice");
  const question = template?.dataset.confirm ?? "Reload, and discard what you have typed?";
  const mayDiscard = () => !reader.drafts.length || confirm(question);
  const hasEnded = hazard?.element === document.body && ["user", "refused"].includes(hazard.cause);
  const text = hasEnded
    ? "This page is gone, or your sign-in has changed."
    : "This page has changed.";
  // A click must not take the focus from the reader's field.
  notice.onmousedown = (event) => event.preventDefault();
  notice.onclick = ({ target }) => {
    if (!isElement(target)) return;
    if (target.closest(`[${DISMISS}]`)) notice.remove();
    else if (target.closest("button") && mayDiscard()) reload();
  };
  if (template) notice.style.font = getComputedStyle(document.body).font;
  // Outside the body, no update, library or rule such as `:last-child` takes it for content.
  document.documentElement.append(notice);
  // Screen readers announce what enters a status region, but not what it starts with.
  setTimeout(() => notice.append(template?.content.cloneNode(true) ?? defaultContent(text)));
  return notice;
}

function defaultContent(message: string): Element {
  const create = (tag: string, text: string, style: string) => {
    const element = document.createElement(tag);
    element.append(text);
    element.style.cssText = style;
    return element;
  };
  const box = create("div", message, BOX_STYLE);
  const dismiss = create("button", "×", `${BUTTON_STYLE}; color: #d1d5db; font-size: 20px`);
  dismiss.setAttribute(DISMISS, "");
  dismiss.setAttribute("aria-label", "Dismiss");
  box.lang = "en";
  box.dir = "ltr";
  box.append(
    create("button", "Reload", `${BUTTON_STYLE}; color: #93c5fd; font-weight: 600`),
    dismiss,
  );
  return box;
}
