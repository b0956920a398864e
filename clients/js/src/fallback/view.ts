/** Decides which of the kept responses the page shows, and which of those are out of date. */

import { isEntered } from "../page/reader/input.js";
import type { Read, Reads } from "../reads/followed.js";
import { FIELDS, isVisible, selectAll } from "../refetch/dom.js";
import { allOf, normalize, type Shown, showsOlder } from "../refetch/texts.js";
import { type Loaded, responses } from "./responses.js";

export interface Used {
  loaded: Loaded;
  read: Read | undefined;
  /** True if it is the latest read of its endpoint on this route. */
  isLatest: boolean;
}

export interface Outdated {
  loaded: Loaded;
  /** True if a text shows it. Otherwise the response may merely have the minute in it. */
  isEvident: boolean;
}

/** The path, with that of a router which keeps it in the fragment, as in `/#/settings`. */
export function currentRoute(): string {
  return `${location.pathname}${location.hash.match(/^#!?\/[^?]+/) ?? ""}`;
}

export function readShown(): Shown {
  const visible = selectAll<HTMLInputElement>(document.body, FIELDS).filter(isVisible);
  const fields = visible.filter((field) => !isEntered(field)).map(({ value }) => normalize(value));
  const values = visible.map(({ value }) => value);
  // biome-ignore lint/performance/useDomNodeTextContent: hidden text must not count.
  return { text: normalize([document.body.innerText, ...values].join(" ")), fields };
}

/**
 * The responses that the page uses. One counts only if it alone explains a text in the page when it
 * is from another route, a later search has followed it, or the page's own reload has left it out.
 */
export function usedResponses(reads: Reads, shown: Shown, hasOwnReload: boolean): Used[] {
  const readsById = new Map([...reads].map((read) => [read.id, read]));
  const endpoints = new Set<string>();
  const explained = new Set<string>();
  const used: Used[] = [];
  for (const loaded of [...responses.values()].reverse()) {
    const read = readsById.get(loaded.id);
    const endpoint = endpointOf(loaded);
    const isHere = (loaded.route ?? currentRoute()) === currentRoute();
    const isLatest = isHere && !endpoints.has(endpoint);
    const isLeftOut = hasOwnReload && (read?.isDue || read?.idle);
    const shownTexts = allOf(loaded.agreed).filter((text) => shown.text.includes(text));
    const isUsed = (isLatest && !isLeftOut) || shownTexts.some((text) => !explained.has(text));
    endpoints.add(endpoint);
    if (!isUsed) continue;
    used.push({ loaded, read, isLatest });
    for (const text of shownTexts) explained.add(text);
  }
  return used;
}

/** GraphQL has one path for all its queries. */
function endpointOf({ url, body }: Loaded): string {
  const operation = body?.match(/"operationName":\s*"[^"]*"/) ?? "";
  return `${url.pathname}${operation}`;
}

/** Also notes which responses the page has caught up with. */
export function findOutdated(reads: Reads, hasOwnReload: boolean): Outdated | undefined {
  const changed = (loaded: Loaded) => loaded.agreed !== loaded.texts && !loaded.sender;
  if (![...responses.values()].some(changed)) return undefined;
  const shown = readShown();
  const used = usedResponses(reads, shown, hasOwnReload);
  const current = used.flatMap(({ loaded }) => allOf(loaded.texts));
  const outdated: Outdated[] = [];
  for (const { loaded, isLatest } of used.filter((entry) => changed(entry.loaded))) {
    const isEvident = showsOlder(shown, loaded.agreed, loaded.texts, current);
    const isIgnored = isLatest && loaded.hasUnseenChange;
    if (isEvident || isIgnored) outdated.push({ loaded, isEvident });
    else if (!loaded.hasUnseenChange) loaded.agreed = loaded.texts;
  }
  return outdated.find(({ isEvident }) => isEvident) ?? outdated[0];
}
