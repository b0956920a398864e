/**
 * Shows the responses to one request, of a page or a fragment. An update has four steps:
 *
 * 1. `morph/diff.ts` finds the changes.
 * 2. `safety/review.ts` holds back those that are unsafe.
 * 3. `morph/apply.ts` makes the others.
 * 4. `safety/verify.ts` checks that the page's scripts have kept up.
 *
 * What is left is a *hazard*, for which `page.ts` reloads the page or shows the notice.
 */

import { childrenOf, dispatch, isContent } from "../refetch/dom.js";
import { disregard } from "../refetch/reader/use.js";
import type { Reason } from "../refetch/scheduler.js";
import type { Cause, Hazard } from "../refetch/status/hazard.js";
import {
  announceElements,
  idiomorphCallbacks,
  isLeftToFramework,
  turboAllowsMorph,
} from "./libraries.js";
import { apply, hasEffect } from "./morph/apply.js";
import { diff, flatten } from "./morph/diff.js";
import { createDigest } from "./morph/digest.js";
import { baseOf } from "./morph/links.js";
import { adoptMoves } from "./morph/moves.js";
import { Edits } from "./reader/edits.js";
import type { Reader } from "./reader/state.js";
import { Review } from "./safety/review.js";
import { Setup } from "./safety/setup.js";
import { verifySetup, watchBoxes } from "./safety/verify.js";
import { beginRound, currentTrace } from "./trace.js";

/** The reader can end these, for example by undoing an edit or clearing a filter. */
const TEMPORARY_CAUSES: Cause[] = ["edited", "in-use", "list", "modified"];

export interface Region {
  base: Element;
  next: Element;
}

/** A response, ready to be shown. */
export interface Rendering {
  regions: Region[];
  /** Concerns the whole response. */
  hazard?: Hazard | undefined;
  /** True if something outside the regions was updated. */
  hasNewTitle?: boolean;
}

export interface Host {
  reader: Reader;
  /** True if the page could be reloaded right now. */
  canReload: () => boolean;
  /** False unless the server lets the page itself refetch. */
  mayRepeatRequests: () => boolean;
  /** Called when a view's hazards may have changed. */
  step: () => void;
  /** Called before the response to a refetch is shown. */
  noteRefetch: (reason: Reason) => void;
}

/** False if the page does its own setup. Without the loader, nothing tells that it does not. */
export function isSetupChecked(): boolean {
  const trace = currentTrace();
  return trace !== undefined && !trace.hasOwnSetup;
}

export class View {
  #host: Host;
  /** The latest response, while a part of it is held. */
  #waiting: Rendering | undefined;
  #held: Hazard[] = [];
  #isBlocked = false;
  /** What an update has left wrong. Only a reload repairs it. */
  #damage: Hazard | undefined;

  constructor(host: Host) {
    this.#host = host;
  }

  get hazards(): Hazard[] {
    return this.#damage ? [this.#damage, ...this.#held] : this.#held;
  }

  /** True if only a reload can show anything of a further response. */
  get isBlocked(): boolean {
    return this.#isBlocked;
  }

  /** Returns true if the content differs from that of the previous response. */
  show(rendering: Rendering): boolean {
    const previous = this.#waiting;
    const isApplied = this.#update(rendering);
    const digest = createDigest();
    const contentOf = (own?: Rendering) => own?.regions.map(({ next }) => digest(next)).join();
    const isChanged =
      isApplied ||
      Boolean(rendering.hasNewTitle) ||
      contentOf(previous) !== contentOf(this.#waiting);
    if (isChanged) this.#announce();
    return isChanged;
  }

  /** Applies the held changes that have become safe. Returns false if there are none. */
  catchUp(): boolean {
    const canEnd = ({ cause }: Hazard) => TEMPORARY_CAUSES.includes(cause);
    const isApplied =
      this.#waiting !== undefined && this.#held.some(canEnd) && this.#update(this.#waiting);
    if (isApplied) this.#announce();
    return isApplied;
  }

  #announce(): void {
    const detail = { isPostponed: this.#waiting !== undefined };
    disregard(() => dispatch(document, "tidings:updated", detail));
  }

  /** Returns true if it has changed the page. */
  #update(rendering: Rendering): boolean {
    const trace = currentTrace();
    if (trace?.isTouched) for (const { base, next } of rendering.regions) adoptMoves(base, next);
    const edits = new Edits(
      rendering.regions.map((region) => region.next),
      this.#host.reader,
    );
    const callbacks = idiomorphCallbacks();
    const options = {
      digest: createDigest(),
      isKept: (live: Element, next: Element) =>
        isLeftToFramework(live) ||
        !turboAllowsMorph(live, next) ||
        callbacks.beforeNodeMorphed?.(live, next) === false,
      isSame: (live: Node, next: Node, isCertain: boolean) =>
        edits.isSame(live, next, isCertain) && !wouldEmptyComponent(live, next),
    };
    const changes = rendering.regions.flatMap(({ base, next }) => diff(base, next, options) ?? []);
    const review = new Review(edits, trace && isSetupChecked() ? new Setup(trace) : undefined);
    for (const change of changes) review.add(change, rendering.hazard);
    // The page's scripts may do the setup by themselves. Try that only if a reload can follow.
    const mayTry = review.needs.length > 0 && !review.held.size && this.#host.canReload();
    if (!mayTry) review.holdWhatNeedsSetup();
    this.#held = [...review.held.values(), ...(rendering.hazard ? [rendering.hazard] : [])];
    this.#waiting = review.held.size ? rendering : undefined;
    const needsReload = (hazard?: Hazard) => hazard && !TEMPORARY_CAUSES.includes(hazard.cause);
    const blocked = changes.filter((change) => needsReload(review.held.get(change)));
    this.#isBlocked = blocked.length === rendering.regions.length;

    const held = new Set(review.held.keys());
    const applied = changes.filter((change) => hasEffect(change, held));
    if (!applied.length) return false;
    const regions = applied.map((change) => change.live as Element);
    const findResizedBox = watchBoxes(applied.flatMap(flatten));
    beginRound();
    disregard(() => {
      const added: Element[] = [];
      const updated: Element[] = [];
      const onChange = (element: Element, isNew: boolean) =>
        (isNew ? added : updated).push(element);
      for (const change of applied) apply(change, { held, onChange, callbacks });
      edits.finish(updated);
      announceElements(regions, added, updated);
    });
    if (isSetupChecked()) this.#damage ??= findResizedBox();
    if (review.needs.length) {
      verifySetup(review.needs, regions, mayTry).then((unmet) => {
        this.#damage ??= unmet;
        this.#host.step();
      });
    }
    return true;
  }
}

/**
 * True if `live` is a custom element that may have rendered its own children. A new one does so
 * again, whereas the old one would stay empty.
 */
function wouldEmptyComponent(live: Node, next: Node): boolean {
  const name = live.nodeName.toLowerCase();
  if (!name.includes("-") || name === "turbo-frame" || !customElements.get(name)) return false;
  return childrenOf(baseOf(live) ?? live).some(isContent) && !childrenOf(next).some(isContent);
}
