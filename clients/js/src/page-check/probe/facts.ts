/** Describes a page as lines of text, which can be compared between tabs and shown to the user. */

import type { Elements, Field } from "./elements.js";

export function createFacts(
  elements: Elements,
  withKept: Elements,
  listenersOf: (target: EventTarget) => string[],
  errors: string[],
) {
  const { all, byName, excerpt, heldBy, isVisible, linesOf, nameOf, regions, squeeze } = elements;

  function formData(): string[] {
    const forms = new Map([...byName(all("form"))].map(([name, form]) => [form, name]));
    return all<Field>("input, select, textarea").flatMap((field) => {
      const form = field.form && (forms.get(field.form) ?? nameOf(field.form));
      const line = `${nameOf(field)} = ${heldBy(field)}${field.disabled ? " (disabled)" : ""}`;
      // A chooser with two lists moves options, and selects them only when the form is submitted.
      const options = field.matches("[multiple]") ? [...field.querySelectorAll("option")] : [];
      const lines = [line, ...options.map((option) => `${nameOf(field)} lists ${option.value}`)];
      return lines.map((text) => (form ? `${form} > ${text}` : text));
    });
  }

  /** Lists hidden controls whose value is not in the visible text around them. */
  function widgets(): string[] {
    const letters = (text: string) => text.replace(/<[^>]*>|&#?\w+;|[^\p{L}\p{N}]/gu, "");
    const editor = ":scope > [contenteditable], :scope > * > [contenteditable]";
    return all<Field>("select, textarea, input[type=hidden]").flatMap((field) => {
      const parent = field.parentElement;
      if (!parent || isVisible(field) || !isVisible(parent)) return [];
      const isSelect = field instanceof HTMLSelectElement;
      if (!isSelect && !parent.querySelector(editor)) return [];
      const held = isSelect
        ? [...field.selectedOptions].map((option) => option.text)
        : [field.value].filter((value) => /[\s<]/.test(value));
      const shown = [...parent.querySelectorAll<HTMLElement>(":scope > *")]
        .filter(isVisible)
        .map((sibling) => letters(withKept.linesOf(sibling).join()));
      return held
        .filter((text) => !shown.join().includes(letters(text)))
        .map((text) => `${nameOf(field)} holds "${squeeze(text)}", which is not shown`);
    });
  }

  function listeners(): string[] {
    return [document, ...all("*")].flatMap((target) => {
      const types = listenersOf(target).sort();
      if (types.length === 0) return [];
      const name = target instanceof Element ? nameOf(target) : "document";
      return types.map((type) => `${type} on ${name}`);
    });
  }

  function isOverlapping(first: Element, second: Element): boolean {
    const tolerancePx = 4;
    const one = first.getBoundingClientRect();
    const other = second.getBoundingClientRect();
    const width = Math.min(one.right, other.right) - Math.max(one.left, other.left);
    const height = Math.min(one.bottom, other.bottom) - Math.max(one.top, other.top);
    return width > tolerancePx && height > tolerancePx;
  }

  function overlap(): string[] {
    const isContent = (box: Element) => isVisible(box) && excerpt(box) !== "";
    const lines = all("*")
      .filter((box) => getComputedStyle(box).position === "absolute" && isContent(box))
      .flatMap((box) =>
        [...(box.parentElement?.children ?? [])]
          .filter((other) => other !== box && isOverlapping(box, other) && isContent(other))
          .map((other) => `"${excerpt(box)}" overlaps "${excerpt(other)}"`),
      );
    const front = document.elementFromPoint(innerWidth / 2, innerHeight / 2);
    if (front && getComputedStyle(front).position === "fixed" && !excerpt(front)) {
      lines.push(`an empty ${front.localName} covers the page`);
    }
    return lines;
  }

  function checksum(text: string): string {
    let sum = 0;
    for (const character of text) sum = (sum * 31 + character.charCodeAt(0)) >>> 0;
    return sum.toString(16);
  }

  function drawingOf(graphic: Element): string {
    if (!(graphic instanceof HTMLCanvasElement)) {
      return `${graphic.querySelectorAll("*").length} elements`;
    }
    try {
      return `the image ${checksum(graphic.toDataURL())}`;
    } catch {
      return "an image from another origin";
    }
  }

  return () => ({
    text: regions().flatMap(linesOf),
    form: formData(),
    widget: widgets(),
    listener: listeners(),
    overlap: overlap(),
    graphic: all("canvas, svg")
      .filter(isVisible)
      .map((graphic) => `${nameOf(graphic)} with ${drawingOf(graphic)}`),
    error: [...new Set(errors)],
    /** The whole page's text. */
    page: linesOf(document.body),
  });
}
