/** Chooses the moment at which a page with a hazard is reloaded, if there is one. */

import { isSubmitting } from "../../page/libraries.js";
import type { Reader } from "../../page/reader/state.js";
import { dispatch } from "../dom.js";
import type { Reason } from "../scheduler.js";
import { isAnyTabWriting } from "../write-guard.js";
import type { Hazard } from "./hazard.js";
import { reloadAsRefetch, storedPace } from "./reload.js";
import { afterReload, nextReloadAt } from "./reload-pace.js";

/** How long a navigation is waited for. No event tells that it was cancelled, or a download. */
const LEAVING_MS = 10_000;
/** A reload follows a successful refetch within this time, so that it does not end in an error. */
const FRESH_MS = 2000;
/** How often a stale page checks whether its reader still has state. */
const RECHECK_MS = 5000;

interface Page {
  /** Leads to another call of `consider`. */
  recheck: () => void;
  refetch: () => void;
}

export class Reloader {
  /** True during any navigation to another document. */
  isLeaving = false;
  #reader: Reader;
  #page: Page;
  /** True once a write is known to have changed what this document read. */
  #isConfirmed = false;
  /** True from an attempt, which the page or the reader can cancel, until the next change. */
  #hasTried = false;
  /** When the present hazard was first seen. */
  #neededAt: number | undefined;
  #fetchedAt = -Infinity;
  #timer = 0;

  constructor(reader: Reader, page: Page) {
    this.#reader = reader;
    this.#page = page;
    addEventListener("beforeunload", () => this.#leave());
    addEventListener("pageshow", ({ persisted }) => persisted && this.#stay());
  }

  noteRefetch(reason: Reason): void {
    this.#fetchedAt = performance.now();
    if (reason !== "changed") return;
    this.#isConfirmed = true;
    this.#hasTried = false;
  }

  /** Reloads the page for its hazards now, or arranges to be asked again. */
  consider(hazards: Hazard[]): void {
    if (this.isLeaving) return;
    clearTimeout(this.#timer);
    const [first] = hazards;
    this.#neededAt = first && (this.#neededAt ?? Date.now());
    if (!first || hazards.some(({ cause }) => cause === "notify")) return;
    const delayMs = this.delayMs();
    if (delayMs > 0) this.#timer = setTimeout(this.#page.recheck, Math.min(delayMs, RECHECK_MS));
    else if (performance.now() - this.#fetchedAt < FRESH_MS) this.#reload(first);
    else this.#page.refetch();
  }

  /** The time until a reload is allowed. It is infinite if that takes more than time. */
  delayMs(): number {
    if (this.#hasTried || this.isLeaving || document.hidden) return Infinity;
    const now = Date.now();
    const pacedMs = nextReloadAt(storedPace(), this.#neededAt ?? now, this.#isConfirmed) - now;
    const delayMs = Math.max(pacedMs, this.#reader.pauseMs);
    if (delayMs > 0) return delayMs;
    if (this.#reader.hasState) return Infinity;
    return isSubmitting() || isAnyTabWriting() ? RECHECK_MS : 0;
  }

  #reload(hazard: Hazard): void {
    this.#hasTried = true;
    if (!dispatch(document, "tidings:reload", hazard)) return;
    const pace = afterReload(storedPace(), Date.now(), this.#isConfirmed);
    const onInterrupt = (isByReader: boolean) => {
      this.#hasTried &&= isByReader;
      this.#stay();
    };
    if (reloadAsRefetch(pace, hazard.message, onInterrupt)) this.#leave();
  }

  #leave(): void {
    this.isLeaving = true;
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#stay(), LEAVING_MS);
  }

  #stay(): void {
    this.isLeaving = false;
    this.#page.recheck();
  }
}
