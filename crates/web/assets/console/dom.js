/** Builds elements. Strings always become text nodes, so data is never parsed as HTML. */

/** @typedef {Node | string | false | null | undefined} Child */
/** @typedef {"good" | "warning" | "bad" | "plain"} Tone */

/** @param {Child[]} children */
function present(children) {
  return children.flatMap((child) => (child ? [child] : []));
}

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {string | Partial<HTMLElementTagNameMap[Tag]>} properties Or just the class.
 * @param {Child[]} children
 */
export function element(tag, properties = "", ...children) {
  const created = document.createElement(tag);
  Object.assign(created, typeof properties === "string" ? { className: properties } : properties);
  created.append(...present(children));
  return created;
}

/**
 * Replaces those children of `parent` that differ, so that the others keep their focus and selection.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function update(parent, ...children) {
  const wanted = present(children).map((child) =>
    typeof child === "string" ? new Text(child) : child,
  );
  for (const [index, node] of wanted.entries()) {
    const current = parent.childNodes[index];
    if (!current) parent.append(node);
    else if (!current.isEqualNode(node)) {
      if (isSameContainer(current, node)) update(current, ...node.childNodes);
      else current.replaceWith(node);
    }
  }
  while (parent.childNodes.length > wanted.length) parent.lastChild?.remove();
}

/**
 * @param {Node} current
 * @param {Node} wanted
 * @returns {current is Element}
 */
function isSameContainer(current, wanted) {
  return current instanceof Element && current.cloneNode().isEqualNode(wanted.cloneNode());
}

/**
 * @param {string} title
 * @param {Child} aside What stands opposite the title.
 * @param {Child[]} children
 */
export function card(title, aside, ...children) {
  const header = element("header", "", element("h2", "", title), element("span", "soft", aside));
  return element("section", "card", header, ...children);
}

/**
 * @param {Tone} tone
 * @param {string} text
 */
export function badge(tone, text) {
  return element("span", `badge ${tone}`, text);
}

/**
 * @param {Tone} tone
 * @param {string} title
 * @param {Child[]} children
 */
export function notice(tone, title, ...children) {
  return element("section", `notice ${tone}`, element("h2", "", title), ...children);
}

/**
 * Inline text in which backticks mark code.
 * @param {string} text
 */
export function inlineProse(text) {
  const parts = text.split("`");
  const children = parts.map((part, index) => (index % 2 ? element("code", "", part) : part));
  return element("span", "", ...children);
}

/**
 * A paragraph in which backticks mark code.
 * @param {string} text
 */
export function prose(text, className = "") {
  return element("p", className, inlineProse(text));
}

/**
 * @param {[title: string, className?: string][]} columns
 * @param {Child[][]} rows
 */
export function table(columns, rows) {
  const headers = columns.map(([title, className]) => element("th", className, title));
  const lines = rows.map((cells) =>
    element("tr", "", ...cells.map((cell, index) => element("td", columns[index]?.[1], cell))),
  );
  const head = element("thead", "", element("tr", "", ...headers));
  return element("div", "scroll", element("table", "", head, element("tbody", "", ...lines)));
}

/**
 * A table that a phone shows as one block for each row, with a title beside each value.
 * @type {typeof table}
 */
export function recordTable(columns, rows) {
  const container = table(columns, rows);
  container.classList.add("records");
  for (const cell of container.querySelectorAll("td")) {
    cell.dataset.title = columns[cell.cellIndex]?.[0];
  }
  return container;
}

/** @param {[label: string, value: Child][]} entries Those without a value are left out. */
export function facts(entries) {
  const pairs = entries.flatMap(([label, value]) =>
    value ? [element("dt", "", label), element("dd", "", value)] : [],
  );
  return element("dl", "facts", ...pairs);
}

/** @param {[label: string, value: string, note: string][]} entries */
export function tiles(entries) {
  const children = entries.map(([label, value, note]) =>
    element("div", "", element("span", "soft", label), element("b", "", value), note),
  );
  return element("div", "card tiles", ...children);
}

/**
 * @param {string} href
 * @param {Child[]} children
 */
export function link(href, ...children) {
  return element("a", { href }, ...children);
}
