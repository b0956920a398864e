/** Finds the reads whose data a page shows. It has no I/O. */

import { parseJson } from "../refetch/bodies.js";
import type { PageRequest } from "../refetch/options.js";
import { allOf, normalize, textsOf } from "./texts.js";

export interface LoadedRead {
  /** Set if the fallback may repeat it. */
  request?: PageRequest | undefined;
  /** The page's route when it was next quiet. A router can read before it changes the URL. */
  route?: string | undefined;
  /** Shared by the reads that have no pause or click between them. */
  batch?: number;
  /** The last response that the page is known to have shown. */
  shownBody?: string | undefined;
  /** True if a click has removed one of its texts from the page. */
  isClosed?: boolean;
  /** True if it has preceded the first click on its route, unlike the read of a dialog. */
  isInitial?: boolean;
}

/**
 * The repeatable reads that a page shows: the latest of each endpoint on its route, and any other
 * that alone explains a part of its `text`, as that of a layout or of a list's first page does. That of
 * a panel no longer counts once the reader has closed all its texts.
 */
export function shownReads<Read extends LoadedRead>(
  reads: Set<Read>,
  route: string,
  text: string,
): Read[] {
  const batchOf = (read: Read) => read.batch ?? Number.MAX_VALUE;
  const latest = new Map<string, number>();
  const explained = new Set<string>();
  const newestFirst = [...reads].sort((left, right) => batchOf(right) - batchOf(left));
  return newestFirst.filter((read) => {
    if (!read.request) return false;
    const endpoint = endpointOf(read.request);
    if (!latest.has(endpoint)) latest.set(endpoint, batchOf(read));
    const isLatest = (read.route ?? route) === route && latest.get(endpoint) === batchOf(read);
    const texts = allOf(textsOf(text && read.shownBody)).filter((own) => text.includes(own));
    // A response can repeat its search term.
    const parameters = [...new URL(read.request.url).searchParams.values()].map(normalize);
    const isOtherRoute = (read.route ?? route) !== route;
    const isExplained = (own: string) =>
      explained.has(own) ||
      parameters.includes(own) ||
      !occursOutside(text, own, explained) ||
      (isOtherRoute && consistsOf(own, explained));
    const isOnlySource = !texts.every(isExplained);
    for (const own of texts) explained.add(own);
    return isOnlySource || (isLatest && (!read.isClosed || texts.length > 0));
  });
}

/** False if `text` has `part` only within the `others`, as "task 1" is in "task 19". */
function occursOutside(text: string, part: string, others: Set<string>): boolean {
  const longer = [...others].filter((other) => other.includes(part));
  return longer.reduce((rest, other) => rest.replaceAll(other, "\n"), text).includes(part);
}

/** True if `text` joins several of the `parts`, as a full name does. Short ones are not known. */
function consistsOf(text: string, parts: Set<string>): boolean {
  const words = text.split(" ").filter((word) => !/^[a-z]{1,2}$/.test(word));
  return words.length > 0 && words.every((word) => parts.has(word));
}

/** GraphQL has one path for all its queries. */
function endpointOf({ url, body }: PageRequest): string {
  const { pathname, searchParams } = new URL(url);
  return `${pathname} ${Object(parseJson(body)).operationName ?? searchParams.get("operationName")}`;
}
