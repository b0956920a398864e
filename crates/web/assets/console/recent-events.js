/** The newest events of the whole event log, merged from its shards. */

import { describe, isDenied, request, urlOf } from "./api.js";
import { card, element, link, prose, recordTable } from "./dom.js";
import { clock, count } from "./format.js";

/**
 * @typedef {{ type: string, data?: unknown, data_base64?: string, meta?: unknown }} StoredEvent
 * @typedef {{ version: number, at: string, events: StoredEvent[] }} Batch
 * @typedef {{ name: string, version: number, at: string, type: string, excerpt: string }} Row
 */

const EVENTS_SHOWN = 20;

/** An aggregate's own page shows all of an event's data. */
const EXCERPT_LEN_MAX = 200;

/**
 * The newest rows of each shard, and its cursor when they were read. A page of the log can have
 * megabytes, so only a shard that has changed is read again.
 * @type {Map<number, { cursor: string, rows: Row[] }>}
 */
const cache = new Map();

/** @param {StoredEvent} event */
export function dataText({ data, data_base64 }) {
  return data_base64 === undefined ? (JSON.stringify(data) ?? "") : `base64: ${data_base64}`;
}

/** @param {StoredEvent} event */
function excerptOf(event) {
  const text = dataText(event);
  return text.length > EXCERPT_LEN_MAX ? `${text.slice(0, EXCERPT_LEN_MAX)}…` : text;
}

/**
 * @param {number} shard
 * @param {string} cursor The shard's newest position.
 */
async function readShard(shard, cursor) {
  const cached = cache.get(shard);
  if (cached?.cursor === cursor) return cached.rows;
  const params = { backwards: "true", split: "true", limit: `${EVENTS_SHOWN}` };
  /** @type {{ batches: (Batch & { name: string })[] }} */
  const { batches } = await request(
    urlOf("v1/event-log", { scope: `events:*;shard=${shard}`, ...params }),
  );
  const rows = batches.flatMap(({ name, version, at, events }) =>
    events
      .slice(-EVENTS_SHOWN)
      .reverse()
      .map((event) => ({ name, version, at, type: event.type, excerpt: excerptOf(event) })),
  );
  cache.set(shard, { cursor, rows });
  return rows;
}

/** A shard that cannot be read is reported, and hides neither the others nor the page's list. */
export async function recentEvents() {
  /** @type {{ shards: { cursor: string }[] }} */
  const { shards } = await request(urlOf("v1/event-log/stats"));
  /** @type {Row[]} */
  const events = [];
  const problems = [];
  for (const [shard, { cursor }] of shards.entries()) {
    try {
      events.push(...(await readShard(shard, cursor)));
    } catch (error) {
      if (isDenied(error)) throw error;
      problems.push(prose(`Shard ${shard} cannot be read: ${describe(error)}`, "error"));
    }
  }
  // Shards share no order but that of their clocks.
  if (shards.length > 1) events.sort((left, right) => Date.parse(right.at) - Date.parse(left.at));
  const rows = events
    .slice(0, EVENTS_SHOWN)
    .map(({ name, version, at, type, excerpt }) => [
      clock(at),
      link(urlOf("console/events", { path: name }), name),
      count(version),
      type,
      element("code", "", excerpt),
    ]);
  const list = recordTable(
    [["Time", "soft"], ["Aggregate", "key"], ["Version", "number"], ["Type"], ["Data", "wide"]],
    rows,
  );
  return (
    rows.length + problems.length > 0 &&
    card("Recent events", "newest first", ...problems, rows.length > 0 && list)
  );
}
