/**
 * Knows who the client's user is, so that waiting work is sent only as the user who began it.
 *
 *     Ann publishes while the connection is down    the event keeps `current`, which is Ann
 *     her token is renewed                          still Ann: the event waits
 *     `setToken` with Bob's token                   Ann's signal aborts: the event fails
 *     Bob publishes at once                         it waits until the connection is Bob's
 *
 * A user is named by a JWT's issuer, subject and tenant, by the whole of any other token, or by
 * what the server reports for the page's cookie. In doubt the user has changed: the work then fails
 * with `signed-out`, but is never done in another's name.
 */

import { createAbortController } from "./abort.js";
import type { Random } from "./backoff.js";
import type { Clock } from "./clock.js";
import { closedError, type TidingsError, userChanged } from "./errors.js";
import { ANONYMOUS } from "./expected-user.js";
import { Session, type SessionHooks } from "./session.js";
import { claimConflict, Renewals } from "./tenant-claim.js";
import { DEFAULT_TENANT_CLAIM, principalOf, type TokenSource } from "./token.js";

/** One user's time with the client. A user who returns gets a new one. */
export interface User {
  /** Aborts with `signed-out` when the user changes, and with `closed` when the client closes. */
  readonly signal: AbortSignal;
}

export interface OwnerOptions {
  token?: TokenSource | undefined;
  tenantClaim?: string | undefined;
}

export interface OwnerHooks extends Partial<Omit<SessionHooks, "onToken">> {
  /** True if a token with another name continues the current user. `replace` gives no renewal. */
  isSameUser?(name: string, previous: string, isRenewal: boolean): boolean;
  /** The name has changed and, unless `isSameUser`, the user with it. */
  onChange?(isSameUser: boolean): void;
}

export class Owner {
  readonly session: Session;
  readonly #claimOption: string | undefined;
  /** The server's `auth.tenant_claim`. Undefined until the server has responded. */
  reportedClaim: string | undefined;
  /** Set if the option `tenantClaim` contradicts the server. Nothing is sent from then on. */
  conflict: TidingsError | undefined;
  readonly #renewals = new Renewals();
  readonly #hooks: OwnerHooks;
  #current = createAbortController();
  #name: string | undefined;
  #cookieName: string | undefined;
  #isCookieLost = false;
  #tokenUser: User | undefined;
  #isClosed = false;

  constructor(options: OwnerOptions, clock: Clock, random: Random, hooks: OwnerHooks = {}) {
    const { token, tenantClaim } = options;
    this.#claimOption = tenantClaim;
    this.#hooks = hooks;
    if (typeof token !== "function") this.#name = this.#noteToken(token);
    this.session = new Session(token, clock, random, {
      ...hooks,
      onToken: (obtained) => this.#identify(this.#noteToken(obtained), true),
    });
  }

  /** Work takes this when the application asks for it, and keeps it. */
  get current(): User {
    return this.#current;
  }

  /** The result of `principalOf` for the current user. Undefined until their token is known. */
  get name(): string | undefined {
    return this.#name;
  }

  /** The server's name for the current user, if a cookie has authenticated their connection. */
  get cookieName(): string | undefined {
    return this.#cookieName;
  }

  /** The callers as whom a write that begins now may be made. A token names its user by itself. */
  get expectedNames(): string[] {
    if (!this.#cookieName || this.session.token) return [];
    return this.#isCookieLost ? [this.#cookieName, ANONYMOUS] : [this.#cookieName];
  }

  /** Whose token the session has. After `replace`, that is the previous user for a while. */
  get tokenUser(): User | undefined {
    return this.#tokenUser;
  }

  /** True if a token that was taken for a renewal may be another tenant's. */
  get isTenantInDoubt(): boolean {
    return !this.#claimOption && !this.reportedClaim && this.#renewals.changedClaims.size > 0;
  }

  /** Takes the server's `auth.tenant_claim`. The user changes only if a token has changed it. */
  adoptTenantClaim(claim = DEFAULT_TENANT_CLAIM): void {
    this.reportedClaim ??= DEFAULT_TENANT_CLAIM;
    // A proxy's response reports nothing, so the default never replaces a claim.
    if (claim === this.reportedClaim || claim === DEFAULT_TENANT_CLAIM) return;
    this.reportedClaim = claim;
    if (this.#claimOption) {
      if (this.#claimOption !== claim) this.conflict = claimConflict(this.#claimOption, claim);
    } else if (this.#name) {
      this.#name = principalOf(this.#renewals.latest, claim);
      const hasToken = this.#tokenUser === this.#current;
      if (this.#renewals.changedClaims.has(claim)) this.#change(this.#name, hasToken);
    }
  }

  /** Throws if the work of `user` can never be sent. */
  check(user: User): void {
    user.signal.throwIfAborted();
  }

  /** The token for one request of `user`. Rejects if the user has changed. */
  async tokenFor(user: User): Promise<string | undefined> {
    this.check(user);
    await this.session.obtain();
    this.check(user);
    return this.session.token;
  }

  /** Takes another source. Unless `isSameUser` is given, only the same name keeps the user. */
  replace(source: TokenSource | undefined, isSameUser?: boolean): void {
    this.session.replace(source);
    // The next token is then compared, instead of naming the user.
    this.#name ??= "";
    if (isSameUser) return;
    const name = typeof source === "string" ? this.#noteToken(source) : undefined;
    if (name === undefined || isSameUser === false) this.#change(name, false);
    else this.#identify(name, false);
  }

  /** The server has named the user of the page's cookie. A guest who signs in stays one user. */
  identifyCookie(name: string): void {
    if ((this.#cookieName ?? name) !== name) this.#change(this.#name, true);
    this.#cookieName = name;
    this.#isCookieLost = false;
  }

  /** The cookie no longer has a user. The page continues as a guest, until its user returns. */
  loseCookie(): void {
    this.#isCookieLost = true;
  }

  close(): void {
    this.#isClosed = true;
    this.session.close();
    this.#current.abort(closedError("client"));
  }

  /** Notes a token that is about to be used, and returns its name. */
  #noteToken(token: string | undefined): string {
    this.#renewals.add(token?.trim());
    return principalOf(token?.trim(), this.#claimOption ?? this.reportedClaim);
  }

  /** `hasToken` is true if the session has the token with this name. */
  #identify(name: string, hasToken: boolean): void {
    const previous = this.#name ?? name;
    if (name !== previous && !this.#hooks.isSameUser?.(name, previous, hasToken)) {
      this.#change(name, hasToken);
      return;
    }
    this.#name = name;
    if (hasToken) this.#tokenUser = this.#current;
    if (name !== previous) this.#hooks.onChange?.(true);
  }

  #change(name: string | undefined, hasToken: boolean): void {
    if (this.#isClosed) return;
    const previous = this.#current;
    this.#current = createAbortController();
    this.#name = name;
    this.#cookieName = undefined;
    this.#renewals.restart(name && this.#renewals.latest);
    if (hasToken) this.#tokenUser = this.#current;
    previous.abort(userChanged());
    this.#hooks.onChange?.(false);
  }
}
