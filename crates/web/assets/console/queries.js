/** The list of queries, or the one that the URL names. */

import { report } from "./api.js";
import { card, element, prose, update } from "./dom.js";
import { showQuery } from "./query.js";
import { queryTable, refreshIndexes } from "./query-table.js";
import { open, pageParams, poll, view } from "./shell.js";

const EMPTY = "No query is declared or posted. `tidings init` declares some for your database.";
const LEGEND =
  "A read brings one result up to date. An unchanged read found nothing new. Lag is the mean " +
  "time from a commit to the end of the read that it caused. Each node counts its own.";

function showList() {
  open("Queries");
  const filter = element("input", {
    type: "search",
    placeholder: "Filter by name or table",
    ariaLabel: "Filter",
  });
  const rows = element("div");
  const page = [card("Last five minutes", filter, rows), prose(LEGEND, "soft")];
  /** @type {import("./api.js").QueryActivity[]} */
  let queries = [];
  const render = () => {
    const wanted = filter.value.trim().toLowerCase();
    const matching = queries.filter(({ name, title, tables }) =>
      [name, title ?? "", ...tables].some((text) => text.toLowerCase().includes(wanted)),
    );
    update(rows, queries.length ? queryTable(matching) : prose(EMPTY, "empty"));
  };
  filter.oninput = render;
  poll(async () => {
    const activity = await report("activity");
    ({ queries } = activity);
    refreshIndexes(activity.health);
    if (!rows.isConnected) view.replaceChildren(...page);
    render();
  });
}

const name = pageParams.get("name");
if (name === null) showList();
else showQuery(name);
