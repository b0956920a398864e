/**
 * Finds the requests of each call of a query function. Browsers have no async context, so this is
 * certain only for a request that the function sends before its first `await`.
 *
 *     A and B start, and each awaits a token
 *     GET /a and GET /b complete     each can be of either, so both keys follow both recordings
 *     /a changes                     A and B are refetched one at a time, and learn their URLs
 *     A and B start together again   each repeats its URL, and ignores that of the other
 *
 * A call that follows too many requests costs a refetch. One that follows too few misses a change.
 */

import { UNAVAILABLE } from "./headers.js";

/** One request, or one operation in a batch of tRPC. */
export interface Exchange {
  /** Identifies a repetition of the request. */
  readonly url: string;
  /** The calls that can have sent it. */
  readonly calls: Call[];
  readonly isCertain: boolean;
  readonly isRefetch: boolean;
  /** The signalled recording of the request that it repeats. */
  readonly replaces: string | undefined;
  readonly startedAt: number;
  /** True if it has shared a request with other operations. */
  isBatched?: boolean;
}

export interface Reply {
  /** Zero after a network error. */
  status: number;
  /** The recording, as `ID` or `ID/PART`. */
  id?: string | null | undefined;
  retryAfter?: string | null | undefined;
}

type Completed = Exchange & Reply & { endedAt: number; isOwn?: boolean };

interface Activity {
  /** The calls on the stack. One query function can start another. */
  stack: Call[];
  inFlight: Set<Call>;
  /** Orders the starts and ends of requests. */
  clock: number;
  /** The application's origins, besides that of the page. */
  origins: Set<string>;
  /** The URLs that tRPC's link is requesting, and attributes by itself. */
  claimed: Set<string>;
  /** Until when each of the application's writes postpones refetches. */
  writes: Set<{ until: number }>;
  isIntercepting?: boolean;
}

/** A bundler can load this module several times. */
const ACTIVITY = Symbol.for("tidings.calls");
const globals = globalThis as { [ACTIVITY]?: Activity };
globals[ACTIVITY] ??= {
  stack: [],
  inFlight: new Set(),
  clock: 0,
  origins: new Set(),
  claimed: new Set(),
  writes: new Set(),
};
export const activity = globals[ACTIVITY];

/** The statuses that withdraw what a key has shown. */
const REFUSALS = [401, 403, 404, 410];

export class Call {
  /** The requests that complete while it is in flight; afterwards, those that it follows. */
  exchanges: Completed[] = [];
  /** The URLs of its requests, if they are known exactly. Until it ends, those of the last call. */
  urls: string[] | undefined;
  ids: string[] = [];
  result: unknown;
  readonly isRefetch: boolean;
  /** The last requests of its key and page whose recordings have been signalled. */
  readonly outdated: Completed[];
  /** The last requests of its key and page that had a recording. */
  #recorded: Completed[];

  /** `previous` is the call that returned what the same key and page show now. */
  constructor(previous: Call | undefined, isRefetch: boolean, signalled: unknown[] = []) {
    this.urls = previous?.urls;
    this.isRefetch = isRefetch;
    this.#recorded = previous ? previous.#recorded : [];
    this.outdated = this.#recorded.filter(({ id }) => signalled.includes(id));
  }

  /** Returns what `work` does. `onEnd` precedes the caller's handlers of that result. */
  run<Result>(work: () => Result, onEnd: (isFailed: boolean) => void): Result {
    const end = (isFailed: boolean, result?: unknown) => {
      activity.inFlight.delete(this);
      this.result = result;
      this.#attribute();
      if (!isFailed) this.#noticeLostRecording();
      onEnd(isFailed);
    };
    activity.inFlight.add(this);
    activity.stack.push(this);
    try {
      const result = work();
      if (typeof Object(result).then !== "function") {
        end(false, result);
        return result;
      }
      // A thenable can send its request each time that it is awaited.
      const promise = Promise.resolve(result);
      promise.then(
        (value) => end(false, value),
        () => end(true),
      );
      return promise as Result;
    } catch (error) {
      end(true);
      throw error;
    } finally {
      activity.stack.pop();
    }
  }

