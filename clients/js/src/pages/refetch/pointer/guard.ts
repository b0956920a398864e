/**
 * Makes a click, a tap or a key act on what the reader has aimed at, or on nothing.
 *
 *     the pointer moves to Delete in row 3     refetches wait, see `isAiming`
 *     it rests there, and a row is inserted    `guardUpdate` has noted "Delete, row 3" before
 *     the reader clicks, now in row 2          that differs, so the click is ignored, with a message
 *     they click again                         row 2 is deleted
 *
 * A guard of the pointer or the focus lasts until that leaves its control. Nothing tells where a
 * finger or a moving pointer will land, so for them the whole screen is guarded, but only briefly.
 */

import { CONSEQUENCES_MS } from "../delays.js";
import { isElement, onEvents, selectAll } from "../dom.js";
import { DIALOGS, isTextField, SEARCH } from "../reader/controls.js";
import { hasHeader, observeRequests } from "../requests.js";
import {
  activatedBy,
  covers,
  createDescriber,
  hasMoved,
  isSameTarget,
  TARGETS,
  type Target,
} from "./targets.js";

/** A person needs about this long to see a change, and to stop a movement. */
const REACTION_MS = 500;
/** A pointer that has moved within this time is on its way. */
const MOVING_MS = 1000;
const PRESS_EVENTS = ["pointerdown", "mousedown", "pointerup", "mouseup", "touchend"];
const CLICK_EVENTS = ["click", "auxclick", "dblclick", "contextmenu"];
const UNGUARDED = "[data-tidings-guard=off i]";
const KEYS = ["Enter", " ", "Delete", "Backspace"];

interface Guard {
  kind: "pointer" | "focus" | "screen";
  targets: Target[];
  /** True if the reader expects the update. They can go on clicking a button that counts. */
  isOwn?: boolean;
}

/** By default, the guards stay until the reader can have seen the update. */
type EndGuards = (delayMs?: number) => void;

const guards = new Set<Guard>();
/** For each refresh in flight, the functions that end its guards. */
const refreshes = new Set<EndGuards[]>();
let pointer: PointerEvent | undefined;
let movedAt = -Infinity;
let activatedAt = -Infinity;
/** True if the pointer or the focus has gone to another element since the last click or Back. */
let hasNewAim = false;
let isPressing = false;
/** True for the remaining events of an ignored press. */
let isIgnoring = false;
let ignoredAt = -Infinity;
/** True if Tidings has loaded this document by itself, so that any row can have moved. */
let isReloaded = false;
let onIgnored: (() => void) | undefined;

/** `listener` tells the reader. It does nothing on a server, or a second time. */
export function watchPointer(listener: () => void): void {
  if (onIgnored || !globalThis.document?.documentElement) return;
  onIgnored = listener;
  for (const type of [...PRESS_EVENTS, ...CLICK_EVENTS, "keydown", "keyup"]) {
    addEventListener(type, filter, true);
  }
  onEvents(["pointermove"], (event) => noteMove(event as PointerEvent));
  onEvents(["wheel", "pointercancel"], () => {
    isPressing = false;
    removeGuards(({ kind }) => kind !== "focus");
  });
  onEvents(["popstate"], () => {
    activatedAt = performance.now();
    hasNewAim = false;
    guards.clear();
  });
  onEvents(["focusin"], ({ target }) => {
    hasNewAim = true;
    removeGuards(({ kind, targets }) => kind === "focus" && targets[0]?.element !== target);
  });
  const onResponse = () => {
    [...refreshes].at(-1)?.push(guardUpdate());
  };
  observeRequests({
    stage: "listeners",
    observe: (request) => (hasHeader(request, "Tidings-Refetch") ? { onResponse } : undefined),
  });
}

/** True while a button or Space is down, or the pointer moves over controls or rows. */
export function isAiming(): boolean {
  return isPressing || performance.now() - movedAt < MOVING_MS;
}

/** Call just before the page changes. Returns a function to call afterwards. */
export function guardUpdate(): EndGuards {
  if (!onIgnored) return () => {};
  const describe = createDescriber();
  const isOwn = !hasNewAim && performance.now() - activatedAt < CONSEQUENCES_MS;
  const add = (kind: Guard["kind"], elements: (Element | undefined)[]) => {
    const guarded = elements.filter(isElement).filter((element) => !element.closest(UNGUARDED));
    const guard = { kind, isOwn, targets: guarded.map(describe) };
    if (guard.targets.length) guards.add(guard);
    return guard;
  };
  const mayLandAnywhere = isAiming() || navigator.maxTouchPoints > 0;
  const added = [
    add("pointer", [hoveredControl()]),
    add("focus", [focusedControl()]),
    add("screen", mayLandAnywhere ? selectAll(document.body, TARGETS).filter(isOnScreen) : []),
  ];
  const expire = () => removeGuards((guard) => added.some((own) => own === guard && !lasts(own)));
  return (delayMs = REACTION_MS) => void setTimeout(expire, delayMs);
}

/** Like `guardUpdate`, for a framework, which changes the page after each of its responses. */
export function guardRefresh(): () => void {
  const ends = [guardUpdate()];
  refreshes.add(ends);
  return () => {
    refreshes.delete(ends);
    for (const end of ends) end();
  };
}

/** Call when a response waits for a draft. The page then changes only by what the reader does. */
export function suspendRefreshGuards(): void {
  for (const ends of refreshes) for (const end of ends.splice(0)) end(0);
}

/** What the pointer rests on, for `guardAfterReload` in the next document. */
export function pointedTarget(): Target | undefined {
  const control = hoveredControl();
  if (control?.closest(UNGUARDED)) return undefined;
  const target = firstGuard("pointer")?.targets[0] ?? (control && createDescriber()(control));
  return target && { ...target, element: undefined };
}

