/**
 * The refetch loop of a page, a fragment or a query, each of whose responses replaces its recordings.
 *
 *     follow(["a"])    subscribes to a
 *     a is `changed`   `refetch` is called
 *     follow(["b"])    the refetch is over; a is held until b is acknowledged
 *
 * `follow` drops the signals of earlier recordings. None is lost: a write either precedes the start
 * of b, so that its response includes it, or the server signals it for b.
 */

import { Follower } from "./follower.js";
import { UNAVAILABLE } from "./headers.js";
import { type FrontEnd, Refetcher } from "./refetcher.js";
import type { Subscription } from "./subscription.js";
import { type Reply, verdictOf } from "./verdict.js";

export class RecordingRefetcher extends Refetcher {
  readonly #follower: Follower;
  #unrecordedCount = 0;
  #cachedCount = 0;

  constructor(url: string, frontEnd: Pick<FrontEnd, "kind" | "refetch" | "isBusy" | "delegate">) {
    super(url, {
      ...frontEnd,
      subscriptions: () => this.#follower.current,
      unrecordedCounts: () => [this.#unrecordedCount],
      cachedCount: () => this.#cachedCount,
    });
    this.#follower = new Follower(url, (reason) => this.signal(reason), this.step);
  }

  /** The followed recordings that the server has signalled. */
  get signalled(): string[] {
    return this.#follower.signalled;
  }

  /** True once the server has had the chance to forbid a refetch, and has not done so. */
  get isConfirmedLive(): boolean {
    return this.mode === "live" && this.#follower.current.every((own) => own.isAcknowledged);
  }

  /**
   * Takes the recordings of what is now shown, whether or not `refetch` has loaded it. Call it for
   * each response, even if its ID repeats, as `unavailable` does.
   * @param isChanged False if the content is the same as before, which slows sustained refetching.
   *   Unset if the two cannot be compared.
   */
  follow(ids: string[], isChanged?: boolean): void {
    this.#unrecordedCount = this.isRunning && !ids.length ? this.#unrecordedCount + 1 : 0;
    this.#noteCached(ids);
    if (isChanged !== undefined && !this.#cachedCount)
      for (const id of this.signalled) this.reportComparison(id, isChanged);
    this.#follower.follow(ids);
    this.resume(isChanged === false ? "unchanged" : "changed");
  }

  override fail(...replies: Reply[]): void {
    const isUnrecorded = (reply: Reply) => verdictOf(reply) === "unrecorded";
    if (replies.length && replies.every(isUnrecorded)) this.#unrecordedCount++;
    super.fail(...replies);
  }

  /** Also unsubscribes. */
  override stop(): void {
    super.stop();
    this.#follower.follow([]);
  }

  /** Each render has a new recording, so only a cache returns one that has ended. */
  #noteCached(ids: string[]): void {
    const isRepeated = ({ id, signal }: Subscription) =>
      signal && signal !== "unsure" && !id.startsWith(UNAVAILABLE) && ids.includes(id);
    const repeated = this.isRunning ? this.#follower.current.filter(isRepeated) : [];
    this.#cachedCount = repeated.length ? this.#cachedCount + 1 : 0;
    for (const subscription of repeated) subscription.report("cached");
  }
}
