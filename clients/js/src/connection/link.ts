/**
 * A store's link, with the members that only a store needs. It loads the SSE transport on demand,
 * so a page whose WebSocket works never fetches that code. `connect()` has SSE built in.
 */

import { BaseLink } from "./base-link.js";
import { equal } from "./equal.js";
import { type Reader, readerOf } from "./token.js";

export { type LinkObserver, type LinkOptions, links } from "./base-link.js";

export abstract class Link extends BaseLink {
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
    if (this.subscriptions.get(scope)?.phase === "live") this.subscriptions.requestPosition(scope);
  }
}

/** True if `claims` has every claim of `part`. */
export function includesClaims(claims: Reader, part: Reader | false | undefined): boolean {
  return !!part && equal(claims, { ...claims, ...part });
}
