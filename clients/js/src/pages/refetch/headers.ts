/** The ID of a response that Tidings could not record. The server reports it as `expired`. */
export const UNAVAILABLE = "unavailable";

/** Names the recording of a refetch that the recorder has stopped before a write. */
export const STOPPED = "Tidings-Stopped";

/** For a followed recording, its last stopped refetch. That has told the server the route. */
export const stoppedIds = new Map<unknown, string>();

/**
 * The headers of a request for a recording. `replaces` is the signalled recording that a refetch
 * replaces, as `ID` or `ID/PART`. Naming it allows the request to bypass the application's caches.
 */
export function headersFor(isRefetch: unknown, replaces?: string | null): Record<string, string> {
  if (!isRefetch) return { "Tidings-Record": "1" };
  const id = stoppedIds.get(replaces) ?? replaces?.split("/")[0];
  return { "Tidings-Record": id ?? "1", "Tidings-Refetch": "1" };
}
