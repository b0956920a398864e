/**
 * Decides which nodes in two lists of siblings are the same, also if they have no IDs.
 *
 *     before                               after                               paired by
 *                                          <li><a href=/9>Cups</a> open
 *     <li><a href=/7>Tea</a> open          <li><a href=/7>Tea</a> closed       the link
 *     <li><a href=/8>Milk</a> open         <li><a href=/8>Milk</a> open        equal markup
 *     <p>2 items                           <p>3 items                          its position
 *
 * IDs, equal markup and clues such as the link are *certain*. Text and position are guesses. Rows
 * whose clues disagree are never paired: a needless new element is better than one that a script
 * still takes for another record.
 */

import { childrenOf, isContent, isElement, selectWithin } from "../../refetch/dom.js";
import { componentOf } from "../libraries.js";
import { append } from "../lists.js";
import { type Digest, stableCode, stableValue } from "./digest.js";

/** An element with more links than this is a column of the layout, rather than a record. */
const ROW_CLUES_MAX = 20;
const ID_FIELD = /(^|[-_[])(id|pk)]?$/;
const ID_ATTRIBUTE = /^data-(.+-)?(id|pk|key|uuid)$/;

/** Returns the texts in a subtree that can identify it. */
type Clue = (root: Element) => string[];

const recordsIn = clue("input[value], button[name], [data-id], [data-pk]", recordOf);
/** From the strongest to the weakest. */
const CERTAIN_CLUES: Clue[] = [
  recordsIn,
  clue("[action]", (form) => form.getAttribute("action")),
  clue("[href]", (link) => stableValue(link, "href")),
  clue("*", (element) => {
    const name = element.getAttributeNames().find((name) => ID_ATTRIBUTE.test(name));
    return stableValue(element, name ?? "id");
  }),
];
const textsIn = clue("*", (element) =>
  childrenOf(element)
    .map((node) => node.nodeValue?.trim())
    .join(""),
);

function clue(selector: string, read: (element: Element) => string | null): Clue {
  return (root) => [...new Set(selectWithin(root, selector).flatMap((own) => read(own) || []))];
}

/** The database record that an element names, if any. */
function recordOf(element: Element): string | null {
  if (element instanceof HTMLInputElement && element.hasAttribute("value")) {
    const { type, name, defaultValue } = element;
    const isId = type === "hidden" ? ID_FIELD.test(name) : type === "checkbox" || type === "radio";
    // The number in `form-0-id` is the row's position.
    if (isId) return `${type === "hidden" ? name.replace(/\d+/g, "") : name}=${defaultValue}`;
  }
  if (element instanceof HTMLButtonElement && element.name && /\d/.test(element.value)) {
    return `${element.name}=${element.value}`;
  }
  return element.getAttribute("data-id") ?? element.getAttribute("data-pk");
}

/** Nodes with different keys are never paired. */
export function keyOf(node: Node): string {
  if (!isElement(node)) return node.nodeName;
  const parts = [node.nodeName, recordOf(node) ?? node.getAttribute("id"), componentOf(node)];
  if (node.matches("input, select, textarea, form, script, iframe")) {
    // Trusted Types forbid setting the last two.
    for (const name of ["type", "name", "action", "src", "srcdoc"]) {
      parts.push(stableValue(node, name));
    }
  }
  // Changing the text of a script could run it.
  if (node.matches("script")) parts.push(stableCode(node));
  if (node.matches("form")) parts.push(...recordsOfForm(node));
  return parts.join(" ");
}

/** The hidden IDs that say what a form is for, unless its URL does, or they belong to its rows. */
function recordsOfForm(form: Element): string[] {
  const fields = selectWithin(form, "[type=hidden]:not(form :is(li, tr) *)");
  const hasMethod = fields.some((field) => field.getAttribute("name") === "_method");
  if (hasMethod && /\d$/.test(form.getAttribute("action") ?? "")) return [];
  return fields.flatMap((field) => recordOf(field) ?? []);
}

/** What the rows of one list have in common: the tag, the first class and the start of the ID. */
export function shapeOf(node: Node): string {
  if (!isElement(node) || node.matches("li, tr")) return node.nodeName;
  const id = node.getAttribute("id")?.replace(/[a-f]*\d.*/, "#");
  // htmx marks an element while it settles.
  return [node.nodeName, node.classList[0]?.replace(/^htmx-.*/, ""), id].join(" ").trim();
}

/** True if `node` looks like an item of a list. */
export function isRow(node: Node): node is Element {
  if (!isElement(node) || node.matches("td, th, dt, dd, script")) return false;
  if (node.matches("li, tr, article, [data-id], [data-pk]")) return true;
  const neighbours = [node.previousElementSibling, node.nextElementSibling];
  return neighbours.some((other) => other && shapeOf(other) === shapeOf(node));
}

/** Pairs each node of `left` with at most one of `right`. */
export class Pairing {
  /** From left to right. */
  partners = new Map<Node, Node>();
  /** The left nodes whose partner is no guess. */
  certain = new Set<Node>();
  /** The paired nodes of both sides. */
  #paired = new Set<Node>();
  /** For each clue so far, the rows that have it. Two of one set would have been paired by it. */
  #named: Set<Node>[] = [];
  #left: Node[];
  #right: Node[];

  constructor(left: Node[], right: Node[], digest: Digest) {
    this.#left = left;
    this.#right = right;
    // Equal siblings, such as the cells of a row, stay in their places.
    for (const [index, node] of left.length === right.length ? left.entries() : []) {
      const other = right[index] as Node;
      if (digest(node) === digest(other)) this.#pair(node, other, true);
    }
    if (this.partners.size === left.length) return;
    this.#byValue(digest);
    // A Livewire component keeps its ID in the page, whatever it renders later.
    this.#byValue((node) => (isElement(node) && node.getAttribute("wire:id")) || node);
    this.#byValue((node) => componentOf(node) ?? node);
    this.#byId();
    if (this.#needsClues()) {
      for (const clue of CERTAIN_CLUES) this.#byClue(clue, true);
      this.#byClue(textsIn, false);
    }
    this.#byPosition(shapeOf, true);
    this.#byPosition(shapeOf, false);
    this.#byPosition(() => "", true);
  }

