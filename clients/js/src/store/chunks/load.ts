/**
 * Loads the code that a page needs only for some features.
 *
 * Each chunk names the store and its optional parts as dependencies, which a bundler keeps only if
 * the page uses them. esbuild makes one chunk for each set of entries that reach a module, and
 * would otherwise split the code that a page loads at start into five files, which compress 1.5 KB
 * worse. So a store and its link get these functions as arguments: to import them would be
 * circular.
 */

import type { SseLoader } from "../../connection/base-link.js";
import { type TidingsError, temporary } from "../../connection/errors.js";
import { channelModule } from "../bindings/channel-module.js";
import { liveModule } from "../live/module.js";
import { CONFIRM_MS } from "../mutations.js";
import type { Write } from "../records.js";
import type { Host } from "../resource.js";

export const loadSse: SseLoader = () => import("./sse.js");

/** Never rejects. */
export function loadLiveModule(): Promise<void> {
  return import("./live.js").then(
    ({ openLiveQuery }) => {
      liveModule.open = openLiveQuery;
    },
    (cause) => {
      liveModule.error = temporary("connection-failed", "import failed", cause);
    },
  );
}

/** Resolves with an error if the import has failed. */
export function loadChannelModule(): Promise<TidingsError | undefined> {
  channelModule.loading ??= import("./channel.js").then(
    ({ openChannel }) => {
      channelModule.open = openChannel;
      channelModule.loading = undefined;
      return undefined;
    },
    (cause) => {
      channelModule.loading = undefined;
      return temporary("connection-failed", "import failed", cause);
    },
  );
  return channelModule.loading;
}

export function loadAndFollow(host: Host, write: Write, signal: AbortSignal): void {
  import("./confirmation.js").then(
    ({ followWrite }) => followWrite(host, write, signal),
    // A wrong prediction must end even if a deployment has removed the chunk.
    () =>
      host.link.clock.schedule(CONFIRM_MS, () => {
        host.records.writes.delete(write);
        host.commit();
      }),
  );
}
