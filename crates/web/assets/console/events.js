/** The event log: its recent events, its orgs, their types and aggregates, and the events of each. */

import { report, request, urlOf } from "./api.js";
import { card, element, link, prose, recordTable, table, update } from "./dom.js";
import { clock, count } from "./format.js";
import { dataText, recentEvents } from "./recent-events.js";
import { open, pageParams, poll, retry, view } from "./shell.js";

const PAGE_SIZE = "50";
const LEVELS = ["Orgs", "Aggregate types", "Aggregates"];

const EMPTY = "Nothing is here. Try `tidings events append --help`.";

const path = pageParams.get("path") ?? "";
const segments = path.split("/").filter(Boolean);
const route = ["v1/events", ...segments.map(encodeURIComponent)].join("/");
/** Where this page starts: the `next` of the previous one. */
const start = pageParams.get("start");

/** @param {Record<string, string>} params */
function pageUrl(params) {
  return urlOf("console/events", params);
}

/**
 * @param {string | number | undefined} next
 * @param {string} label
 */
function nextLink(next, label) {
  return next !== undefined && link(pageUrl({ path, start: `${next}` }), label);
}

async function listing() {
  /** @type {{ items: { name: string, version?: number }[], next?: string }} */
  const { items, next } = await request(
    urlOf(route, { limit: PAGE_SIZE, ...(start && { after: start }) }),
  );
  const rows = items.map(({ name, version }) => [
    link(pageUrl({ path: name }), name.split("/").at(-1)),
    version !== undefined && count(version),
  ]);
  const version = segments.length === 2 ? "Version" : "";
  return card(
    LEVELS[segments.length] ?? "",
    nextLink(next, "Next page"),
    rows.length ? table([["Name"], [version, "number"]], rows) : prose(EMPTY, "empty"),
  );
}

async function aggregate() {
  /** @type {{ batches: import("./recent-events.js").Batch[], next?: number }} */
  const { batches, next } = await request(
    urlOf(route, { backwards: "true", limit: PAGE_SIZE, ...(start && { from: start }) }),
  );
  const rows = batches.flatMap(({ version, at, events }) =>
    events
      .toReversed()
      .map((event) => [
        count(version),
        clock(at),
        event.type,
        element(
          "code",
          "",
          dataText(event),
          event.meta !== undefined && element("div", "soft", `meta: ${JSON.stringify(event.meta)}`),
        ),
      ]),
  );
  return card(
    "Events, newest first",
    nextLink(next, "Older events"),
    recordTable([["Version", "number"], ["Time", "soft"], ["Type"], ["Data", "wide"]], rows),
  );
}

const names = ["Event log", ...segments];
const parents = names
  .slice(0, -1)
  .flatMap((name, depth) => [
    link(pageUrl({ path: segments.slice(0, depth).join("/") }), name),
    element("span", "soft", " / "),
  ]);
open(...parents, names.at(-1));
// Other tokens can read parts of the log, but this page starts by listing all of it.
await retry(() => report("declarations"));
poll(async () => {
  const content = await (segments.length < LEVELS.length ? listing() : aggregate());
  const isFirstPage = segments.length === 0 && !start;
  update(view, isFirstPage && (await recentEvents()), content);
});
