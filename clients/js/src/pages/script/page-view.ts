/** Finds the live regions in the responses of a whole page, and compares what is outside them. */

import { selectAll, selectWithin, textOf } from "../refetch/dom.js";
import type { FirstResponse } from "./first-response.js";
import type { Swap } from "./fragments/swap.js";
import { asDoubt, type Hazard, hazard } from "./hazard.js";
import { adopt, hasTextOf } from "./morph/adopt.js";
import type { Change } from "./morph/change.js";
import { diff } from "./morph/diff.js";
import { createDigest, type Digest, stableCode } from "./morph/digest.js";
import { inertCopy, linkedCopy, linkSimilar, liveOf, shownFor, unlink } from "./morph/links.js";
import { alignRandomIds } from "./morph/random-ids.js";
import { Outside } from "./outside.js";
import { lacksOnlyMessages, noteFlashedForms } from "./reader/flash.js";
import { bodyOf, userOf } from "./response.js";
import { findConflict } from "./safety/conflicts.js";
import { findNewAsset, findNewScript } from "./safety/document.js";
import { judgeScripts } from "./safety/noise.js";
import { modeOf } from "./safety/review.js";
import { removeMarks } from "./updated.js";
import { type Host, isSetupChecked, type Region, View } from "./view.js";

/** Writes can come faster than a second render. After this many, the scripts count as data. */
const DOUBTS_MAX = 3;

export class PageView extends View {
  /** The `<html>` that the server rendered for what is shown. */
  base: Element;
  /** True from a redirect until the first refetch. The response can have had flash data. */
  isRedirected = false;
  readonly outside: Outside;
  /** The fragments that it had when the reader left it. */
  swaps: Swap[] = [];
  /** The latest response, if only its scripts differ. It waits for `judgeScripts`. */
  doubtful: Element | undefined;
  /** The doubtful responses in a row without a verdict. */
  #doubts = 0;
  #isExact: boolean;
  /** True while each response since a redirect has only lacked what can be a one-time message. */
  #mayLackMessage = false;
  #title: string | undefined;

  constructor(host: Host, first?: FirstResponse) {
    super(host);
    this.base = first?.root ?? linkedCopy(document.documentElement);
    this.#isExact = first?.isExact ?? false;
    this.outside = new Outside(host, this.#isExact);
    if (!liveOf(this.base)) this.relink();
  }

  /** Call when a library has rebuilt the page, as for the Back button. */
  relink(): void {
    removeMarks();
    linkSimilar(bodyOf(this.base), document.body);
    // A script can have wrapped a region.
    const lives = regionsOf(document.documentElement);
    for (const [key, region] of regionsOf(this.base)) {
      const live = lives.get(key);
      if (live && liveOf(region) !== live) linkSimilar(region, live);
    }
  }

  /** True if `next` is not for the user who was signed in. */
  isSignedOut(next: Element): boolean {
    return Boolean(userOf(this.base)) && this.#hasOtherUser(next);
  }

  /** Returns true if the content differs from that of the previous response. */
  showPage(next: Element, isVerification = false): boolean {
    const followsRedirect = this.isRedirected;
    const isChanged = this.#showRegions(next, isVerification);
    return this.#showOutside(next, followsRedirect) || isChanged;
  }

  override catchUp(): boolean {
    const isChanged = super.catchUp();
    return this.outside.catchUp() || isChanged;
  }

  #showOutside(next: Element, followsRedirect: boolean): boolean {
    const body = bodyOf(this.base);
    const regions = alignRegions(this.base, next).map(({ base }) => base);
    if (regions.includes(body)) return this.outside.show({ regions: [] });
    const obstacle = regions.every((region) => modeOf(region) === "notify")
      ? hazard("notify", document.body, "has other text outside data-live")
      : this.#findOtherPage(next);
    return this.outside.showBody(body, bodyOf(next), followsRedirect, obstacle);
  }

  #showRegions(next: Element, isVerification: boolean): boolean {
    const followsRedirect = this.isRedirected;
    if (followsRedirect) noteFlashedForms(this.base, next);
    this.isRedirected = false;
    alignRandomIds(this.base, next);
    adoptRegions(this.base, next);
    const regions = alignRegions(this.base, next);
    const modes = regions.map(({ base }) => modeOf(liveOf(base) ?? base));
    const isOurChoice = modes.some((mode) => !mode || mode === "reload");
    const hazard = isOurChoice ? this.#findHazard(next, regions) : undefined;
    const mayLackMessage =
      (followsRedirect || this.#mayLackMessage) &&
      lacksOnlyMessages(regions, createContentDigest());
    this.#mayLackMessage = mayLackMessage;
    const hasNewTitle = modes.some((mode) => mode !== "notify") && this.#showTitle(next);
    const mayDoubt = this.#doubts < DOUBTS_MAX && !modes.some(Boolean);
    const script =
      mayDoubt && (hazard?.cause ?? "script") === "script" && this.#findOnlyScript(next, regions);
    this.doubtful = script ? next : undefined;
    if (!script) {
      // The reader may still need the message, as when it has a new password.
      const shown = isVerification && mayLackMessage ? [] : regions;
      return this.show({ regions: shown, hazard, hasNewTitle, mayLackMessage });
    }
    this.#doubts++;
    const [earlier] = this.hazards.filter(({ isManual }) => isManual);
    const pending: Hazard = { ...script, isManual: true, notice: "none" };
    const doubt = earlier ?? (isVerification ? undefined : pending);
    return this.show({ regions: [], hazard: doubt, hasNewTitle });
  }

