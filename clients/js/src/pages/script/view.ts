/**
 * Shows the responses to one request, of a page or a fragment. An update has four steps:
 *
 * 1. `morph/diff.ts` finds the changes.
 * 2. `safety/review.ts` holds back those that are unsafe.
 * 3. `morph/apply.ts` makes the others.
 * 4. `safety/verify.ts` and `safety/undone.ts` check that the page's scripts have kept up.
 *
 * What is left is a *hazard*, for which `page.ts` reloads the page or shows the notice.
 */

import { childrenOf, isContent } from "../refetch/dom.js";
import { guardUpdate } from "../refetch/pointer/guard.js";
import { findDraft } from "../refetch/reader/input.js";
import { disregard } from "../refetch/reader/use.js";
import type { Reason } from "../refetch/scheduler.js";
import { Editing } from "./forms/editing.js";
import { compareFilledForms } from "./forms/filled.js";
import { asDoubt, type Cause, type Hazard } from "./hazard.js";
import {
  announceElements,
  idiomorphCallbacks,
  isLeftToFramework,
  turboAllowsMorph,
} from "./libraries.js";
import { apply, hasEffect } from "./morph/apply.js";
import type { Change } from "./morph/change.js";
import { diff, flatten } from "./morph/diff.js";
import { createDigest } from "./morph/digest.js";
import { baseOf } from "./morph/links.js";
import { adoptMoves } from "./morph/moves.js";
import { findUnchanged } from "./morph/unchanged.js";
import { Edits } from "./reader/edits.js";
import { keepScroll } from "./reader/scroll.js";
import type { Reader } from "./reader/state.js";
import { recipeFor } from "./safety/recipe.js";
import { Review } from "./safety/review.js";
import { Setup } from "./safety/setup.js";
import { findWork, UndoneWork } from "./safety/undone.js";
import { verifySetup, watchBoxes } from "./safety/verify.js";
import { beginRound, currentTrace } from "./trace.js";
import { announce, hasOwnDifference, mark, type Updated } from "./updated.js";

