/**
 * Reads the DOM without leaving a trace. A form's controls hide its properties of the same name,
 * so the script avoids those that are likely names, such as `id`, `children` and `remove`.
 */

/** Holds what the loader has observed of the page's scripts. */
export const TRACE = Symbol.for("tidings.trace");
export const KEPT = "[data-keep], [data-turbo-permanent], [hx-preserve]";
export const FIELDS = "input, select, textarea";

export function isDevelopment(): boolean {
  return /^127\.0\.0\.1$|localhost$|\.test$/.test(globalThis.location?.hostname ?? "");
}

/** Runs our own code, which the loader must not take for the page's. */
export function untraced<T>(run: () => T): T {
  const trace: { isOn: boolean } | undefined = Reflect.get(globalThis, TRACE);
  if (!trace?.isOn) return run();
  trace.isOn = false;
  try {
    return run();
  } finally {
    trace.isOn = true;
  }
}

export function selectAll<T extends Element = Element>(root: ParentNode, selector: string): T[] {
  return untraced(() => [...root.querySelectorAll<T>(selector)]);
}

/** Like `selectAll`, but includes `root` if it matches. */
export function selectWithin(root: Node, selector: string): Element[] {
  if (!isElement(root)) return [];
  const descendants = selectAll(root, selector);
  return root.matches(selector) ? [root, ...descendants] : descendants;
}

export function isElement(node: unknown): node is Element {
  return node instanceof Element;
}

export function matches(node: Node | null | undefined, selector: string): boolean {
  return isElement(node) && node.matches(selector);
}

export function childrenOf(node: Node): Node[] {
  // The page has its content as text, and a parsed response as elements.
  if (node.nodeName === "NOSCRIPT") return [];
  // Several times as fast as iterating over `childNodes`.
  const children = [];
  for (let child = node.firstChild; child; child = child.nextSibling) children.push(child);
  return children;
}

/** Returns `node` and its ancestors, from the inside out. */
export function ancestorsOf(node: Node): Node[] {
  const ancestors = [];
  for (let own: Node | null = node; own; own = own.parentNode) ancestors.push(own);
  return ancestors;
}

/** False for comments and white space. */
export function isContent(node: Node): boolean {
  return node instanceof Text ? node.data.trim() !== "" : isElement(node);
}

export function isVisible(element: Element): boolean {
  return element.getClientRects().length > 0;
}

/** Also false for what has a box but is not drawn, as in a closed `<details>`. */
export function isShown(element: Element): boolean {
  return element.checkVisibility?.({ checkVisibilityCSS: true }) ?? isVisible(element);
}

export function visibleText(root: HTMLElement | null = document.body): string {
  // biome-ignore lint/performance/useDomNodeTextContent: hidden text must not count.
  return untraced(() => root?.innerText ?? "");
}

export function textOf(node: Node): string {
  return untraced(() => node.textContent ?? "");
}

export function detach(node: Node): void {
  node.parentNode?.removeChild(node);
}

/** Returns false if a listener has cancelled the event. */
export function dispatch(target: EventTarget, type: string, detail: object): boolean {
  return target.dispatchEvent(new CustomEvent(type, { detail, bubbles: true, cancelable: true }));
}

export function onEvents(types: string[], listener: (event: Event) => void): void {
  for (const type of types) addEventListener(type, listener, { capture: true, passive: true });
}
