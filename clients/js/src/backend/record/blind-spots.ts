/**
 * Notices results whose statements no driver can see, because they come from a cache of Next.js.
 * The recording gets a warning, and a cached value's expiry.
 */

import { currentScope } from "./context.js";
import { wrapIfPresent } from "./drivers/hooks.js";
import { observe } from "./handlers/node-types.js";
import { watchEffects } from "./read-only/effects.js";
import type { Recording } from "./recording.js";
import { shared } from "./runtime.js";
import { INCOMPLETE_MAX_AGE_S } from "./statements.js";

/** Next.js gives this life to an entry that does not expire. */
const FOREVER_S = 365 * 86_400;
/** Next.js serves an expired entry once more, and needs some time to replace it. */
const REVALIDATION_S = 5;
const CACHE_HANDLERS = Symbol.for("@next/cache-handlers-map");

interface DataEntry {
  isStale?: boolean;
  value?: { data?: { url?: string }; revalidate?: number };
}

/** It does nothing a second time. */
export function watchBlindSpots(): void {
  shared("blindSpots", () => {
    watchNextCaches();
    watchEffects();
    return true;
  });
}

/** `lifeS` is how long the cache can go on returning this entry. */
export function noteCached(recording: Recording, cache: string, lifeS = FOREVER_S): void {
  recording.statements.addWarning(
    `${cache} hides its statements, so the page is as old as that cache; read live data outside ` +
      "it, or invalidate it when you write and call `follow`",
  );
  const expiresS = Math.max(REVALIDATION_S, Math.ceil(lifeS));
  if (expiresS < (recording.cacheExpiresS ?? FOREVER_S)) recording.cacheExpiresS = expiresS;
}

function watchNextCaches(): void {
  const globals = Object(globalThis);
  // Each request assigns an instance of its own.
  observe(globals, "__incrementalCache", () =>
    onLookup<DataEntry>(globals.__incrementalCache, (recording, entry) => {
      // The entries with a URL are responses of other services, which are never followed.
      if (entry?.value?.data?.url !== "") return;
      noteCached(recording, "`unstable_cache`", entry.isStale ? 0 : entry.value.revalidate);
    }),
  );
  observe(globals, CACHE_HANDLERS, () => {
    const handlers = globals[CACHE_HANDLERS];
    wrapIfPresent(handlers, "get", (get) => (kind: string) => {
      const handler = get.call(handlers, kind);
      onLookup<{ timestamp: number; revalidate: number }>(handler, (recording, entry) => {
        // After a miss, the function runs outside the request's context.
        const lifeS = entry
          ? entry.revalidate - (Date.now() - entry.timestamp) / 1000
          : INCOMPLETE_MAX_AGE_S;
        noteCached(recording, '`"use cache"`', lifeS);
      });
      return handler;
    });
  });
}

function onLookup<Entry>(cache: unknown, listener: (recording: Recording, entry?: Entry) => void) {
  wrapIfPresent(cache, "get", (get) => async (...args: unknown[]) => {
    const scope = currentScope();
    const entry = await get.apply(cache, args);
    if (scope) listener(scope.recording, entry);
    return entry;
  });
}
