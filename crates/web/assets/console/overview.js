/**
 * The overview: what has failed, the traffic, and the sources in use.
 *
 * The counters come from the status stream, which more callers may read than the operator's reports.
 */

import { connect } from "../client.js";
import { BASE, isDenied, ownToken, readEvents, report, request, urlOf } from "./api.js";
import { Chart } from "./chart.js";
import { badge, card, element, facts, link, notice, prose, recordTable, update } from "./dom.js";
import { bytes, clock, count, duration } from "./format.js";
import { lagNotice, queryNotices, queryTable, refreshIndexes } from "./query-table.js";
import { refusedNotice, routeNotices, routeTable } from "./route-table.js";
import { open, poll, showState, view } from "./shell.js";
import { webhookCard, webhookNotice } from "./webhooks.js";

/**
 * @typedef {{ name: string, changes: number, gaps: number } & Record<string, unknown>} Source
 * @typedef {object} Sample
 * @property {string} version
 * @property {number} uptime_s
 * @property {number} told The deliveries so far.
 * @property {Record<string, number>} followers
 * @property {Source[]} worlds
 */

const SAMPLES_KEPT = 120;
const ROUTES_SHOWN = 5;
const QUERIES_SHOWN = 5;
const CHANGES_SHOWN = 12;

/** @type {Record<string, { title: string, page?: string, figures: Record<string, string> }>} */
const SOURCES = {
  queries: {
    title: "Live queries",
    page: "console/queries",
    figures: { results: "Results", reads: "Database reads" },
  },
  channels: {
    title: "Channels",
    page: "console/channels",
    figures: { topics: "Subscribed topics", present: "Members" },
  },
  pusher: { title: "Pusher channels", figures: { present: "Sockets with presence" } },
  events: { title: "Event log", page: "console/events", figures: { aggregates: "Aggregates" } },
  documents: { title: "Documents", page: "library/", figures: { documents: "Documents" } },
  holds: { title: "Held streams", page: "console/holds", figures: { held: "Subscribers" } },
};

const TRANSPORTS = {
  websocket: "WebSockets",
  webtransport: "WebTransport sessions",
  sse: "SSE streams",
  ndjson: "NDJSON streams",
  hold: "Held streams",
  pusher: "Pusher sockets",
};

/** @type {Record<string, string>} */
const FAILURES = {
  bus: "NATS is unavailable, so the sources that use it fail",
  certificate: "The certificate cannot be reloaded",
  channels: "Channels have failed",
  configuration: "The configuration cannot be reloaded",
  database: "Live queries have lost the database",
  documents: "The document store has failed",
  events: "The event log has failed",
  issuer: "The signing keys cannot be fetched",
  notify: "Postgres notifications are not arriving",
  storage: "Storage is full, so writes fail",
  tokens: "The tokens cannot be reloaded",
};

/** @type {Record<string, string>} */
const WARNINGS = {
  check: "The sampling check is late",
  jwt: "Users' tokens are being rejected",
  lock: "A table is locked",
};

const STREAM_LATE =
  "Streaming resumes by itself. To avoid this, keep write transactions short, and backfill in " +
  "batches.";

const RELOAD = "Correct the database, or correct the configuration and run `tidings reload`.";

const ASLEEP =
  "The server has closed its database connections (`database.sleep_after_ms`). The next request " +
  "opens them again.";

const about = element("div", "title");
const problems = element("div", "stack");
const pages = element("div", "stack");
const queries = element("div", "stack");
const pusher = element("div", "stack");
const holders = element("div", "stack");
const webhooks = element("div", "stack");
const cards = element("div", { id: "cards", className: "stack" });
const changes = element("div");
const news = Object.assign(card("Document changes", "", changes), { id: "news", hidden: true });
const traffic = [
  { title: "Changes in all sources", total: totalChanges },
  { title: "Deliveries", total: (/** @type {Sample} */ sample) => sample.told },
].map(({ title, total }) => ({
  total,
  rates: /** @type {number[]} */ ([]),
  chart: new Chart({ title, labels: ["per second"], stepSeconds: 1, format: count }),
}));
/** @type {import("./api.js").Health | null} */
let health = null;

/** @param {Sample} sample */
function totalChanges({ worlds }) {
  return worlds.reduce((sum, source) => sum + source.changes, 0);
}

/** @param {Source} source */
function isInUse(source) {
  const figures = Object.keys(SOURCES[source.name]?.figures ?? {});
  // The source of queries exists only if a database is configured.
  return source.name === "queries" || ["changes", ...figures].some((figure) => source[figure]);
}

/** @param {Source} source */
function titleOf({ name }) {
  return SOURCES[name]?.title ?? name;
}

/** @param {Source} source */
function captureBadge({ name, capture, stream_is_late, poll_interval_seconds }) {
  const polled = `polled every ${duration(Number(poll_interval_seconds))}`;
  if (name !== "queries") return false;
  if (capture === "poll") return badge("plain", polled);
  return stream_is_late ? badge("warning", polled) : badge("good", "streaming");
}

