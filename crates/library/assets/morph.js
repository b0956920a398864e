/**
 * Updates a DOM tree in place, so that scroll positions, focus and selections survive.
 *
 * It merges three trees: the *live* one, the *base* that the server rendered for it, and the *next*
 * rendering. Only what differs between base and next is touched, so the work of scripts stays.
 *
 *     base              live                      next              result
 *     <h1 class=a>      <h1 class="a sticky">     <h1 class=b>      <h1 class="sticky b">
 *                       <input type=search>                         <input type=search>
 *     <time>9:00        <time>an hour ago         <time>9:00        <time>an hour ago
 *     <time>9:30        <time>30 minutes ago      <time>9:45        <time>9:45
 *
 * Where both have changed a node, the server wins: that can cost a widget, but never an update.
 * A row that a script has removed returns, because its record can have been deleted and restored
 * between base and next.
 */

import {
  attributeNames,
  childrenOf,
  containerOf,
  createDigest,
  isBlank,
  Pairing,
  shapeOf,
} from "./pairing.js";

export const KEPT = "[data-keep], [data-turbo-permanent], [hx-preserve]";
const ROW_SIGNS = "li, tr, [data-id], [data-pk], [type=checkbox][value]";

/**
 * @typedef {object} Hooks
 * @property {(element: Element, isNew: boolean) => void} [onChange] Receives each element that is
 *   new or different.
 * @property {(live: Element, base: Element, next: Element) => boolean} [isHeld] True to postpone an
 *   update.
 * @property {(live: Node) => Element[]} [movedFrom] The former children that a script has put
 *   elsewhere in the document.
 * @property {(live: Element) => boolean} [isOutside] True if no other part of this update reaches
 *   such a child. It is then updated where it is.
 * @property {(live: Node) => boolean} [isNeeded] True to postpone the update of the parent, rather
 *   than remove this node.
 * @property {(live: Node, next: Node, isCertain: boolean) => boolean} [isSame] False to replace a
 *   node, rather than update it.
 * @property {((live: Element, next: Element) => boolean) | undefined} [delegate] Is offered each
 *   element that no script has changed, and returns true if it has updated the children.
 */

/** @typedef {{next: Node, base?: Node | undefined, live?: Node | undefined}} Child */

/**
 * Makes the children of `target` equal to those of `source`. An element with `data-keep` stays as
 * it is.
 * @param {Element} target
 * @param {Element | DocumentFragment} source
 * @param {(element: Element) => void} onChange Receives each element that is new or different.
 */
export function morph(target, source, onChange = () => {}) {
  new Morph({ onChange }).updateChildren(target, target, source);
}

/** One update. The live tree can serve as its own base, which makes it equal to the next. */
export class Morph {
  digest = createDigest();
  /** @type {Map<Element, Element>} The base of each next element whose update was postponed. */
  postponed = new Map();
  #hooks;
  /** A move would lose the focus or the selection. Read once, because reading forces a layout. */
  #anchors = [document.activeElement, getSelection()?.anchorNode ?? null];

  /** @param {Hooks} hooks */
  constructor(hooks) {
    this.#hooks = hooks;
  }

  /**
   * @param {Node} live
   * @param {Node} base
   * @param {Node} next
   */
  update(live, base, next) {
    const isUnchanged = this.digest(base) === this.digest(next);
    if (isUnchanged && this.digest(live) === this.digest(base)) return;
    if (!(live instanceof Element && base instanceof Element && next instanceof Element)) {
      if (!isUnchanged && live instanceof CharacterData) updateText(live, next.nodeValue ?? "");
      return;
    }
    if (live.matches(KEPT)) return;
    const { isHeld, onChange } = this.#hooks;
    const isUpdated = !isHeld?.(live, base, next) && this.#updateContent(live, base, next);
    if (isUnchanged) return;
    if (isUpdated) {
      updateAttributes(live, base, next);
      onChange?.(live, false);
    } else {
      this.postponed.set(next, base);
    }
  }

