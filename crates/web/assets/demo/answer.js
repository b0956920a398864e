/** The demo's tab with a streamed answer. The URL's fragment names it, so a reload resumes it. */

import { describe, request, urlOf } from "../console/api.js";
import { update } from "../console/dom.js";

/**
 * @param {string} selector
 * @param {ParentNode} parent
 */
function part(selector, parent = document) {
  return /** @type {HTMLElement} */ (parent.querySelector(selector));
}

/**
 * @param {string} path
 * @param {object} body
 */
async function post(path, body = {}) {
  try {
    await request(urlOf(path), { method: "POST", body: JSON.stringify(body), token: "" });
    update(part("#outage"));
    return true;
  } catch (error) {
    update(part("#outage"), describe(error));
    return false;
  }
}

/** A device that reads one answer at a time. */
class Device {
  /** @type {EventSource | undefined} */
  #events;
  #pane;

  /** @param {HTMLElement} pane */
  constructor(pane) {
    this.#pane = pane;
  }

  clear() {
    this.#end("");
    update(part(".answer", this.#pane));
  }

  /** @param {string} number */
  read(number) {
    this.clear();
    this.#showState("streaming");
    const events = new EventSource(urlOf(`demo/answers/${number}`));
    this.#events = events;
    events.onmessage = ({ data }) => part(".answer", this.#pane).append(`${data} `);
    events.addEventListener("done", ({ data }) => this.#end(data));
    events.onerror = () => this.#end("unavailable");
    const end = { event: "done", data: "stopped", close: true };
    part(".stop", this.#pane).onclick = () => post(`v1/holds/answer-${number}`, end);
  }

  /** @param {string} state */
  #end(state) {
    this.#events?.close();
    this.#showState(state);
  }

  /** @param {string} state */
  #showState(state) {
    const isStreaming = state === "streaming";
    update(part(".state", this.#pane), state);
    part(".state", this.#pane).classList.toggle("live", isStreaming);
    part(".stop", this.#pane).toggleAttribute("disabled", !isStreaming);
  }
}

const laptop = new Device(part("#laptop"));
const phone = new Device(part("#phone"));

/** @param {string} number */
function show(number) {
  laptop.read(number);
  phone.clear();
  part("#open").removeAttribute("disabled");
  part("#open").onclick = () => phone.read(number);
}

part("#ask").onclick = async () => {
  const number = String(Date.now());
  if (!(await post(`demo/answers/${number}`))) return;
  history.replaceState(null, "", `${location.pathname}#${number}`);
  show(number);
};

if (/^#\d+$/.test(location.hash)) show(location.hash.slice(1));
