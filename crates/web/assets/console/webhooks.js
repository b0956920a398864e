/** The overview's table of webhooks, and its notices of those that fail. */

import { badge, card, element, notice, prose, table } from "./dom.js";
import { clock, count, duration } from "./format.js";

/**
 * @typedef {object} Webhook
 * @property {string} name
 * @property {string} scope
 * @property {keyof typeof TONES} state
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
export function webhookNotice({ name, state, last_error: error }) {
  if (!error || TONES[state] !== "bad") return false;
  const retry = error.delay_seconds && clock(error.at_ms + 1000 * error.delay_seconds);
  return notice(
    "bad",
    `The webhook ${name} is failing`,
    prose(error.message),
    Boolean(retry) &&
      prose(`The next attempt is at ${retry}, or after \`tidings reload\`.`, "soft"),
  );
}

/** @param {Webhook[]} webhooks */
export function webhookCard(webhooks) {
  const rows = webhooks.map(({ name, scope, state, items, gaps, lag_seconds, last_error }) => [
    name,
    element("code", "", scope),
    badge(TONES[state], state),
    lag_seconds > 0 ? duration(lag_seconds) : "none",
    count(items),
    count(gaps),
    last_error && `${clock(last_error.at_ms)}: ${last_error.message}`,
  ]);
  const list = table(
    [["Name"], ["Scope"], ["State"], ["Lag"], ["Items"], ["Gaps"], ["Last error", "wide"]],
    rows,
  );
  const hasStandby = webhooks.some(({ state }) => state === "standby");
  const aside = hasStandby && "Another node sends those on standby";
  return webhooks.length > 0 && card("Webhooks", aside, list);
}
