/**
 * All subscriptions of a client: at most one a scope, whoever and however many follow it.
 *
 * After a reconnect each one that is still followed is asked for once, from where its followers
 * stand. One that nobody follows any more is kept for a moment, so that a part of a page that goes
 * and comes back finds it live; a reconnect does not bring it back. A refused one is not asked for
 * again by itself. No more than a window of requests is unanswered at a time, so that a page with
 * many subscriptions stays within the server's frame budget.
 */

import type { Random } from "./backoff.js";
import type { Cursor } from "./cursor.js";
import type { TidingsError } from "./errors.js";
import { malformedGap, POSITION_ID } from "./frames.js";
import type { ClientFrame, ErrorFrame, ServerFrame } from "./frames.js";
import { isQuery } from "./scope.js";
import { Subscription, type Follower } from "./subscription.js";

/** Subscribes without an answer yet; the server's budget is a burst of 256 frames. */
const SUBSCRIBES_MAX = 128;

/** See the module. */
export class Subscriptions {
  /** The class of new subscriptions. The event log has a subclass. */
  Kind: typeof Subscription;
  readonly #byScope = new Map<string, Subscription>();
  /** By the id of their latest subscribe on this connection. */
  readonly #asked = new Map<string, Subscription>();
  /** Those that the server names otherwise than we ask, by its name. */
  readonly #renamed = new Map<string, Set<Subscription>>();
  /** The id of each scope's latest unsubscribe, until it is acknowledged. */
  readonly #unsubscribes = new Map<string, string>();
  /** Scopes that the server may still hold. It would acknowledge a subscribe without a replay. */
  readonly #leftOver = new Set<string>();
  readonly #keepMs: number;
  readonly #random: Random;
  readonly #nextId: () => string;
  #send: ((frame: ClientFrame) => void) | undefined;

  constructor(keepMs: number, random: Random, nextId: () => string) {
    this.Kind = Subscription;
    this.#keepMs = keepMs;
    this.#random = random;
    this.#nextId = nextId;
  }

  /** True if there is nothing to keep a connection for. */
  get isEmpty(): boolean {
    return this.#byScope.size === 0;
  }

  /** Follows `follower.scope` from `follower.cursor`, or from now on if it has none. */
  join(follower: Follower, now: number): void {
    let subscription = this.#byScope.get(follower.scope);
    if (!subscription) {
      subscription = new this.Kind(follower.scope);
      this.#byScope.set(follower.scope, subscription);
    }
    subscription.add(follower);
    this.#flush(now);
  }

  /** Stops following. What nobody follows is let go after the keep time, if it is live at all. */
  leave(follower: Follower, now: number): void {
    const subscription = this.#byScope.get(follower.scope);
    if (!subscription) return;
    subscription.remove(follower);
    if (!subscription.isFollowed) {
      const lingers = subscription.phase === "live" && this.#keepMs > 0;
      if (lingers) subscription.lingerUntil = now + this.#keepMs;
      else this.#letGo(subscription);
    }
    // Another follower's presence metadata may apply now.
    if (follower.takeRows) this.#flush(now);
  }

  /**
   * Asks again for what was refused; all, or one scope. An automatic retry, which follows a token
   * renewal, does not undo a backend's disconnect.
   */
  retry(now: number, isAutomatic?: boolean, scope?: string): void {
    for (const subscription of this.#byScope.values()) {
      if (!scope || subscription.scope === scope) subscription.retry(isAutomatic);
    }
    this.#flush(now);
  }

  /** The subscription of a scope that is followed, or was until a moment ago. */
  get(scope: string): Subscription | undefined {
    return this.#byScope.get(scope);
  }

  /** Requests the position of a subscription. */
  requestPosition(scope: string): void {
    this.#send?.({ t: "subscribe", id: POSITION_ID, scope: this.get(scope)?.answeredAs ?? scope });
  }