/** @param {Source} source */
function sourceCard(source) {
  const { page, figures = {} } = SOURCES[source.name] ?? {};
  const { asleep, connected, writable, disabled, leader, retained_wal_bytes: wal } = source;
  const lag = Number(source.stream_lag_seconds);
  const replicaLag = Number(source.replica_lag_seconds);
  const broken = Array.isArray(disabled) ? disabled.join(", ") : "";
  /** @type {[string, string][]} */
  const counts = Object.entries({ ...figures, changes: "Changes" }).map(([figure, label]) => [
    label,
    count(Number(source[figure])),
  ]);
  return card(
    titleOf(source),
    page && link(urlOf(page), "View"),
    facts([
      ["Database", asleep === true && badge("plain", "asleep")],
      ["Database", !asleep && connected === false && badge("bad", "disconnected")],
      ["Capture", !asleep && connected === true && captureBadge(source)],
      ["Stream lag", lag >= 1 && badge("warning", duration(lag))],
      ["Replica lag", replicaLag >= 1 && badge("warning", duration(replicaLag))],
      ["Writes", writable === false && badge("bad", "disabled")],
      ...counts,
      ["Gaps reported", source.gaps > 0 && badge("warning", count(source.gaps))],
      ["Retained WAL", Number(wal) > 0 && bytes(Number(wal))],
      ["Reads the WAL", leader === true && "this node"],
    ]),
    asleep === true && prose(ASLEEP, "soft"),
    broken && element("p", "error", `Disabled: ${broken}`),
  );
}

/** @param {Sample} sample */
function showSources({ worlds, followers }) {
  const order = Object.keys(SOURCES);
  const used = worlds
    .filter(isInUse)
    .sort((left, right) => order.indexOf(left.name) - order.indexOf(right.name));
  const unused = worlds.filter((source) => !isInUse(source)).map(titleOf);
  /** @type {[string, string | false][]} */
  const transports = Object.entries(TRANSPORTS).map(([name, label]) => [
    label,
    Boolean(followers[name]) && count(followers[name] ?? 0),
  ]);
  const subscriptions = facts([["Subscriptions", count(followers.watches ?? 0)], ...transports]);
  update(
    cards,
    element("div", "grid sources", ...used.map(sourceCard), card("Clients", "", subscriptions)),
    unused.length > 0 && prose(`Other sources, unused so far: ${unused.join(", ")}.`, "soft"),
  );
  const hasDocuments = used.some(({ name }) => name === "documents");
  if (news.hidden && (hasDocuments || used.length === 0)) followDocuments();
}

/** @param {Sample} sample */
function showAbout({ version, uptime_s }) {
  const memory = health?.memory;
  const parts = [`Version ${version}`, `up ${duration(Math.max(1, uptime_s))}`];
  if (memory?.budget_bytes) {
    parts.push(`memory ${bytes(memory.resident_bytes)} of ${bytes(memory.budget_bytes)}`);
  }
  update(about, health && verdict(), element("span", "soft", parts.join(" · ")));
}

function verdict() {
  if (!problems.hasChildNodes()) return badge("good", "Healthy");
  return badge(problems.querySelector(".bad") ? "bad" : "warning", "Needs attention");
}

/** @param {string} message Of the form `CAUSE; FIX`, or the cause alone. */
function causeAndFix(message) {
  const [cause = "", ...fix] = message.split("; ");
  return [prose(cause), fix.length > 0 && prose(`Fix: ${fix.join("; ")}`)];
}

/**
 * One notice for each cause. An outage of NATS fails several components.
 * @param {import("./api.js").Health["sources"]} sources
 */
function failureNotices(sources) {
  const isEffect = (/** @type {string} */ name, /** @type {string} */ problem) =>
    name !== "bus" && sources.bus?.problem && problem.includes("NATS");
  return Object.entries(sources).flatMap(([name, { problem }]) =>
    problem && (name === "storage" || !isEffect(name, problem))
      ? [notice("bad", FAILURES[name] ?? name, ...causeAndFix(problem))]
      : [],
  );
}

async function followSamples() {
  /** @type {Sample | undefined} */
  let previous;
  for await (const { name, data: sample } of readEvents(urlOf("v1/status/stream"))) {
    if (name !== "sample") continue;
    if (!about.isConnected) {
      const charts = element("div", "grid", ...traffic.map(({ chart }) => chart.element));
      const reports = [pages, cards, pusher, webhooks, queries, holders];
      view.replaceChildren(about, problems, ...reports, charts, news);
    }
    showState("live");
    showAbout(sample);
    showSources(sample);
    for (const { total, rates, chart } of traffic) {
      if (previous) rates.push(Math.max(0, total(sample) - total(previous)));
      if (rates.length > SAMPLES_KEPT) rates.shift();
      chart.show([rates]);
    }
    previous = sample;
  }
}

