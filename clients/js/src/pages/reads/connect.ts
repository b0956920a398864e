/** Gives each of the page's requests to the connection that follows it. */

import { FOLLOW_UP_MS, LONG_POLL_MS } from "../refetch/delays.js";
import { ownWriteListeners } from "../refetch/own-writes.js";
import { noteActivity, QUIET_MAX_MS } from "../refetch/quiet.js";
import { watchInput } from "../refetch/reader/input.js";
import {
  hasHeader,
  type Observation,
  observeRequests,
  type SentRequest,
} from "../refetch/requests.js";
import { Connection } from "./connection.js";
import type { HazardOverrides } from "./fallback.js";
import { observeRead } from "./observe.js";
import type { ConnectOptions } from "./options.js";

export const connections = new Set<Connection>();
let hasMissedRequest = false;
let isWatching = false;

/** It does nothing a second time. */
export function watchReads(): void {
  if (isWatching) return;
  isWatching = true;
  observeRequests({ stage: "reads", observe });
  watchInput();
  ownWriteListeners.add(() => {
    for (const { fallback } of connections) fallback?.scheduleCheck();
  });
}

/** Returns a function that disconnects. */
export function connect(options: ConnectOptions, overrides?: HazardOverrides): () => void {
  const connection = new Connection(options, hasMissedRequest, overrides);
  connections.add(connection);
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
