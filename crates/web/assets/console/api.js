/** Requests to the server, and the types of the console's reports. */

/**
 * What one query did in ten seconds, or in several such intervals together.
 * @typedef {object} Interval
 * @property {number} subscribers
 * @property {number} results
 * @property {number} reads
 * @property {number} unchanged_reads
 * @property {number} slow_reads
 * @property {number} wide_commits
 * @property {number} failures
 * @property {number} database_seconds
 * @property {number} lag_count
 * @property {number} lag_sum_seconds
 * @property {number} lag_max_seconds
 */

/** @typedef {{ slowed: number, behind: number, polled: number }} Lagging Results, at present. */

/**
 * @typedef {object} QueryActivity
 * @property {string} name
 * @property {string | null} title What a posted statement is shown as, since its name is a hash.
 * @property {string | null} excerpt The end of its normalised SQL.
 * @property {number} subscribers
 * @property {number} results
 * @property {Lagging} lagging
 * @property {string[]} tables
 * @property {Interval} recent The last five minutes.
 * @property {number[]} trend The database seconds of each interval in them.
 */

/**
 * @typedef {object} Memory
 * @property {boolean} over
 * @property {number} resident_bytes
 * @property {number} budget_bytes
 * @property {number} ended_results
 * @property {{ name: string, bytes: number }[]} holders
 */

/**
 * @typedef {object} Health
 * @property {string} phase
 * @property {Memory | null} memory
 * @property {Record<string, { problem?: string | null, asleep?: boolean }>} sources
 * @property {Record<string, string | null>} warnings
 */

/**
 * @typedef {object} QueryTotals
 * @property {number} subscribers
 * @property {number} results
 * @property {number} reads
 * @property {number} database_seconds
 * @property {number} failures
 * @property {Lagging} lagging
 * @property {string} sql
 * @property {string | null} title
 * @property {string | null} normalized_sql
 * @property {Record<string, { reads: number, wide_commits: number, unlisted?: string }>} tables
 * @property {{ time: string } | null} last_error
 */

/**
 * @typedef {object} Explanation
 * @property {string} plan
 * @property {string | null} reason
 * @property {string} sql
 * @property {string[]} key
 * @property {string[]} routes
 * @property {string | null} reads
 * @property {string | null} gate
 * @property {string[]} warnings
 */

/**
 * @typedef {object} QueryReport
 * @property {QueryTotals} totals
 * @property {Interval} recent
 * @property {Interval[]} history
 * @property {string | null} database_message
 * @property {string | null} declared_sql
 * @property {string | null} description
 * @property {string | null} policy
 * @property {string | null} role
 * @property {Explanation | null} explanation
 */

/**
 * @typedef {{ table: string, statement: string }} MissingIndex
 * @typedef {{ name: string, type: string, list: boolean, optional: boolean }} Param
 * @typedef {{ name: string, description?: string, params: Param[] }} Declaration
 * @typedef {Declaration & { plan: string, columns: { name: string }[] }} Query
 * @typedef {{ sql: string[], policy: string | null }} MutationSource
 * @typedef {Declaration & MutationSource & { action: boolean, accepts_any_params: boolean }} Mutation
 * @typedef {Declaration & { events: string[], history: number | null, presence: boolean }} Channel
 */

/** @typedef {{ recent: number, total: number }} Count In the last five minutes, and in all. */

/**
 * @typedef {object} RouteActivity
 * @property {string} name
 * @property {"live" | "notify" | "off"} mode
 * @property {Advice[]} write_advice
 * @property {Count} failed
 * @property {boolean} is_failing
 * @property {Count} cached
 * @property {Count} repeated_renders
 * @property {Count} requests
 * @property {number} open_pages
 * @property {number | null} mean_duration_seconds
 * @property {Count} cache_hits
 * @property {Count} changed
 * @property {Count} unsure
 * @property {Count} expired
 * @property {Count} unchanged
 * @property {boolean} has_unsignalled_changes
 * @property {Count} delayed
 * @property {number} mean_delay_seconds
 * @property {boolean} is_restless
 * @property {number} unfollowed_statements
 * @property {number} polled_statements
 * @property {number} coarse_statements
 */

/**
 * @typedef {{ cause: string, table: string | null, columns: string[], refetches: Count, unchanged: Count }} Cause
 * @typedef {{ precision: string, sql: string, cause: string, fix: string, seen_seconds_ago: number }} Statement
 * @typedef {{ title: string, text: string, fix: string | null, statement: string | null }} Advice
 * @typedef {RouteActivity & { causes: Cause[], statements: Statement[], advice: Advice[] }} RouteReport
 */

