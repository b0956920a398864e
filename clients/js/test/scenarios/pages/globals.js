/** What the pages in `reads.js` use. */

import { connectPage } from "@tidings/client/page";
import { post, readRecord } from "./api.js";

/** Sets the text of the only element with this tag, which it adds if necessary. */
function show(tag, text) {
  const element =
    document.querySelector(tag) ?? document.body.appendChild(document.createElement(tag));
  element.textContent = text;
}

globalThis.tools = { ...globalThis.settings, connectPage, post, readRecord, show };
