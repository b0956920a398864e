/** Writes the listener with which a page could be updated in place, for the browser's console. */

import type { Change } from "../morph/change.js";
import { flatten } from "../morph/diff.js";
import type { Trace } from "../trace.js";
import { Setup } from "./setup.js";

/** The file and the line of a frame, in any browser's format. */
const FRAME = /([^/?\s]*)(?:\?\S*)?:(\d+):\d+\)?$/gm;

/** Call before the changes are applied. The loader keeps stacks only in development. */
export function recipeFor(changes: Change[], trace: Trace): string | undefined {
  if (!trace.stacks) return undefined;
  const setup = new Setup(trace);
  const needs = changes
    .flatMap(flatten)
    .flatMap((change) => (change.live ? setup.needsOf(change, change.live) : []));
  // A second line for an element that a query has found would set it up twice.
  const isQueried = (element: Element) =>
    needs.some(({ source }) => source?.[1] && element.matches(source[0]));
  const sources = new Map(
    needs.flatMap(({ source, hazard }) =>
      source && (source[1] || !isQueried(hazard.element)) ? [source] : [],
    ),
  );
  const lines = [...sources].map(([selector, query]) => {
    const scripts = scriptsIn(trace.stacks?.get(query) ?? "") || "your scripts";
    const quoted = JSON.stringify(selector);
    const candidates = `[root, ...root.querySelectorAll(${quoted})]`;
    const matches = `${candidates}.filter((element) => element.matches(${quoted}))`;
    return `    ${matches}.forEach((element) => { /* as in ${scripts} */ });`;
  });
  return [
    "With this listener, Tidings leaves the setup of new elements to you. Complete or delete each inner line:",
    'document.addEventListener("tidings:updated", ({ detail }) => {',
    "  for (const root of detail.added) { // such as a new row",
    ...lines,
    "  }",
    "  for (const element of detail.changed) { /* renew what scripts have derived from it */ }",
    "});",
  ].join("\n");
}

/** Names each file once, with its innermost line. The first frame is the loader's. */
function scriptsIn(stack: string): string {
  const [, ...frames] = stack.matchAll(FRAME);
  const lines = new Map(frames.reverse().map(([, file, line]) => [file || "this page", line]));
  return Array.from(lines, ([file, line]) => `${file}:${line}`).join(", ");
}