export function guardAfterReload(pointed: Target | undefined): void {
  isReloaded = true;
  if (pointed) guards.add({ kind: "pointer", targets: [pointed] });
}

/** Browsers keep the previous document on the screen until they paint this one. */
function isJustPainted(): boolean {
  const paintedAt = performance.getEntriesByType("paint").at(-1)?.startTime ?? 0;
  return performance.now() - paintedAt < REACTION_MS;
}

/** The first guard of a kind has what the reader aimed at. It stays if that has been displaced. */
function lasts(guard: Guard): boolean {
  const { kind, targets, isOwn } = guard;
  if (kind === "screen" || guard !== firstGuard(kind) || (isOwn && !isPressing)) return false;
  const control = kind === "focus" ? focusedControl() : hoveredControl();
  return !control || !targets.every((target) => isSameTarget(target, control));
}

function noteMove(event: PointerEvent): void {
  // Browsers also report a move when the page has moved under the pointer.
  if (event.x === pointer?.x && event.y === pointer.y) return;
  hasNewAim ||= event.target !== pointer?.target;
  pointer = event;
  // A native menu swallows the end of its press.
  isPressing &&= event.buttons > 0;
  const now = performance.now();
  const isOverTarget = isElement(event.target) && event.target.closest(TARGETS);
  if (isOverTarget && now - activatedAt > CONSEQUENCES_MS) movedAt = now;
  removeGuards(
    ({ kind, targets }) => kind === "pointer" && !targets.some((target) => covers(target, event)),
  );
}

function filter(event: Event): void {
  const { type, key, repeat, detail } = event as KeyboardEvent;
  if (!event.isTrusted || (type.startsWith("key") && !KEYS.includes(key))) return;
  const isStart = type === "pointerdown" || (type === "keydown" && !repeat);
  // An arrow key or a screen reader can click without a press.
  if (type === "click" && detail === 0) isIgnoring = false;
  if (isStart) {
    // The second half of a double click has the same aim.
    isIgnoring &&= performance.now() - ignoredAt < REACTION_MS;
    isPressing = type === "pointerdown" || (key === " " && focusedControl() !== undefined);
  }
  if (type === "pointerdown") pointer = event as PointerEvent;
  if (isStart || type === "click") {
    if (isMisdirected(event)) {
      isIgnoring = true;
      ignoredAt = performance.now();
    }
    removeGuards(({ kind }) => type !== "keydown" || kind === "focus");
  }
  if (type === "pointerup" || type === "keyup") isPressing = false;
  if (!isIgnoring) {
    if (type !== "click") return;
    activatedAt = performance.now();
    hasNewAim = false;
    movedAt = -Infinity;
    return;
  }
  event.preventDefault();
  event.stopImmediatePropagation();
  // A touch can still become a scroll, so the message waits for its end.
  if (/pointerup|click|keydown/.test(type)) onIgnored?.();
}

function isMisdirected(event: Event): boolean {
  const { type, detail, pointerType } = event as PointerEvent;
  const element = event.target;
  if (!isElement(element)) return false;
  if (element.closest(`[data-tidings-notice], ${UNGUARDED}`)) return false;
  const isKey = type === "keydown" || (type === "click" && detail === 0);
  if (!isKey && isReloaded && isJustPainted()) return true;
  if (!guards.size) return false;
  const control = activatedBy(element);
  const isTap = type === "pointerdown" && pointerType === "touch";
  // A dialog that was still opening during an update covers what was at its place.
  const dialog = element.closest(DIALOGS);
  const isCovered = ({ element }: Target) =>
    element?.isConnected && dialog?.contains(element) === false;
  return [...guards].some(({ kind, targets, isOwn }) => {
    if ((kind === "focus") !== isKey || (kind === "pointer" && isTap)) return false;
    const seen = isKey ? targets : innermostAt(targets, event as MouseEvent);
    if (!control) return kind === "pointer" && seen.length > 0 && !isOwn;
    if (kind === "screen" && seen.every(isCovered)) return false;
    const isExpected = (target: Target) =>
      isSameTarget(target, control) || (isOwn && !hasMoved(target, control));
    return seen.length > 0 && !seen.some(isExpected);
  });
}

/** There are several where one covers another, as a dialog does. */
function innermostAt(targets: Target[], event: MouseEvent): Target[] {
  const hits = targets.filter((target) => covers(target, event));
  const contains = (outer: Target, inner: Target) =>
    outer !== inner && outer.element?.contains(inner.element ?? null);
  return hits.filter((outer) => !hits.some((inner) => contains(outer, inner)));
}

/** A pointer that has not moved since the page loaded has sent no event. */
function hoveredControl(): Element | undefined {
  const element = pointer
    ? document.elementFromPoint(pointer.x, pointer.y)
    : selectAll(document, "body :hover").at(-1);
  return activatedBy(element ?? undefined);
}

/** Keys in a text field are input, which drafts protect. */
function focusedControl(): Element | undefined {
  const focused = document.activeElement;
  if (!focused || isTextField(focused) || focused.matches(SEARCH)) return undefined;
  return activatedBy(focused) === focused ? focused : undefined;
}

function isOnScreen(element: Element): boolean {
  const { top, bottom } = element.getBoundingClientRect();
  return bottom > 0 && top < innerHeight;
}

function firstGuard(kind: Guard["kind"]): Guard | undefined {
  return [...guards].find((guard) => guard.kind === kind);
}

function removeGuards(isOver: (guard: Guard) => boolean): void {
  for (const guard of guards) if (isOver(guard)) guards.delete(guard);
}
