/** Assembles the demo's first tab, around the frames of two live pages. */

import { update } from "../console/dom.js";
import { sqlBlock } from "../console/sql.js";
import { highlight } from "./code.js";
import { Frame } from "./frame.js";
import { Refetches } from "./refetches.js";

const OUTAGE = "Not live: the server cannot be reached. The pages reconnect by themselves.";

/** @param {string} id */
function part(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}

function showOutage() {
  update(part("outage"), frames.some((frame) => frame.isOffline) && OUTAGE);
}

const refetches = new Refetches(part("refetches"));
/** @type {Frame[]} */
const frames = [];
for (const pane of part("panes").children) frames.push(new Frame(pane, refetches, showOutage));

for (const block of part("code").children) {
  block.replaceChildren(...sqlBlock(block.textContent ?? "").childNodes);
}
for (const block of part("additions").querySelectorAll("pre")) {
  block.replaceChildren(...highlight(block.textContent ?? ""));
}

function showFramework() {
  const chosen = part("frameworks").querySelector(":checked")?.getAttribute("value");
  for (const lines of part("additions").children) {
    lines.toggleAttribute("hidden", lines.getAttribute("data-framework") !== chosen);
  }
}
part("frameworks").onchange = showFramework;
// A browser restores the choice after Back.
addEventListener("pageshow", showFramework);
