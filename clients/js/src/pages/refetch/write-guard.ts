/**
 * Keeps the response to a refetch from overwriting the cookie of a write, in any tab of the origin.
 *
 *     tab 1   sends a refetch with the session's cookie
 *     tab 2   starts to sign out     tab 1 aborts its request, which would renew the cookie
 *     tab 2   has the response       tab 1 sends its request again, without the cookie
 *
 * An abort loses any token that the refetch has rotated. So a refetch is left alone once its
 * headers have arrived, and a write does not count if it has no cookies, or repeats unprompted.
 */

import { CONSEQUENCES_MS, REPEAT_MS, TICK_MS } from "./delays.js";
import { onLeaving } from "./leaving.js";

/** A slower write, such as an upload or one whose tab has died, no longer postpones refetches. */
export const WRITE_WAIT_MS = 5000;
/** After this time, a refetch no longer yields to a series of writes. */
const YIELD_MAX_MS = 2 * WRITE_WAIT_MS;

/** Tabs can run different releases, so this format must stay. A duration of 0 ends the write. */
type Message = [id: number, durationMs: number];

/** The page's bundles share it, and can be of different releases. */
export interface OpenedXhr {
  args: [method: string, url: string | URL, ...rest: unknown[]];
  head: [method: string, url: string, headers: Headers];
  /** True while it waits for a write, or to be repeated. */
  isWaiting?: boolean;
  /** Both are set from `send` until its end. `advance` is called for each of its events. */
  advance?: (() => void) | undefined;
  cancel?: (() => void) | undefined;
}

interface Guard {
  /** When each write of any tab stops holding refetches. */
  writes: Map<number, number>;
  /** Called when a write starts or ends. */
  listeners: Set<(isOtherTab: boolean) => void>;
  xhrs: WeakMap<XMLHttpRequest, OpenedXhr>;
  channel?: BroadcastChannel | undefined;
  isIntercepting?: boolean;
}

/** The page's script and the application's bundles share it. */
const GUARD = Symbol.for("tidings.writes");
const globals = globalThis as { [GUARD]?: Guard };
globals[GUARD] ??= { writes: new Map(), listeners: new Set(), xhrs: new WeakMap() };
const guard = globals[GUARD];
export const sharedXhrs = guard.xhrs;

/** Until when a write to each path is a repetition. */
const paths = new Map<string, number>();
/** Each ends a write of this tab. */
const ownWrites = new Set<() => void>();
let clickedAt = -Infinity;

/** Returns true for the first bundle in the page, which must then call `guardAttempt`. */
export function claimGuard(): boolean {
  if (guard.isIntercepting) return false;
  guard.isIntercepting = true;
  connectTabs();
  watchNavigation();
  return true;
}

export function isAnyTabWriting(): boolean {
  return removeExpired(guard.writes).size > 0;
}

/** Returns a function that removes the listener. */
export function onWrite(listener: (isOtherTab: boolean) => void): () => void {
  guard.listeners.add(listener);
  return () => guard.listeners.delete(listener);
}

/** Returns a function that ends the write, as leaving the document also does. */
export function startWrite(): () => void {
  const id = Math.random();
  const report = (durationMs: number) => {
    guard.channel?.postMessage([id, durationMs]);
    receive([id, durationMs], false);
  };
  const end = () => ownWrites.delete(end) && report(0);
  ownWrites.add(end);
  report(WRITE_WAIT_MS);
  return end;
}

function receive([id, durationMs]: Message, isOtherTab: boolean): void {
  removeExpired(guard.writes).set(id, performance.now() + durationMs);
  // A refetch that is in flight at the end of a slow write also has the old cookie.
  for (const listener of guard.listeners) listener(isOtherTab);
}

/** Returns the same map. */
export function removeExpired<Key>(deadlines: Map<Key, number>): Map<Key, number> {
  for (const [key, deadline] of deadlines) if (deadline <= performance.now()) deadlines.delete(key);
  return deadlines;
}

function connectTabs(): void {
  const open = () => {
    if (!globalThis.BroadcastChannel) return;
    guard.channel ??= new BroadcastChannel("tidings.writes");
    guard.channel.onmessage = ({ data }) => receive(data, true);
    // It would keep Node.js running after an application's tests.
    Object(guard.channel).unref?.();
  };
  open();
  addEventListener("pageshow", open);
  addEventListener("pagehide", () => {
    for (const end of ownWrites) end();
    // A message would evict the page from the back/forward cache.
    guard.channel?.close();
    guard.channel = undefined;
  });
}

/** A sign-out can first fetch a CSRF token. */
function followsClick(): boolean {
  return performance.now() - clickedAt < CONSEQUENCES_MS;
}

function watchNavigation(): void {
  const noteForm = (form: Element) =>
    /post/i.test(`${form.getAttribute("method")}`) && startWrite();
  const noteClick = (event: Event & { key?: string }) => {
    if (!event.isTrusted || (event.key && event.key !== "Enter")) return;
    // The time counts from the end of the handlers, which can wait in `confirm`.
    clickedAt = Infinity;
    setTimeout(() => {
      clickedAt = performance.now();
    });
  };
  const noteSubmit = (event: Event) =>
    setTimeout(() => event.defaultPrevented || noteForm(event.target as Element));
  addEventListener("click", noteClick, true);
  addEventListener("keydown", noteClick, true);
  addEventListener("submit", noteSubmit, true);
  // Many applications sign out with a link.
  onLeaving(() => followsClick() && startWrite());
  if (!globalThis.HTMLFormElement) return;
  const { submit } = HTMLFormElement.prototype;
  HTMLFormElement.prototype.submit = function () {
    noteForm(this);
    submit.call(this);
  };
}

/** Calls `send` when a request may start. Returns a function that reports its response. */
export function guardAttempt(
  kind: "refetch" | "write" | "other",
  url: string,
  send: () => void,
  abort: () => void,
): (() => void) | undefined {
  if (kind === "refetch") return yieldToWrites(send, abort);
  const end = kind === "write" ? noteWrite(new URL(url).pathname) : undefined;
  send();
  return end;
}

function noteWrite(pathname: string): () => void {
  const isRepetition = removeExpired(paths).has(pathname) && !followsClick();
  const end = isRepetition ? undefined : startWrite();
  const remember = () => paths.set(pathname, performance.now() + REPEAT_MS);
  remember();
  return () => {
    remember();
    end?.();
  };
}

/**
 * Calls `send` once no tab writes. A write then calls `abort`, and the wait starts again. Returns a
 * function that ends this.
 */
function yieldToWrites(send: () => void, abort: () => void): () => void {
  const deadline = performance.now() + YIELD_MAX_MS;
  let timer = 0;
  let canAbort = false;
  const attempt = () => {
    const isYielding = performance.now() < deadline;
    if (isYielding && isAnyTabWriting()) {
      timer = setTimeout(attempt, TICK_MS);
      return;
    }
    send();
    canAbort = isYielding;
  };
  attempt();
  const restart = () => {
    if (!canAbort) return;
    canAbort = false;
    abort();
    attempt();
  };
  guard.listeners.add(restart);
  return () => {
    clearTimeout(timer);
    guard.listeners.delete(restart);
  };
}