  /**
   * The server has dropped a frame, which may be any request that it has not answered. Those
   * subscriptions are ended, and start again after their retry delay.
   */
  handleDropped(frame: ErrorFrame, now: number): void {
    for (const scope of this.#unsubscribes.keys()) this.#leftOver.add(scope);
    this.#unsubscribes.clear();
    for (const subscription of [...this.#asked.values()]) {
      if (subscription.phase !== "asked") continue;
      this.#asked.delete(subscription.id as string);
      this.#leftOver.add(subscription.answeredAs);
      subscription.handleError({ ...frame, ended: true }, now, this.#random);
    }
  }

  /** Unsubscribes from the scopes that `handleDropped` left in doubt. */
  repeatUnsubscribes(): void {
    for (const scope of this.#leftOver) {
      this.#leftOver.delete(scope);
      this.#unsubscribe({ answeredAs: scope });
    }
  }

  /** Everything is refused: the connection itself was. */
  refuseAll(error: TidingsError): void {
    this.#send = undefined;
    for (const subscription of [...this.#byScope.values()]) {
      if (subscription.phase !== "refused") subscription.refuse(error);
    }
  }

  /** The connection is live: `send` works until `handleLost`. */
  handleLive(send: (frame: ClientFrame) => void, now: number): void {
    this.#send = send;
    this.#flush(now);
  }

  handleLost(): void {
    if (!this.#send) return;
    this.#send = undefined;
    for (const subscription of [...this.#byScope.values()]) {
      subscription.handleLost();
      subscription.answeredAs = subscription.scope;
      if (!subscription.isFollowed) this.#letGo(subscription);
    }
    this.#asked.clear();
    this.#renamed.clear();
    this.#unsubscribes.clear();
    this.#leftOver.clear();
  }

  /** Takes a frame; false if it is about no subscription of ours. */
  handleFrame(frame: ServerFrame, now: number): boolean {
    switch (frame.t) {
      case "ack":
        return this.#handleAck(frame, now);
      case "malformed":
        for (const each of [...this.#byScope.values()]) {
          if (each.phase === "live") each.handleGap(malformedGap(each.scope));
        }
        return true;
      case "beat":
      case "reconnect":
        for (const [scope, cursor] of frame.cursors) this.#handlePosition(scope, cursor);
        return true;
      case "error":
        return this.#handleError(frame, now);
      default:
        if (!("scope" in frame)) return false;
        for (const each of this.#answeredAs(frame.scope)) each.handleFrame(frame);
        return true;
    }
  }

  handleTime(now: number): void {
    for (const subscription of [...this.#byScope.values()]) {
      if (now >= (subscription.lingerUntil ?? Infinity)) this.#letGo(subscription);
    }
    this.#flush(now);
  }

  /** When `handleTime` has something to do; infinite if never. */
  nextAt(now: number): number {
    let next = Infinity;
    for (const { phase, askAt, lingerUntil } of this.#byScope.values()) {
      const isDelayed = this.#send && phase === "waiting" && askAt > now;
      next = Math.min(next, lingerUntil ?? (isDelayed ? askAt : Infinity));
    }
    return next;
  }

  #handleAck(frame: Extract<ServerFrame, { t: "ack" }>, now: number): boolean {
    const { scope = "", cursor } = frame;
    if (this.#unsubscribes.get(scope) === frame.id) return this.#unsubscribes.delete(scope);
    if (frame.id === POSITION_ID && scope && cursor) {
      this.#handlePosition(scope, cursor);
      return true;
    }
    const subscription = this.#byId(frame.id);
    if (!subscription) return false;
    subscription.handleAck(frame);
    const name = subscription.answeredAs;
    if (name !== subscription.scope)
      this.#renamed.set(name, (this.#renamed.get(name) ?? new Set()).add(subscription));
    this.#flush(now);
    return true;
  }

  #handlePosition(scope: string, cursor: Cursor): void {
    for (const each of this.#answeredAs(scope)) each.handlePosition(cursor);
  }

  #handleError(frame: ErrorFrame, now: number): boolean {
    let concerned = this.#answeredAs(frame.scope);
    if (frame.id !== undefined) {
      const named = this.#byId(frame.id);
      if (!named) return false;
      concerned = [named];
      this.#asked.delete(frame.id);
    }
    for (const subscription of concerned) {
      // A position request that crossed this frame has started a new subscription on the server.
      const mayHaveCrossed = isQuery(subscription.scope) || subscription.phase === "asked";
      if (frame.ended && mayHaveCrossed) this.#unsubscribe(subscription);
      subscription.handleError(frame, now, this.#random);
    }
    if (concerned.length > 0) this.#flush(now);
    return concerned.length > 0;
  }

  #byId(id: string): Subscription | undefined {
    const subscription = this.#asked.get(id);
    return subscription?.id === id ? subscription : undefined;
  }

  #answeredAs(scope: string | undefined): Subscription[] {
    if (scope === undefined) return [];
    const same = this.#byScope.get(scope);
    return [...(same?.answeredAs === scope ? [same] : []), ...(this.#renamed.get(scope) ?? [])];
  }

  #flush(now: number): void {
    if (!this.#send) return;
    let unanswered = 0;
    for (const { phase } of this.#byScope.values()) if (phase === "asked") unanswered += 1;
    for (const subscription of this.#byScope.values()) {
      if (unanswered >= SUBSCRIBES_MAX) return;
      const isDue = subscription.phase === "waiting" && now >= subscription.askAt;
      if (!subscription.isFollowed || !(isDue || subscription.needsReask)) continue;
      this.repeatUnsubscribes();
      if (subscription.needsReask) this.#unsubscribe(subscription);
      if (subscription.id !== undefined) this.#asked.delete(subscription.id);
      const id = this.#nextId();
      this.#asked.set(id, subscription);
      this.#send(subscription.ask(id));
      unanswered += 1;
    }
  }

  #letGo(subscription: Subscription): void {
    this.#byScope.delete(subscription.scope);
    const renamed = this.#renamed.get(subscription.answeredAs);
    if (renamed?.delete(subscription) && !renamed.size)
      this.#renamed.delete(subscription.answeredAs);
    if (subscription.id === undefined) return;
    this.#asked.delete(subscription.id);
    this.#unsubscribe(subscription);
  }

  /** The server knows one subscription a canonical scope: another of ours may still need it. */
  #unsubscribe(subscription: Pick<Subscription, "answeredAs">): void {
    const scope = subscription.answeredAs;
    const others = this.#answeredAs(scope);
    if (others.some((other) => other !== subscription && other.id !== undefined)) return;
    const id = this.#nextId();
    this.#unsubscribes.set(scope, id);
    this.#send?.({ t: "unsubscribe", id, scope });
  }
}