  /** Takes a second render of the doubtful response, or nothing if that has failed. */
  judgeScripts(next: Element, later: Element | undefined, isVerification: boolean): void {
    if (later) alignRandomIds(this.base, later);
    const verdict = later ? judgeScripts(this.base, next, later) : "data";
    this.#doubts = verdict === "data" ? DOUBTS_MAX : 0;
    this.doubtful = undefined;
    if (verdict === "data") return void this.showPage(next, isVerification);
    const isUnclear = verdict === "unclear" || (this.#mayLackMessage && !isVerification);
    const script = isUnclear ? findNewScript(this.base, next, []) : undefined;
    this.show({ regions: [], hazard: script && asDoubt(script) });
  }

  /** Finds a changed script, if nothing else is new. */
  #findOnlyScript(next: Element, regions: Region[]): Hazard | undefined {
    const script = this.#isExact && isSetupChecked() && findNewScript(this.base, next, []);
    if (!script) return undefined;
    const digest = createContentDigest();
    const isEqual = regions.every((region) => digest(region.base) === digest(region.next));
    return isEqual || this.#mayLackMessage ? script : undefined;
  }

  /**
   * Call before `showPage` with the first response for a URL that a script has pushed, if no write
   * was signalled. Where that script has replaced content, its version stands for the response's.
   * Rows must have the response's texts, since the old recording need not cover them.
   */
  acceptScriptsWork(next: Element): void {
    const visit = (change: Change | undefined) => {
      if (!change?.live || change.isKept) return;
      const { base, live } = change;
      const hasRows = selectWithin(change.next, "li, tr, article").length > 0;
      const isAccepted =
        findConflict(change, live) && (!hasRows || hasTextOf(live, base, change.next));
      if (!isAccepted) {
        for (const child of change.children) visit(child.change);
        return;
      }
      const accepted = inertCopy(change.next);
      unlink(base);
      base.replaceWith(accepted);
      linkSimilar(accepted, live);
    };
    alignRandomIds(this.base, next);
    const digest = createDigest();
    for (const region of alignRegions(this.base, next))
      visit(diff(region.base, region.next, { digest }));
  }

  /**
   * Call with the first response for a URL that a script has pushed. If that script has already made
   * the page look like it, as a filter does, returns a view for which it is no change.
   */
  rebase(host: Host, next: Element): PageView | undefined {
    const isShown = (region: Region) =>
      hasTextOf(liveOf(region.base) ?? region.base, region.base, region.next);
    const isScriptsWork = ({ cause }: Hazard) => ["list", "modified", "setup"].includes(cause);
    if (!this.hazards.length || !this.hazards.every(isScriptsWork)) return undefined;
    if (!alignRegions(this.base, next).every(isShown)) return undefined;
    unlink(this.base);
    return new PageView(host, { root: next, isExact: true });
  }

  #showTitle(next: Element): boolean {
    const previous = this.#title ?? titleOf(this.base);
    this.#title = titleOf(next);
    if (previous !== this.#title) document.title = this.#title;
    return previous !== this.#title;
  }

  #hasOtherUser(next: Element): boolean {
    const users = [userOf(this.base), userOf(next)];
    // In a copy, Turbo has left the tags of all earlier pages.
    return this.#isExact && !users.includes(undefined) && users[0] !== users[1];
  }

  /** Finds another user, or another version of the application. */
  #findOtherPage(next: Element): Hazard | undefined {
    if (this.#hasOtherUser(next)) return hazard("user", document.body, "is now for another user");
    return findNewAsset([this.base], [next]);
  }

  #findHazard(next: Element, regions: Region[]): Hazard | undefined {
    const other = this.#findOtherPage(next);
    if (other || !this.#isExact || !isSetupChecked()) return other;
    const nextRegions = regions.map((region) => region.next);
    return findNewScript(this.base, next, nextRegions);
  }
}

/** It ignores the code of scripts, except in a `data-live` element, where that is content. */
function createContentDigest(): Digest {
  return createDigest({
    codeOf: (script) => (script.closest("[data-live]") ? stableCode(script) : ""),
  });
}

function titleOf(root: Element): string {
  const [title] = selectAll(root, "title:not(svg *)");
  return title ? textOf(title).trim() : "";
}

/** Returns the outermost `data-live` elements by their ID or number, or else the body. */
export function regionsOf(root: Element): Map<string | number, Element> {
  const regions = selectAll(root, "[data-live]:not([data-live] *)");
  if (!regions.length) return new Map([["", bodyOf(root)]]);
  let count = 0;
  return new Map(regions.map((region) => [region.getAttribute("id") || count++, region]));
}

/** Finds the regions again that a script, or the response to a `POST`, has replaced. */
function adoptRegions(baseRoot: Element, nextRoot: Element): void {
  for (const [key, base] of regionsOf(baseRoot)) {
    if (shownFor(base).some((node) => node.isConnected)) continue;
    const live = regionsOf(document.documentElement).get(key);
    const next = regionsOf(nextRoot).get(key);
    if (!live || !next || adopt(live, { base, next }, true)) continue;
    const mode = modeOf(live);
    if (mode ? mode === "morph" : !isSetupChecked()) base.replaceWith(linkedCopy(live));
  }
}

/** Returns each region in both responses. If a region has come or gone, that is the body. */
function alignRegions(baseRoot: Element, nextRoot: Element): Region[] {
  const bases = regionsOf(baseRoot);
  const nexts = regionsOf(nextRoot);
  const regions = [...nexts].flatMap(([key, next]) => {
    const base = bases.get(key);
    return base?.nodeName === next.nodeName ? { base, next } : [];
  });
  const isAligned = regions.length === nexts.size && regions.length === bases.size;
  return isAligned ? regions : [{ base: bodyOf(baseRoot), next: bodyOf(nextRoot) }];
}
