/**
 * Knows when this tab last wrote to the application. A change that follows soon may be its own,
 * which the page shows already. A request that has failed or written nothing does not count.
 */

import { LONG_POLL_MS } from "./delays.js";
import { allDrafts } from "./reader/input.js";
import { currentRoute, pauseMs } from "./reader/use.js";
import {
  declaresWrite,
  hasHeader,
  isLocal,
  type Observation,
  observeRequests,
  type SentRequest,
} from "./requests.js";
import { warnOfRequest } from "./warnings.js";
import { removeExpired } from "./write-guard.js";

/** A write without a response stops counting after this time. */
const PENDING_MAX_MS = 60_000;

const AFTER_REFRESH = `has followed a refresh, without any input. If a watcher or a widget's \
change event has sent it, it can overwrite data: save only what the reader has changed.`;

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
let refreshCount = 0;
let isWatching = false;

export function watchOwnWrites(): void {
  if (!isWatching) observeRequests({ stage: "listeners", observe });
  isWatching = true;
}

/** Warns of the writes that a refresh causes. Call the result once that has been rendered. */
export function watchRefreshWrites(): () => void {
  refreshCount++;
  return () => refreshCount--;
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

function observe(request: SentRequest): Observation | undefined {
  const { origin, pathname } = new URL(request.url);
  const isRead = hasHeader(request, "Tidings-Record") || hasHeader(request, "Tidings-Refetch");
  if (isRead || isLocal(request.url)) origins.add(origin);
  if (isRead || request.method === "GET" || !origins.has(origin)) return undefined;
  // An autosave can come long after the last key.
  const isByReader = pauseMs() > 0 || allDrafts().some((draft) => draft.isSending);
  if (refreshCount && !isByReader && declaresWrite(request))
    warnOfRequest(request.method, request.url, AFTER_REFRESH);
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
