/**
 * Knows when this tab last wrote to the application. A change that follows soon may be its own,
 * which the page shows already. A request that has failed or written nothing does not count.
 */

import { LONG_POLL_MS } from "./delays.js";
import { allDrafts } from "./reader/input.js";
import { isRead } from "./reader/saves.js";
import { currentRoute, pauseMs, watchUse } from "./reader/use.js";
import { observeUnprompted } from "./refresh-writes.js";
import {
  hasHeader,
  isLocal,
  type Observation,
  observeRequests,
  type SentRequest,
} from "./requests.js";
import { removeExpired } from "./write-guard.js";

/** A write without a response stops counting after this time. */
const PENDING_MAX_MS = 60_000;

/** Called when a write has its response. */
export const ownWriteListeners = new Set<() => void>();

/** The writes in flight, with their deadlines. */
const readersWrites = new Map<SentRequest, number>();
const backgroundWrites = new Map<SentRequest, number>();
/** The origins of the application's reads. A request to any other one is for a third party. */
const origins = new Set<string>();
/** The route on which each path was last written. */
const routes = new Map<string, string>();
let wroteAt = -Infinity;
let isWatching = false;

export function watchOwnWrites(): void {
  if (isWatching) return;
  isWatching = true;
  observeRequests({ stage: "listeners", observe });
  // An application's tests can mock a document without elements, in which no input can be seen.
  if (!document.documentElement) return;
  watchUse();
  observeRequests({
    stage: "listeners",
    observe: (request) => (isUnprompted(request) ? observeUnprompted(request) : undefined),
  });
}

/** Call for a write that asks for a recording, and so looks like a read. */
export function noteOwnWrite(): void {
  wroteAt = performance.now();
}

/** True while a write of the reader awaits its response, without which the page cannot show it. */
export function isReaderWriting(): boolean {
  return removeExpired(readersWrites).size > 0;
}

/** The time from the last write until `time`. It is at most 0 while a write is in flight. */
export function msSinceOwnWrite(time = performance.now()): number {
  return isReaderWriting() || removeExpired(backgroundWrites).size ? 0 : time - wroteAt;
}

/** An autosave can come long after the last key. */
function followsInput(): boolean {
  return pauseMs() > 0 || allDrafts().some((draft) => draft.isSending);
}

/** Includes an action of Livewire, which asks for a recording by itself. */
function isUnprompted(request: SentRequest): boolean {
  if (isRead(request) || hasHeader(request, "Tidings-Refetch")) return false;
  return origins.has(new URL(request.url).origin) && !followsInput();
}

function observe(request: SentRequest): Observation | undefined {
  const { origin, pathname } = new URL(request.url);
  const isRecorded = hasHeader(request, "Tidings-Record") || hasHeader(request, "Tidings-Refetch");
  if (isRecorded || isLocal(request.url)) origins.add(origin);
  if (isRecorded || request.method === "GET" || !origins.has(origin)) return undefined;
  const isByReader = followsInput();
  // A heartbeat or a long poll would excuse every change.
  if (!isByReader && routes.get(pathname) === currentRoute()) return undefined;
  routes.set(pathname, currentRoute());
  const pending = isByReader ? readersWrites : backgroundWrites;
  pending.set(request, performance.now() + (isByReader ? PENDING_MAX_MS : LONG_POLL_MS));
  return {
    onResponse({ status, header }) {
      pending.delete(request);
      if (status < 400 && header?.("Tidings-Wrote") !== "0") noteOwnWrite();
      for (const listener of ownWriteListeners) listener();
    },
  };
}
