/**
 * Finds the fields that a refresh has left behind, because their form has copied its data once.
 * Saving such a form would undo the other user's change.
 *
 *     before   {"name": "Badgers"}     the heading and a field show "Badgers"
 *     after    {"name": "Otters"}      the field still has "Badgers", which the data has lost
 */

import { FIELDS, isVisible, selectAll, textOf } from "../dom.js";
import { RENDER_MS, sleep, waitForQuiet } from "../quiet.js";
import { FORMS, isTextField, OFF, SEARCH, stateOf } from "../reader/controls.js";
import { isEntered } from "../reader/input.js";
import type { Refetcher } from "../refetcher.js";
import { flagsOf, valuesOf } from "../texts.js";
import { hazard } from "./hazard.js";
import { Reloader } from "./reloader.js";

/** Each outdated field, with its value and the refetcher of its data. */
const copies = new Map<Element, { value: string; refetcher: Refetcher }>();
let reloader: Reloader | undefined;

/** Call before the reader can have used the page. */
export function watchCopies(): void {
  const refetch = () => [...copies.values()][0]?.refetcher.signal("unsure");
  if (document.documentElement) reloader ??= new Reloader({ recheck, refetch });
}

/** Call when a refresh has replaced the data `before`, which is an object or a response's text. */
export async function checkCopies(
  refetcher: Refetcher,
  before: unknown,
  after: unknown,
  isLoading?: () => boolean,
): Promise<void> {
  if (!reloader) return;
  // A framework can render its responses together.
  await waitForQuiet(isLoading);
  reloader.noteRefetch(before === after ? "unsure" : "changed");
  await sleep(RENDER_MS);
  // Outside a form, a choice or the reader's own text is a filter.
  const mayBeCopy = (field: Element) =>
    field.closest(FORMS) && !field.closest(`${OFF}, ${SEARCH}`)
      ? isTextField(field) || field.matches("select, [type=checkbox]")
      : isTextField(field) && !isEntered(field) && Number.isNaN(Number(stateOf(field)));
  // A form can show its values as text until the reader presses Edit.
  const texts = selectAll(document, "form :is(p, dd, output)");
  const fields = [...selectAll(document, FIELDS).filter(mayBeCopy), ...texts].filter(isVisible);
  const contentOf = (data: unknown) =>
    new Set(fields.length ? [...valuesOf(data), ...flagsOf(data)] : []);
  const old = contentOf(before);
  const current = contentOf(after);
  for (const field of fields) {
    const value = valueIn(field);
    if (old.has(value) && !current.has(value)) copies.set(field, { value, refetcher });
    if (current.has(value) && !old.has(value)) copies.delete(field);
  }
  recheck();
}

function recheck(): void {
  for (const [field, { value }] of copies) {
    if (!isVisible(field) || valueIn(field) !== value) copies.delete(field);
  }
  reloader?.consider([...copies.keys()].map((field) => hazard("copy", field, "has an old value")));
}

/** Only its name relates a checkbox or an empty field to the data. */
function valueIn(field: Element): string {
  const value = (field.matches(FIELDS) ? stateOf(field) : textOf(field)).trim();
  return value && !field.matches("[type=checkbox]")
    ? value
    : `${field.getAttribute("name")}=${value}`;
}
