/** Distinguishes the reads and the writes of GraphQL, which share a URL. */

import { parseJson } from "./bodies.js";

/** Block strings, strings and comments are single tokens, so that their content is skipped. */
const TOKEN = /"""(?:\\"""|.)*?"""|"(?:\\.|[^"\\])*"|#[^\n\r]*|@?\w+|[{}()]/gs;

/**
 * Returns the type of the operations that a request's body selects. A batch with any mutation is
 * one. It is undefined for other bodies, including persisted queries.
 */
export function operationType(body: string): "query" | "mutation" | undefined {
  const json = parseJson(body);
  const decoded = json ?? { query: new URLSearchParams(body).get("query") ?? body };
  const types = [decoded].flat().flatMap((request) => {
    const { query, operationName, variables, extensions, ...others } = Object(request);
    const all = typeof query === "string" ? operationsOf(query) : [];
    const named = all.filter(([, name]) => name === operationName);
    const selected = (named.length ? named : all).map(([type = "query"]) => type);
    // A request that saves a query under a title also has that member.
    return selected.length && !Object.keys(others).length ? selected : [...selected, "unknown"];
  });
  if (types.includes("mutation")) return "mutation";
  // Any text that begins with a brace looks like a query.
  return json && types.length && types.every((type) => type === "query") ? "query" : undefined;
}

/** Returns the words before each outermost `{`, such as `["mutation", "Add"]`. */
function operationsOf(document: string): string[][] {
  const definitions: string[][] = [];
  let words: string[] = [];
  let depth = 0;
  for (const [token] of document.matchAll(TOKEN)) {
    if (token === "{" && !depth) definitions.push(words);
    if (token === "}" && depth === 1) words = [];
    if (token === "{" || token === "(") depth++;
    else if (token === "}" || token === ")") depth--;
    else if (!depth && /^\w/.test(token)) words.push(token);
  }
  return definitions.filter(([keyword]) => keyword !== "fragment");
}
