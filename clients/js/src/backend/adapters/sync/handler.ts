/** The HTTP side of `defineSync`. docs/protocol/backend.md describes its requests. */

import { encodeValue } from "../../../store/values.js";
import { parseValue, readBody } from "./args.js";
import { Failure, unavailable } from "./errors.js";
import type { AnyMutation, Mutator } from "./mutations.js";
import { type AnyQuery, queryFailure, type Reader, readQuery } from "./queries.js";
import { namesUser, signToken } from "./token.js";
import type { SyncOptions, User } from "./types.js";

const ROUTE = /\/(?:(queries|mutations)\/([^/]+)|(cursor|token|whoami))$/;
/** 6 days. A receipt is kept for 7, and the difference allows for inexact clocks. */
const RETRY_AGE_MAX_MS = 518_400_000;

export interface Service {
  readonly options: SyncOptions<unknown, User, unknown>;
  readonly reader: Reader;
  readonly mutator: Mutator;
  readonly queries: ReadonlyMap<string, AnyQuery>;
  readonly mutations: ReadonlyMap<string, AnyMutation>;
}

export async function handle(
  service: Service,
  request: Request,
  context: unknown,
): Promise<Response> {
  const headers = { "Content-Type": "application/json", "Cache-Control": "no-store" };
  try {
    return new Response(await respond(service, request, context), { headers });
  } catch (error) {
    const failure = error instanceof Failure ? error : unavailable(error);
    const { onError = logError } = service.options;
    if (failure.cause !== undefined) onError(failure.cause, request);
    const body = JSON.stringify({ error: failure }, encodeValue);
    return new Response(body, { status: failure.status, headers });
  }
}

function logError(error: unknown, request: Request): void {
  console.error("Tidings: %s failed:", new URL(request.url).pathname, error);
}

/** Returns the JSON of a successful response. */
async function respond(service: Service, request: Request, context: unknown): Promise<string> {
  const { options, mutator } = service;
  const { pathname, searchParams } = new URL(request.url);
  const [, kind, name = "", single] = ROUTE.exec(pathname) ?? [];
  const route = `${request.method} ${kind ?? single}`;
  const authenticate = () => userOf(options, request, context, single !== "token");
  switch (route) {
    case "POST token":
      return JSON.stringify({ token: await signToken(await authenticate(), options) });
    case "GET whoami":
      await authenticate();
      return JSON.stringify({ anonymous: false, tenant_claim: options.tenantClaim });
    case "GET cursor":
      await authenticate();
      return JSON.stringify({ cursor: await mutator.reportCommit(false) });
    case "GET queries":
      return JSON.stringify(await query(service, name, await authenticate(), searchParams));
    case "POST mutations":
      return JSON.stringify(
        await mutate(service, name, await authenticate(), request),
        encodeValue,
      );
    default:
      throw new Failure("not-found", "the handler serves only the requests of a Tidings store");
  }
}

/** `mustMatch` is false only while the page asks who its user is. */
async function userOf(
  options: Service["options"],
  request: Request,
  context: unknown,
  mustMatch: boolean,
): Promise<User> {
  const { headers } = request;
  // Another origin cannot send this header unless the application's CORS policy allows it.
  const token = headers.get("Tidings-Token");
  const isCrossSite = headers.get("Sec-Fetch-Site") === "cross-site";
  if (token === null || (isCrossSite && !options.origins?.includes(headers.get("Origin") ?? ""))) {
    const fix = "call it through a store, and list other sites in the option `origins`";
    throw new Failure("not-permitted", `the request may be another site's; ${fix}`);
  }
  const user = await options.user(request, context);
  if (!user) throw new Failure("unauthorized", "not signed in");
  if ((user.id ?? "") === "")
    throw new TypeError("`user` must return an object with an `id`, or null");
  if (!mustMatch || namesUser(token, user, options)) return user;
  throw new Failure("unauthorized", "another user has signed in");
}

async function query(
  { queries, reader }: Service,
  name: string,
  user: User,
  params: URLSearchParams,
): Promise<object> {
  const definition = queries.get(name);
  if (!definition) throw new Failure("not-found", `the backend has no query "${name}"`);
  const input = Object.fromEntries([...params].map(([key, json]) => [key, parseValue(json)]));
  return readQuery(reader, name, definition, user, input).catch((error) => {
    throw queryFailure(error);
  });
}

async function mutate(
  service: Service,
  name: string,
  user: User,
  request: Request,
): Promise<object> {
  const key = request.headers.get("Idempotency-Key");
  if (!key) throw new Failure("bad-request", "a mutation needs the header Idempotency-Key");
  const firstSent = Number(request.headers.get("Tidings-First-Sent") ?? Date.now());
  if (!(Math.abs(Date.now() - firstSent) <= RETRY_AGE_MAX_MS)) {
    throw new Failure("write-expired", "the write is over 6 days old, and may have been saved");
  }
  const definition = service.mutations.get(name);
  return service.mutator.run({ name, definition, user, key, body: await readBody(request) });
}
