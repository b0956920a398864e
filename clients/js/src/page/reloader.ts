/** Chooses the moment at which a page with a hazard is reloaded, if there is one. */

import type { Reason } from "../refetch/scheduler.js";
import { dispatch } from "./dom.js";
import { isSubmitting } from "./libraries.js";
import type { Reader } from "./reader/state.js";
import { reloadAsRefetch, storedPace } from "./reload.js";
import { afterReload, nextReloadAt } from "./reload-pace.js";
import type { Hazard } from "./safety/hazard.js";

/** A reader who has just clicked or scrolled is about to do so again. */
const QUIET_MS = 3000;

export class Reloader {
  #reader: Reader;
  /** True once a write is known to have changed what this document read. */
  #isConfirmed = false;
  /** True from an attempt, which the page or the reader can cancel, until the next change. */
  #hasTried = false;
  /** When the present hazard was first seen. */
  #neededAt: number | undefined;

  constructor(reader: Reader) {
    this.#reader = reader;
  }

  noteRefetch(reason: Reason): void {
    if (reason !== "changed") return;
    this.#isConfirmed = true;
    this.#hasTried = false;
  }

  noteHazard(isPresent: boolean): void {
    this.#neededAt = isPresent ? (this.#neededAt ?? Date.now()) : undefined;
  }

  /** The time until a reload is allowed. It is infinite if that takes more than time. */
  delayMs(): number {
    if (this.#hasTried || document.hidden) return Infinity;
    const now = Date.now();
    const pacedMs = nextReloadAt(storedPace(), this.#neededAt ?? now, this.#isConfirmed) - now;
    const delayMs = Math.max(pacedMs, this.#reader.inputAt + QUIET_MS - performance.now());
    if (delayMs > 0) return delayMs;
    if (this.#reader.hasState) return Infinity;
    return isSubmitting() ? QUIET_MS : 0;
  }

  /** Returns false if the page stays. `onInterrupt` is called if it turns out to stay later. */
  reload(hazard: Hazard, onInterrupt: () => void): boolean {
    this.#hasTried = true;
    if (!dispatch(document, "tidings:reload", hazard)) return false;
    const pace = afterReload(storedPace(), Date.now(), this.#isConfirmed);
    return reloadAsRefetch(pace, hazard.message, onInterrupt);
  }
}
