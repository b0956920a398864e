/**
 * Tells whether scripts have filled a live region from a response. The request for a badge in the
 * menu, or one that counts a visit, must be neither repeated nor the cause of a reload.
 */

import { parseJson } from "../../refetch/bodies.js";
import { isContent, isElement, KEPT, textOf } from "../../refetch/dom.js";
import { allOf, normalize, textsOf } from "../../texts/texts.js";
import { isWholePageLeftToFramework } from "../libraries.js";
import { baseOf } from "../morph/links.js";
import { regionsOf } from "../page-view.js";
import { modeOf } from "../safety/review.js";
import { nodesInOrder } from "../trace.js";

export function findRegionShowing(body: string): Element | undefined {
  const texts = allOf(textsOf(body));
  const lists = listsIn(parseJson(body));
  // An empty list has no text to look for, and a chart shows none.
  const isEmpty = lists.length > 0 && lists.every((list) => !list.length);
  const regions = isWholePageLeftToFramework() ? [] : regionsOf(document.documentElement).values();
  return [...regions].filter(baseOf).find((region) => {
    const nodes = nodesInOrder(region).filter(isFollowed);
    const made = nodes.filter((node) => !isElement(node) && isMadeByScript(node));
    const shown = normalize(made.map(textOf).join(" "));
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

function listsIn(value: unknown): unknown[][] {
  if (Array.isArray(value)) return [value];
  return value && typeof value === "object" ? Object.values(value).flatMap(listsIn) : [];
}
