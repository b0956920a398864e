/** Highlights code, and shows the source of `app.js` as the server has served it. */

import { element } from "../console/dom.js";
import { sqlBlock } from "../console/sql.js";

const REGION = /^\/\/ #region (\w+)\n(.*?)\n\/\/ #endregion/gms;
const TYPES = /^\/\*\*.*?\*\/\n/gms;

/** A comment, a template, a string, a word, or any other character. */
const TOKEN = /\/\/.*|`[^`]*`|"[^"]*"|data-live|\w+|[\s\S]/g;
const KEYWORDS = new Set("async await const export from function import return".split(" "));
const API = new Set(["live", "mutate", "query", "subscribe"]);
const ADDITION = /^([Tt]idings\w*|Live\w*|live[A-Z]\w*|instrument|data-live)$/;

/**
 * @param {string} token
 * @param {string | undefined} next The character after it.
 */
function highlightToken(token, next) {
  if (token.startsWith("`")) {
    const [opening = ""] = /^`\s*/.exec(token) ?? [];
    return element("span", "", opening, ...sqlBlock(token.slice(1, -1)).childNodes, "`");
  }
  if (token.startsWith("//")) return element("span", "soft", token);
  if (token.startsWith('"')) return element("span", "literal", token);
  if (KEYWORDS.has(token)) return element("span", "keyword", token);
  const isOurs = ADDITION.test(token) || (API.has(token) && next === "(");
  return isOurs ? element("b", "parameter", token) : token;
}

/** @param {string} code */
export function highlight(code) {
  return Array.from(code.matchAll(TOKEN), ({ 0: token, index }) =>
    highlightToken(token, code[index + token.length]),
  );
}

/** Returns a block for each region, whose ID is `code-NAME`. */
export async function codeBlocks() {
  const response = await fetch(new URL("app.js", import.meta.url));
  if (!response.ok) throw new Error(`HTTP ${response.status}`);
  const regions = (await response.text()).matchAll(REGION);
  return Array.from(regions, ([, name, source = ""]) =>
    element("pre", { id: `code-${name}` }, ...highlight(source.replace(TYPES, ""))),
  );
}
