/**
 * Shows the text that a response has outside its `data-live` elements, such as a count in the header.
 * Only the elements with other text are updated. If that is unsafe, the page is stale, but it is
 * neither reloaded nor shows the notice, since its author has not asked for that part to be live.
 */

import { childrenOf, isElement, KEPT } from "../refetch/dom.js";
import { type Hazard, hazard } from "./hazard.js";
import { type Host, View } from "./view.js";

const IGNORED = `[data-live], ${KEPT}, script, style, template, noscript, [hidden]`;

export class Outside extends View {
  /** The texts of a response that differs from the base, and yet counts as shown. */
  #accepted: string | undefined;
  readonly #isExact: boolean;

  /** Unless the base `isExact`, it has the work of scripts, which an update would remove. */
  constructor(host: Host, isExact: boolean) {
    super(host);
    this.#isExact = isExact;
  }

  /** Takes the texts of the body `next` for those that the page shows. */
  accept(next: Element): void {
    this.#accepted = textOf(next);
  }

  /**
   * Returns true if it has changed. `mayLackMessage` says that `base` can have a one-time message,
   * and `obstacle` is a reason not to update the page.
   */
  showBody(base: Element, next: Element, mayLackMessage: boolean, obstacle?: Hazard): boolean {
    const known = new Set(textsOf(base));
    const mayLack = mayLackMessage || (!this.#isExact && this.#accepted === undefined);
    if (mayLack && textsOf(next).every((text) => known.has(text))) this.accept(next);
    if (textOf(next) === (this.#accepted ?? textOf(base))) return this.show({ regions: [] });
    if (!this.#isExact) {
      const finding = "has other text outside data-live, and its first response is unknown";
      return this.show({ regions: [], hazard: hazard("modified", document.body, finding) });
    }
    this.#accepted = undefined;
    return this.show({ regions: [{ base, next }], hazard: obstacle });
  }

  protected override isIgnored(base: Element, next: Element): boolean {
    return textOf(base) === textOf(next);
  }

  protected override canReload(): boolean {
    return false;
  }
}

function textOf(root: Element): string {
  return textsOf(root).join("\n");
}

function textsOf(node: Node): string[] {
  if (isElement(node)) return node.matches(IGNORED) ? [] : childrenOf(node).flatMap(textsOf);
  const text = node instanceof Text ? node.data.trim() : "";
  return text ? [text] : [];
}
