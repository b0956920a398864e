/**
 * Finds the fields that a refresh has left behind, because their form has copied its data once.
 * Saving such a form would undo the other user's change. A form shows "Taxi" and "30.00":
 *
 *     {"title": "Taxi", "cents": 3000}    what it has copied
 *     {"title": "Bus", "cents": 3000}     a field still has "Taxi", which the record has lost
 *     {"title": "Taxi", "cents": 4500}    the record with "Taxi" has changed, but the form has not
 *
 * The last rule needs no knowledge of formats or widgets. It errs towards outdated, since the form
 * may not show that member at all. For a form that seems to convert nothing, a change anywhere in
 * the page is enough.
 *
 * The form of a closed dialog may not exist during the refresh. So each form that the reader opens
 * is compared with the earlier versions of the data, and is outdated if one of those fits it better.
 */

import { valuesOf, withoutTags, wordsOf } from "../refetch/bodies.js";
import { RENDER_MS } from "../refetch/delays.js";
import { childrenOf, FIELDS, isVisible, selectAll, textOf } from "../refetch/dom.js";
import { sleep, waitForQuiet } from "../refetch/quiet.js";
import {
  CONTROLS,
  FORMS,
  isTextField,
  OFF,
  SEARCH,
  stateOf,
  textsIn,
} from "../refetch/reader/controls.js";
import { inputListeners, isEntered, wasSavedByWrite } from "../refetch/reader/input.js";
import { currentRoute, measureText, type Snapshot } from "../refetch/reader/use.js";
import type { Refetcher } from "../refetch/refetcher.js";
import { hazard } from "../refetch/status/hazard.js";
import { Reloader } from "../refetch/status/reloader.js";
import { embeddedObjects, embeddedStrings } from "./embedded.js";
import {
  type ChangedText,
  changedTexts,
  compareRecord,
  describeChange,
  type FormValues,
  fitsEarlierVersion,
  hasOwnChange,
} from "./records.js";
import { flagsOf, recordsById, recordsOf } from "./texts.js";
import { type Update, Versions } from "./versions.js";

const WIDGETS = `[role=combobox], [aria-haspopup], [aria-checked], [aria-valuenow], [type=radio],
  [type=range], [type=color], [type=checkbox]:not([name])`;

/** The author's word that fields follow their data, so only an old value is evidence against it. */
const BOUND = "[data-tidings-bound]";

interface Copy {
  /** Refreshes the data that it has copied. */
  refetcher: Refetcher;
  /** False once the page has updated it. */
  isOutdated: () => boolean;
  /** For the console, if the only evidence is a change to its record. */
  finding?: string | undefined;
}

interface Refresh {
  refetcher: Refetcher;
  before: unknown;
  after: unknown;
}

/** The outdated fields, forms and texts. */
const copies = new Map<Element, Copy>();
const versions = new Versions();
/** The last refresh, whose route is that of all replaced `versions`. */
let lastRefresh: { refetcher: Refetcher; route: string } | undefined;
/** The opened fields that were checked since the last action. One press has several events. */
let checked = new WeakSet<Element>();
let reloader: Reloader | undefined;

/** Call before the reader can have used the page. */
export function watchCopies(): void {
  const refetch = () => [...copies.values()][0]?.refetcher.force();
  if (document.documentElement) reloader ??= new Reloader({ recheck, refetch });
}

/** Call whenever the page receives data, also by a read of its own, which has no `refetcher`. */
export function noteData(
  refetcher: Refetcher | undefined,
  update: Update,
  isLoading?: () => boolean,
): void {
  if (!reloader) return;
  if (lastRefresh?.route !== currentRoute()) versions.forgetReplaced();
  versions.replace(update, refetcher !== undefined);
  if (!refetcher) return;
  lastRefresh = { refetcher, route: currentRoute() };
  inputListeners.add(checkOpenedForms);
  checkCopies({ ...update, refetcher }, isLoading);
}

/** Checks the open forms after a refresh has replaced `before`, an object or a response's text. */
async function checkCopies(refresh: Refresh, isLoading?: () => boolean): Promise<void> {
  const { refetcher, before, after } = refresh;
  const { pageBefore } = refetcher;
  await waitForRender(refetcher, before !== after, isLoading);
  noteOldInForms(refresh, pageBefore);
  if (pageBefore && before !== after) noteOldTexts(refresh, pageBefore.text);
  recheck();
}

