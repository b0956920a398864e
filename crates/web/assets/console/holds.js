/** This node's finite streams, and its hold channels that have readers. */

import { report } from "./api.js";
import { badge, card, element, prose, table, update } from "./dom.js";
import { bytes, count, plural } from "./format.js";
import { open, poll, view } from "./shell.js";

/**
 * @typedef {{ name: string, readers: number }} HoldChannel
 * @typedef {HoldChannel & { state: keyof typeof TONES, events: number, bytes: number }} Stream
 * @typedef {object} Holds The tables have only their first rows.
 * @property {{ rows: HoldChannel[], total: number }} channels
 * @property {{ rows: Stream[], total: number }} streams
 * @property {number} hidden The names that the token does not cover.
 */

const TONES = /** @type {const} */ ({ open: "good", closed: "plain", failed: "bad" });

const TOKEN_HINT = "Sign in with a token from `tidings token add --console --read '/.holds/**'`.";

/**
 * @param {{ rows: unknown[], total: number }} list
 * @param {string} noun
 */
function othersNote({ rows, total }, noun) {
  const others = plural(total - rows.length, `other ${noun}`);
  const hint = "Look one up with `tidings hold status NAME`.";
  return total > rows.length && prose(`${others}. ${hint}`, "soft");
}

/** @param {Holds["streams"]} streams */
function streamCard(streams) {
  const rows = streams.rows.map((stream) => [
    stream.name,
    badge(TONES[stream.state], stream.state),
    count(stream.readers),
    count(stream.events),
    bytes(stream.bytes),
  ]);
  const list = table(
    [
      ["Stream", "name"],
      ["State"],
      ["Readers", "number"],
      ["Events", "number"],
      ["Size", "number"],
    ],
    rows,
  );
  return card(
    "Finite streams",
    "open ones first",
    rows.length ? element("div", "stacked", list) : prose("No finite stream to show.", "soft"),
    othersNote(streams, "stream"),
  );
}

/** @param {Holds["channels"]} channels */
function channelCard(channels) {
  const rows = channels.rows.map(({ name, readers }) => [name, count(readers)]);
  const list = table(
    [
      ["Channel", "name"],
      ["Readers", "number"],
    ],
    rows,
  );
  return card(
    "Hold channels",
    "with readers on this node",
    rows.length ? list : prose("No hold channel to show.", "soft"),
    othersNote(channels, "channel"),
  );
}

open("Held streams");
poll(async () => {
  const { channels, streams, hidden } = await report("holds");
  const uncovered = `Your token does not cover ${plural(hidden, "name")}. ${TOKEN_HINT}`;
  update(view, hidden > 0 && prose(uncovered, "empty"), channelCard(channels), streamCard(streams));
});
