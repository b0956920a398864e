/** The caller's token: where it comes from, and how long it is good. */

import type { Clock } from "./clock.js";
import { withDeadline } from "./deadline.js";
import { equal } from "./equal.js";
import { type Fields, fieldsOf, parseJson } from "./frames.js";

/** For one call of the token function. It is below `DIAL_LIMIT_MS`, so that the error names it. */
export const TOKEN_TIMEOUT_MS = 5_000;
/** A token is renewed when this share of its life is left, but never later than the margin. */
const RENEW_SHARE = 0.1;
/** Time for the renewal itself. */
const RENEW_MARGIN_MS = 10_000;
/** Lives are not believed to be shorter, so that a token is never asked for in a tight loop. */
const RENEW_AFTER_MIN_MS = 1_000;
/** The longest delay a timer takes. */
const TIMER_MAX_MS = 0x7fff_ffff;

/** What a token function gives: a token, or nothing for a caller without one. */
type Token = string | null | undefined;

/** A token, or a way to get one. */
export type TokenSource = string | (() => Token | Promise<Token>);

/** Gets a token, without the line end of a file. Resolves with undefined if there is none. */
export type TokenGetter = () => Promise<string | undefined>;

/** HTML, JSON or a sentence: the body of an error response, and not a bearer token. */
const ERROR_PAGE = /^[<{]|\s/;

/** In JSON text. Strings are matched so that the digits in them are skipped. */
const STRING_OR_NUMBER = /"((?:\\.|[^"])*)"|(-?\d[\w.+-]*)/g;

/**
 * Returns the getter for `source`. It rejects if a function takes too long or returns an error
 * page. A call that has timed out can still complete a later one, so a slow function works too.
 */
export function tokenGetter(source: TokenSource | undefined, clock: Clock): TokenGetter {
  if (typeof source !== "function") return async () => source?.trim() || undefined;
  const call: TokenGetter = async () => {
    const token = (await source())?.trim() || undefined;
    if (ERROR_PAGE.test(token ?? "")) throw new Error("the token function did not return a token");
    return token;
  };
  let overdue: ReturnType<TokenGetter> | undefined;
  return () =>
    withDeadline(clock, TOKEN_TIMEOUT_MS, "the token function", (signal) => {
      const result = overdue ? Promise.race([call(), overdue]) : call();
      // Node treats a rejected promise that a listener returns as an uncaught exception.
      signal.onabort = () => {
        overdue = result;
      };
      return result.finally(() => (overdue = undefined));
    });
}

/**
 * When to renew a token that was just made, in milliseconds from then; undefined if it doesn't say.
 *
 * The difference of its two times is used, never the device's clock, which may be wrong by hours.
 */
export function renewAfterMs(token = ""): number | undefined {
  const claims = fieldsOf(parseJson(payloadOf(token)));
  const lifeMs = (Number(claims["exp"]) - Number(claims["iat"])) * 1_000;
  if (!Number.isFinite(lifeMs) || lifeMs <= 0) return undefined;
  const after = lifeMs - Math.max(lifeMs * RENEW_SHARE, Math.min(RENEW_MARGIN_MS, lifeMs / 2));
  return Math.min(Math.max(after, RENEW_AFTER_MIN_MS), TIMER_MAX_MS);
}

/** The default of the server's `auth.tenant_claim`. */
export const DEFAULT_TENANT_CLAIM = "tenant";

/** A JWT's claims, with numbers quoted: `1` and `"1"` are one ID, and a 64-bit one is exact. */
function claimsOf(token = ""): Fields {
  return fieldsOf(parseJson(payloadOf(token).replace(STRING_OR_NUMBER, '"$1$2"')));
}

/** The claims but those that any renewal changes. */
export function lastingClaimsOf(token: string | undefined): Fields {
  const { iat: _iat, nbf: _nbf, exp: _exp, jti: _jti, ...lasting } = claimsOf(token);
  return lasting;
}

/** Identifies a token's user: a JWT's issuer, subject and tenant, or else the token itself. */
export function principalOf(token = "", tenantClaim = DEFAULT_TENANT_CLAIM): string {
  const claims = claimsOf(token);
  const { iss, sub } = claims;
  return sub ? JSON.stringify([iss, sub, claims[tenantClaim]]) : token;
}

/** The claims of the user whom a backend has read rows for. It is empty if they are public. */
export interface Reader {
  readonly iss?: unknown;
  readonly sub?: unknown;
  readonly tenant?: unknown;
}

/** The claims in a result of {@link principalOf}. Without a JWT, there are none. */
export function readerOf(principal: string | undefined): Reader {
  const [iss, sub, tenant] = [parseJson(principal)].flat();
  return { iss, sub, tenant };
}

/**
 * True for two JWTs that differ only in their times and ID. Without `sub`, any other claim may name
 * the user, and so may an opaque token: with `auth.session.bearer`, the application decides.
 */
export function isReissued(token: string, previous: string): boolean {
  const areJwts = !!claimsOf(token).exp && !!claimsOf(previous).exp;
  return areJwts && equal(lastingClaimsOf(token), lastingClaimsOf(previous));
}

/** Returns a JWT's claims as JSON text. Any other token has none. */
export function payloadOf(token: string): string {
  const payload = token.split(".")[1] ?? "";
  try {
    return atob(payload.replaceAll("-", "+").replaceAll("_", "/"));
  } catch {
    return "";
  }
}
