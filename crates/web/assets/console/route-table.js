/** The table that ranks routes by their recent refetches, and their notices for the overview. */

import { urlOf } from "./api.js";
import { badge, element, link, notice, prose, table } from "./dom.js";
import { count, duration, percent } from "./format.js";

/** @import { RouteActivity } from "./api.js" */
/** @typedef {{ tone: import("./dom.js").Tone, title: string, text: string }} Problem */

const NOTICES_MAX = 3;

/** @type {Problem} */
export const RESTLESS = {
  tone: "bad",
  title: "Does not come to rest",
  text: "Most of its refetches lead straight to another, although no change was found.",
};

/** @type {Problem} */
export const FAILING = {
  tone: "bad",
  title: "Refetches fail",
  text:
    "Its recent refetches have failed, which leaves pages out of date. " +
    "Look for requests with the header `Tidings-Refetch` in the logs of the application and its proxy.",
};

/** @param {number | null} calls */
export function refusedNotice(calls) {
  const text =
    `Calls without a token that can record, in the last five minutes: ${count(calls ?? 0)}. ` +
    "Their pages are not live. Give the application a `TIDINGS_TOKEN` from `tidings token add --record`.";
  return Boolean(calls) && notice("bad", "A recorder is refused", prose(text));
}

/** @param {RouteActivity} route */
export function recentRefetches({ changed, unsure, expired }) {
  return changed.recent + unsure.recent + expired.recent;
}

/**
 * What its users or the application can notice, the worst first.
 * @param {RouteActivity} route
 */
function problemsOf(route) {
  /** @type {(Problem | false)[]} */
  const problems = [
    route.is_failing && FAILING,
    route.unfollowed_statements > 0 && {
      tone: "bad",
      title: "Not fully followed",
      text: "Its pages can be out of date, because a statement is not followed.",
    },
    route.is_restless && RESTLESS,
    route.write_advice[0] !== undefined && {
      tone: "warning",
      title: route.write_advice[0].title,
      text: "Decide whether a refetch may repeat what its requests write.",
    },
    route.has_unsignalled_changes && {
      tone: "warning",
      title: "Changes without a signal",
      text: "A verification has found a change that no recorded statement has shown.",
    },
    route.cached.recent + route.repeated_renders.recent > 0 && {
      tone: "warning",
      title: "Behind a cache",
      text: "Refetches do not renew a cache that serves it, such as a proxy's.",
    },
    route.polled_statements > 0 && {
      tone: "warning",
      title: "Polled",
      text: "Some changes reach its pages only with the next poll.",
    },
    route.delayed.recent > 0 &&
      !route.is_failing && {
        tone: "warning",
        title: "Delayed",
        text: `Refetches waited ${duration(route.mean_delay_seconds)} for \`refetch_budget\`.`,
      },
  ];
  return problems.filter((problem) => problem !== false);
}

/** @param {RouteActivity[]} routes */
function ranked(routes) {
  return routes.toSorted(
    (left, right) =>
      Math.sign(problemsOf(right).length) - Math.sign(problemsOf(left).length) ||
      recentRefetches(right) - recentRefetches(left) ||
      right.open_pages - left.open_pages,
  );
}

/** @param {RouteActivity[]} routes */
export function routeNotices(routes) {
  if (routes.length > 0 && routes.every(({ mode }) => mode === "off")) {
    return [
      notice("warning", "Live pages are off", prose("`recordings.routes` turns every route off.")),
    ];
  }
  const notices = ranked(routes).flatMap((route) => {
    const [problem] = problemsOf(route);
    if (!problem) return [];
    const page = link(urlOf("console/pages", { name: route.name }), "See the cause and the fix");
    const heading = `${route.name}: ${problem.title}`;
    return [notice(problem.tone, heading, prose(problem.text), element("p", "", page))];
  });
  return notices.slice(0, NOTICES_MAX);
}

/** @param {RouteActivity[]} routes */
export function routeTable(routes, limit = Infinity) {
  return table(
    [
      ["Route"],
      ["Open pages", "number"],
      ["Requests", "number optional"],
      ["Duration", "number optional"],
      ["Changed", "number optional"],
      ["Unsure", "number optional"],
      ["Expired", "number optional"],
      ["Changed nothing", "number"],
    ],
    ranked(routes).slice(0, limit).map(cellsOf),
  );
}

/** @param {RouteActivity} route */
function cellsOf(route) {
  const { name, requests, changed, unsure, expired, unchanged } = route;
  const title = element(
    "div",
    "title",
    link(urlOf("console/pages", { name }), name || '""'),
    route.mode !== "live" && badge("plain", route.mode),
    ...problemsOf(route).map(({ tone, title }) => badge(tone, title)),
    route.cache_hits.recent > 0 && badge("warning", "Cache hits"),
    route.coarse_statements > 0 && badge("plain", "Coarse statements"),
  );
  return [
    title,
    count(route.open_pages),
    count(requests.recent),
    duration(route.mean_duration_seconds ?? Number.NaN),
    ...[changed, unsure, expired].map(({ recent }) => count(recent)),
    percent(unchanged.recent / Math.max(recentRefetches(route), unchanged.recent)),
  ];
}
