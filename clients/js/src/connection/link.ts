/**
 * A store's link, with the members that only a store needs. It loads the SSE transport on demand,
 * so a page whose WebSocket works never fetches that code. `connect()` has SSE built in.
 */

import { BaseLink, type LinkOptions as BaseOptions, type SseLoader } from "./base-link.js";
import { equal } from "./equal.js";
import type { Follower } from "./subscription.js";
import { type Reader, readerOf } from "./token.js";

export { type LinkObserver, links } from "./base-link.js";

/** Takes the subscriptions and requests that are meant for the application's backend. */
export interface Router {
  /** Returns false if the scope is the server's own. */
  join(follower: Follower): boolean;
  leave(follower: Follower): void;
  requestPosition(scope: string): void;
  /** Returns undefined if the path is the server's own. */
  request(path: string, init: RequestInit): Promise<Response> | undefined;
  close(): void;
}

export interface LinkOptions extends BaseOptions {
  /** Set by the option `api`. */
  createRouter?: (link: Link) => Router;
}

export abstract class Link extends BaseLink {
  readonly router: Router | undefined;

  constructor(options: LinkOptions, loadSse: SseLoader) {
    super(options, loadSse);
    this.router = options.createRouter?.(this);
  }

  override join(follower: Follower): void {
    if (!this.router?.join(follower)) super.join(follower);
  }

  override leave(follower: Follower): void {
    this.router?.leave(follower);
    super.leave(follower);
  }

  override request(path: string, init: RequestInit): Promise<Response> {
    return this.router?.request(path, init) ?? super.request(path, init);
  }

  override close(): void {
    this.router?.close();
    super.close();
  }

  /** Notes whom some rows were read for. Without it, the first token is a change of user. */
  expectUser?(reader: Reader | undefined): void;

  /** True if rows that were read for `reader` are public, or those of the token's user. */
  isUser(reader: Reader | undefined): boolean {
    return includesClaims(readerOf(this.owner.name), reader);
  }

  protected override handleNotPermitted(): void {
    this.login.handleNotPermitted();
  }

  /** While the phase is `waiting`, the time of the next attempt in Unix milliseconds. */
  get reconnectAt(): number | undefined {
    if (super.phase !== "waiting") return undefined;
    return this.clock.wall() + this.timeoutMs(this.clock.now());
  }

  /** After a 401, makes the next request call the token function. Returns false without one. */
  expireToken(): boolean {
    return this.session.expire();
  }

  /** Requests the position of a live query. */
  requestPosition(scope: string): void {
    this.router?.requestPosition(scope);
    if (this.subscriptions.get(scope)?.phase === "live") this.subscriptions.requestPosition(scope);
  }
}

/** True if `claims` has every claim of `part`. */
export function includesClaims(claims: Reader, part: Reader | false | undefined): boolean {
  return !!part && equal(claims, { ...claims, ...part });
}
