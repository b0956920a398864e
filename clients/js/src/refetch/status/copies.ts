/**
 * Finds the fields that a refresh has left behind, because their form has copied its data once.
 * Saving such a form would undo the other user's change. A form shows "Taxi" and "30.00":
 *
 *     {"title": "Taxi", "cents": 3000}    what it has copied
 *     {"title": "Bus", "cents": 3000}     a field still has "Taxi", which the data has lost
 *     {"title": "Taxi", "cents": 4500}    the record with "Taxi" has changed, but the page has not
 *
 * The last rule needs no knowledge of formats or widgets. It errs towards outdated, since the page
 * may not show that member at all.
 */

import { FIELDS, isVisible, selectAll, textOf } from "../dom.js";
import { RENDER_MS, sleep, waitForQuiet } from "../quiet.js";
import { FORMS, isTextField, OFF, SEARCH, stateOf } from "../reader/controls.js";
import { contentOf } from "../reader/draft.js";
import { isEntered } from "../reader/input.js";
import type { Refetcher } from "../refetcher.js";
import { flagsOf, membersOfChanged, valuesOf } from "../texts.js";
import { hazard } from "./hazard.js";
import { Reloader } from "./reloader.js";

/** Each outdated form, or field with its value, and the refetcher of its data. */
const copies = new Map<Element, { value?: string; refetcher: Refetcher }>();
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
  const { reason, content } = refetcher;
  // A framework can render its responses together.
  await waitForQuiet(isLoading);
  reloader.noteRefetch(before === after ? "unsure" : reason);
  await sleep(RENDER_MS);
  // Outside a form, a choice or the reader's own text is a filter.
  const mayBeCopy = (field: Element) =>
    field.closest(FORMS) && !field.closest(`${OFF}, ${SEARCH}`)
      ? isTextField(field) || field.matches("select, [type=checkbox]")
      : hasText(field) && !isEntered(field);
  // A form can show its values as text until the reader presses Edit.
  const texts = selectAll(document, "form :is(p, dd, output)");
  const fields = [...selectAll(document, FIELDS).filter(mayBeCopy), ...texts].filter(isVisible);
  if (!fields.length) return recheck();
  const old = new Set([...valuesOf(before), ...flagsOf(before)]);
  const current = new Set([...valuesOf(after), ...flagsOf(after)]);
  const changed = content === contentOf(document.body) ? membersOfChanged(before, after) : [];
  for (const field of fields) {
    const value = valueIn(field);
    if (old.has(value) && !current.has(value)) copies.set(field, { value, refetcher });
    if (current.has(value) && !old.has(value)) copies.delete(field);
    const form = hasText(field) && field.closest(FORMS);
    if (form && changed.includes(value) && current.has(value)) copies.set(form, { refetcher });
  }
  recheck();
}

function recheck(): void {
  for (const [element, { value }] of copies) {
    if (!isVisible(element) || (value && valueIn(element) !== value)) copies.delete(element);
  }
  reloader?.consider([...copies.keys()].map((field) => hazard("copy", field, "has an old value")));
}

/** A number is in much data by chance. */
function hasText(field: Element): boolean {
  return isTextField(field) && Number.isNaN(Number(stateOf(field)));
}

/** Only its name relates a checkbox or an empty field to the data. */
function valueIn(field: Element): string {
  const value = (field.matches(FIELDS) ? stateOf(field) : textOf(field)).trim();
  return value && !field.matches("[type=checkbox]")
    ? value
    : `${field.getAttribute("name")}=${value}`;
}
