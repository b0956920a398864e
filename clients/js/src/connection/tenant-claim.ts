/**
 * Which claim names a tenant is known only once the server has responded. Until then, a switch of
 * tenant looks like a renewal, so the claims that have changed are noted:
 *
 *     the token is {sub: ann, org: acme}       there is no network yet
 *     the token is {sub: ann, org: globex}     `org` has changed, and a write must ask first
 *     the server reports `org`                 the user has changed
 */

import { equal } from "./equal.js";
import { badRequest, type TidingsError, temporary } from "./errors.js";
import { readBody } from "./response.js";
import { DEFAULT_TENANT_CLAIM, lastingClaimsOf, principalOf } from "./token.js";
import { readWhoami } from "./whoami.js";

/** The latest run of tokens that are one user's, if the tenant is the claim `tenant`. */
export class Renewals {
  readonly changedClaims = new Set<string>();
  first: string | undefined;
  latest: string | undefined;

  add(token: string | undefined): void {
    if (principalOf(token) !== principalOf(this.latest)) this.restart(token);
    const before = lastingClaimsOf(this.latest);
    const after = lastingClaimsOf(token);
    for (const claim of Object.keys({ ...before, ...after })) {
      if (!equal(before[claim], after[claim])) this.changedClaims.add(claim);
    }
    this.latest = token;
  }

  restart(token: string | undefined): void {
    this.first = token;
    this.latest = token;
    this.changedClaims.clear();
  }
}

/** Asks `whoami` before a write. Returns undefined after a 401, and rejects during an outage. */
export async function readTenantClaim(
  link: { request(path: string, init: RequestInit): Promise<Response> },
  { signal = null }: RequestInit,
): Promise<string | undefined> {
  const response = await link.request("whoami", { signal });
  const body = await readBody(response);
  if (response.status >= 500 || response.status === 429) {
    throw temporary("connection-lost", `whoami responded with ${response.status}`);
  }
  // The request that follows gets the same 401, and renews the token.
  return response.status === 401
    ? undefined
    : (readWhoami(body).tenantClaim ?? DEFAULT_TENANT_CLAIM);
}

/** With another claim than the server's, a change of tenant would pass for a renewal. */
export function claimConflict(option: string, reported: string): TidingsError {
  const fix = "remove the option, or set it to that claim";
  const cause = `the option \`tenantClaim\` is "${option}", but the server's is "${reported}"`;
  return badRequest(`${cause}; ${fix}`, { fix });
}
