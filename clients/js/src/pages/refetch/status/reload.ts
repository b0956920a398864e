/** Reloads the page, and carries across what the next document needs to know. */

import { ancestorsOf, isElement, selectAll } from "../dom.js";
import { UNAVAILABLE } from "../headers.js";
import { guardAfterReload, pointedTarget } from "../pointer/guard.js";
import type { Target } from "../pointer/targets.js";
import { onWrite } from "../write-guard.js";
import type { Pace } from "./reload-pace.js";
import { HANDOVER_KEY, load, store } from "./storage.js";

const PACE_KEY = "tidings:reloads";
const REFUSAL_KEY = "tidings:reload";
/** A page that a refusal has loaded is not loaded again within this time. */
const REFUSAL_INTERVAL_MS = 30_000;
/** Outlasts the request, should the page not get to remove the cookie. */
const COOKIE_MAX_AGE_S = 10;

interface Handover {
  url: string;
  message: string;
  /** The recording with which the document was loaded. */
  recording?: string;
  pointed?: Target;
  /** Browsers restore at most the position of the window. */
  scrolled: [selector: string, left: number, top: number][];
}

let firstRecording: string | undefined;
let wasCached = false;

/** True if our reload has brought the very response that it was to replace. */
export function isReloadCached(): boolean {
  return wasCached;
}

export function storedPace(): Pace | undefined {
  return load(PACE_KEY);
}

/** Returns false if it does not, because without storage nothing would stop a loop. */
export function reloadAsRefetch(
  pace: Pace,
  message: string,
  onInterrupt: (isByReader: boolean) => void,
): boolean {
  if (!store(PACE_KEY, pace)) return false;
  const setCookie = (maxAgeS: number) => {
    // A path also covers the pages below it, which other tabs can open meanwhile.
    const url = encodeURIComponent(location.pathname + location.search);
    for (const cookie of [`tidings-reload-url=${url}`, "tidings-reload=1"]) {
      // biome-ignore lint/suspicious/noDocumentCookie: the Cookie Store API needs HTTPS, and waits.
      document.cookie = `${cookie}; Path=${location.pathname}; Max-Age=${maxAgeS}; SameSite=Lax`;
    }
  };
  setCookie(COOKIE_MAX_AGE_S);
  addEventListener("pagehide", () => setCookie(0), { once: true });
  // The old page stays usable until the response arrives, and input in it would be lost.
  const pending = new AbortController();
  const interrupt = (input?: Event) => {
    stopListening();
    pending.abort();
    window.stop();
    setCookie(0);
    store(HANDOVER_KEY, null);
    onInterrupt(input !== undefined);
  };
  // This tab can write because it is being left, as analytics do.
  const stopListening = onWrite((isOtherTab) => isOtherTab && interrupt());
  for (const type of ["pointerdown", "keydown", "beforeinput"]) {
    addEventListener(type, interrupt, { capture: true, signal: pending.signal });
  }
  reload(message);
  return true;
}

export function reload(message = ""): void {
  const scrolled = selectAll(document, "*")
    .filter((element) => element.scrollTop || element.scrollLeft)
    .map((element) => [pathTo(element), element.scrollLeft, element.scrollTop]);
  const url = location.href;
  const pointed = message ? pointedTarget() : undefined;
  store(HANDOVER_KEY, { url, message, scrolled, pointed, recording: firstRecording });
  history.scrollRestoration = "auto";
  // This makes a `GET` of a history entry that began as a `POST`.
  history.replaceState(history.state, "", location.href);
  // Without this argument, which other browsers ignore, Firefox puts old values into the new form.
  (location.reload as (isForced: boolean) => void)(true);
}

/** Call as early as possible in each new document, since its rows can have moved under the pointer. */
export function guardPointedTarget(): void {
  const handover = load<Handover>(HANDOVER_KEY);
  if (handover?.message && handover.url === location.href) guardAfterReload(handover.pointed);
}

/** Call in each new document, once it is rendered. */
export function finishReload(): void {
  firstRecording ??= selectAll<HTMLMetaElement>(document, "meta[name=tidings-recording]")[0]
    ?.content;
  const handover = load<Handover>(HANDOVER_KEY);
  if (!handover) return;
  store(HANDOVER_KEY, null);
  if (handover.url !== location.href) return;
  const isKnown = Boolean(firstRecording) && firstRecording !== UNAVAILABLE;
  wasCached = isKnown && handover.message !== "" && handover.recording === firstRecording;
  if (handover.message) console.info(`Tidings: reloaded the page: ${handover.message}`);
  for (const [selector, left, top] of handover.scrolled) {
    selectAll(document, selector)[0]?.scrollTo({ left, top, behavior: "instant" });
  }
}

function pathTo(element: Element): string {
  const steps: string[] = [];
  for (const own of ancestorsOf(element).filter(isElement)) {
    const id = own.getAttribute("id");
    if (id || !own.parentElement) return [id ? `#${CSS.escape(id)}` : "html", ...steps].join(">");
    steps.unshift(`:nth-child(${selectAll(own.parentElement, ":scope > *").indexOf(own) + 1})`);
  }
  return "html";
}

/** Prevents a loop where something, such as a firewall, refuses refetches but not navigations. */
export function mayShowRefusal(url: string): boolean {
  const [lastUrl, at = 0] = load<[string, number]>(REFUSAL_KEY) ?? [];
  const isReloaded = lastUrl === url && Math.abs(performance.timeOrigin - at) < 1000;
  if (isReloaded && performance.now() < REFUSAL_INTERVAL_MS) return false;
  store(REFUSAL_KEY, [url, Date.now()]);
  return true;
}