/** The reader can end these, for example by undoing an edit or clearing a filter. */
const TEMPORARY_CAUSES: Cause[] = ["edited", "in-use", "list", "modified"];
/** A listener to `tidings:updated` ends these. */
const SETUP_CAUSES: Cause[] = ["setup", "modified"];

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
  /** True if it may only lack a one-time message, which is not worth a reload. */
  mayLackMessage?: boolean;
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
  /** True if the reader was editing a form when `#held` was judged. */
  #wasEditing = false;
  /** What an update has left wrong. Only a reload repairs it. */
  #damage: Hazard | undefined;
  readonly #undone = new UndoneWork(() => this.#host.step());

  constructor(host: Host) {
    this.#host = host;
  }

  get hazards(): Hazard[] {
    return [this.#damage ?? [], this.#undone.hazards, this.#held].flat();
  }

  /** True if only a reload can show anything of a further response, even a conflict. */
  get isBlocked(): boolean {
    return this.#isBlocked && !this.#wasEditing;
  }

  /** Returns true if the content differs from that of the previous response. */
  show(rendering: Rendering): boolean {
    const previous = this.#waiting;
    const updated = this.#update(rendering);
    const digest = createDigest();
    const contentOf = (own?: Rendering) => own?.regions.map(({ next }) => digest(next)).join();
    const isChanged =
      updated !== undefined ||
      Boolean(rendering.hasNewTitle) ||
      contentOf(previous) !== contentOf(this.#waiting);
    if (isChanged) this.#announce(updated);
    return isChanged;
  }

  /**
   * Applies the held changes that have become safe, and compares the forms that are now edited.
   * Returns true if it has changed the page.
   */
  catchUp(): boolean {
    const canEnd = ({ cause }: Hazard) => TEMPORARY_CAUSES.includes(cause);
    const mayDiffer = () => this.#held.some(canEnd) || this.#wasEditing || findDraft();
    const updated = this.#waiting && mayDiffer() && this.#update(this.#waiting);
    if (updated) this.#announce(updated);
    return Boolean(updated);
  }

  /** True if the difference between two elements is not this view's to show. */
  protected isIgnored(_base: Element, _next: Element): boolean {
    return false;
  }

  /** True if a reload could repair an update right now. */
  protected canReload(): boolean {
    return this.#host.canReload();
  }

  #announce(updated: Updated | undefined): void {
    announce(this.#waiting !== undefined, updated);
  }

  /** The reader can have typed more since the notice appeared, so this compares again. */
  #merge(form: Element): void {
    if (!this.#waiting) return;
    const changed = this.#compare(this.#waiting).editing.merge(form);
    const rest = this.#update(this.#waiting) ?? { added: [], changed: [] };
    mark(changed);
    this.#announce({ added: rest.added, changed: [...changed, ...rest.changed] });
    this.#host.step();
  }

  #compare(rendering: Rendering): { changes: Change[]; edits: Edits; editing: Editing } {
    if (currentTrace()?.isTouched)
      for (const { base, next } of rendering.regions) adoptMoves(base, next);
    const edits = new Edits(
      rendering.regions.map((region) => region.next),
      this.#host.reader,
    );
    const callbacks = idiomorphCallbacks();
    const options = {
      digest: createDigest({ byNode: findUnchanged(rendering.regions) }),
      isKept: (live: Element, next: Element) =>
        isLeftToFramework(live) ||
        !turboAllowsMorph(live, next) ||
        callbacks.beforeNodeMorphed?.(live, next) === false,
      isIgnored: (base: Element, next: Element) => this.isIgnored(base, next),
      isSame: (live: Node, next: Node, isCertain: boolean) =>
        edits.isSame(live, next, isCertain) && !wouldEmptyComponent(live, next),
    };
    const changes = rendering.regions.flatMap(({ base, next }) => diff(base, next, options) ?? []);
    const bases = rendering.regions.map((region) => region.base);
    compareFilledForms(bases, changes);
    return { changes, edits, editing: new Editing(bases, changes, edits, this.#host.reader) };
  }

  /** Returns undefined unless it has changed the page. */
  #update(rendering: Rendering): Updated | undefined {
    const trace = isSetupChecked() ? currentTrace() : undefined;
    const { changes, edits, editing } = this.#compare(rendering);
    const review = new Review(edits, trace && new Setup(trace));
    for (const change of changes) review.add(change, rendering.hazard);
    const isManual = rendering.mayLackMessage && !rendering.hazard;
    // The page's scripts may do the setup by themselves. Try that only if a reload can follow.
    const mayTry = review.needs.length > 0 && !review.held.size && !isManual && this.canReload();
    if (!mayTry) review.holdWhatNeedsSetup();
    const hazards = [...review.held.values(), ...(rendering.hazard ? [rendering.hazard] : [])];
    const needsSetup = mayTry || hazards.some(({ cause }) => SETUP_CAUSES.includes(cause));
    const recipe = needsSetup && trace ? recipeFor(changes, trace) : undefined;
    const explained = hazards.map((hazard) =>
      isManual && SETUP_CAUSES.includes(hazard.cause) ? asDoubt(hazard) : { ...hazard, recipe },
    );
    this.#held = editing.judge(explained, (form) => this.#merge(form));
    this.#wasEditing = editing.forms.length > 0;
    this.#waiting = review.held.size ? rendering : undefined;
    const needsReload = (hazard?: Hazard) => hazard && !TEMPORARY_CAUSES.includes(hazard.cause);
    const blocked = changes.filter((change) => needsReload(review.held.get(change)));
    this.#isBlocked =
      !isManual && blocked.length > 0 && blocked.length === rendering.regions.length;

    const held = new Set(review.held.keys());
    const applied = changes.filter((change) => hasEffect(change, held));
    if (!applied.length) return undefined;
    const regions = applied.map((change) => change.live as Element);
    const findResizedBox = watchBoxes(applied.flatMap(flatten));
    // The review has not looked at the work of scripts on a page that is trusted.
    const undone = trace
      ? []
      : applied.flatMap((change) => partsOf(change, held)).flatMap(findWork);
    const updated = applyAll(applied, held, edits, (morph) => this.#undone.watch(undone, morph));
    if (trace) this.#damage ??= findResizedBox();
    if (review.needs.length) {
      verifySetup(review.needs, regions, mayTry).then((unmet) => {
        this.#damage ??= unmet && { ...unmet, recipe };
        this.#host.step();
      });
    }
    return updated;
  }
}

/** Like `flatten`, without what is held. */
function partsOf(change: Change, held: Set<Change>): Change[] {
  if (!hasEffect(change, held)) return [];
  return [
    change,
    ...change.children.flatMap((child) => (child.change ? partsOf(child.change, held) : [])),
  ];
}

/** `run` gets the morph itself, without the events that follow it. */
function applyAll(
  regions: Change[],
  held: Set<Change>,
  edits: Edits,
  run: (morph: () => void) => void,
): Updated {
  const parts = regions.flatMap(flatten);
  const livesOf = (changes: Change[]) => changes.flatMap(({ live }) => live ?? []);
  const different = new Set(livesOf(parts.filter(hasOwnDifference)));
  const rearranged = new Set(livesOf(parts.filter((part) => part.isRearranged)));
  const added: Element[] = [];
  const visited: Element[] = [];
  const onChange = (element: Element, isNew: boolean) => (isNew ? added : visited).push(element);
  const endGuard = guardUpdate();
  const restoreScroll = keepScroll(livesOf(parts));
  beginRound();
  disregard(() => {
    run(() => {
      for (const change of regions)
        apply(change, { held, onChange, callbacks: idiomorphCallbacks() });
      edits.finish(visited);
    });
    announceElements(livesOf(regions), added, visited);
  });
  mark([...added, ...visited.filter((element) => different.has(element))]);
  // The page's own setup follows in this task, and can change heights too.
  queueMicrotask(restoreScroll);
  endGuard();
  return { added, changed: visited.filter((own) => different.has(own) || rearranged.has(own)) };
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
