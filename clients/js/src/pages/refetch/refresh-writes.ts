/**
 * Finds a page that saves whenever it is refreshed, as a watcher of a form's data can. Each further
 * refresh could overwrite another user's change, so the page's mode becomes `notify`.
 *
 *     a refresh is rendered, and the page sends PUT /draft      refreshes stop
 *     10 s later, without a refresh, it sends PUT /draft        a widget can do that when it mounts
 *     10 s later, it does so again                              it is a heartbeat, so they resume
 *
 * Only a write without any input counts. A `POST` can be a report for analytics, so it counts only
 * if the recorder says that it has written.
 */

import { declaresWrite, type Observation, type SentRequest } from "./requests.js";
import { warnOfRequest } from "./warnings.js";

/** A path is periodic once it has been written this often without input or a refresh. */
const PERIODIC_WRITES = 2;

const AFTER_REFRESH = "has followed a refresh without any input, so refreshes stop";

/** Called when `savesOnRefresh` may have changed. */
export const refreshWriteListeners = new Set<() => void>();

/** The paths that a refresh has written. */
const suspects = new Set<string>();
/** How often each path has been written without input or a refresh. */
const idleWrites = new Map<string, number>();
let refreshCount = 0;

/** Call before a refresh, and call the result once that has been rendered. */
export function watchRefreshWrites(): () => void {
  refreshCount++;
  return () => refreshCount--;
}

export function savesOnRefresh(): boolean {
  return [...suspects].some((path) => !isPeriodic(path));
}

/** Takes a possible write to the application that no input has caused. */
export function observeUnprompted(request: SentRequest): Observation {
  const { pathname } = new URL(request.url);
  const followsRefresh = refreshCount > 0;
  return {
    onResponse({ header }) {
      const wrote = header?.("Tidings-Wrote");
      // Analytics set `keepalive`, so that a report outlives the page.
      const isSave = declaresWrite(request)
        ? wrote !== "0"
        : wrote === "1" && !request.options.keepalive;
      if (!isSave || isPeriodic(pathname)) return;
      if (followsRefresh) {
        suspects.add(pathname);
        warnOfRequest(request.method, request.url, AFTER_REFRESH);
      } else {
        idleWrites.set(pathname, (idleWrites.get(pathname) ?? 0) + 1);
      }
      for (const listener of refreshWriteListeners) listener();
    },
  };
}

function isPeriodic(path: string): boolean {
  return idleWrites.get(path) === PERIODIC_WRITES;
}
