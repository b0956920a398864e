/** Keeps any front end live: follows the reads that it sends, and calls its own reload. */

import { Connection, connections } from "./reads/connection.js";
import { FOLLOW_UP_MS, GET_WAIT_MS, QUIET_MAX_MS } from "./reads/limits.js";
import { observeRead } from "./reads/observe.js";
import type { PageOptions, PageRequest } from "./reads/options.js";
import { type Observation, observeRequests } from "./reads/requests.js";
import { noteActivity } from "./refetch/quiet.js";
import type { RequestHead } from "./refetch/write-guard.js";

export type { PageOptions, PageRequest };

let hasMissedRequest = false;

// HTTP clients capture `fetch` when they are created, which can precede `connectPage`.
if (globalThis.document) observeRequests(observe);

/**
 * Calls `refresh` when a write changes something that the page's requests have read. Returns a
 * function that disconnects. On a server it does nothing.
 */
export function connectPage(options: PageOptions): () => void {
  if (!globalThis.document) return () => {};
  if (!options.url) throw new TypeError("Tidings: `url` is missing");
  const controller = new AbortController();
  const connection = new Connection(options, controller.signal);
  const id = document.querySelector<HTMLMetaElement>("[name=tidings-recording]")?.content;
  if (id || hasMissedRequest || hasContent()) {
    connection.follow({ target: "", id }, id ? undefined : "unsure");
  }
  connection.hasRead = Boolean(id);
  connections.add(connection);
  // The page's script leaves to these what their frameworks render.
  Object(globalThis)[Symbol.for("tidings.connections")] = connections;
  return () => {
    connections.delete(connection);
    controller.abort();
    for (const read of connection.reads) read.stop?.();
  };
}

/** False for the empty document of a single-page application, which has no text and no JSON. */
function hasContent(): unknown {
  const { body } = document;
  if (!body || document.querySelector("script:not([src])")) return true;
  // biome-ignore lint/performance/useDomNodeTextContent: a `<noscript>` is not content
  return body.innerText.trim() || body.innerHTML.includes("{");
}

function observe([method, target, headers]: RequestHead, sent: unknown): Observation {
  hasMissedRequest ||= !connections.size;
  const body = typeof sent === "string" ? sent : "";
  const request = { method, url: new URL(target, document.baseURI).href, headers, body };
  noteActivity(request, method === "GET" ? GET_WAIT_MS : QUIET_MAX_MS);
  // The page's script and the query libraries follow their own refetches.
  for (const connection of headers.has("Tidings-Refetch") ? [] : connections) {
    // A body that cannot be compared makes each read a new one.
    const observation = observeRead(connection, request, sent ? body || `${Math.random()}` : "");
    if (observation) return observation;
  }
  return { end: () => void noteActivity(request, FOLLOW_UP_MS) };
}
