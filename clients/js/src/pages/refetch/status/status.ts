/**
 * Publishes whether the page is current: as an attribute, as an event, and as a notice. Each part
 * of the page reports its own state, and the worst one counts.
 */

import { dispatch } from "../dom.js";
import { sharedSocket } from "../socket.js";
import { explain, type Hazard } from "./hazard.js";
import { isNoticeShown, NOTICE_KINDS, type Notice, showNotice } from "./notice.js";

/** By precedence. While the page is `opening`, it has no state; while `leaving`, it keeps its last. */
const STATES = ["leaving", "stale", "opening", "offline", "live"] as const;
type State = (typeof STATES)[number];

/** The page's script and the application's bundles share it, so no member may change its meaning. */
interface Status extends Notice {
  reports: Map<object, { state: State; hazard: Hazard | undefined }>;
  /** Whether each socket is connected. Undefined until it has either succeeded or failed. */
  sockets: Map<object, boolean | undefined>;
  /** The paths at which the page has made a read that nothing follows. */
  partialPaths?: Set<string>;
  state?: State | "partial" | undefined;
  message?: string | undefined;
  /** Describes the conflict that was last announced. */
  conflictKey?: string | undefined;
  /** False if the page has cancelled the last event. */
  isNoticeWanted?: boolean;
}

const STATUS = Symbol.for("tidings.status");
const globals = globalThis as { [STATUS]?: Status };
globals[STATUS] ??= { reports: new Map(), sockets: new Map(), texts: [] };
const status = globals[STATUS];
let isScheduled = false;

/** Replaces the state of one part. `hazard` is why it is stale. */
export function report(part: object, state: State | undefined, hazard?: Hazard): void {
  if (state) status.reports.set(part, { state, hazard });
  else status.reports.delete(part);
  if (!isScheduled && document.documentElement) queueMicrotask(publish);
  isScheduled = true;
}

/** From now on, the page is at best `partial` at its present path. */
export function reportUnfollowed(): void {
  status.partialPaths ??= new Set();
  status.partialPaths.add(location.pathname);
  report(status, undefined);
}

export function watchConnection(url: string): void {
  const socket = sharedSocket(url);
  if (status.sockets.has(socket)) return;
  status.sockets.set(socket, undefined);
  socket.watch((isConnected) => {
    status.sockets.set(socket, isConnected);
    report(socket, undefined);
  });
}

/** Putting a text back into its field could revive a sent message, or trigger an autosave. */
export function offerTexts(texts: string[]): void {
  const added = texts.filter((text) => !status.texts.includes(text));
  status.texts.push(...added);
  if (added.length) showNotice(status);
}

export function isOfferingText(): boolean {
  return status.texts.length > 0;
}

/** Shows the notice again if the reader has dismissed it. */
export function restoreNotice(): void {
  if (status.kind && !isNoticeShown()) showNotice(status);
}

/** The refetch loops of the page, in any bundle. */
export function allLoops(): { isRefetching: boolean }[] {
  return [...status.reports.keys()].filter((part) => "isRefetching" in part) as {
    isRefetching: boolean;
  }[];
}

function publish(): void {
  isScheduled = false;
  const state = worstState();
  if (state === "leaving") return;
  const hazard = currentHazard();
  const conflict = hazard?.conflict;
  const conflictKey =
    conflict && JSON.stringify([conflict.fields, !conflict.merge, conflict.isIncomplete]);
  const hasOtherConflict = conflictKey !== status.conflictKey;
  status.conflictKey = conflictKey;
  if (hazard && hazard.message !== status.message) {
    console.info(`Tidings: the page is out of date: ${explain(hazard)}`, hazard.element);
  }
  status.message = hazard?.message;
  if (state !== status.state || hasOtherConflict) {
    status.state = state;
    if (state) document.documentElement.dataset.tidings = state;
    else delete document.documentElement.dataset.tidings;
    status.isNoticeWanted = !!state && dispatch(document, "tidings:state", { state, ...hazard });
  }
  const shown = status.isNoticeWanted ? hazard : undefined;
  const kind = NOTICE_KINDS.find((candidate) => shown && candidate === noticeFor(shown));
  const isNew = kind !== status.kind || hasOtherConflict;
  status.kind = kind;
  status.conflict = shown?.conflict;
  if (isNew) showNotice(status);
}

function currentHazard(): Hazard | undefined {
  const reports = [...status.reports.values()];
  const urgent = mostUrgent(reports.flatMap(({ hazard }) => hazard ?? []));
  const isBehind = reports.some(
    ({ state, hazard }) => state === "offline" || (hazard?.isUnfetched && hazard.notice !== "none"),
  );
  return (isBehind && urgent?.whenBehind) || urgent;
}

function worstState(): Status["state"] {
  const reported = [...status.reports.values()].map((report) => report.state);
  const state = STATES.find((candidate) => reported.includes(candidate));
  if (state !== "live") return state === "opening" ? undefined : state;
  const sockets = [...status.sockets.values()];
  if (sockets.includes(false)) return "offline";
  if (!sockets.includes(true)) return undefined;
  return status.partialPaths?.has(location.pathname) ? "partial" : "live";
}

function noticeFor({ cause, element, notice }: Hazard): string {
  const isGone = element === document.body && ["user", "refused"].includes(cause);
  return notice ?? (isGone ? "gone" : "changed");
}

export function mostUrgent(hazards: Hazard[]): Hazard | undefined {
  const withNotice = (kind: string) => hazards.filter((hazard) => noticeFor(hazard) === kind);
  return NOTICE_KINDS.flatMap(withNotice)[0] ?? hazards[0];
}
