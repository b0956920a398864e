/** Decides from a request and its response whether a draft has been saved. */

import { reportsErrors, valuesOf } from "../bodies.js";
import { selectAll } from "../dom.js";
import type { Observation, SentRequest } from "../requests.js";
import type { Reply } from "../verdict.js";
import { CONTROLS, DIALOGS, isTextField, SUBMIT, stateOf } from "./controls.js";
import { carries, type Draft } from "./draft.js";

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
    return end ? { draft, end, edits: [...draft.edits] } : [];
  });
  if (!sent.length) return undefined;
  return {
    onBody(reply, body) {
      const isSuccess = reply.status > 0 && reply.status < 400;
      for (const { draft, end, edits } of sent) {
        const isSaved = isSuccess && (isRead(request) || isAccepted(draft, reply, body));
        end(isSaved);
        if (isSaved) onSaved(draft.form);
        for (const [control, { state, original, texts }] of isSaved ? [] : edits) {
          if (texts.length && !control.isConnected) rejectedTexts.set(state, original);
        }
      }
      return undefined;
    },
  };
}

/** Many frameworks reject a form with status 200. */
function isAccepted({ edits }: Draft, { header, isRedirected }: Reply, body: string): boolean {
  if (header?.("Tidings-Wrote") === "0" || reportsErrors(body)) return false;
  if (!isRedirected) return true;
  // A redirect can also lead to a login page, or back to the unchanged form.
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
