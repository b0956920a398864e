/** Updates a DOM tree in place, so that scroll positions, focus and selections survive. */

/**
 * Makes the children of `target` equal to those of `source`, whose nodes it may take. An element
 * with `data-keep` keeps its children.
 * @param {Element} target
 * @param {Element | DocumentFragment} source
 * @param {(element: Element) => void} onChange Receives each element that is new or different.
 */
export function morph(target, source, onChange = () => {}) {
  const present = new Set(Array.from(target.children, (child) => child.outerHTML));
  const wanted = new Set(Array.from(source.children, (child) => child.outerHTML));
  let old = target.firstChild;
  const removeOld = () => {
    const removed = /** @type {ChildNode} */ (old);
    old = removed.nextSibling;
    removed.remove();
  };
  for (const next of [...source.childNodes]) {
    if (isIn(present, next)) {
      while (old && !isIn(wanted, old)) removeOld();
    }
    if (old?.isEqualNode(next)) {
      old = old.nextSibling;
    } else if (old?.nodeName === next.nodeName && !isIn(wanted, old) && id(old) === id(next)) {
      update(old, next, onChange);
      old = old.nextSibling;
    } else {
      target.insertBefore(next, old);
      if (next instanceof Element) onChange(next);
    }
  }
  while (old) removeOld();
}

/**
 * @param {Set<string>} markup
 * @param {Node} node
 */
function isIn(markup, node) {
  return node instanceof Element && markup.has(node.outerHTML);
}

/**
 * An element of the page's own is only ever updated from its successor.
 * @param {Node} node
 */
function id(node) {
  return node instanceof Element && node.id.startsWith("ui:") ? node.id : "";
}

/**
 * @param {Node} old
 * @param {Node} next
 * @param {(element: Element) => void} onChange
 */
function update(old, next, onChange) {
  if (!(old instanceof Element && next instanceof Element)) {
    old.nodeValue = next.nodeValue;
    return;
  }
  // The reader decides whether a <details> is open.
  if (old instanceof HTMLDetailsElement) next.toggleAttribute("open", old.open);
  if (old.hasAttribute("data-keep") || old.isEqualNode(next)) return;
  for (const name of old.getAttributeNames()) {
    if (!next.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  morph(old, next, onChange);
  onChange(old);
}
