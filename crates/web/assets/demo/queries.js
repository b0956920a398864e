/** Assembles the demo's tab for `live()`, and follows the state of the server. */

import { describe } from "../console/api.js";
import { update } from "../console/dom.js";
import { codeBlocks } from "./code.js";
import { Pane } from "./pane.js";
import { Reads } from "./reads.js";

const POLL_MS = 1000;
const ANN = { id: "ann", name: "Ann" };
const BOB = { id: "bob", name: "Bob" };

/** @param {string} id */
function part(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}

const reads = new Reads(part("reads"));
const panes = [new Pane(ANN, BOB, reads), new Pane(BOB, ANN, reads)];

/** @param {string} problem Empty if the page is live. */
function showState(problem) {
  update(part("outage"), problem && `Not live: ${problem}. The page reconnects by itself.`);
  for (const pane of panes) pane.showState(!problem);
  if (problem) reads.reset();
}

async function load() {
  part("code").replaceChildren(...(await codeBlocks()));
  for (const pane of panes) await pane.load();
}

part("panes").append(...panes.map((pane) => pane.element));
const connections = panes.map((pane) => pane.store.connection());
for (const connection of connections) {
  connection.subscribe(({ phase, error }) => {
    if (phase === "waiting") showState("the server cannot be reached");
    if (phase === "failed") showState(describe(error));
  });
}

let isLoaded = false;
for (;;) {
  let delayMs = POLL_MS;
  try {
    if (!isLoaded) await load();
    isLoaded = true;
    const states = connections.map((connection) => connection.get());
    if (states.every(({ phase }) => phase === "live")) {
      if (!document.hidden) await reads.poll();
      showState("");
    } else {
      // The server is local, so there is no reason to wait for the client's backoff.
      const idle = states.filter(({ phase }) => phase === "waiting" || phase === "failed");
      for (const state of idle) state.reconnect();
      if (idle.length === 0) delayMs = POLL_MS / 10;
    }
  } catch (error) {
    showState(describe(error));
  }
  await new Promise((resolve) => setTimeout(resolve, delayMs));
}