  #pair(left: Node, right: Node, isCertain: boolean): void {
    if (this.#paired.has(left) || this.#paired.has(right)) return;
    if (this.#named.some((rows) => rows.has(left) && rows.has(right))) return;
    this.partners.set(left, right);
    this.#paired.add(left).add(right);
    if (isCertain) this.certain.add(left);
  }

  #unpaired(siblings: Node[]): Element[] {
    return siblings.filter((node) => !this.#paired.has(node)).filter(isElement);
  }

  /** False if only a large container is left, such as a table, whose clues are costly to find. */
  #needsClues(): boolean {
    const elements = [...this.#unpaired(this.#left), ...this.#unpaired(this.#right)];
    const isSmall = (element: Element) => !selectWithin(element, ":nth-child(50)").length;
    return elements.length > 2 || elements.some((element) => isRow(element) || isSmall(element));
  }

  /** Pairs nodes with equal values, in order. */
  #byValue(valueFor: (node: Node) => unknown, isCertain = true): void {
    const waiting = new Map<unknown, Node[]>();
    for (const node of this.#right.filter((node) => !this.#paired.has(node))) {
      append(waiting, valueFor(node), node);
    }
    for (const node of this.#left) {
      const partner = !this.#paired.has(node) && waiting.get(valueFor(node))?.shift();
      if (partner) this.#pair(node, partner, isCertain);
    }
  }

  /** An ID such as `row-0` can be a position, so it does not overrule the records in a row. */
  #byId(): void {
    const withId = (siblings: Node[]) =>
      this.#unpaired(siblings).filter((element) => element.matches("[id], [data-id], [data-pk]"));
    const rights = new Map(withId(this.#right).map((element) => [keyOf(element), element]));
    for (const left of withId(this.#left)) {
      const right = rights.get(keyOf(left));
      if (!right) continue;
      const before = isRow(left) ? recordsIn(left) : [];
      const after = before.length ? recordsIn(right) : [];
      const isOther = after.length > 0 && !after.some((record) => before.includes(record));
      if (!isOther) this.#pair(left, right, true);
    }
  }

  /** Pairs elements that share most of the clues that none of their siblings has. */
  #byClue(clue: Clue, isCertain: boolean): void {
    if (!this.#unpaired(this.#left).length || !this.#unpaired(this.#right).length) return;
    const lefts = this.#distinctClues(this.#left, clue);
    const rights = this.#distinctClues(this.#right, clue);
    const owners = new Map(
      [...rights].flatMap(([node, texts]) => texts.map((text) => [text, node] as const)),
    );
    const candidates = [...lefts].flatMap(([left, texts]) => {
      const votes = countOf(texts.flatMap((text) => owners.get(text) ?? []));
      return Array.from(votes, ([right, count]) => {
        const share = count / Math.min(texts.length, rights.get(right)?.length ?? 0);
        return { left, right, share, count };
      });
    });
    candidates.sort((first, second) => second.share - first.share || second.count - first.count);
    for (const { left, right, share } of candidates) {
      const isEnough = isCertain ? share > 0.5 : share >= 0.5;
      const isRenumbered =
        clue === recordsIn && left.matches(":is(li, tr):not([data-id], [data-pk])");
      const isAlike = isRenumbered
        ? shapeOf(left) === shapeOf(right)
        : keyOf(left) === keyOf(right);
      if (isEnough && isAlike) this.#pair(left, right, isCertain);
    }
    const rows = [...lefts, ...rights].flatMap(([node, texts]) =>
      node.matches("li, tr, article") || (isRow(node) && texts.length <= ROW_CLUES_MAX) ? node : [],
    );
    if (isCertain) this.#named.push(new Set(rows));
  }

  /** Returns the unpaired elements that have clues which no sibling has, with those clues. */
  #distinctClues(siblings: Node[], clue: Clue): Map<Element, string[]> {
    const found = this.#unpaired(siblings).map((element) => ({ element, texts: clue(element) }));
    if (!found.some(({ texts }) => texts.length)) return new Map();
    const counts = countOf(siblings.filter(isElement).flatMap(clue));
    const distinct = new Map<Element, string[]>();
    for (const { element, texts } of found) {
      const own = texts.filter((text) => counts.get(text) === 1);
      if (own.length) distinct.set(element, own);
    }
    return distinct;
  }

  /** Pairs the other nodes of one kind in order. `isLocal`: only after the same paired sibling. */
  #byPosition(kindOf: (node: Node) => string, isLocal: boolean): void {
    if (this.partners.size === Math.min(this.#left.length, this.#right.length)) return;
    const indexes = new Map(this.#right.map((node, index) => [node, index]));
    const gaps = new Map<Node, number | undefined>();
    for (const siblings of isLocal ? [this.#left, this.#right] : []) {
      let gap: number | undefined;
      for (const node of siblings) {
        if (!this.#paired.has(node)) gaps.set(node, gap);
        else if (isContent(node)) gap = indexes.get(this.partners.get(node) ?? node);
      }
    }
    this.#byValue((node) => [gaps.get(node), kindOf(node), keyOf(node)].join(), false);
  }
}

function countOf<T>(items: T[]): Map<T, number> {
  const counts = new Map<T, number>();
  for (const item of items) counts.set(item, (counts.get(item) ?? 0) + 1);
  return counts;
}
