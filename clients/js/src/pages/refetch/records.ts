/** Reads which record an element stands for, for the morph and the click guard. */

const ID_FIELD = /(^|[-_[])(id|pk)]?$/;

/** The database record that an element names, if any. */
export function recordOf(element: Element): string | null {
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
