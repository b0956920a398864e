/**
 * Decides what the refetch loop does next, and what it reports. It has no clock, timer or I/O.
 *
 *        0 ms   a change is signalled     wait for "draft", since the reader is typing
 *     4000 ms   they have saved           wait for "busy", since the application is loading
 *     4200 ms   it has finished           start
 *     4300 ms   the refetch has ended     idle
 */

import { TICK_MS } from "./delays.js";
import { QUIET_MAX_MS } from "./quiet.js";
import type { Mode } from "./socket.js";

/** How often a long wait checks whether it is over. */
export const POLL_MS = 200;

/**
 * How a front end shows a response:
 *
 * - "morph": we update the page, and leave edited forms alone.
 * - "refresh": a framework updates it, and can reset any form.
 * - "protected": the same, but the refresh waits for the reader.
 */
export type Kind = "morph" | "refresh" | "protected";

export interface LoopState {
  kind: Kind;
  mode: Mode;
  isHidden: boolean;
  /** From when a refetch is wanted. Unset if none is, or if one is in flight. */
  dueAt: number | undefined;
  /** The end of the longest `Retry-After`. */
  retryAt: number;
  /** Since when a refetch that is due has waited for the pointer or the application. */
  busySince: number | undefined;
  hasLostRecorder: boolean;
  /** The refetches in a row that have returned the signalled recording again. */
  cachedCount: number;
  isFailing: boolean;
}

/** What the page is doing. Looking that up takes time, so a decision asks only for what it needs. */
export interface Activity {
  hasDraft(): boolean;
  /** True while an action of the reader may still begin a draft. */
  isActing(): boolean;
  isAiming(): boolean;
  isBusy(waitedMs: number): boolean;
}

/** A refetch that is "busy" for too long is "overdue". */
export type WaitCause =
  "hidden" | "mode" | "unrecorded" | "draft" | "pace" | "pointer" | "busy" | "overdue";

export type Decision =
  | { action: "idle" }
  | { action: "start" }
  /** Without `delayMs`, only an event ends the wait. */
  | { action: "wait"; cause: WaitCause; delayMs: number | undefined };

export function decide(state: LoopState, activity: Activity, now: number): Decision {
  const { kind, dueAt } = state;
  if (dueAt === undefined) return { action: "idle" };
  if (state.isHidden) return wait("hidden");
  if (state.mode !== "live") return wait("mode");
  if (state.hasLostRecorder) return wait("unrecorded");
  if (kind === "protected" && activity.hasDraft()) return wait("draft", POLL_MS);

  const remainingMs = Math.max(dueAt, state.retryAt) - now;
  // A draft shortens the pause of a morph, which must find a conflict before the form is saved.
  if (remainingMs > 0)
    return wait("pace", kind === "morph" ? Math.min(remainingMs, POLL_MS) : remainingMs);

  const waitedMs = now - (state.busySince ?? now);
  const isOverdue = waitedMs >= QUIET_MAX_MS;
  if (kind !== "refresh" && !isOverdue && activity.isAiming()) return wait("pointer", POLL_MS);
  const isBusy = activity.isBusy(waitedMs) || (kind === "protected" && activity.isActing());
  if (!isBusy) return { action: "start" };
  return isOverdue ? wait("overdue", POLL_MS) : wait("busy", TICK_MS);
}

function wait(cause: WaitCause, delayMs?: number): Decision {
  return { action: "wait", cause, delayMs };
}

/** True if the wait can be long, so that the server should give the turn to another page. */
export function isDeclining(cause: WaitCause): boolean {
  return cause !== "pace" && cause !== "busy";
}

/** Why a signalled change cannot be fetched at all. */
export type Obstacle = "notify" | "unrecorded" | "cache";

export function findObstacle(state: LoopState): Obstacle | undefined {
  const isDue = state.dueAt !== undefined;
  if (state.mode === "off") return undefined;
  if ((isDue || state.isFailing) && state.mode === "notify") return "notify";
  if (isDue && state.hasLostRecorder) return "unrecorded";
  return state.cachedCount > 0 ? "cache" : undefined;
}

/** `isWithholding` is true while a change waits for a draft, or for the application. */
export function statusOf(state: LoopState, isWithholding: boolean): "live" | "stale" | "offline" {
  if (state.mode === "off") return "offline";
  if (isWithholding || findObstacle(state)) return "stale";
  return state.isFailing ? "offline" : "live";
}
