/** Keeps any front end live: follows the reads that it sends, and calls its own refresh. */

import { connect, connections, watchReads } from "./pages/reads/connect.js";
import type { ConnectOptions } from "./pages/reads/options.js";
import { checkOptions, type PageRequest } from "./pages/refetch/options.js";
import { watchUnfollowed } from "./pages/refetch/unfollowed.js";

export type { ConnectOptions, PageRequest };

// HTTP clients capture `fetch` when they are created, which can precede `connectPage`.
watchReads();

/**
 * Calls `refresh` when a write changes something that the page's requests have read, or else
 * reloads the page. Returns a function that disconnects. On a server it does nothing.
 */
export function connectPage(options: ConnectOptions<undefined> & { key?: undefined }): () => void;
export function connectPage(options: ConnectOptions): () => void;
export function connectPage(options: ConnectOptions<never>): () => void {
  if (!globalThis.document) return () => {};
  checkOptions(options);
  watchUnfollowed("If it only reads, accept it in isRead.");
  // The page's script leaves to these what their frameworks render.
  Object(globalThis)[Symbol.for("tidings.connections")] = connections;
  return connect(options);
}
