/** The notice: it offers a reload, names a conflict, or has the text that a refresh has removed. */

import { childrenOf, isContent, selectAll } from "../dom.js";
import { findDraft } from "../reader/input.js";
import type { Conflict } from "./hazard.js";
import { noticeTemplate, type TextName, translate, translationOf } from "./messages.js";
import { DISMISS, handleInput, MERGE } from "./notice-input.js";

/** By precedence. */
export const NOTICE_KINDS = ["gone", "moved", "conflict", "changed", "unsure"] as const;

export interface Notice {
  kind?: (typeof NOTICE_KINDS)[number] | undefined;
  conflict?: Conflict | undefined;
  /** Typed texts that a refresh has removed. Dismissing the notice empties this. */
  texts: string[];
}

const NOTICE = "data-tidings-notice";
/** Long enough to read two sentences. */
const IGNORED_MS = 4000;
const AT_TOP = "16px 0 auto";
/** One set of colours that stands out on light and dark pages. A CSP allows styles set by script. */
const BOX_STYLE = `all: initial; position: fixed; z-index: 2147483647; inset: auto 0 16px;
  margin: auto; width: fit-content; max-width: min(100vw - 24px, 520px); box-sizing: border-box;
  display: flex; flex-wrap: wrap; align-items: center; justify-content: end; padding: 0 4px;
  border-radius: 8px; border: 1px solid #6b7280; background: #1f2937; color: #fff;
  color-scheme: dark; box-shadow: 0 4px 16px #0005; font: 14px/1.3 system-ui, sans-serif`;
const BUTTON_STYLE = `min-width: 44px; min-height: 44px; padding: 0 7px; border: 0; font: inherit;
  background: none; cursor: pointer; color: #93c5fd; font-weight: 600`;
export const DETAILS_STYLE = `flex: 100%; margin: 0 12px; max-height: 30vh; overflow: auto; font: inherit;
  white-space: pre-wrap; overflow-wrap: anywhere`;

/** Replaces the notice, or removes it if it has no content. */
export function showNotice(content: Notice): void {
  const { kind, conflict, texts } = content;
  const notice = replaceRegion("", conflict ? "alert" : "status");
  if (!kind && !texts.length) {
    notice.remove();
    return;
  }
  const template = noticeTemplate()?.content;
  // A page with its own notice need not be in English.
  const needsDetails = texts.length > 0 || (conflict && translationOf("conflict"));
  const isCustom = template && childrenOf(template).some(isContent) && !needsDetails;
  handleInput(notice, content, Boolean(isCustom));
  if (isCustom) notice.style.font = getComputedStyle(document.body).font;
  // Screen readers announce what enters a live region, but not what it starts with.
  setTimeout(() => {
    if (isCustom) notice.append(template.cloneNode(true));
    else uncoverFocus(notice.appendChild(defaultContent(content)));
  });
}

export function isNoticeShown(): boolean {
  return selectAll(document, `[${NOTICE}=""]`).length > 0;
}

/** Says that a click or a key has been ignored. */
export function showIgnored(): void {
  const region = replaceRegion("ignored", "alert");
  const box = createBox("ignored");
  Object.assign(box.style, { inset: AT_TOP, pointerEvents: "none" });
  setTimeout(() => region.append(box));
  setTimeout(() => region.remove(), IGNORED_MS);
}

function replaceRegion(name: string, role: string): HTMLElement {
  for (const other of selectAll(document, `[${NOTICE}="${name}"]`)) other.remove();
  const region = document.createElement("div");
  region.setAttribute("role", role);
  region.setAttribute(NOTICE, name);
  // Outside the body, no update, library or rule such as `:last-child` takes it for content.
  // But a modal dialog makes all else inert.
  const root = document.documentElement;
  const modal = selectAll(document, "dialog:is(:modal)").at(-1);
  modal?.addEventListener("close", () => region.parentNode && root.append(region), { once: true });
  return (modal ?? root).appendChild(region);
}

function defaultContent({ kind, conflict, texts }: Notice): HTMLElement {
  const box = createBox(kind && !texts.length ? kind : "lost");
  const addButton = (text: string, attribute?: string) => {
    const button = box.appendChild(create("button", BUTTON_STYLE, text));
    button.setAttribute("type", "button");
    if (attribute) button.setAttribute(attribute, "");
    return button;
  };
  if (texts.length) {
    const field = create("textarea", DETAILS_STYLE, texts.join("\n\n"));
    box.append(Object.assign(field, { readOnly: true, ariaLabel: translate("lost") }));
  } else if (conflict) {
    box.append(conflict.render());
    if (conflict.merge) addButton(translate("merge"), MERGE);
  }
  if (kind) addButton(translate(kind === "moved" ? "continue" : "reload"));
  const dismiss = addButton("×", DISMISS);
  dismiss.setAttribute("aria-label", translate("dismiss"));
  dismiss.style.fontSize = "20px";
  return box;
}

function createBox(message: TextName): HTMLElement {
  const box = create("div", BOX_STYLE);
  box.append(create("div", "flex: 1 1 120px; margin: 12px", translate(message)));
  box.dir = "auto";
  if (!translationOf(message)) box.lang = "en";
  return box;
}

export function create(tag: string, style: string, text = ""): HTMLElement {
  const element = document.createElement(tag);
  element.append(text);
  element.style.cssText = `all: revert; ${style}`;
  return element;
}

/** Moves the box to the top if it hides the field in which the reader is typing, or else their form. */
function uncoverFocus(box: HTMLElement): void {
  const used =
    document.activeElement === document.body ? findDraft()?.form : document.activeElement;
  const field = used?.getBoundingClientRect();
  const { top, height } = box.getBoundingClientRect();
  if (field && field.bottom > top && field.top > height) box.style.inset = AT_TOP;
}