  /** True if the application has refused it, so that a retry would not help. */
  get isRefused(): boolean {
    const failures = this.exchanges.filter(({ status }) => !status || status >= 400);
    return failures.length > 0 && failures.every(({ status }) => REFUSALS.includes(status));
  }

  #attribute(): void {
    const isCandidate = (exchange: Completed) => exchange.calls.includes(this);
    const isOwn = (exchange: Completed) => exchange.isCertain && isCandidate(exchange);
    // Without a request of its own, it may have awaited that of another call.
    const possible = this.exchanges.some(isOwn)
      ? this.exchanges.filter(isCandidate)
      : this.exchanges;
    const repeated = this.#findRepetition(possible);
    this.exchanges = repeated ?? possible;
    const isExact = this.exchanges.every(
      (exchange) => isCandidate(exchange) && (exchange.isCertain || exchange.calls.length === 1),
    );
    this.urls = repeated || isExact ? urlsOf(this.exchanges) : undefined;
    this.ids = this.exchanges.flatMap(({ id }) => id || []);
    // Other calls would otherwise keep each other's results in memory.
    this.exchanges = this.exchanges.map((exchange) => ({
      ...exchange,
      isOwn: isOwn(exchange),
      calls: [],
    }));
  }

  /** If a cache or a proxy hides a recording, the key asks until it has one again. */
  #noticeLostRecording(): void {
    const { exchanges } = this;
    const isLost = this.#recorded.some((earlier) =>
      exchanges.length
        ? exchanges.some(({ url, id }) => url === earlier.url && !id)
        : earlier.isOwn,
    );
    if (isLost) this.ids.push(UNAVAILABLE);
    else this.#recorded = exchanges.filter(({ id }) => id);
  }

  /** Returns the requests that repeat those of the last call, if the others cannot be its own. */
  #findRepetition(possible: Completed[]): Completed[] | undefined {
    const { urls } = this;
    const repeated = possible.filter(({ url }) => urls?.includes(url));
    if (!urls?.length || `${urlsOf(repeated)}` !== `${urls}`) return undefined;
    // After its first response, it can send requests that depend on the data.
    const firstResponseAt = Math.min(...repeated.map(({ endedAt }) => endedAt));
    const isForeign = ({ url, calls, isCertain, startedAt }: Completed) =>
      !calls.includes(this) ||
      (!isCertain && startedAt < firstResponseAt && calls.some((call) => call.urls?.includes(url)));
    const isExplained = (exchange: Completed) => repeated.includes(exchange) || isForeign(exchange);
    return possible.every(isExplained) ? repeated : undefined;
  }
}

function urlsOf(exchanges: Exchange[]): string[] {
  return exchanges.map(({ url }) => url).sort();
}

/** Notes a request that starts now. Returns undefined if no query function can have sent it. */
export function startExchange(url: string): Exchange | undefined {
  const isCertain = activity.stack.length > 0;
  const calls = [...(isCertain ? activity.stack : activity.inFlight)];
  const repeating = calls.filter((call) => call.urls?.includes(url));
  const isRefetch = (repeating[0] ? repeating : calls).every((call) => call.isRefetch);
  const outdated = calls.flatMap((call) => call.outdated);
  const replaces = outdated.find((exchange) => exchange.url === url)?.id ?? undefined;
  return calls[0] && { url, calls, isCertain, isRefetch, replaces, startedAt: activity.clock++ };
}

export function endExchange(exchange: Exchange, reply: Reply): void {
  const completed = { ...exchange, ...reply, endedAt: activity.clock++ };
  for (const call of activity.inFlight) call.exchanges.push(completed);
}

export function replyOf(status: number, header: (name: string) => Reply["id"]): Reply {
  return { status, id: header("Tidings-Recording"), retryAfter: header("Retry-After") };
}
