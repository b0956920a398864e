/** The demo's tab with a webhook. Its receiver publishes each request to a channel. */

import { urlOf } from "../console/api.js";
import { badge, element, update } from "../console/dom.js";
import { highlight } from "./code.js";

/** @typedef {{ row: object }[]} Rows */
/** @typedef {{ op: string, rows?: Rows, set?: Rows, drop?: string[][] }} Item */
/** @typedef {{ id: string, body: { timestamp: string, data: Item[] } }} Request */

const OUTAGE = "Not live: the server cannot be reached. The page reconnects by itself.";

/** As many as the channel's `history`. */
const REQUESTS_MAX = 10;

const list = /** @type {HTMLElement} */ (document.getElementById("requests"));
const outage = /** @type {HTMLElement} */ (document.getElementById("outage"));

/** @param {Item} item */
function linesOf({ rows = [], set = [], drop = [] }) {
  const written = [...rows, ...set].map(({ row }) => JSON.stringify(row));
  return [...written, ...drop.map((key) => `drop ${JSON.stringify(key)}`)];
}

/** @param {Request} request */
function show({ id, body }) {
  const time = new Date(body.timestamp).toLocaleTimeString();
  const kinds = body.data.map((item) => badge("good", item.op));
  const heading = element("p", "", element("b", "", "POST"), ...kinds, element("span", "", time));
  const rows = element("pre", "", ...highlight(body.data.flatMap(linesOf).join("\n")));
  const text = element("pre", "", `webhook-id: ${id}\n\n${JSON.stringify(body, null, 2)}`);
  const details = element("details", "", element("summary", "", "The request"), text);
  list.prepend(element("li", "", heading, rows, details));
  list.children[REQUESTS_MAX]?.remove();
}

const params = { scope: "channel:deliveries", last: String(REQUESTS_MAX) };
const events = new EventSource(urlOf("v1/watch", params));
events.addEventListener("event", ({ data }) => show(JSON.parse(data).data));
// The channel's last events follow a gap.
events.addEventListener("gap", () => list.replaceChildren());
events.onopen = () => update(outage);
events.onerror = () => update(outage, OUTAGE);
