/** Reads the data that a server has put into the document, where a first render gets it. */

import { parseJson } from "../refetch/bodies.js";
import { selectAll, textOf } from "../refetch/dom.js";

const STRING_LITERAL = /"[^"\\\n]*(?:\\.[^"\\\n]*)*"/g;

/** The JSON objects in scripts, and in the attributes of an application's root. */
export function embeddedObjects(): unknown[] {
  const scripts = selectAll(document, "script[type='application/json']").map(textOf);
  const roots = selectAll<HTMLElement>(document, "body > *");
  const attributes = roots.flatMap((root) => Object.values(root.dataset).map(String));
  return [...scripts, ...attributes].filter((text) => /^\s*\{/.test(text)).map(parseJson);
}

/** The strings in inline scripts, in which routers have encodings of their own. */
export function embeddedStrings(): unknown[] {
  const sources = selectAll(document, "script:not([src])").map(textOf);
  return sources.flatMap((source) => source.match(STRING_LITERAL) ?? []).map(parseJson);
}
