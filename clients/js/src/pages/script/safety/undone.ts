/**
 * Checks a page that is trusted to do its own setup, after its morph.
 *
 *     at load        a script turns "1250" into "12.50 EUR"
 *     an update      puts "1300" there, which undoes that work, and dispatches `tidings:updated`
 *     the listener   replaces that text, so the update was safe; if it does not, it was unsafe
 *
 * Only the same kind of work counts. A listener that highlights a new row has not sorted its table.
 */

import { SETUP_MS } from "../../refetch/delays.js";
import { childrenOf, isElement } from "../../refetch/dom.js";
import { type Cause, type Hazard, hazard } from "../hazard.js";
import type { Change } from "../morph/change.js";
import { CHANGED } from "../morph/digest.js";
import { baseOf } from "../morph/links.js";
import { currentTrace, nodesInOrder } from "../trace.js";
import { inChildren, inElement, inList, replacedAttributes } from "./conflicts.js";
import { modeOf } from "./review.js";

/** A script's work that an update undoes. */
export interface Work {
  hazard: Hazard;
  isRedoneBy: (record: MutationRecord) => boolean;
  /** True if a script can look at the new content, and rightly find nothing to do. */
  mayBeNeedless: boolean;
}

/** Call before the change is applied. */
export function findWork(change: Change): Work[] {
  const { live } = change;
  if (!live || change.isKept || modeOf(live) || live.matches("template")) return [];
  const content = widgetOf(change, live) ?? arrangementOf(change, live) ?? contentOf(change, live);
  return [content ?? [], attributesOf(change, live)].flat();
}

function widgetOf(change: Change, live: Element): Work | undefined {
  const parent = live.parentNode;
  const isInWidget = (node: Node) => !baseOf(node) && Boolean(parent?.contains(node));
  return workIf("modified", live, inElement(change, live), ({ type, target }) =>
    target === parent ? type === "childList" : isInWidget(target),
  );
}

function arrangementOf(change: Change, live: Element): Work | undefined {
  const isOnlyFiltered = hasServersOrder(change.base, live);
  const arrangement = workIf("list", live, inList(change, live), ({ type, target }) =>
    type === "attributes" ? isOnlyFiltered && target.parentNode === live : target === live,
  );
  return arrangement && { ...arrangement, mayBeNeedless: isOnlyFiltered };
}

function contentOf(change: Change, live: Element): Work | undefined {
  return workIf(
    "modified",
    live,
    inChildren(change, live),
    ({ type, target }) => type !== "attributes" && live.contains(target),
  );
}

function attributesOf(change: Change, live: Element): Work[] {
  const isSetByScript = (name: string) =>
    live.getAttribute(name) !== change.base.getAttribute(name);
  return replacedAttributes(change, live)
    .filter(isSetByScript)
    .flatMap((name) => {
      const finding = `has a new ${name}, which a script has also set`;
      return (
        workIf(
          "modified",
          live,
          finding,
          ({ target, attributeName }) => target === live && attributeName === name,
        ) ?? []
      );
    });
}

function workIf(
  cause: Cause,
  live: Element,
  finding: string | undefined,
  isRedoneBy: Work["isRedoneBy"],
): Work | undefined {
  if (!finding) return undefined;
  const reason = hazard(cause, live, `${finding}, and no listener has repeated that`);
  return { hazard: reason, isRedoneBy, mayBeNeedless: true };
}

/** False if a script has added, removed or moved any of the elements in `live`. */
function hasServersOrder(base: Element, live: Element): boolean {
  const shown = childrenOf(live).filter(isElement);
  const rendered = childrenOf(base).filter(isElement);
  return (
    shown.length === rendered.length && shown.every((row, index) => baseOf(row) === rendered[index])
  );
}

export class UndoneWork {
  /** True for the work that scripts have had the time to redo. */
  readonly #isOverdue = new Map<Work, boolean>();
  readonly #observer = new MutationObserver((records) => this.#noteMutations(records));
  readonly #onChange: () => void;

  /** `onChange` is called when `hazards` may have changed. */
  constructor(onChange: () => void) {
    this.#onChange = onChange;
  }

  get hazards(): Hazard[] {
    const overdue = [...this.#isOverdue].filter(([, isOverdue]) => isOverdue);
    return overdue.map(([work]) => work.hazard).filter(({ element }) => element.isConnected);
  }

  /** Runs `morph`, whose own mutations redo nothing, and which undoes the work in `undone`. */
  watch(undone: Work[], morph: () => void): void {
    this.#forgetRedone(this.#observer.takeRecords());
    this.#observer.disconnect();
    morph();
    for (const work of undone) this.#isOverdue.set(work, false);
    if (!this.#isOverdue.size) return;
    const options = { subtree: true, childList: true, attributes: true, characterData: true };
    this.#observer.observe(document, options);
    const round = currentTrace()?.round ?? 0;
    if (undone.length) setTimeout(() => this.#expire(undone, round), SETUP_MS);
  }

  #expire(undone: Work[], round: number): void {
    for (const work of undone.filter((own) => this.#isOverdue.has(own))) {
      const isChecked = work.mayBeNeedless && isRead(work.hazard.element, round);
      if (isChecked) this.#isOverdue.delete(work);
      else this.#isOverdue.set(work, true);
    }
    if (!this.#isOverdue.size) this.#observer.disconnect();
    this.#onChange();
  }

  /** A listener can also finish late, as after a request of its own. */
  #noteMutations(records: MutationRecord[]): void {
    const count = this.hazards.length;
    this.#forgetRedone(records);
    if (this.hazards.length < count) this.#onChange();
  }

  #forgetRedone(records: MutationRecord[]): void {
    const byScripts = records.filter(({ attributeName }) => attributeName !== CHANGED);
    for (const work of this.#isOverdue.keys()) {
      if (!work.hazard.element.isConnected || byScripts.some(work.isRedoneBy))
        this.#isOverdue.delete(work);
    }
  }
}

/** True if a script has read a text or a value in `root` since that round. It needs the loader. */
function isRead(root: Element, round: number): boolean {
  const reads = currentTrace()?.reads;
  return nodesInOrder(root).some((node) => (reads?.get(node) ?? -1) >= round);
}
