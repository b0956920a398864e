/** Recognises the responses that keep a read from being live. */

const warned = new Set<string>();

/** True for a network error, and for the statuses of an application that is down or faulty. */
export function isTemporary(status: number): boolean {
  return !status || status >= 500 || [408, 425, 429].includes(status);
}

/** GraphQL reports a fault with status 200. Its `errors` come first, or else have a `path`. */
export function hasGraphQLErrors(body: string): boolean {
  return /^\W*errors":\s*\[\s*\{|"errors":\s*\[\s*\{.{0,999}"path":/s.test(body);
}

/** Waits from 1 to 15 s before a request is repeated. The jitter keeps pages apart. */
export function backOff(failures: number): Promise<void> {
  return sleep(Math.min(1000 * 2 ** failures, 15_000) * (1 - Math.random() / 4));
}

export function sleep(delayMs: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, delayMs));
}

/** Says in the browser's console, once for each path, why a request is not live. */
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
