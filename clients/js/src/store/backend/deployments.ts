/**
 * Brings stored results up to the backend's deployment, also those that the page has not opened.
 *
 *     Monday    the page stores `jobs` and `parts`
 *     Tuesday   a deployment adds a column to `parts`; the user looks at `jobs` only, while the
 *               service worker downloads the new code
 *     later     offline, that code opens `parts`, whose stored rows must have the column
 *
 * A device gets new code on a visit with a network, or when the service worker of an open page
 * updates. The page then asks for one stored result of each query, and reloads those whose rows have
 * another shape by now.
 */

import type { TidingsError } from "../../connection/errors.js";
import { prefixOf } from "../../connection/scope.js";
import type { Follower } from "../../connection/subscription.js";
import type { OfflineLink } from "../persist/link.js";
import { isBackend } from "../refs.js";
import { equal, isPlain, type Row } from "../rows.js";
import { loadResult } from "./subscription.js";

/** Rejects if the backend cannot be reached, or the user changes. */
export async function refreshStoredResults(link: OfflineLink): Promise<void> {
  // Otherwise this is server rendering.
  if (typeof document === "undefined" && !link.options.storage) return;
  const { user } = await link.open();
  const { signal } = link.owner.current;
  /** By query. A refused one has none. */
  const mappings = new Map<string, unknown>();
  for (const scope of ((await link.storage.listResults(user)) ?? []).filter(isBackend)) {
    const name = prefixOf(scope, "?");
    if (!mappings.has(name)) mappings.set(name, await loadMapping(link, scope, signal));
    const stored = await link.storage.readResult([user, scope]);
    if (stored && !equal(stored.mapping, mappings.get(name))) await reload(link, scope);
    signal.throwIfAborted();
  }
}

async function loadMapping(
  link: OfflineLink,
  scope: string,
  signal: AbortSignal,
): Promise<unknown> {
  const result = await loadResult(link, scope, signal).catch((error: TidingsError) => {
    if (error.retry) throw error;
  });
  if (result?.stale) throw new Error("Tidings is down, so nothing can be stored");
  return result?.mapping;
}

/** Opens a result until it is live or refused. The store then saves or deletes it. */
function reload(link: OfflineLink, scope: string): Promise<void> {
  return new Promise((resolve) => {
    const follower: Follower = {
      scope,
      cursor: undefined,
      minGapMs: 0,
      takeRows() {},
      take(notices) {
        const isDone = notices.some(
          (notice) => notice.kind === "state" && ["live", "refused"].includes(notice.state),
        );
        if (isDone) resolve(link.leave(follower));
        return true;
      },
    };
    link.join(follower);
  });
}

/** True if the objects among `stored` have every member of those among `fresh`, at any depth. */
export function hasMembersOf(stored: readonly unknown[], fresh: readonly unknown[]): boolean {
  const [old, current] = [stored, fresh].map((all) => all.flat().filter(isPlain)) as [Row[], Row[]];
  if (old.length === 0) return true;
  const names = [...new Set(current.flatMap(Object.keys))];
  const valuesOf = (rows: Row[], name: string) => rows.map((row) => row[name]);
  const isPresent = (name: string) =>
    old.some((row) => name in row) && hasMembersOf(valuesOf(old, name), valuesOf(current, name));
  return current.length > 0 && names.every(isPresent);
}
