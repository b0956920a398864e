/** Presents the fields that the server has changed in an edited form. */

import type { Conflict } from "../../refetch/status/hazard.js";
import { translationOf } from "../../refetch/status/messages.js";
import { addButton, create, createBox, DETAILS_STYLE } from "../../refetch/status/notice.js";
import { type Hazard, hazard } from "../hazard.js";

export function conflictHazard(
  form: Element,
  fields: Conflict["fields"],
  merge: Conflict["merge"],
): Hazard {
  const render: Conflict["render"] = (returnFocus) => {
    const message = translationOf("conflict") ?? "This form was changed while you were editing it.";
    const box = createBox("conflict", message);
    box.append(listFields(fields));
    if (!merge) return box;
    const button = addButton(box, translationOf("merge") ?? "Update, and keep my edits");
    button.setAttribute("data-tidings-merge", "");
    button.onclick = (event) => {
      // Any other button of the notice reloads.
      event.stopPropagation();
      returnFocus();
      merge();
    };
    return box;
  };
  const conflict = { fields, merge, render, key: JSON.stringify([fields, !merge]) };
  return { ...hazard("edited", form, "has changed, and is edited"), notice: "conflict", conflict };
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
