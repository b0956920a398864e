/** Explains in the browser's console what is wrong with a request. */

const warned = new Set<string>();

/** Warns once for each path. `finding` continues a sentence that begins with the request. */
export function warnOfRequest(
  method: string,
  url: string,
  finding: string,
  level: "warn" | "info" = "warn",
): void {
  const message = `Tidings: ${method} ${url.split("?")[0]} ${finding}`;
  if (!warned.has(message)) console[level](message);
  warned.add(message);
}

export function warnNotLive(method: string, url: string, reason: string): void {
  warnOfRequest(method, url, `is not live: ${reason}`);
}

/** The reason for `warnNotLive`, from the header `Tidings-Skipped` of a successful response. */
export function whyUnrecorded(skipped: string | null | undefined): string {
  return skipped
    ? `add it to the middleware's ${skipped}`
    : "no Tidings-Recording; check the middleware";
}