/** Checks the fields after a refresh that has only the lines of the page's text, and no records. */
export async function checkCopiedLines(refresh: Refresh): Promise<void> {
  if (!reloader) return;
  await waitForRender(refresh.refetcher, true);
  noteOldFields(fieldsWithData(), refresh);
  recheck();
}

/** Checks the open forms against the data of a first render, which the document has as a whole. */
export async function checkEmbeddedCopies(
  refetcher: Refetcher,
  body: string,
  isLoading: () => boolean,
): Promise<void> {
  if (!reloader) return;
  const { pageBefore } = refetcher;
  await waitForRender(refetcher, true, isLoading);
  const after = [body, ...versions.latest()];
  noteOldFields(fieldsWithData().filter(hasText), { refetcher, before: embeddedStrings(), after });
  noteOldInForms({ refetcher, before: embeddedObjects(), after }, pageBefore);
  recheck();
}

async function waitForRender(
  { reason }: Refetcher,
  isChanged: boolean,
  isLoading?: () => boolean,
): Promise<void> {
  // A framework can render its responses together.
  await waitForQuiet(isLoading);
  if (isChanged || reason !== "verify") reloader?.noteRefetch(isChanged ? reason : "unsure");
  await sleep(RENDER_MS);
  if (!isLoading?.()) return;
  // The signals of one write can come apart, and the form can follow a later response.
  await waitForQuiet(isLoading);
  await sleep(RENDER_MS);
}

function noteOldInForms(refresh: Refresh, pageBefore: Snapshot | undefined): void {
  const fields = fieldsWithData();
  if (!fields.length) return;
  noteOldFields(fields, refresh);
  noteOldForms(fields, refresh, pageBefore?.checksums);
}

/** Called before each action of the reader takes effect. */
async function checkOpenedForms([target]: Element[]): Promise<void> {
  const isTyping = target !== undefined && isTextField(target);
  if (isTyping || lastRefresh?.route !== currentRoute()) return;
  const shown = new Set(fieldsWithData());
  checked = new WeakSet();
  await waitForQuiet();
  await sleep(RENDER_MS);
  const opened = fieldsWithData().filter((field) => !shown.has(field) && !isEntered(field));
  if (opened.every((field) => checked.has(field)) || lastRefresh.route !== currentRoute()) return;
  checked = new WeakSet(opened);
  const histories = versions.histories();
  for (const [form, fields] of groupByForm(opened)) {
    if (fitsEarlierVersion(valuesWithChoices(form, fields), histories))
      noteOldForm(form, fields, lastRefresh.refetcher);
  }
  recheck();
}

function fieldsWithData(): Element[] {
  // Outside a form, a choice or the reader's unsaved text is a filter.
  const mayBeCopy = (field: Element) =>
    formAround(field)
      ? isTextField(field) || field.matches("select, [type=checkbox]")
      : hasText(field) && (!isEntered(field) || wasSavedByWrite(field));
  // A form can show its values as text until the reader presses Edit.
  const texts = selectAll(document, "form :is(p, dd, output)");
  return [...selectAll(document, CONTROLS).filter(mayBeCopy), ...texts].filter(isVisible);
}

function noteOldFields(fields: Element[], { refetcher, before, after }: Refresh): void {
  const old = new Set([...valuesOf(before), ...flagsOf(before)]);
  const current = new Set([...valuesOf(after), ...flagsOf(after)]);
  for (const field of fields) {
    const value = valueIn(field);
    const isOutdated = () => valueIn(field) === value;
    const isOld = hasValueOf(old, field);
    const isCurrent = hasValueOf(current, field);
    if (isOld && !isCurrent) copies.set(field, { refetcher, isOutdated });
    if (isCurrent && !isOld) copies.delete(field);
  }
}

/** Finds a copy without fields, such as a panel that has kept the selected record. */
function noteOldTexts({ refetcher, before, after }: Refresh, textBefore: string): void {
  // If the page had both texts, they can be fixed labels, such as the tabs Open and Done.
  const wasShownAlone = ({ old, now }: ChangedText) =>
    textBefore.includes(old) && !(now && textBefore.replaceAll(old, "").includes(now));
  const changes = changedTexts(recordsById(before), recordsById(after)).filter(wasShownAlone);
  if (!changes.length) return;
  const oldTexts = new Set(changes.map(({ old }) => old));
  const isOld = (node: Node) => node instanceof Text && oldTexts.has(node.data.trim());
  const hasOldText = (element: Element) => childrenOf(element).some(isOld);
  const elements = selectAll(document.body, ":not(textarea, [contenteditable] *)").filter(
    hasOldText,
  );
  if (!elements.length) return;
  // Another record can have the same text.
  for (const value of valuesOf([after, ...versions.followed()])) oldTexts.delete(value);
  for (const element of elements.filter(hasOldText)) {
    copies.set(element, { refetcher, isOutdated: () => hasOldText(element) });
  }
}

