/** The notice that offers the reader a reload, and any text that a refresh has removed. */

import { isElement, selectAll } from "../dom.js";
import { findDraft } from "../reader/input.js";
import { reload } from "./reload.js";

const MESSAGES = {
  changed: "This page has changed.",
  unsure: "This page may have changed.",
  gone: "This page is gone, or your sign-in has changed.",
};
export type NoticeKind = keyof typeof MESSAGES;

const DISMISS = "data-tidings-dismiss";
/** One set of colours that stands out on light and dark pages. A CSP allows styles set by script. */
const BOX_STYLE = `all: initial; position: fixed; z-index: 2147483647; inset: auto 0 16px;
  margin: auto; width: fit-content; max-width: calc(100vw - 24px); box-sizing: border-box;
  pointer-events: auto; display: flex;
  align-items: center; gap: 4px; padding: 0 4px 0 16px; border-radius: 8px;
  border: 1px solid #6b7280; background: #1f2937; color: #fff; box-shadow: 0 4px 16px #0005;
  font: 14px/1.3 system-ui, sans-serif`;
const BUTTON_STYLE = `all: revert; min-width: 44px; height: 44px; padding: 0 10px; border: 0;
  background: none; cursor: pointer; font: inherit; flex: none`;
const TEXT_STYLE = "all: revert; min-width: 0; margin: 8px; font: inherit";

/** Replaces the notice, or removes it if it has no content. Dismissing it empties `texts`. */
export function showNotice(kind: NoticeKind | undefined, texts: string[]): void {
  for (const other of selectAll(document, "[data-tidings-notice]")) other.remove();
  if (!kind && !texts.length) return;
  const notice = document.createElement("div");
  notice.setAttribute("role", "status");
  notice.setAttribute("data-tidings-notice", "");
  const [template] = selectAll<HTMLTemplateElement>(document, "template#tidings-notice");
  const question = template?.dataset.confirm ?? "Reload, and discard what you have typed?";
  const mayDiscard = () => !(findDraft() || texts.length) || confirm(question);
  // A click must neither take the focus from the reader's field, nor close their dialog.
  notice.onmousedown = ({ target }) => target instanceof HTMLTextAreaElement;
  notice.onpointerdown = (event) => event.stopPropagation();
  notice.onclick = ({ target }) => {
    if (!isElement(target)) return;
    if (target.closest(`[${DISMISS}]`)) {
      texts.length = 0;
      notice.remove();
    } else if (target.closest("button") && mayDiscard()) {
      reload();
    }
  };
  if (template) notice.style.font = getComputedStyle(document.body).font;
  // Outside the body, no update, library or rule such as `:last-child` takes it for content.
  document.documentElement.append(notice);
  // Screen readers announce what enters a status region, but not what it starts with.
  const custom = texts.length ? undefined : template?.content.cloneNode(true);
  setTimeout(() => notice.append(custom ?? defaultContent(kind, texts.join("\n\n"))));
}

function defaultContent(kind: NoticeKind | undefined, lostText: string): Element {
  const create = (tag: string, text: string, style: string) => {
    const element = document.createElement(tag);
    element.append(text);
    element.style.cssText = style;
    return element;
  };
  const message = kind && !lostText ? MESSAGES[kind] : "An update has removed what you typed:";
  const box = create("div", message, BOX_STYLE);
  const dismiss = create("button", "×", `${BUTTON_STYLE}; color: #d1d5db; font-size: 20px`);
  dismiss.setAttribute(DISMISS, "");
  dismiss.setAttribute("aria-label", "Dismiss");
  box.lang = "en";
  box.dir = "ltr";
  const field = create("textarea", lostText, TEXT_STYLE);
  if (lostText) box.append(Object.assign(field, { readOnly: true, ariaLabel: "Your text" }));
  if (kind)
    box.append(create("button", "Reload", `${BUTTON_STYLE}; color: #93c5fd; font-weight: 600`));
  box.append(dismiss);
  return box;
}
