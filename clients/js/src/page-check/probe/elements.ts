/** Finds elements, and gives them names that are the same in every load of a page. */

export type Elements = ReturnType<typeof createElements>;
export type Field = HTMLInputElement | HTMLSelectElement | HTMLTextAreaElement;

export function createElements(ignored: string) {
  const squeeze = (text: string | null): string => (text ?? "").replace(/\s+/g, " ").trim();
  // biome-ignore lint/performance/useDomNodeTextContent: only rendered text counts
  const shownBy = (element: HTMLElement): string => element.innerText;
  const excerpt = (element: Element): string => squeeze(element.textContent).slice(0, 40);

  function regions(): HTMLElement[] {
    const marked = document.querySelectorAll<HTMLElement>("[data-live]:not([data-live] *)");
    return marked.length > 0 ? [...marked] : [document.body];
  }

  function all<Found extends Element = HTMLElement>(selector: string, roots = regions()): Found[] {
    return [...document.querySelectorAll<Found>(selector)].filter(
      (element) => roots.some((root) => root.contains(element)) && !element.closest(ignored),
    );
  }

  /** Widgets hide the control that they replace in a box of one pixel. */
  function isVisible(element: Element): boolean {
    const { width, height } = element.getBoundingClientRect();
    if (width <= 2 || height <= 2) return false;
    const { visibility, clip } = getComputedStyle(element);
    return visibility === "visible" && clip === "auto" && element.checkVisibility();
  }

  /** Finds each child's text in turn, since an ignored text can also occur before its element. */
  function textOf(element: HTMLElement): string {
    if (element.matches(ignored)) return "";
    let rest = shownBy(element);
    if (!element.querySelector(ignored)) return rest;
    let text = "";
    for (const child of element.childNodes) {
      const isShown = child instanceof HTMLElement && getComputedStyle(child).display !== "none";
      if (!isShown && !(child instanceof Text)) continue;
      const part = isShown ? shownBy(child).trim() : squeeze(child.textContent);
      const start = rest.indexOf(part);
      if (start < 0) continue;
      text += rest.slice(0, start) + (isShown ? textOf(child).trim() : part);
      rest = rest.slice(start + part.length);
    }
    return text + rest;
  }

  const linesOf = (root: HTMLElement) => textOf(root).split("\n").map(squeeze).filter(Boolean);
  const rowOf = (element: Element) => element.closest("tr, li, article, [data-id]");

  /** Avoids `id`, which is often random or a position. */
  const keyOf = (row: Element) =>
    row.getAttribute("data-id") ??
    row.querySelector("a[href]:not([href^='#'])")?.getAttribute("href")?.split("?")[0] ??
    row.querySelector("[type=checkbox][value]")?.getAttribute("value");

  const isTick = (element: Element): element is HTMLInputElement =>
    element.matches("input[type=checkbox], input[type=radio]");

  /** For example, `button "Delete" of /issues/7`. */
  function nameOf(element: Element): string {
    const hasLabel = element.matches("a, button, summary, th, label, [role=button]");
    const label =
      element.getAttribute("name") ||
      (hasLabel && excerpt(element)) ||
      element.getAttribute("aria-label") ||
      element.getAttribute("action") ||
      element.getAttribute("type");
    const value = isTick(element) && element.getAttribute("value");
    const row = rowOf(element);
    const record = row && (keyOf(row) ?? excerpt(row));
    const parts = [label && `"${label}"`, value && `(${value})`, record && `of ${record}`];
    return [element.localName, ...parts].filter(Boolean).join(" ");
  }

  /** Numbers the elements that share a name. */
  function byName<Found extends Element>(elements: Found[]): Map<string, Found> {
    const counts = new Map<string, number>();
    return new Map(
      elements.map((element) => {
        const name = nameOf(element);
        const count = (counts.get(name) ?? 0) + 1;
        counts.set(name, count);
        return [count > 1 ? `${name} #${count}` : name, element];
      }),
    );
  }

  function heldBy(field: HTMLElement): string {
    if (isTick(field)) return field.checked ? "ticked" : "not ticked";
    if (field instanceof HTMLSelectElement) {
      return [...field.selectedOptions].map((option) => option.value).join();
    }
    return squeeze(field.isContentEditable ? shownBy(field) : (field as Field).value);
  }

  return {
    all,
    byName,
    excerpt,
    heldBy,
    isTick,
    isVisible,
    keyOf,
    linesOf,
    nameOf,
    regions,
    rowOf,
    squeeze,
  };
}