/**
 * What one Pusher application has done on this node since it started.
 * @typedef {object} PusherApp
 * @property {string} name
 * @property {string} id
 * @property {boolean} client_events
 * @property {boolean} has_webhook
 * @property {number} connections At present.
 * @property {number} events
 * @property {number} client_events_sent
 * @property {number} lost The sockets that were closed because they missed an event.
 * @property {Record<string, number>} refused By cause.
 */

/**
 * @typedef {object} Activity
 * @property {Health | null} health
 * @property {string[]} disabled
 * @property {PusherApp[]} pusher
 * @property {QueryActivity[]} queries
 * @property {{ title: string, lagging: Lagging }[] | null} lagging_statements Of recordings.
 * @property {number | null} refused_recorders In the last five minutes.
 * @property {string[] | null} unmatched_routes
 * @property {Advice | null} ignore_advice For all routes.
 * @property {RouteActivity[] | null} routes Null if recordings are off.
 * @property {import("./webhooks.js").Webhook[]} webhooks
 */

/**
 * @typedef {object} Reports
 * @property {Activity} activity
 * @property {{ queries: Query[], mutations: Mutation[], channels: Channel[] }} declarations
 * @property {import("./holds.js").Holds} holds
 * @property {Record<string, MissingIndex[]>} indexes
 * @property {string[]} plan
 * @property {QueryReport} query
 * @property {RouteReport} route
 * @property {import("./channels.js").Topics} topics
 */

/** The root of the API, with a trailing slash. */
export const BASE = new URL("../../", import.meta.url);

/** A request on a dead connection would otherwise stop a page's updates indefinitely. */
const TIMEOUT_MS = 45_000;

/** The token that was entered in this tab. The library uses the same one. */
export function ownToken() {
  return sessionStorage.getItem("token") ?? "";
}

/** An error response. */
export class ApiError extends Error {
  /**
   * @param {number} status
   * @param {string} message
   */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** @param {unknown} error */
export function isDenied(error) {
  return error instanceof ApiError && (error.status === 401 || error.status === 403);
}

/** @param {unknown} error An exception, or the `error` of a response. */
export function describe(error) {
  if (error instanceof TypeError) return "the server cannot be reached";
  const { message, detail, fix } = /** @type {Record<string, string | undefined>} */ (error);
  return [message, detail ?? fix].filter(Boolean).join(": ");
}

/**
 * The URL of a page or a route.
 * @param {string} path
 * @param {Record<string, string>} params
 */
export function urlOf(path, params = {}) {
  const url = new URL(path, BASE);
  for (const [name, value] of Object.entries(params)) url.searchParams.set(name, value);
  return url.href;
}

/**
 * Sends a request, and throws an {@link ApiError} unless it succeeds.
 * @param {string} url
 * @param {RequestInit & { token?: string }} options
 */
async function send(url, { token = ownToken(), ...options }) {
  const headers = new Headers(options.headers);
  if (token) headers.set("authorization", `Bearer ${token}`);
  const response = await fetch(url, { ...options, headers, cache: "no-store" });
  if (response.ok) return response;
  const { error } = await response.json().catch(() => ({}));
  throw new ApiError(response.status, error ? describe(error) : `HTTP ${response.status}`);
}

/**
 * Returns the JSON of a response.
 * @param {string} url
 * @param {RequestInit & { token?: string }} options
 */
export async function request(url, options = {}) {
  const response = await send(url, { signal: AbortSignal.timeout(TIMEOUT_MS), ...options });
  return response.json();
}

/**
 * Reads one of the reports that only an operator may see.
 * @template {keyof Reports} Kind
 * @param {Kind} kind
 * @param {Record<string, string>} params
 * @returns {Promise<Reports[Kind]>}
 */
export function report(kind, params = {}) {
  return request(urlOf(`v1/console/${kind}`, params));
}

/**
 * Yields the server-sent events of `url`, whose data is JSON. Throws when the stream ends.
 * @param {string} url
 */
export async function* readEvents(url) {
  const { body } = await send(url, { headers: { accept: "text/event-stream" } });
  const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
  let unfinished = "";
  for (;;) {
    const chunk = await reader?.read();
    if (!chunk || chunk.done) throw new Error("disconnected; retrying");
    const events = (unfinished + chunk.value).split("\n\n");
    unfinished = events.pop() ?? "";
    for (const event of events) {
      const name = /^event: (.*)/m.exec(event)?.[1];
      const data = /^data: ([^\n]*)/m.exec(event)?.[1];
      if (name && data) yield { name, data: JSON.parse(data) };
    }
  }
}
