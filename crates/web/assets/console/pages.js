/** The routes whose pages are live, or the one that the URL names: why its pages refetch. */

import { report, urlOf } from "./api.js";
import { badge, card, element, link, notice, prose, table, tiles, update } from "./dom.js";
import { LAGS, lagFindings } from "./findings.js";
import { count, duration, plural } from "./format.js";
import { FAILING, RESTLESS, recentRefetches, refusedNotice, routeTable } from "./route-table.js";
import { open, pageParams, poll, view } from "./shell.js";
import { sqlBlock } from "./sql.js";

/** @import { Advice, RouteReport } from "./api.js" */

const OFF = "Recordings are off. Add `[recordings]` to the configuration to make pages live.";
const EMPTY = "No request has been recorded yet. Open a page that has the script.";
const LEGEND =
  "A page refetches when what it read has `changed`, when the server is `unsure` of that, or when " +
  "its recording has `expired`. Each node counts its own.";

/** @type {Record<string, string>} */
const CAUSES = {
  write: "A write changed a result",
  "coarse-write": "A write may have changed a result",
  clock: "A clock changed a result, or may have",
  poll: "A poll found a result changed, or could not rule that out",
  interruption: "The change stream was interrupted, or the schema or the settings changed",
  "own-write": "A write to a table that the route itself writes",
  echo: "A refetch wrote what the page shows, some minutes earlier",
  replica: "A replica may have lacked a recent write",
  cache: "A cache answered a refetch, or a cached value expired",
  "write-during-request": "A write while the page loaded",
  "no-old-values": "A write while the page loaded, without old values",
  "rewritten-row": "Several writes to one row while the page loaded",
  "first-use": "The table was not followed yet",
  "long-window": "Too many writes while the page loaded",
  failure: "A statement could not be planned or read",
  limit: "A limit of the server",
  "max-age": "The recording reached its maximum age",
  unknown: "The server had restarted, or had forgotten or never received the recording",
};

/** @type {Record<string, [import("./dom.js").Tone, string]>} */
const PRECISIONS = {
  unfollowed: ["bad", "Not followed"],
  polled: ["warning", "Polled"],
  tables: ["warning", "Refetches after any write to its tables"],
  touch: ["plain", "Refetches after a write to rows that it may read"],
};

function showList() {
  open("Live pages");
  poll(async () => {
    const { routes, ignore_advice, lagging_statements, refused_recorders, unmatched_routes } =
      await report("activity");
    const refused = refusedNotice(refused_recorders);
    if (!routes?.length) return update(view, refused, prose(routes ? EMPTY : OFF, "empty"));
    const list = card("Last five minutes", "", routeTable(routes));
    const advice = ignore_advice && adviceNotice(ignore_advice);
    update(
      view,
      refused,
      advice,
      list,
      unmatchedNote(unmatched_routes ?? []),
      prose(LEGEND, "soft"),
      laggingCard(lagging_statements ?? []),
    );
  });
}

/** @param {string[]} names */
function unmatchedNote(names) {
  const text = `Entries of \`recordings.routes\` that match no route above: \`${names.join("`, `")}\`.`;
  return names.length > 0 && prose(text);
}

/** @param {Advice} advice */
function adviceNotice({ title, text, fix, statement }) {
  const setting = fix && element("pre", "", fix);
  return notice("warning", title, prose(text), setting, statement && sqlBlock(statement));
}

/** @param {NonNullable<import("./api.js").Activity["lagging_statements"]>} statements */
function laggingCard(statements) {
  const rows = statements.flatMap(({ title, lagging }) =>
    lagFindings(lagging).map((finding) => [
      title,
      badge(finding.tone, finding.title),
      finding.evidence,
    ]),
  );
  const advice = Object.entries(LAGS)
    .filter(([kind]) => statements.some(({ lagging }) => lagFindings(lagging)[0]?.kind === kind))
    .map(([, { title, advice }]) => prose(`${title}: ${advice}`, "soft"));
  const list = table([["Statements"], ["State"], ["", "wide"]], rows);
  return rows.length > 0 && card("Statements that lag", "at present", list, ...advice);
}

/** @param {string} name */
function showRoute(name) {
  open(link(urlOf("console/pages"), "Live pages"), element("span", "soft", " / "), name);
  poll(async () => {
    const route = await report("route", { name });
    const advice = [...route.write_advice, ...route.advice].map(adviceNotice);
    const failing = route.is_failing && notice("bad", FAILING.title, prose(FAILING.text));
    const restless = route.is_restless && notice("bad", RESTLESS.title, prose(RESTLESS.text));
    update(view, failing, restless, ...advice, figures(route), causes(route), statements(route));
  });
}

/** @param {RouteReport} route */
function figures(route) {
  const { requests, changed, unsure, expired, delayed } = route;
  const reasons = Object.entries({ changed, unsure, expired }).map(
    ([reason, { recent }]) => `${count(recent)} ${reason}`,
  );
  if (route.failed.recent > 0) reasons.push(`${count(route.failed.recent)} failed attempts`);
  const isLive = route.mode === "live";
  const mean = duration(route.mean_duration_seconds ?? Number.NaN);
  return tiles([
    ["Open pages", count(route.open_pages), isLive ? "on this node" : `in mode ${route.mode}`],
    ["Requests, 5 min", count(requests.recent), `${mean} on average`],
    [
      `${isLive ? "Refetches" : "Signals"}, 5 min`,
      count(recentRefetches(route)),
      reasons.join(", "),
    ],
    [
      "Delayed, 5 min",
      count(delayed.recent),
      `by ${duration(route.mean_delay_seconds)} on average`,
    ],
  ]);
}

/** @param {RouteReport} route */
function causes({ causes }) {
  const rows = causes.map(({ cause, table, columns, refetches, unchanged }) => [
    CAUSES[cause] ?? cause,
    table && element("code", "", table),
    element("code", "excerpt", columns.join(", ")),
    count(refetches.recent),
    count(refetches.total),
    count(unchanged.total),
  ]);
  const list = table(
    [
      ["Cause", "excerpt"],
      ["Table"],
      ["Columns"],
      ["5 min", "number"],
      ["In all", "number"],
      ["Changed nothing", "number"],
    ],
    rows,
  );
  const none = prose("None of its pages has had to refetch.", "empty");
  return card("Why its pages refetch", "since the server started", rows.length ? list : none);
}

/** @param {RouteReport} route */
function statements({ statements }) {
  const items = statements.map(({ precision, sql, cause, fix, seen_seconds_ago }) => {
    const [tone, title] = PRECISIONS[precision] ?? ["plain", precision];
    const seen = element("span", "soft", `last seen ${duration(seen_seconds_ago)} ago`);
    const heading = element("div", "title", badge(tone, title), seen_seconds_ago >= 60 && seen);
    return element(
      "div",
      "stack",
      heading,
      prose(`Cause: ${cause}`),
      prose(`Fix: ${fix}`),
      sqlBlock(sql),
    );
  });
  const title = "Statements that are followed coarsely or not at all";
  return items.length > 0 && card(title, plural(items.length, "statement"), ...items);
}

const name = pageParams.get("name");
if (name === null) showList();
else showRoute(name);
