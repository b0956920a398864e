/** Keeps any front end live: follows the reads that it sends, and calls its own refresh. */

import { Connection } from "./pages/reads/connection.js";
import { observeRead } from "./pages/reads/observe.js";
import type { ConnectOptions, PageOptions } from "./pages/reads/options.js";
import { FOLLOW_UP_MS, LONG_POLL_MS } from "./pages/refetch/delays.js";
import { checkOptions, type PageRequest } from "./pages/refetch/options.js";
import { ownWriteListeners } from "./pages/refetch/own-writes.js";
import { noteActivity, QUIET_MAX_MS } from "./pages/refetch/quiet.js";
import { watchInput } from "./pages/refetch/reader/input.js";
import {
  hasHeader,
  type Observation,
  observeRequests,
  type SentRequest,
} from "./pages/refetch/requests.js";

export type { ConnectOptions, PageOptions, PageRequest };

const connections = new Set<Connection>();
let hasMissedRequest = false;

// HTTP clients capture `fetch` when they are created, which can precede `connectPage`.
observeRequests({ stage: "reads", observe });
watchInput();
ownWriteListeners.add(() => {
  for (const { fallback } of connections) fallback?.scheduleCheck();
});

/**
 * Calls `refresh` when a write changes something that the page's requests have read, or else
 * reloads the page. Returns a function that disconnects. On a server it does nothing.
 */
export function connectPage(
  options: ConnectOptions<undefined> & { drafts: "wait"; key?: undefined },
): () => void;
export function connectPage(options: ConnectOptions): () => void;
export function connectPage(options: ConnectOptions<never>): () => void {
  if (!globalThis.document) return () => {};
  checkOptions(options);
  const connection = new Connection(options, hasMissedRequest);
  connections.add(connection);
  // The page's script leaves to these what their frameworks render.
  Object(globalThis)[Symbol.for("tidings.connections")] = connections;
  return () => {
    connections.delete(connection);
    connection.close();
  };
}

function observe(request: SentRequest): Observation {
  hasMissedRequest ||= !connections.size;
  noteActivity(request, request.method === "GET" ? LONG_POLL_MS : QUIET_MAX_MS);
  // The page's script and the query libraries follow their own refetches.
  const candidates = hasHeader(request, "Tidings-Refetch") ? [] : [...connections];
  for (const connection of candidates) {
    const observation = observeRead(connection, request);
    if (observation) return observation;
  }
  return { onResponse: () => noteActivity(request, FOLLOW_UP_MS) };
}
