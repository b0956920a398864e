/**
 * Remembers on the device which claim names a tenant, for starts without a network.
 *
 * Until the server has named the claim, a user is stored without a tenant, and each write lists who
 * its user would be by each claim of its token. The user of that moment then keeps the name, and
 * with it the rows and the other tabs. Each write goes to its own tenant's queue.
 *
 *     ann@acme is stored as [iss, ann]    her write has {org: [iss, ann, acme], …}
 *     ann@globex is too                   her write has {org: [iss, ann, globex], …}
 *     the server reports `org`            [iss, ann, acme] is from now on an alias of [iss, ann],
 *                                         and the second write moves to [iss, ann, globex]
 */

import { equal } from "../../connection/equal.js";
import { Renewals } from "../../connection/tenant-claim.js";
import { DEFAULT_TENANT_CLAIM, lastingClaimsOf } from "../../connection/token.js";
import { userOfRequired } from "./cookie-user.js";
import { digest, nameOf } from "./names.js";
import type { Storage, StoredTenants, StoredWrite, UsersByClaim } from "./storage.js";

export class Tenants {
  /** The option `tenantClaim`, or else what the server has reported on this device. */
  claim: string | undefined;
  readonly renewals = new Renewals();
  /** Resolves when `claim` and the alias agree with the storage. */
  ready: Promise<void> = Promise.resolve();
  readonly #option: string | undefined;
  #stored: StoredTenants | undefined;
  #hasHeardServer = false;
  /** True if this page has learnt the claim, so that its user may still turn out to be another. */
  #isClaimNew = false;

  constructor(option: string | undefined) {
    this.#option = option;
    this.claim = option;
  }

  get #isKnown(): boolean {
    return !!this.claim || this.#hasHeardServer;
  }

  /** True if a renewal may have been a switch of tenant, which only the server can tell. */
  get isInDoubt(): boolean {
    return !this.#isKnown && this.renewals.changedClaims.size > 0;
  }

  load(storage: Storage): void {
    this.ready = storage.read("tenants").then((stored) => {
      this.claim ??= stored?.claim;
      this.#stored = stored;
    });
  }

  /** Takes the server's claim. `user` is who has the storage. Returns true if the claim is new. */
  adopt(claim: string, storage: Storage, user: string): boolean {
    this.#hasHeardServer = true;
    // A proxy's response reports nothing, so the default never replaces a claim.
    if (this.#option || claim === DEFAULT_TENANT_CLAIM || claim === this.claim) return false;
    this.claim = claim;
    this.#isClaimNew = true;
    const { first } = this.renewals;
    this.ready = this.ready.then(async () => {
      const alias = await digest(nameOf(first, claim));
      const own = user ? { claim, alias, user } : { claim };
      // Another tab's value with the same claim stays.
      const saved = await storage.update("tenants", (old) => (old?.claim === claim ? old : own));
      this.#stored = saved ?? own;
    });
    return true;
  }

  /** The user under which the one with this digest is stored. */
  storedUserOf(user: string): string {
    const stored = this.#stored;
    if (stored?.user && stored.claim === this.claim && stored.alias === user) return stored.user;
    // A token without the claim has the short name, which is taken.
    return this.isTaken(user) ? `${user}+` : user;
  }

  /** True if the data of `user` is known to belong to one tenant. */
  isTaken(user: string | undefined): boolean {
    return !!user && this.#stored?.user === user;
  }

  /** What a write that is made now with `token` must remember. Throws if that names no user. */
  usersByClaim(token: string | undefined): Promise<UsersByClaim> | undefined {
    if (token && !lastingClaimsOf(token).sub) throw userOfRequired();
    const isUserCertain = this.#isKnown && !this.#isClaimNew;
    return isUserCertain || !token ? undefined : digestEachClaim(token);
  }

  /** The user whose queue `write` belongs in, as far as is known. */
  userOf({ user, usersByClaim }: StoredWrite): string {
    if (!this.claim) return user;
    if (usersByClaim) return this.storedUserOf(usersByClaim[this.claim] ?? user);
    // A page that had the option `tenantClaim` has stored it under the alias.
    return user === this.#stored?.alias ? this.storedUserOf(user) : user;
  }

  /** Calls `askServer` for the claim if the write was made with other claims than `token` has. */
  async isSameTenant(
    usersByClaim: UsersByClaim,
    token: string | undefined,
    askServer: () => Promise<void>,
  ): Promise<boolean> {
    const current = await digestEachClaim(token);
    if (!this.#isKnown && !equal(usersByClaim, current)) await askServer();
    await this.ready;
    return !this.claim || usersByClaim[this.claim] === current[this.claim];
  }
}

async function digestEachClaim(token: string | undefined): Promise<UsersByClaim> {
  const entryOf = async (claim: string) => [claim, await digest(nameOf(token, claim))] as const;
  return Object.fromEntries(await Promise.all(Object.keys(lastingClaimsOf(token)).map(entryOf)));
}
