/** One key of a query library: it follows the calls whose results it shows, while it is in use. */

import type { PageRequest } from "../reads/options.js";
import { RETRY_AFTER_MAX_MS, TURN_MAX_MS } from "../refetch/limits.js";
import { Refetcher } from "../refetch/refetcher.js";
import { isAnyTabWriting, WRITE_WAIT_MS } from "../refetch/write-guard.js";
import { activity, Call } from "./calls.js";
import { intercept, isWriting } from "./observe.js";

export interface LiveOptions {
  /** Where the browser reaches Tidings. */
  url: string;
  /** The origins of your API, besides that of the page. Only their requests are recorded. */
  origins?: readonly string[] | undefined;
  /**
   * Which `POST`s are reads, if a query function sends them after an `await`, as many clients do
   * internally. It must not accept a write. A page has one such function.
   */
  isRead?: ((request: PageRequest) => boolean) | undefined;
}

/** What a key needs of its library. */
export interface Source {
  /** Names it in a warning. */
  key: unknown;
  /** Fetches the key again, and settles once the outcome has been reported. */
  refetch(): Promise<unknown>;
  /** True while the key is being fetched, or a refetch could undo an optimistic update. */
  isBusy(): boolean;
}

/** The keys that are being refetched, with the end of their turns. */
const turns = new Map<LiveKey, number>();

/** Prepares the page for keys with these options. */
export function configure({ url, origins = [], isRead }: LiveOptions): void {
  if (!url) throw new TypeError("Tidings: set `url` to the server's URL");
  for (const origin of origins) activity.origins.add(new URL(origin, location.href).origin);
  activity.isRead = isRead ?? activity.isRead;
  intercept();
}

export class LiveKey {
  /** True while the fetch in flight is one that no person has asked for. */
  isRefetching = false;
  readonly #refetcher: Refetcher;
  readonly #source: Source;
  /** The call of each page that is shown, or undefined for data from elsewhere. */
  #calls: (Call | undefined)[] = [];
  #data: unknown;
  /** The last call, if it has failed. */
  #failure: Call | undefined;
  /** The call that has left the key without data. Its part of a batch can have a recording. */
  #refusal: Call | undefined;
  /** True if it may follow the requests of other keys, so that it is refetched alone. */
  #isAmbiguous = false;
  #isActive = false;
  /** When the refetch that is due stops waiting for writes, which can follow without a pause. */
  #writeDeadline: number | undefined;

  constructor(url: string, source: Source) {
    this.#source = source;
    this.#refetcher = new Refetcher(
      url,
      () => void this.#refetch(),
      () => source.isBusy() || this.#waitsForWrite() || this.#waitsForTurn(),
    );
  }

  /** True if its last call was refused for good. After a 401, a retry can have a new token. */
  get isForbidden(): boolean {
    const failure = this.#failure;
    return !!failure?.isRefused && failure.exchanges.every(({ status }) => status !== 401);
  }

  /** Runs the query function of one page. `previous` is the call that the page shows now. */
  call<Result>(
    previous: Call | undefined,
    work: () => Result,
    onEnd: (succeeded: Call | undefined) => void,
  ): Promise<Result> {
    const call = new Call(this.#source.key, this.isRefetching, this.#refetcher.signalled);
    return call.run(previous, work, (isFailed) => {
      this.#failure = isFailed ? call : undefined;
      onEnd(isFailed ? undefined : call);
    });
  }

  /** Reports what the key shows. It does nothing if the calls are the same as before. */
  show(calls: (Call | undefined)[], data: unknown): void {
    const isSame = (call: Call | undefined, index: number) => call === this.#calls[index];
    if (calls.length === this.#calls.length && calls.every(isSame)) return;
    const isChanged = data !== this.#data;
    this.#calls = calls;
    this.#data = data;
    if (calls.length) this.#refusal = undefined;
    // If the server does not divide a batch into parts, it signals all of its keys.
    const isNeedless = (call: Call) =>
      call.isRefetch && !isChanged && call.exchanges.some((exchange) => exchange.isBatched);
    this.#isAmbiguous = calls.some((call) => call && (!call.urls || isNeedless(call)));
    this.#follow(isChanged);
  }

  /** Reports that a fetch has failed. Returns true if the caller must remove the key's data. */
  fail(canRemove: boolean): boolean {
    const failure = this.#failure;
    this.#failure = undefined;
    if (canRemove && failure?.isRefused && (failure.isRefetch || !this.#calls.length)) {
      this.#refusal = failure;
      this.#calls = [];
      this.#data = undefined;
      this.#isAmbiguous = !failure.urls;
      this.#follow();
      return failure.isRefetch;
    }
    const delaysS =
      failure?.exchanges.map(({ header }) => Number(header?.("Retry-After")) || 0) ?? [];
    this.#refetcher.fail(Math.min(1000 * Math.max(0, ...delaysS), RETRY_AFTER_MAX_MS));
    return false;
  }

  /** A key that is not in use has no subscription. A new one reports what it has missed. */
  setActive(isActive: boolean): void {
    if (isActive === this.#isActive) return;
    this.#isActive = isActive;
    if (isActive) this.#follow();
    else this.#refetcher.stop();
  }

  #follow(isChanged = true): void {
    this.#writeDeadline = undefined;
    if (!this.#isActive) return;
    const ids = [...this.#calls, this.#refusal].flatMap((call) => call?.ids ?? []);
    this.#refetcher.follow(ids, isChanged);
    if (this.#calls.includes(undefined)) this.#refetcher.signal("unsure");
  }

  #waitsForWrite(): boolean {
    this.#writeDeadline ??= performance.now() + WRITE_WAIT_MS;
    return (isWriting() || isAnyTabWriting()) && performance.now() < this.#writeDeadline;
  }

  #waitsForTurn(): boolean {
    return [...turns].some(
      ([other, endsAt]) => (this.#isAmbiguous || other.#isAmbiguous) && performance.now() < endsAt,
    );
  }

  async #refetch(): Promise<void> {
    turns.set(this, performance.now() + TURN_MAX_MS);
    this.#writeDeadline = undefined;
    this.isRefetching = true;
    await this.#source.refetch().catch(() => undefined);
    this.isRefetching = false;
    turns.delete(this);
    // Unless its outcome was reported, the library has cancelled it.
    this.#refetcher.fail();
  }
}
