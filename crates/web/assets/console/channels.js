/** The declared channels and their topics, or the events and members of one topic. */

import { describe, readEvents, report, request, urlOf } from "./api.js";
import { badge, card, element, link, prose, recordTable, update } from "./dom.js";
import { clock, count, plural } from "./format.js";
import { paramInputs } from "./inputs.js";
import { open, pageParams, pause, poll, retry, showState, view } from "./shell.js";

/** @import { Channel } from "./api.js" */

/**
 * @typedef {object} Topics Those of one channel that have a subscriber or a history.
 * @property {{ scope: string, subscriptions: number, events: number }[]} rows The first ones.
 * @property {number} total
 * @property {boolean} has_more True if `total` is a lower bound.
 */

const EVENTS_SHOWN = 100;

const EMPTY =
  "No channel is declared. Add `[channels.NAME]` to the configuration. Pusher applications " +
  "declare none, and are listed in the overview.";

/** @param {string} topic Such as `room?id=42`. */
function topicUrl(topic) {
  return urlOf("console/channels", { topic });
}

/** @param {Channel} channel */
function channelCard({ name, params, events, history, presence }) {
  const inputs = paramInputs(params);
  const labels = inputs.map(({ label }) => label);
  const form = element("form", "fields", ...labels, element("button", "", "Observe"));
  form.onsubmit = (event) => {
    event.preventDefault();
    const pairs = inputs.map(({ input }) => `${input.name}=${encodeURIComponent(input.value)}`);
    location.href = topicUrl(pairs.length ? `${name}?${pairs.join("&")}` : name);
  };
  const features = element(
    "span",
    "title",
    Boolean(history) && badge("plain", `history of ${history}`),
    presence && badge("plain", "presence"),
  );
  const names = events.map((event) => `\`${event}\``).join(", ");
  const topics = element("div");
  const about = events.length > 0 && prose(`Events: ${names}`, "soft");
  return { name, history, topics, section: card(name, features, about, topics, form) };
}

/**
 * @param {Topics} topics
 * @param {boolean} hasHistory
 */
function topicTable({ rows, total, has_more }, hasHistory) {
  if (!rows.length) {
    return [prose(`No topic has a subscriber${hasHistory ? " or a history" : ""}.`, "soft")];
  }
  const cells = rows.map(({ scope, subscriptions, events }) => {
    const topic = scope.replace(/^channel:/, "");
    return [link(topicUrl(topic), topic), count(subscriptions), hasHistory && count(events)];
  });
  const others = `${has_more ? "At least " : ""}${plural(total - rows.length, "other topic")}`;
  return [
    recordTable(
      [
        ["Topic", "name"],
        ["Subscriptions", "number"],
        [hasHistory ? "Events in history" : "", "number"],
      ],
      cells,
    ),
    total > rows.length && prose(`${others}. Enter the parameters to open one.`, "soft"),
  ];
}

/** @param {Channel[]} channels */
function showChannels(channels) {
  if (!channels.length) return view.replaceChildren(prose(EMPTY, "empty"));
  const cards = channels.map(channelCard);
  view.replaceChildren(...cards.map(({ section }) => section));
  poll(async () => {
    for (const { name, history, topics } of cards) {
      update(topics, ...topicTable(await report("topics", { name }), Boolean(history)));
    }
  });
}

/**
 * Shows the latest events. An observer is not a member, so users do not see the operator.
 * @param {string} topic
 * @param {Channel | undefined} channel
 */
async function followEvents(topic, channel) {
  const body = element("div");
  view.append(card("Events", "newest first", body));
  const params = { scope: `channel:${topic}`, observe: "true" };
  const url = urlOf("v1/watch", channel?.history ? { ...params, last: `${EVENTS_SHOWN}` } : params);
  for (;;) {
    /** @type {{ at?: number, event?: string, actor?: string, data?: unknown }[]} */
    const events = [];
    let frame = 0;
    try {
      for await (const { name, data } of readEvents(url)) {
        showState("live");
        if (name === "gap") events.unshift({ event: "(gap)", data: data.reason });
        if (name === "event") events.unshift({ at: Date.now(), ...data });
        events.splice(EVENTS_SHOWN);
        cancelAnimationFrame(frame);
        frame = requestAnimationFrame(() => update(body, eventTable(events)));
      }
    } catch (error) {
      cancelAnimationFrame(frame);
      showState(describe(error));
      update(body, element("p", "error", describe(error)));
      await pause();
    }
  }
}

/** @param {{ at?: number, event?: string, actor?: string, data?: unknown }[]} events */
function eventTable(events) {
  if (!events.length) return prose("Waiting for the first event.", "empty");
  const rows = events.map(({ at, event, actor, data }) => [
    at !== undefined && clock(at),
    event,
    actor,
    element("code", "", JSON.stringify(data)),
  ]);
  return recordTable([["Time", "soft"], ["Event"], ["User"], ["Data", "wide"]], rows);
}

/** @param {string} topic */
function followMembers(topic) {
  const section = element("div");
  view.append(section);
  poll(async () => {
    /** @type {{ total: number, members: { at: number, actor?: string, meta?: unknown }[] }} */
    const { total, members } = await request(
      urlOf(`v1/channels/${topic.replace(/\?|$/, "/presence$&")}`),
    );
    const rows = members.map(({ at, actor, meta }) => [
      clock(at),
      actor ?? "anonymous",
      element("code", "", JSON.stringify(meta)),
    ]);
    const list = recordTable([["Joined", "soft"], ["User"], ["Meta", "wide"]], rows);
    update(section, card("Presence", plural(total, "member"), total > 0 && list));
  });
}

const topic = pageParams.get("topic");
if (topic === null) open("Channels");
else open(link(urlOf("console/channels"), "Channels"), element("span", "soft", " / "), topic);
const { channels } = await retry(() => report("declarations"));
if (topic === null) {
  showChannels(channels);
} else {
  const channel = channels.find(({ name }) => name === topic.split("?")[0]);
  view.replaceChildren();
  if (channel?.presence) followMembers(topic);
  followEvents(topic, channel);
}