  /**
   * Returns false if the update is postponed.
   * @param {Element} live
   * @param {Element} base
   * @param {Element} next
   */
  #updateContent(live, base, next) {
    const isUntouched = this.#content(live) === this.#content(base);
    if (this.#content(base) !== this.#content(next)) {
      const isDelegated = isUntouched && this.#hooks.delegate?.(live, next);
      return isDelegated || this.updateChildren(live, base, next);
    }
    if (isUntouched) return true;
    const bases = childrenOf(base);
    const { partners, lacksRow } = this.#locate(live, bases);
    if (lacksRow) return this.updateChildren(live, base, next);
    childrenOf(next).forEach((child, index) => {
      const old = /** @type {Node} */ (bases[index]);
      const shown = partners.get(old);
      if (shown) this.update(shown, old, child);
    });
    return true;
  }

  /**
   * Finds the live node of each child of the base, wherever it is, and notices a removed row.
   * @param {Node} live
   * @param {Node[]} bases
   */
  #locate(live, bases) {
    const lives = [...childrenOf(live), ...(this.#hooks.movedFrom?.(live) ?? [])];
    const { partners } = new Pairing(bases, lives, this.digest);
    const rows = bases.filter((base) => !partners.has(base) && hasRow(base));
    const paired = new Set(partners.values());
    const added = rows.length ? lives.filter((node) => !paired.has(node)) : [];
    // A script can have wrapped a list, or put an editor in the place of a row.
    const isEditing = added.some((node) => node.contains(document.activeElement));
    const inner = added.flatMap((node) =>
      node instanceof Element ? [...node.querySelectorAll("*")].map(shapeOf) : [],
    );
    const lacksRow = !isEditing && rows.some((row) => !inner.includes(shapeOf(row)));
    return { partners, lacksRow };
  }

  /** @param {Node} node */
  #content(node) {
    return childrenOf(node).map(this.digest).join();
  }

  /**
   * Returns false, and changes nothing, if a node that is needed would be removed.
   * @param {Node} live
   * @param {Node} base
   * @param {Node} next
   */
  updateChildren(live, base, next) {
    const { movedFrom, isOutside } = this.#hooks;
    /** @type {Node[]} */
    const outside = movedFrom?.(live).filter((node) => isOutside?.(node)) ?? [];
    const { children, added } = this.#plan(live, outside, childrenOf(base), childrenOf(next));
    const staying = new Set([...added, ...children.map((child) => child.live)]);
    const removed = [...childrenOf(live), ...outside].filter((node) => !staying.has(node));
    if (removed.some((node) => this.#hooks.isNeeded?.(node))) return false;
    const parent = containerOf(live);
    const nodes = children.map((child) => child.live ?? document.importNode(child.next, true));
    for (const node of removed) node.parentNode?.removeChild(node);
    const inside = nodes.filter((node) => !outside.includes(node));
    arrange(parent, withAdded(inside, childrenOf(live), added), this.#anchors);
    children.forEach((child, index) => {
      const node = nodes[index];
      if (child.live) this.update(child.live, child.base ?? child.live, child.next);
      else if (node instanceof Element) this.#hooks.onChange?.(node, true);
    });
    return true;
  }

  /**
   * Returns the server's children that are to be shown, and the nodes of scripts that stay.
   * @param {Node} parent
   * @param {Node[]} outside Its former children that are updated where they are.
   * @param {Node[]} bases
   * @param {Node[]} nexts
   */
  #plan(parent, outside, bases, nexts) {
    const { digest } = this;
    const lives = [...childrenOf(parent), ...outside];
    const shown = new Pairing(bases, lives, digest).partners;
    for (const [base, live] of shown) {
      if (base.nodeValue !== live.nodeValue) shown.delete(base);
    }
    const history = new Pairing(nexts, bases, digest);
    /** @type {Child[]} */
    const children = nexts.map((next) => {
      const base = history.partners.get(next);
      const live = base && shown.get(base);
      const isOther = live && this.#hooks.isSame?.(live, next, history.certain.has(next)) === false;
      return isOther ? { next } : { next, base, live };
    });
    const added = new Set(lives);
    for (const live of shown.values()) added.delete(live);
    this.#adopt(children, added);
    const strangers = new Set(added);

    const unchanged = new Set(
      children.map(({ base, next }) => base && digest(base) === digest(next) && base),
    );
    const missing = bases.filter((base) => !shown.has(base) && !isBlank(base));
    // What a script has added may stand for a node that it removed, and that is now outdated.
    const isOutdated =
      missing.some((base) => !unchanged.has(base)) ||
      (missing.length > 0 && this.#locate(parent, bases).lacksRow);
    // Or it may be a row of the server's list. A bare tag such as <div> is too weak a sign of that.
    const absent = children.filter((child) => !child.live).map((child) => child.next);
    const shapes = [...bases, ...nexts].map(shapeOf).filter((shape) => / |^(LI|TR)$/.test(shape));
    const rowShapes = new Set([...shapes, ...absent.filter(isNew).map(shapeOf)]);
    let isReset = isOutdated;
    for (const node of added) {
      if (!isOutdated && !isBlank(node) && !rowShapes.has(shapeOf(node))) continue;
      added.delete(node);
      isReset ||= !isBlank(node);
    }
    // What a script has added and then moved out is not the server's to remove.
    for (const node of outside) if (strangers.has(node)) added.add(node);
    const isShown = (/** @type {Child} */ { base, live, next }) =>
      live || !base || isReset || isBlank(next);
    return { children: children.filter(isShown), added };

    /** @param {Node} next */
    function isNew(next) {
      return !isBlank(next) && !history.partners.has(next);
    }
  }

  /**
   * Finds the nodes that a script has added before the server rendered them.
   * @param {Child[]} children
   * @param {Set<Node>} added Loses those nodes.
   */
  #adopt(children, added) {
    const absent = children.filter((child) => !child.live);
    const nexts = absent.map((child) => child.next);
    const { partners, certain } = new Pairing(nexts, [...added], this.digest);
    for (const child of absent) {
      const live = certain.has(child.next) && partners.get(child.next);
      if (!live || this.#hooks.isSame?.(live, child.next, true) === false) continue;
      added.delete(live);
      child.live = live;
      child.base = live;
    }
  }
}

/**
 * True if `node` is or contains what looks like the row of a record.
 * @param {Node} node
 */
function hasRow(node) {
  if (!(node instanceof Element) || node.matches(KEPT)) return false;
  const isNumbered = /\d/.test(node.getAttribute("id") ?? "");
  return isNumbered || node.matches(ROW_SIGNS) || node.querySelector(ROW_SIGNS) !== null;
}

/**
 * Puts each added node after the sibling that it follows now, or at the end if it is there.
 * @param {Node[]} nodes
 * @param {Node[]} present
 * @param {Set<Node>} added
 */
function withAdded(nodes, present, added) {
  const result = [...nodes];
  const siblings = present.filter((node) => !isBlank(node));
  const lastIndex = siblings.findLastIndex((node) => !added.has(node));
  siblings.forEach((node, index) => {
    if (!added.has(node)) return;
    const previous = siblings[index - 1];
    if (index > lastIndex) result.push(node);
    else result.splice(previous ? result.indexOf(previous) + 1 : 0, 0, node);
  });
  return result;
}

/**
 * Makes `nodes` the children of `parent`, which has no others.
 * @param {Node & {moveBefore?: (node: Node, before: Node | null) => void}} parent
 * @param {Node[]} nodes
 * @param {(Node | null)[]} anchors
 */
function arrange(parent, nodes, anchors) {
  const unmoved = longestRun(parent, nodes, anchors);
  /** @type {Node | null} */
  let before = parent.firstChild;
  for (const node of nodes) {
    if (unmoved.has(node) || node === before) before = node.nextSibling;
    // Unlike insertBefore, this keeps the state of frames, dialogs and animations.
    else if (node.parentNode && parent.moveBefore) parent.moveBefore(node, before);
    else parent.insertBefore(node, before);
  }
}

/**
 * Returns the most nodes that are already in order. They include the one that contains an anchor.
 * @param {Node} parent
 * @param {Node[]} nodes
 * @param {(Node | null)[]} anchors
 */
function longestRun(parent, nodes, anchors) {
  const positions = new Map(Array.from(parent.childNodes, (node, index) => [node, index]));
  const present = nodes.flatMap((node) => {
    const position = isBlank(node) ? undefined : positions.get(/** @type {ChildNode} */ (node));
    return position === undefined ? [] : { node, position };
  });
  const pivot = anchors
    .map((anchor) => present.findIndex(({ node }) => node.contains(anchor)))
    .find((index) => index >= 0);
  /** @typedef {{node: Node, position: number, previous: Run | undefined}} Run */
  /** @type {Run[]} For each length, the run that ends earliest. */
  const runs = [];
  present.forEach(({ node, position }, index) => {
    const pivotPosition = present[pivot ?? -1]?.position ?? 0;
    if (pivot !== undefined && index < pivot !== position < pivotPosition) return;
    const length = runs.findLastIndex((run) => run.position < position) + 1;
    runs[length] = { node, position, previous: runs[length - 1] };
  });
  const result = new Set();
  for (let run = runs.at(-1); run; run = run.previous) result.add(run.node);
  return result;
}

/**
 * Replaces only the part that differs, so that a selection in the rest stays.
 * @param {CharacterData} node
 * @param {string} text
 */
function updateText(node, text) {
  const { data } = node;
  const limit = Math.min(data.length, text.length);
  let start = 0;
  while (start < limit && data[start] === text[start]) start++;
  let end = 0;
  while (start + end < limit && data.at(-1 - end) === text.at(-1 - end)) end++;
  node.replaceData(start, data.length - start - end, text.slice(start, text.length - end));
}

/**
 * @param {Element} live
 * @param {Element} base
 * @param {Element} next
 */
function updateAttributes(live, base, next) {
  for (const name of new Set([...attributeNames(base), ...attributeNames(next)])) {
    const attribute = next.getAttributeNode(name);
    const old = base.getAttribute(name);
    // The reader decides what is open.
    if (old === attribute?.value || (name === "open" && live.matches("details, dialog"))) continue;
    if (name === "class" && live.getAttribute(name) !== old) {
      live.classList.remove(...[...base.classList].filter((own) => !next.classList.contains(own)));
      live.classList.add(...[...next.classList].filter((own) => !base.classList.contains(own)));
    } else if (attribute) {
      // setAttribute rejects names such as `@click`, and loses the namespace.
      live.setAttributeNodeNS(/** @type {Attr} */ (attribute.cloneNode()));
    } else {
      live.removeAttribute(name);
    }
  }
}
