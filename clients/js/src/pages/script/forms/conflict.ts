/** Presents the fields that the server has changed in an edited form. */

import type { Conflict } from "../../refetch/status/hazard.js";
import { translationOf } from "../../refetch/status/messages.js";
import { create, DETAILS_STYLE } from "../../refetch/status/notice.js";
import { type Hazard, hazard } from "../hazard.js";

export function conflictHazard(
  form: Element,
  fields: Conflict["fields"],
  merge: Conflict["merge"],
): Hazard {
  const withConflict = (conflict: Conflict): Hazard => ({
    ...hazard("edited", form, "has changed, and is edited"),
    notice: "conflict",
    conflict,
  });
  // A merge would then enter values that have been replaced since.
  const incomplete = {
    fields,
    merge: undefined,
    isIncomplete: true,
    render: () => listIncomplete(fields),
  };
  const current = withConflict({ fields, merge, render: () => listFields(fields) });
  return { ...current, whenBehind: withConflict(incomplete) };
}

function listIncomplete(fields: Conflict["fields"]): HTMLElement {
  const warning =
    translationOf("incomplete") ?? "There may be later changes, which are not listed.";
  const list = listFields(fields);
  list.prepend(create("div", "margin-bottom: 6px; color: #fcd34d", warning));
  return list;
}

function listFields(fields: Conflict["fields"]): HTMLElement {
  const overlap = translationOf("overlap") ?? "you have changed this too";
  const list = create("dl", DETAILS_STYLE);
  // The keyboard must be able to scroll it.
  list.tabIndex = 0;
  for (const { label, value, isEdited } of fields) {
    const term = create("dt", "font-weight: 600", label);
    if (isEdited) term.append(create("span", "color: #fcd34d", ` (${overlap})`));
    list.append(term, create("dd", "margin: 0 0 6px; color: #d1d5db", value));
  }
  return list;
}
