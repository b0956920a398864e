/** Explains in the browser's console what is wrong with a request. */

declare const process: { env: { NODE_ENV?: string } };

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

/** For a mistake in the page's code. A production build omits the call and its text. */
export function warnInDevelopment(method: string, url: string, reason: string): void {
  try {
    // Bundlers replace this expression.
    if (process.env.NODE_ENV !== "production") warnNotLive(method, url, reason);
  } catch {
    // Without a bundler, a browser has no `process`.
  }
}

/** The reason for `warnNotLive`, from the header `Tidings-Skipped` of a successful response. */
export function whyUnrecorded(skipped: string | null | undefined): string {
  return skipped
    ? `add it to the middleware's ${skipped}`
    : "no Tidings-Recording; check the middleware";
}
