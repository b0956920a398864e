/** The texts that readers see. The `data-` attributes of the notice's template translate them. */

import { selectAll } from "../dom.js";

const ENGLISH = {
  changed: "This page has changed.",
  unsure: "This page may have changed.",
  gone: "This page is gone, or your sign-in has changed.",
  moved: "This page now leads to another one.",
  conflict: "This form was changed while you were editing it.",
  lost: "An update has removed what you typed:",
  ignored: "The page has just changed, so nothing was done. Check, and try again.",
  reload: "Reload",
  continue: "Continue",
  merge: "Update, and keep my edits",
  dismiss: "Dismiss",
  confirm: "Reload, and discard what you have typed?",
};

export type TextName = keyof typeof ENGLISH;

export function noticeTemplate(): HTMLTemplateElement | undefined {
  return selectAll<HTMLTemplateElement>(document, "template#tidings-notice")[0];
}

export function translationOf(name: string): string | undefined {
  return noticeTemplate()?.dataset[name];
}

export function translate(name: TextName): string {
  return translationOf(name) ?? ENGLISH[name];
}