/** The text of an editor is stored as HTML or Markdown, so only its words are compared. */
function hasValueOf(values: Set<string>, field: Element): boolean {
  if (!field.matches("[contenteditable]")) return values.has(valueIn(field));
  const words = wordsOf(textsIn(field).join(" ")).join();
  return words !== "" && [...values].some((value) => wordsOf(withoutTags(value)).join() === words);
}

function noteOldForms(
  fields: Element[],
  { refetcher, before, after }: Refresh,
  checksumsBefore: Map<Element, number> | undefined,
): void {
  const oldRecords = recordsOf(before);
  const newRecords = recordsOf(after);
  const isSame = (root: Element) => checksumsBefore?.get(root) === measureText(root as HTMLElement);
  const isPageSame = isSame(document.body);
  for (const [form, formFields] of groupByForm(fields)) {
    if (formFields.some((field) => copies.has(field))) continue;
    const values = valuesIn(formFields);
    const outcome = compareRecord(values, oldRecords, newRecords);
    if (outcome === "lost") noteOldForm(form, formFields, refetcher);
    if (outcome !== "changed" || formFields.every((field) => field.closest(BOUND))) continue;
    const mayHideChange =
      isSame(form) &&
      convertsData(form, formFields, after) &&
      hasOwnChange(values, oldRecords, newRecords);
    if (isPageSame || mayHideChange)
      noteOldForm(form, formFields, refetcher, describeChange(values, oldRecords, newRecords));
  }
}

/** True if the form has a widget, or a field whose value is not in the data as it is. */
function convertsData(form: Element, fields: Element[], data: unknown): boolean {
  const values = valuesOf(data);
  const isConverted = (field: Element) => textsIn(field).length > 0 && !hasValueOf(values, field);
  return selectAll(form, WIDGETS).some(isVisible) || fields.some(isConverted);
}

function noteOldForm(
  form: Element,
  fields: Element[],
  refetcher: Refetcher,
  finding?: string,
): void {
  const values = fields.map(valueIn);
  const isOutdated = () =>
    fields.every((field, index) => isEntered(field) || valueIn(field) === values[index]);
  copies.set(form, { refetcher, isOutdated, finding });
}

function recheck(): void {
  for (const [element, { isOutdated }] of copies) {
    if (!isVisible(element) || !isOutdated()) copies.delete(element);
  }
  const hazardOf = ([element, { finding = "has an old value" }]: [Element, Copy]) =>
    hazard("copy", element, finding);
  reloader?.consider([...copies].map(hazardOf));
}

function groupByForm(fields: Element[]): [form: Element, fields: Element[]][] {
  const forms = new Set(fields.flatMap((field) => formAround(field) ?? []));
  return [...forms].map((form) => [form, fields.filter((field) => form.contains(field))]);
}

function valuesIn(fields: Element[]): FormValues {
  return { texts: fields.filter(hasText).map(valueIn), all: fields.map(valueIn) };
}

/** Choices can match by chance. In an opened form that only costs a notice, and never a reload. */
function valuesWithChoices(form: Element, fields: Element[]): FormValues {
  const { texts, all } = valuesIn(fields);
  const checkboxes = fields.filter((field) => field.matches("[type=checkbox]"));
  // Labels and options also name what is not chosen.
  const items = selectAll(form, "*")
    .filter((element) => isVisible(element) && !element.closest("label, option, [role=option]"))
    .flatMap(childrenOf)
    .flatMap((node) => (node instanceof Text && node.data.trim()) || []);
  return { texts, all: [...all, ...checkboxes.map(stateOf)], items };
}

function formAround(field: Element): Element | null {
  return field.closest(`${OFF}, ${SEARCH}`) ? null : field.closest(FORMS);
}

/** Numbers do not count, since unrelated data often contains the same ones. */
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
