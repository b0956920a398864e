/** The overview's table of webhooks, and its notices of those that fail. */

import { badge, card, element, inlineProse, notice, prose, recordTable } from "./dom.js";
import { clock, count, duration, plural } from "./format.js";

/**
 * @typedef {object} Webhook
 * @property {string} name
 * @property {string} scope
 * @property {string} host The receiver's. The rest of its URL can be secret.
 * @property {keyof typeof TONES} state
 * @property {number} waiting The items that are read and not yet delivered. More can follow them.
 * @property {number} items
 * @property {number} gaps
 * @property {number} lag_seconds
 * @property {{ message: string, at_ms: number, delay_seconds: number | null } | null} last_error
 */

const TONES = /** @type {const} */ ({
  starting: "plain",
  standby: "plain",
  active: "good",
  retrying: "bad",
  stopped: "bad",
});

/** @param {Webhook} webhook */
export function webhookNotice({ name, host, state, waiting, last_error: error }) {
  if (!error || TONES[state] !== "bad") return false;
  const retry = error.delay_seconds && clock(error.at_ms + 1000 * error.delay_seconds);
  const backlog = `At least ${plural(waiting, "item")} ${waiting === 1 ? "is" : "are"} waiting.`;
  return notice(
    "bad",
    `The webhook ${name} is failing`,
    prose(`Cause: ${error.message}.`),
    element("p", "", "It posts to ", element("code", "", host), ". ", waiting > 0 && backlog),
    Boolean(retry) &&
      prose(`The next attempt is at ${retry}, or after \`tidings reload\`.`, "soft"),
  );
}

/** @param {Webhook} webhook */
function webhookRow({ name, scope, host, state, waiting, items, gaps, lag_seconds, last_error }) {
  return [
    name,
    element("code", "", scope),
    element("code", "", host),
    badge(TONES[state], state),
    lag_seconds > 0 ? duration(lag_seconds) : "none",
    count(items),
    count(gaps),
    // Only the node that sends knows it.
    state !== "standby" && count(waiting),
    last_error && inlineProse(`${clock(last_error.at_ms)}: ${last_error.message}`),
  ];
}

/** @param {Webhook[]} webhooks */
export function webhookCard(webhooks) {
  const list = recordTable(
    [
      ["Name"],
      ["Scope"],
      ["Host"],
      ["State"],
      ["Lag"],
      ["Delivered", "number"],
      ["Gaps", "number"],
      ["Waiting", "number"],
      ["Last error", "wide"],
    ],
    webhooks.map(webhookRow),
  );
  const hasStandby = webhooks.some(({ state }) => state === "standby");
  const aside = hasStandby && "Another node sends those on standby";
  return webhooks.length > 0 && card("Webhooks", aside, list);
}
