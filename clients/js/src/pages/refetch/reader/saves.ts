/** Decides from a request and its response whether a draft has been saved. */

import { reportsErrors, valuesOf } from "../bodies.js";
import { selectAll } from "../dom.js";
import { declaresWrite, type Observation, type SentRequest } from "../requests.js";
import type { Reply } from "../verdict.js";
import { CONTROLS, DIALOGS, isTextField, SUBMIT, stateOf } from "./controls.js";
import { carries, type Draft, offerableText } from "./draft.js";

export function isRead({ method, added }: SentRequest): boolean {
  return method === "GET" || "Tidings-Record" in added;
}

/**
 * A spinner can replace a form while it is sent. If the save is rejected, the form returns with new
 * elements. These are the texts of such forms, each with what its field had before.
 */
const rejectedTexts = new Map<string, string>();

/** The fields that have returned with a rejected text, each with its state before the edit. */
export function takeReturnedFields(): [field: Element, original: string][] {
  const fields = rejectedTexts.size ? selectAll(document, CONTROLS).filter(isTextField) : [];
  return fields.flatMap((field) => {
    const original = rejectedTexts.get(stateOf(field));
    rejectedTexts.delete(stateOf(field));
    return original === undefined ? [] : [[field, original]];
  });
}

/** Call when the reader acts again, after which the same text can be another record's. */
export function forgetRejectedTexts(): void {
  rejectedTexts.clear();
}

/**
 * The edits whose save is only inferred, until the next refresh. If that removes them, the request
 * may have been a preview or a validation.
 */
const inferredEdits = new Map<Element, { state: string; texts: string[] }>();

/** Call before a refresh. Returns the texts of inferred saves that their fields still have. */
export function takeInferredTexts(): string[] {
  const kept = [...inferredEdits].filter(
    ([control, { state }]) => control.isConnected && stateOf(control) === state,
  );
  inferredEdits.clear();
  return kept.flatMap(([control, { texts }]) => offerableText(control, texts));
}

/** `onSaved` receives each form of which the request has saved some input. */
export function observeSave(
  request: SentRequest,
  drafts: Draft[],
  onSaved: (form: Element) => void,
): Observation | undefined {
  const values = valuesOf([new URL(request.url).searchParams, request.options.body]);
  const sent = drafts.flatMap((draft) => {
    const readKind = isFilter(draft) ? "filter" : "lookup";
    const end = draft.noteRequest(request.url, values, isRead(request) ? readKind : "write");
    return end ? { draft, end, edits: [...draft.edits], isSubmitted: draft.isSubmitted } : [];
  });
  if (!sent.length) return undefined;
  return {
    onBody(reply, body) {
      for (const { draft, end, edits, isSubmitted } of sent) {
        const outcome = judge(request, draft, isSubmitted, reply, body);
        end(outcome !== "unsaved");
        if (outcome !== "unsaved") onSaved(draft.form);
        for (const [control, edit] of edits) {
          const isRemoved = edit.texts.length > 0 && !control.isConnected;
          if (outcome === "unsaved" && isRemoved) rejectedTexts.set(edit.state, edit.original);
          if (outcome === "inferred") inferredEdits.set(control, edit);
          else inferredEdits.delete(control);
        }
      }
      return undefined;
    },
  };
}

/** Many frameworks reject a form with status 200, and a preview sends the same text as a save. */
function judge(
  request: SentRequest,
  draft: Draft,
  isSubmitted: boolean,
  reply: Reply,
  body: string,
): "saved" | "inferred" | "unsaved" {
  if (!reply.status || reply.status >= 400) return "unsaved";
  if (isRead(request)) return "saved";
  const wrote = reply.header?.("Tidings-Wrote");
  if (wrote === "0") return "unsaved";
  // A saved record can have a member `error`, but a rejection can also write, as to a log.
  if (reportsErrors(body)) return wrote === "1" ? "inferred" : "unsaved";
  if (reply.isRedirected) return showsEdits(draft, body) ? "saved" : "unsaved";
  if (wrote === "1" || isSubmitted) return "saved";
  const hasText = [...draft.edits.values()].some(({ texts }) => texts.length > 0);
  const mayBePreview =
    hasText && !declaresWrite(request) && selectAll(draft.form, SUBMIT).length > 0;
  return mayBePreview ? "unsaved" : "inferred";
}

/** A redirect can also lead to a login page, or back to the unchanged form. */
function showsEdits({ edits }: Draft, body: string): boolean {
  const shown = valuesOf(body);
  return [...edits].every(
    ([control, { texts }]) => !texts.length || carries(shown, control, texts),
  );
}

/** A read with the text of any other form only checks it, or looks for suggestions. */
function isFilter({ form, isSubmitted }: Draft): boolean {
  if (form.matches("input")) return true;
  if (!form.matches("form:not([method=post i])") || selectAll(form, "textarea").length)
    return false;
  return isSubmitted || !(form.closest(DIALOGS) || selectAll(form, SUBMIT).length);
}
