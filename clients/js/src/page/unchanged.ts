/** Reports refetches that have changed nothing, so that the console can name their causes. */

import { sharedSocket } from "../refetch/socket.js";

/** `replaced` is the recording whose signal has caused the refetch, if one has. */
export function reportUnchanged(serverUrl: string, replaced: string | undefined): void {
  if (!replaced) return;
  // Any server acknowledges this subscription, and it needs no further origin in a CSP.
  const unsubscribe = sharedSocket(serverUrl).subscribe(`unchanged/${replaced}`, () =>
    unsubscribe(),
  );
}