/** @param {import("./api.js").Reports["activity"]} activity */
function showActivity(activity) {
  ({ health } = activity);
  refreshIndexes(health);
  const failures = failureNotices(health?.sources ?? {});
  const { lag, ...faults } = health?.warnings ?? {};
  const warnings = Object.entries(faults).flatMap(([name, text]) =>
    text ? [notice("bad", WARNINGS[name] ?? name, ...causeAndFix(text))] : [],
  );
  const disabled = activity.disabled.flatMap(causeAndFix);
  if (disabled.length > 0) disabled.push(prose(RELOAD, "soft"));
  // Queries fail and lag as an effect of these.
  const hasCause = failures.length + warnings.length + disabled.length > 0;
  const memory = "New subscriptions are refused until the server is within its memory budget.";
  update(
    problems,
    ...failures,
    ...warnings,
    refusedNotice(activity.refused_recorders),
    disabled.length > 0 && notice("bad", "Disabled until they fit the database", ...disabled),
    health?.memory?.over && notice("bad", "Memory is short", prose(memory)),
    lag && notice("warning", "The change stream is late", prose(lag), prose(STREAM_LATE)),
    lagNotice(activity, "slowed"),
    !hasCause && lagNotice(activity, "behind"),
    ...(hasCause ? [] : routeNotices(activity.routes ?? [])),
    ...(hasCause ? [] : queryNotices(activity.queries)),
    ...activity.webhooks.map(webhookNotice),
  );
  update(webhooks, webhookCard(activity.webhooks));
  update(holders, memoryCard(activity.health?.memory));
  update(pusher, activity.pusher.length > 0 && pusherCard(activity.pusher));
  showPages(activity.routes);
  const all = link(urlOf("console/queries"), "All queries");
  update(
    queries,
    activity.queries.length > 0 &&
      card(
        "Costliest queries, last five minutes",
        all,
        queryTable(activity.queries, QUERIES_SHOWN),
      ),
  );
}

/** @param {import("./api.js").Memory | null | undefined} memory */
function memoryCard(memory) {
  if (!memory?.holders.length) return false;
  const rows = memory.holders.map((holder) => [holder.name, bytes(holder.bytes)]);
  const list = recordTable([["Caller"], ["Memory", "number"]], rows);
  const ended = `${count(memory.ended_results)} results were ended to stay within the budget.`;
  const note = memory.ended_results > 0 && prose(ended, "soft");
  return card("Who holds the most memory", "on this node", list, note);
}

/** @param {import("./api.js").PusherApp[]} apps */
function pusherCard(apps) {
  const rows = apps.map((app) => {
    const refused = Object.entries(app.refused)
      .filter(([, total]) => total > 0)
      .map(([cause, total]) => badge("warning", `${cause}: ${count(total)}`));
    return [
      app.name,
      app.id,
      app.has_webhook ? "on" : "off",
      count(app.connections),
      count(app.events),
      app.client_events ? count(app.client_events_sent) : "off",
      app.lost > 0 ? badge("warning", count(app.lost)) : "0",
      refused.length > 0 ? element("span", "title", ...refused) : "none",
    ];
  });
  const list = recordTable(
    [
      ["Name"],
      ["ID"],
      ["Webhook"],
      ["Connections", "number"],
      ["Server events", "number"],
      ["Client events", "number"],
      ["Closed after a loss", "number"],
      ["Refused", "wide"],
    ],
    rows,
  );
  const hint = "To see the events, run `tidings watch pusher:NAME`. The log explains refusals.";
  return card("Pusher applications", "on this node", list, prose(hint, "soft"));
}

/** @param {import("./api.js").RouteActivity[] | null} routes Null if recordings are off. */
function showPages(routes) {
  const all = link(urlOf("console/pages"), "All routes");
  const none = prose("No page has subscribed yet.", "soft");
  const list = routes?.length ? routeTable(routes, ROUTES_SHOWN) : none;
  update(pages, routes && card("Live pages, last five minutes", all, list));
}

async function refreshActivity() {
  try {
    showActivity(await report("activity"));
  } catch (error) {
    if (!isDenied(error)) throw error;
    const signIn = link(urlOf("console/queries"), "Sign in");
    const rest = " with a console token to see the causes of failures, and what queries cost.";
    update(queries, element("p", "empty", signIn, rest));
    await new Promise(() => {});
  }
}

async function followDocuments() {
  news.hidden = false;
  const { dev } = await request(urlOf("v1/whoami")).catch(() => ({}));
  const command = `curl -X PUT -d '# Tea' ${urlOf("v1/documents/notes/tea.md")}`;
  const hint = `Nothing was written after this page loaded.${dev ? ` Try \`${command}\`` : ""}`;
  /** @type {string[][]} */
  const rows = [];
  connect({ url: BASE, token: ownToken() }).watch("/", { minGapMs: 500 }, (change) => {
    // Until the watch is live, the page cannot know that nothing was written.
    if (change.kind === "state" && change.state !== "live") return;
    const time = clock(Date.now());
    if (change.kind === "change") rows.unshift([time, change.op, change.name, `${change.version}`]);
    if (change.kind === "gap") rows.unshift([time, "gap", change.reason, ""]);
    rows.splice(CHANGES_SHOWN);
    const list = recordTable([["Time", "soft"], ["Change"], ["Path", "wide"], ["Version"]], rows);
    update(changes, rows.length ? list : prose(hint, "soft"));
  });
}

open("Overview");
poll(followSamples);
poll(refreshActivity);
