/** Calls `POST /v1/live`. */

// Server rendering in this process then has the first rows synchronously.
import "../live.js";
import { fetchWithToken } from "../core/bearer.js";
import { badRequest, TidingsError, temporary } from "../core/errors.js";
import { errorOf } from "../core/subscription.js";
import { REQUEST_TIMEOUT_MS } from "../core/timeouts.js";
import { isLiveQuery, type LiveQuery } from "../live/query.js";
import { readRefusal } from "../transports/sse.js";

/** Who may subscribe: one signed-in user, or everyone who has the handle. */
type Audience = { user: string | number | bigint; public?: false } | { public: true; user?: never };

export type LiveOptions = Audience & {
  /** The SQL names or zero-based positions of the columns that identify a row. */
  key?: readonly (string | number)[];
  /** The handle's lifetime in seconds: an hour by default, and at most a day. */
  ttl_s?: number;
  /** Allows the clock in the SQL. It advances in these steps, such as `"1m"`. */
  refresh?: string;
  /** The Postgres `search_path`. The default is that of the ORM's connection. */
  schema?: string | readonly string[];
  /** The role and claims for Postgres row-level security. */
  role?: string;
  claims?: Readonly<Record<string, unknown>>;
  /** The default is `TIDINGS_URL`. Separate the nodes of a cluster with commas. */
  url?: string | URL | undefined;
  /** From `tidings token add --sql`. The default is `TIDINGS_TOKEN`. */
  token?: string | undefined;
  fetch?: typeof fetch;
};

export interface Column {
  readonly name: string;
  readonly type: string;
  /** In Postgres, the name of the type, or of an array's element type. */
  readonly db_type?: string;
}

export interface Posted {
  readonly live: LiveQuery<never>;
  readonly columns: readonly Column[];
  readonly database: string | undefined;
  readonly timeZone: string | undefined;
}

const DEFAULT_URL = "http://127.0.0.1:8080";

/** Each of `params` is JSON text, in which `2` and `2.0` differ. */
export async function post(sql: string, params: string[], options: LiveOptions): Promise<Posted> {
  const { user, public: isPublic, key, ttl_s, refresh, schema, role, claims } = { ...options };
  if (((user ?? "") !== "") === (isPublic === true)) {
    throw refusal("it needs exactly one of `user` and `public`", "pass the signed-in user's ID");
  }
  const audience = isPublic
    ? { public: true }
    : { user: typeof user === "bigint" ? `${user}` : user };
  const members = JSON.stringify({ sql, ...audience, key, ttl_s, refresh, schema, role, claims });
  const response = await send(`{"params":[${params}],${members.slice(1)}`, options);
  if (!response.ok) {
    const frame = await readRefusal(response);
    throw errorOf({ ...frame, message: [frame.message, frame.detail].filter(Boolean).join(": ") });
  }
  const body = await response.json().catch(() => undefined);
  if (!isLiveQuery(body as unknown)) {
    throw new TidingsError("bad-answer", `${response.url} did not return a handle`, {
      fix: "set TIDINGS_URL to the address of the Tidings server",
    });
  }
  const { database, time_zone: timeZone, ...live } = body;
  return { live, columns: live.columns, database, timeZone };
}

/** The fix is part of the message, because a framework's error page shows nothing else. */
export function refusal(cause: string, fix: string): TidingsError {
  return badRequest(`cannot make the query live: ${cause}; ${fix}`, { fix });
}

/** Tries each node in turn. The request only reads, so it is safe to repeat. */
async function send(body: string, options: LiveOptions): Promise<Response> {
  const env: Record<string, string | undefined> = Reflect.get(globalThis, "process")?.env ?? {};
  const token = (options.token ?? env.TIDINGS_TOKEN)?.trim() || undefined;
  const urls = String(options.url || env.TIDINGS_URL || DEFAULT_URL)
    .split(",")
    .map(endpointOf);
  const headers = { "Content-Type": "application/json" };
  let failure: unknown;
  for (const url of urls) {
    try {
      const init = {
        method: "POST",
        headers,
        body,
        signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
      };
      const response = await fetchWithToken(options.fetch ?? fetch, url, init, token);
      if (response.status < 502 || url === urls.at(-1)) return response;
      await response.body?.cancel();
    } catch (cause) {
      const message = `no response from ${url.origin} (start Tidings, or correct TIDINGS_URL)`;
      failure = temporary("connection-failed", message, cause);
    }
  }
  throw failure;
}

function endpointOf(server: string): URL {
  const url = `${server.trim().replace(/\/+$/, "")}/v1/live`;
  if (/^https?:\/\//i.test(url) && URL.canParse(url)) return new URL(url);
  const fix = `set TIDINGS_URL or the url option to an address such as ${DEFAULT_URL}`;
  throw refusal(`${JSON.stringify(server)} is not an HTTP URL`, fix);
}
