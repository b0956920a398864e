/** Runs a query's definition for a user, and makes its query live. */

import { TidingsError } from "../../../connection/errors.js";
import type { BackendResult } from "../../../store/backend/subscription.js";
import type { LiveQuery } from "../../../store/live/query.js";
import type { ServerOptions } from "../http.js";
import { GATE_CLOSED, type LiveOptions } from "../post.js";
import { validate } from "./args.js";
import { Failure, isRefusal, unavailable } from "./errors.js";
import type { Orm, QueryDefinition, User } from "./types.js";

export type AnyQuery = QueryDefinition<User, unknown, unknown, unknown, unknown>;

/** The `live` of an ORM's adapter, which checks the queries itself. */
export type Live = (query: unknown, options: LiveOptions) => Promise<LiveQuery<unknown>>;

export interface Reader extends ServerOptions {
  readonly token?: string | undefined;
  readonly orm: Orm;
  readonly live: Live;
}

export async function readQuery(
  { orm, live, url, token, fetch }: Reader,
  name: string,
  definition: AnyQuery,
  user: User,
  input: unknown,
): Promise<BackendResult> {
  const { args: schema, run, while: gateOf, offline, ...settings } = definition;
  const call = { user, args: await validate(schema, input) };
  const options = {
    ...settings,
    ...(fetch && { fetch }),
    // `live` refuses null, whereas undefined would admit everyone.
    ...(gateOf && { while: gateOf(call) ?? null }),
    url,
    token,
    name,
    user: user.id,
    tenant: user.tenant ?? undefined,
  };
  const { mapping, ...result } = (await live(run(call), options)) as LiveQuery;
  const origins = (mapping?.origins ?? []).map((origin) => ({
    ...origin,
    type: orm.nameOfTable?.(origin.type) ?? origin.type,
  }));
  const persist = !!offline && !result.stale;
  return { ...result, ...(mapping && { mapping: { ...mapping, origins } }), persist };
}

/** Only a final error makes a page erase its stored rows. */
export function queryFailure(cause: unknown): Failure {
  if (cause instanceof Failure) return cause;
  if (isRefusal(cause)) {
    return new Failure("not-permitted", cause.message, { body: { message: cause.message } });
  }
  if (!(cause instanceof TidingsError) || cause.retry) return unavailable(cause);
  if (cause.detail === GATE_CLOSED) return new Failure("not-permitted", "not permitted");
  // The backend's own token is at fault.
  if (["not-permitted", "unauthorized"].includes(cause.code)) return unavailable(cause);
  return new Failure("query-failed", "the query failed; the backend's log has the cause", {
    cause,
  });
}
