/** Explains in the browser's console why something is not live. */

const warned = new Set<string>();

/** Warns once for each path. */
export function warnNotLive(method: string, url: string, reason: string): void {
  const message = `Tidings: ${method} ${url.split("?")[0]} is not live: ${reason}`;
  if (!warned.has(message)) console.warn(message);
  warned.add(message);
}

/** The reason for `warnNotLive`, from the header `Tidings-Skipped` of a successful response. */
export function whyUnrecorded(skipped: string | null | undefined): string {
  return skipped
    ? `add it to the middleware's ${skipped}`
    : "no Tidings-Recording; check the middleware";
}
