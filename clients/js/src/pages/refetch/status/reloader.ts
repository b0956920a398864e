/** Reloads a page that has a hazard when that loses nothing, and until then reports it as stale. */

import { LEAVING_MS } from "../delays.js";
import { dispatch } from "../dom.js";
import { onLeaving, wouldPrompt } from "../leaving.js";
import { isPageUsed, pauseMs, watchUse } from "../reader/use.js";
import type { Reason } from "../scheduler.js";
import { isAnyTabWriting } from "../write-guard.js";
import { explain, type Hazard, hazard, withoutNotice } from "./hazard.js";
import { guardPointedTarget, isReloadCached, reloadAsRefetch, storedPace } from "./reload.js";
import { AGE_MAX_MS, afterReload, nextReloadAt } from "./reload-pace.js";
import { isOfferingText, mostUrgent, report } from "./status.js";

/** A reload follows a successful refetch within this time, so that it does not end in an error. */
const FRESH_MS = 2000;
/** How often a stale page checks whether it is still in use. */
const RECHECK_MS = 5000;
/** A page can have several reloaders, also in other bundles, and all have seen it start to leave. */
const INTERRUPTED = "tidings.interrupted";

interface Page {
  /** Leads to another call of `consider`. */
  recheck: () => void;
  refetch: () => void;
  isBusy?: () => boolean;
}

export class Reloader {
  /** True during any navigation to another document. */
  isLeaving = false;
  #page: Page;
  /** True once a write is known to have changed what this document read. */
  #isConfirmed = false;
  /** True from an attempt, which the page or the reader can cancel, until the next change. */
  #hasTried = false;
  /** True while any hazard stems from verifications, which cause no reload and no notice. */
  #isQuiet = false;
  /** When the present hazard was first seen. */
  #neededAt: number | undefined;
  #fetchedAt = -Infinity;
  #timer = 0;

  constructor(page: Page) {
    watchUse();
    guardPointedTarget();
    this.#page = page;
    onLeaving(() => this.#leave());
    addEventListener("pageshow", ({ persisted }) => persisted && this.#stay());
    addEventListener(INTERRUPTED, () => this.#stay());
  }

  get hasHazard(): boolean {
    return this.#neededAt !== undefined;
  }

  noteRefetch(reason: Reason): void {
    this.#isQuiet = reason === "verify" && (this.#isQuiet || !this.hasHazard);
    this.#fetchedAt = performance.now();
    if (reason !== "changed") return;
    this.#isConfirmed = true;
    this.#hasTried = false;
  }

  /** Reloads the page for its hazards now, or arranges to be asked again. */
  consider(hazards: Hazard[]): void {
    if (this.isLeaving) return;
    clearTimeout(this.#timer);
    let first = mostUrgent(hazards);
    if (first && !first.conflict && isReloadCached())
      first = hazard("cache", document.body, "was reloaded from a cache");
    if (first && this.#isQuiet) first = withoutNotice(first);
    this.#neededAt = first && (this.#neededAt ?? Date.now());
    const isManual =
      hazards.some(({ cause }) => cause === "notify") || hazards.every((own) => own.isManual);
    if (!first || isManual) {
      report(this, first && "stale", first);
      return;
    }
    const delayMs = this.delayMs();
    report(this, "stale", this.#reloadsSoon(delayMs) ? withoutNotice(first) : first);
    // A refetch that fails or is never sent must not leave the page without its notice.
    this.#timer = setTimeout(this.#page.recheck, Math.min(delayMs || RECHECK_MS, RECHECK_MS));
    if (delayMs > 0) return;
    if (performance.now() - this.#fetchedAt < FRESH_MS) this.#reload(first);
    else this.#page.refetch();
  }

  /** The time until a reload is allowed. It is infinite if that takes more than time. */
  delayMs(): number {
    if (this.#isQuiet || this.#hasTried || this.isLeaving) return Infinity;
    if (document.hidden || isReloadCached()) return Infinity;
    const now = Date.now();
    const pacedMs = nextReloadAt(storedPace(), this.#neededAt ?? now, this.#isConfirmed) - now;
    const delayMs = Math.max(pacedMs, pauseMs());
    if (delayMs > 0) return delayMs;
    if (isPageUsed() || isOfferingText()) return Infinity;
    return this.#page.isBusy?.() || isAnyTabWriting() ? RECHECK_MS : 0;
  }

  /** True if it only takes time, so that the reader needs no notice. */
  #reloadsSoon(delayMs: number): boolean {
    const totalMs = Date.now() - (this.#neededAt ?? 0) + delayMs;
    if (totalMs > AGE_MAX_MS) return false;
    return !isPageUsed() && !isOfferingText() && !this.#page.isBusy?.();
  }

  #reload(cause: Hazard): void {
    this.#hasTried = true;
    report(this, "stale", cause);
    if (!dispatch(document, "tidings:reload", cause) || wouldPrompt()) return;
    const pace = afterReload(storedPace(), Date.now(), this.#isConfirmed);
    const onInterrupt = (isByReader: boolean) => {
      this.#hasTried &&= isByReader;
      dispatchEvent(new Event(INTERRUPTED));
    };
    if (reloadAsRefetch(pace, explain(cause), onInterrupt)) this.#leave();
  }

  #leave(): void {
    this.isLeaving = true;
    // Firefox closes the socket as soon as a navigation begins.
    report(this, "leaving");
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#stay(), LEAVING_MS);
  }

  #stay(): void {
    this.isLeaving = false;
    this.#page.recheck();
  }
}
