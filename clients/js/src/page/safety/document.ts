/** Finds the differences between two responses that only a page load can bring into effect. */

import { KEPT, selectAll } from "../dom.js";
import { stableCode } from "../morph/digest.js";
import { type Hazard, hazard } from "./hazard.js";

const ASSETS = "script[src], link[rel~=stylesheet]";
/** Data for search engines and for the browser's prefetching, which no script reads. */
const UNREAD = '[type="application/ld+json"], [type=speculationrules]';

export function findNewAsset(bases: Element[], nexts: Element[]): Hazard | undefined {
  const urlOf = (asset: Element) => asset.getAttribute("src") ?? asset.getAttribute("href");
  const assetsOf = (root: ParentNode) => selectAll(root, ASSETS);
  const loaded = new Set(bases.flatMap(assetsOf).map(urlOf));
  const isOurs = (asset: Element) =>
    asset.previousElementSibling?.matches("meta[name=tidings-recording]");
  const asset = nexts.flatMap(assetsOf).find((own) => !loaded.has(urlOf(own)) && !isOurs(own));
  return asset && hazard("assets", asset, `loads ${urlOf(asset)}, which the page does not have`);
}

/** Returns the inline scripts and data blocks outside `regions` that are new or different. */
export function findNewScript(
  base: Element,
  next: Element,
  regions: Element[],
): Hazard | undefined {
  const known = new Set(selectAll(base, "script").map(stableCode));
  const isOutside = (script: Element) => !regions.some((region) => region.contains(script));
  const script = selectAll(next, "script").find(
    (own) => isOutside(own) && isInlineScript(own) && !known.has(stableCode(own)),
  );
  return script && scriptHazard(script);
}

export function isInlineScript(script: Element): boolean {
  return !script.matches(`[src], ${UNREAD}`) && !script.closest(KEPT);
}

export function scriptHazard(script: Element): Hazard {
  const start = stableCode(script).trim().replace(/\s+/g, " ").slice(0, 60);
  return hazard("script", script, `is new or different: ${start}…`);
}
