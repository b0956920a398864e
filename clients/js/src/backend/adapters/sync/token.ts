/** The page's token for Tidings: a JWT that is signed with HS256. */

import { equal } from "../../../connection/equal.js";
import { principalOf, readerOf } from "../../../connection/token.js";
import { environment } from "../http.js";
import type { User } from "./types.js";

/** A page renews it before then. It bounds how long a user who has signed out receives rows. */
const LIFETIME_S = 600;

interface TokenOptions {
  secret?: string | undefined;
  tenantClaim?: string | undefined;
}

export async function signToken(user: User, options: TokenOptions): Promise<string> {
  const secret = options.secret ?? environment("TIDINGS_AUTH_JWT_SECRET");
  if (!secret) {
    throw new Error("set TIDINGS_AUTH_JWT_SECRET to the same secret as for the Tidings server");
  }
  const bytesOf = (text: string) => new TextEncoder().encode(text);
  const algorithm = { name: "HMAC", hash: "SHA-256" };
  const key = await crypto.subtle.importKey("raw", bytesOf(secret), algorithm, false, ["sign"]);
  const content = unsignedToken(user, options);
  const signature = await crypto.subtle.sign("HMAC", key, bytesOf(content));
  return `${content}.${base64url(new Uint8Array(signature))}`;
}

/** True if `token` names `user`. It says whom a page means, and so needs no signature. */
export function namesUser(token: string, user: User, options: TokenOptions): boolean {
  const identityOf = (jwt: string) => {
    const { sub, tenant } = readerOf(principalOf(jwt, options.tenantClaim));
    return { sub, tenant };
  };
  return equal(identityOf(token), identityOf(unsignedToken(user, options)));
}

/** A page tells tenants apart by `tenant` until it has learnt the server's claim. */
function unsignedToken(
  { id, tenant, claims }: User,
  { tenantClaim = "tenant" }: TokenOptions,
): string {
  const iat = Math.floor(Date.now() / 1_000);
  const own = { sub: id, tenant: tenant ?? undefined, [tenantClaim]: tenant ?? undefined };
  const parts = [
    { alg: "HS256", typ: "JWT" },
    { ...claims, ...own, iat, exp: iat + LIFETIME_S },
  ];
  return parts.map((part) => base64url(new TextEncoder().encode(plainJson(part)))).join(".");
}

/** JSON for the server, in which a bigint is a string. */
export function plainJson(value: unknown): string {
  return JSON.stringify(value, (_key, part) => (typeof part === "bigint" ? `${part}` : part));
}

function base64url(bytes: Uint8Array): string {
  const base64 = btoa(String.fromCharCode(...bytes));
  return base64.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}
