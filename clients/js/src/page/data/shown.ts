/**
 * Tells whether scripts have filled a live region from a response. The request for a badge in the
 * menu, or one that counts a visit, must be neither repeated nor the cause of a reload.
 */

import { isContent, isElement, KEPT, textOf } from "../../refetch/dom.js";
import { isWholePageLeftToFramework } from "../libraries.js";
import { baseOf } from "../morph/links.js";
import { regionsOf } from "../page-view.js";
import { modeOf } from "../safety/review.js";
import { nodesInOrder } from "../trace.js";

/** A shorter text, such as "ok", is in many pages by chance. */
const TEXT_CHARS_MIN = 3;
const TEXTS_MAX = 500;

export function findRegionShowing(body: string): Element | undefined {
  const values = valuesIn(body);
  const lists = values.filter((value) => Array.isArray(value));
  const texts = values
    .flatMap((value) => (typeof value === "string" ? value.split(/<[^>]*>/) : []))
    .map((text) => text.trim())
    .filter((text) => text.length >= TEXT_CHARS_MIN)
    .slice(0, TEXTS_MAX);
  // An empty list has no text to look for, and a chart shows none.
  const isEmpty = lists.length > 0 && lists.every((list) => !list.length);
  const regions = isWholePageLeftToFramework() ? [] : regionsOf(document.documentElement).values();
  return [...regions].filter(baseOf).find((region) => {
    const nodes = nodesInOrder(region).filter(isFollowed);
    const made = nodes.filter((node) => !isElement(node) && isMadeByScript(node));
    const shown = made.map(textOf).join("\n");
    const isChart = (node: Node) =>
      node.nodeName === "CANVAS" || (node.nodeName === "svg" && !baseOf(node));
    return (
      texts.some((text) => shown.includes(text)) ||
      (isEmpty && made.length > 0) ||
      (lists.length > 0 && nodes.some(isChart))
    );
  });
}

function isFollowed(node: Node): boolean {
  const parent = node.parentElement;
  return isContent(node) && parent !== null && !parent.closest(KEPT) && modeOf(parent) !== "morph";
}

function isMadeByScript(text: Node): boolean {
  return baseOf(text)?.nodeValue !== text.nodeValue;
}

/** Returns the values at every depth of JSON, and any other body as one value. */
function valuesIn(body: string): unknown[] {
  const values: unknown[] = [];
  try {
    JSON.parse(body, (_key, value) => {
      values.push(value);
      return value;
    });
    return values;
  } catch {
    return [body];
  }
}
