/**
 * Finds the requests of each call of a query function. Browsers have no async context, so this is
 * certain only for a request that the function sends before its first `await`.
 *
 *     A and B start, and each awaits a token
 *     GET /a and GET /b complete     each can be of either, so both keys follow both recordings
 *     /a changes                     A and B are refetched one at a time, and learn their URLs
 *     A and B start together again   each repeats its URL, and ignores that of the other
 *
 * `review.ts` makes that comparison.
 *
 * A call that follows too many requests costs a refetch. One that follows too few misses a change.
 */

import type { PageRequest } from "../refetch/options.js";
import type { Reply } from "../refetch/verdict.js";

/** One request, or one operation in a batch of tRPC. */
export interface Exchange {
  /** Identifies a repetition of the request: `METHOD URL?BODY`, or `query PATH?INPUT`. */
  readonly url: string;
  /** The calls that can have sent it. The copy of a call that has ended lists at most that call. */
  readonly calls: Call[];
  readonly isCertain: boolean;
  /** True if one of them has sent it the last time. */
  readonly isRepetition: boolean;
  readonly isRefetch: boolean;
  /** The signalled recording of the request that it repeats. */
  readonly replaces: string | undefined;
  readonly startedAt: number;
  /** True if it has shared a request with other operations. */
  isBatched?: boolean;
  /** Its response as text or JSON, once the application has read it, if it mentions `errors`. */
  readonly errors: unknown[];
}

/** It has no `header` if its `fetch` was captured before ours existed. */
export type Completed = Exchange & Reply & { endedAt: number };

interface Activity {
  /** The calls on the stack. One query function can start another. */
  stack: Call[];
  inFlight: Set<Call>;
  /** Orders the starts and ends of requests. */
  clock: number;
  /** The application's origins, including that of the page. */
  origins: Set<string>;
  /** The URLs that tRPC's link is requesting, and attributes by itself. */
  claimed: Set<string>;
  /** Until when each of the application's writes postpones refetches. */
  writes: Map<object, number>;
  isRead?: ((request: PageRequest) => boolean) | undefined;
  isIntercepting?: boolean;
}

/** A bundler can load this module several times. */
const ACTIVITY = Symbol.for("tidings.queries");
const globals = globalThis as { [ACTIVITY]?: Activity };
globals[ACTIVITY] ??= {
  stack: [],
  inFlight: new Set(),
  clock: 0,
  origins: new Set(),
  claimed: new Set(),
  writes: new Map(),
};
export const activity = globals[ACTIVITY];

/** True for a URL of the application. */
export function isOwn(url: string): boolean {
  return activity.origins.has(new URL(url, location.href).origin);
}

/** The statuses that withdraw what a key has shown. */
const REFUSALS = [401, 403, 404, 410];

export class Call {
  /** The requests that complete while it is in flight; afterwards, those that it follows. */
  exchanges: Completed[] = [];
  /** The URLs of its requests, if they are known exactly. Until it ends, those of the last call. */
  urls: string[] | undefined;
  ids: string[] = [];
  result: unknown;
  /** The requests that were left alone while it was in flight, as `METHOD URL`. */
  readonly ignored: string[] = [];
  /** The last requests of its key and page that had neither a fault nor a lost recording. */
  baseline: Completed[] = [];
  /** Names its key in a warning. */
  readonly key: unknown;
  readonly isRefetch: boolean;
  /** The recordings of its key that have been signalled. */
  readonly signalled: unknown[];

  constructor(key: unknown, isRefetch: boolean, signalled: unknown[]) {
    this.key = key;
    this.isRefetch = isRefetch;
    this.signalled = signalled;
  }

  /**
   * Runs `work`, and finds its requests. `previous` is the call that returned what the same key and
   * page show now. `outcome` has settled.
   */
  async run<Result>(
    previous: Call | undefined,
    work: () => Result,
  ): Promise<{ outcome: Promise<Result>; isFailed: boolean }> {
    this.exchanges = [];
    this.urls = previous?.urls;
    this.baseline = previous?.baseline ?? [];
    activity.inFlight.add(this);
    activity.stack.push(this);
    const outcome = (async () => work())();
    activity.stack.pop();
    let isFailed = false;
    this.result = await outcome.catch(() => {
      isFailed = true;
    });
    activity.inFlight.delete(this);
    this.#attribute();
    return { outcome, isFailed };
  }

  /** True if the application has refused it, so that a retry would not help. */
  get isRefused(): boolean {
    const failures = this.exchanges.filter(({ status }) => !status || status >= 400);
    return failures.length > 0 && failures.every(({ status }) => REFUSALS.includes(status));
  }

  #attribute(): void {
    const candidates = this.exchanges.filter(({ calls }) => calls.includes(this));
    // Without a request of its own, it may have awaited that of another call.
    const possible = candidates.some(({ isCertain }) => isCertain) ? candidates : this.exchanges;
    const isExact = possible.every(
      ({ calls, isCertain }) => calls.includes(this) && (isCertain || calls.length === 1),
    );
    // Other calls would otherwise keep each other's results in memory.
    this.exchanges = possible.map((exchange) => ({
      ...exchange,
      calls: exchange.calls.filter((call) => call === this),
    }));
    this.baseline = this.exchanges;
    this.urls = isExact ? this.exchanges.map(({ url }) => url) : undefined;
    this.ids = this.exchanges.flatMap(({ id }) => id || []);
  }
}

/** Notes a request that starts now. Returns undefined if no query function can have sent it. */
export function startExchange(url: string): Exchange | undefined {
  const isCertain = activity.stack.length > 0;
  const calls = [...(isCertain ? activity.stack : activity.inFlight)];
  const repeating = calls.filter((call) => call.urls?.includes(url));
  const isRepetition = repeating.length > 0;
  const isRefetch = (isRepetition ? repeating : calls).every((call) => call.isRefetch);
  const outdated = calls.flatMap(({ baseline, signalled }) =>
    baseline.filter(({ id }) => signalled.includes(id)),
  );
  const replaces = outdated.find((exchange) => exchange.url === url)?.id as string | undefined;
  return (
    calls[0] && {
      url,
      calls,
      isCertain,
      isRepetition,
      isRefetch,
      replaces,
      startedAt: activity.clock++,
      errors: [],
    }
  );
}

export function endExchange(exchange: Exchange, reply: Reply): void {
  const completed = { ...exchange, ...reply, endedAt: activity.clock++ };
  for (const call of activity.inFlight) call.exchanges.push(completed);
}

/** A response's text or parsed JSON. */
export type Body = { errors?: unknown; includes?(text: string): boolean } | null;

export function noteBody(exchange: Exchange | undefined, body: Body): void {
  if (body?.errors || body?.includes?.('"errors"')) exchange?.errors.push(body);
}
