/** One key of a query library: it follows the calls whose results it shows, while it is in use. */

import {
  type CommonOptions,
  checkOptions,
  type PageRequest,
  waitsForDrafts,
} from "../refetch/options.js";
import { QUIET_MAX_MS } from "../refetch/quiet.js";
import { RecordingRefetcher } from "../refetch/recording-refetcher.js";
import { TURN_MAX_MS } from "../refetch/turns.js";
import { watchUnfollowed } from "../refetch/unfollowed.js";
import { FAULT_RETRIES, retryAfterMs } from "../refetch/verdict.js";
import { isAnyTabWriting, WRITE_WAIT_MS } from "../refetch/write-guard.js";
import { noteData, watchCopies } from "../texts/copies.js";
import { activity, Call } from "./calls.js";
import { isWriting, observeQueries } from "./observe.js";
import { review } from "./review.js";

export interface LiveOptions extends CommonOptions {
  /**
   * Which `POST`s are reads, if a query function sends them after an `await`, as many clients do
   * internally. By default, GraphQL queries. It must not accept a write. A page has one such function.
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
/** The keys that are in use. */
const activeKeys = new Set<LiveKey>();

/** Prepares the page for keys with these options. */
export function configure(options: LiveOptions): void {
  checkOptions(options);
  const { origins = [], isRead } = options;
  if (waitsForDrafts(options)) watchCopies();
  for (const origin of origins) activity.origins.add(new URL(origin, location.href).origin);
  activity.isRead = isRead ?? activity.isRead;
  observeQueries();
  watchUnfollowed("If it only reads, send it in a query.");
}

export class LiveKey {
  /** True while the fetch in flight is one that no person has asked for. */
  isRefetching = false;
  /** The last call, if it has failed. */
  failure: Call | undefined;
  readonly #refetcher: RecordingRefetcher;
  readonly #source: Source;
  /** The call of each page that is shown, or undefined for data from elsewhere. */
  #calls: (Call | undefined)[] = [];
  #data: unknown;
  /** The call that has left the key without data. Its part of a batch can have a recording. */
  #refusal: Call | undefined;
  /** True if it may follow the requests of other keys, so that it is refetched alone. */
  #isAmbiguous = false;
  readonly #waitsForDrafts: boolean;

  constructor(options: LiveOptions, source: Source) {
    this.#source = source;
    this.#waitsForDrafts = waitsForDrafts(options);
    // Writes can follow each other without a pause.
    const waitsForWrite = (waitedMs: number) =>
      waitedMs < WRITE_WAIT_MS && (isWriting() || isAnyTabWriting());
    this.#refetcher = new RecordingRefetcher(options.url, {
      kind: () => (this.#waitsForDrafts ? "protected" : "refresh"),
      refetch: () => this.#refetch(),
      isBusy: (waitedMs) => source.isBusy() || waitsForWrite(waitedMs) || this.#waitsForTurn(),
    });
  }

  /** True if we are going to refetch it. The library's own refetch would not wait for a draft. */
  get isPending(): boolean {
    const { signalled, isFailing } = this.#refetcher;
    return this.#waitsForDrafts && signalled.length > 0 && this.isLive && !isFailing;
  }

  /** False while the route's mode forbids a refetch. */
  get isLive(): boolean {
    return this.#refetcher.mode === "live";
  }

  /** True if a refetch has got `Retry-After`, which the library's own retries would ignore. */
  get isThrottled(): boolean {
    const failure = this.failure;
    return !!failure?.isRefetch && failure.exchanges.some((reply) => retryAfterMs(reply) > 0);
  }

  /** True if we repeat its failed refetch. Endless retries by the library could not be turned off. */
  get isRetried(): boolean {
    return this.isThrottled || (!!this.failure?.isRefetch && !this.failure.isRefused);
  }

  /** Runs the query function of one page. `previous` is the call that the page shows now. */
  async call<Result>(
    previous: Call | undefined,
    work: () => Result,
    onEnd: (succeeded: Call | undefined) => void,
  ): Promise<Result> {
    const refetcher = this.#refetcher;
    const call = new Call(this.#source.key, this.isRefetching, refetcher.signalled);
    for (let faults = 0; ;) {
      const { outcome, isFailed } = await call.run(previous, work);
      const isFaulty = review(call, previous, isFailed);
      refetcher.endRetries(call);
      if (call.isRefetch && isFaulty && faults < FAULT_RETRIES) {
        await refetcher.backOff(call, faults++, { status: 200 });
      } else if (call.isRefetch && refetcher.draft) {
        // Meanwhile, the application's own fetches must not wait.
        this.isRefetching = false;
        await refetcher.waitForDraft();
      } else {
        if (!call.isRefetch) refetcher.noteOwnRead();
        this.failure = isFailed ? call : undefined;
        onEnd(isFailed ? undefined : call);
        return outcome;
      }
    }
  }

  /** Reports what the key shows. It does nothing if the calls are the same as before. */
  show(calls: (Call | undefined)[], data: unknown): void {
    const isSame = (call: Call | undefined, index: number) => call === this.#calls[index];
    if (calls.length === this.#calls.length && calls.every(isSame)) return;
    const isChanged = data !== this.#data;
    // The application's own fetch can bring the signalled change.
    const isRefreshed = this.isPending || calls.some((call) => call?.isRefetch);
    const update = { before: this.#data, after: data, isFollowed: () => activeKeys.has(this) };
    // A form can follow another key that has the same record.
    const deadline = performance.now() + QUIET_MAX_MS;
    const isLoading = () =>
      performance.now() < deadline && [...activeKeys].some((key) => key.isPending);
    noteData(isRefreshed ? this.#refetcher : undefined, update, isLoading);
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
    const failure = this.failure;
    this.failure = undefined;
    if (canRemove && failure?.isRefused && (failure.isRefetch || !this.#calls.length)) {
      this.#refusal = failure;
      this.#calls = [];
      this.#data = undefined;
      this.#isAmbiguous = !failure.urls;
      this.#follow();
      return failure.isRefetch;
    }
    this.#refetcher.fail(...(failure?.exchanges ?? []));
    return false;
  }

  /** A key that is not in use has no subscription. A new one reports what it has missed. */
  setActive(isActive: boolean): void {
    if (isActive === activeKeys.has(this)) return;
    if (isActive) {
      activeKeys.add(this);
      this.#follow();
    } else {
      activeKeys.delete(this);
      this.#refetcher.stop();
    }
  }

  #follow(isChanged?: boolean): void {
    if (!activeKeys.has(this)) return;
    const ids = [...this.#calls, this.#refusal].flatMap((call) => call?.ids ?? []);
    this.#refetcher.follow(ids, isChanged);
    if (this.#calls.includes(undefined)) this.#refetcher.signal("unsure");
  }

  #waitsForTurn(): boolean {
    return [...turns].some(
      ([other, endsAt]) => (this.#isAmbiguous || other.#isAmbiguous) && performance.now() < endsAt,
    );
  }

  async #refetch(): Promise<void> {
    turns.set(this, performance.now() + TURN_MAX_MS);
    this.isRefetching = true;
    await this.#source.refetch().catch(() => undefined);
    this.isRefetching = false;
    turns.delete(this);
    // Unless its outcome was reported, the library has cancelled it.
    this.#refetcher.finish("cancelled");
  }
}
