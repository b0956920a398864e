/**
 * The two calls of a recording, behind a circuit breaker. Neither throws. The breaker has no timer,
 * because a serverless host freezes those between requests:
 *
 *     0.00 s  a request's POST hangs     it gets the placeholder at 0.25 s, and the breaker opens
 *     0.30 s  a request                  gets the placeholder at once
 *     0.80 s  a request                  likewise, but it starts a probe, which it does not await
 *     1.20 s  a refetch                  no person waits for it, so it makes its own call
 *
 * Any successful POST closes the breaker. If a PUT is lost, its subscription expires.
 */

import { runInScope } from "./context.js";
import type { Lists } from "./read-only/allowance.js";
import { PLACEHOLDER } from "./recording.js";
import { shared } from "./runtime.js";
import { postTimeoutMs, serverUrls, token } from "./settings.js";
import { warn, warnOnce } from "./warnings.js";

const PUT_TIMEOUT_MS = 5000;
/** For a PUT that delays its response. */
const BLOCKING_PUT_TIMEOUT_MS = 1000;
const PROBE_INTERVAL_MS = 500;
/** After a refusal, which lasts until a person changes the configuration. */
const REFUSED_PROBE_INTERVAL_MS = 3000;
const PUTS_MAX = 512;
/** More than the turns of the event loop that a call with a TLS handshake takes. */
const TIMEOUT_STEPS = 10;

const TOKEN_FIX = "set TIDINGS_TOKEN to a token from `tidings token add --record`";
const URL_FIX = "check that Tidings runs there, or set TIDINGS_URL";
const FIXES: Record<number, string> = {
  401: TOKEN_FIX,
  403: TOKEN_FIX,
  404: "check TIDINGS_URL, and that tidings.toml has a `[recordings]` section",
};

/** Keeps a serverless function running until the work is done. */
export type WaitUntil = (work: Promise<unknown>) => void;

/** Its message names the cause and the fix, and contains no token or ID. */
class CallFailed extends Error {
  readonly reason: "timeout" | "unreachable" | number;

  constructor(message: string, reason: CallFailed["reason"]) {
    super(message);
    this.reason = reason;
  }
}

export interface Refetch {
  replaces: string | undefined;
  /** True if it only asks what it may write. */
  unrecorded?: true | undefined;
  /** Set by `start`: the session keys whose tokens it must not replace. */
  keptSessionKeys?: string[];
  /** Set by `start`, unless Tidings does not respond in time. */
  lists?: Lists;
}

interface Outage {
  reason: CallFailed["reason"];
  probeAt: number;
  /** The statuses whose fix has been logged. */
  logged: Set<unknown>;
}

export class Server {
  readonly #now: () => number;
  /** Counts the failures, each of which moves on to the next node of a cluster. */
  #node = 0;
  #outage: Outage | undefined;
  #puts = 0;

  constructor(now = () => performance.now()) {
    this.#now = now;
  }

  /** True if the server's last response has shown that it has no `[recordings]`. */
  get isOff(): boolean {
    return this.#outage?.reason === 404;
  }

  /** Returns the ID of a new recording, or the placeholder. */
  async start(
    name: string | undefined,
    isRefetch: boolean,
    waitUntil?: WaitUntil,
    refetch?: Refetch,
  ): Promise<string> {
    if (serverUrls().length === 0) return PLACEHOLDER;
    const { replaces, unrecorded } = refetch ?? {};
    const body = JSON.stringify(
      isRefetch ? { name, refetch: true, replaces, unrecorded } : { name },
    );
    const outage = this.#outage;
    if (!outage || (isRefetch && !(outage.reason in FIXES))) return this.#post(body, refetch);
    if (this.#now() < outage.probeAt) return PLACEHOLDER;
    outage.probeAt = this.#now() + postTimeoutMs() + PROBE_INTERVAL_MS;
    const probe = this.#post(body, refetch);
    // A refusal comes as quickly as an ID would.
    if (outage.reason !== "timeout") return probe;
    waitUntil?.(probe);
    return PLACEHOLDER;
  }

  /** Sends a recording. `isBlocking` is true if the response waits for that. */
  async finish(id: string, encode: () => Promise<string>, isBlocking: boolean): Promise<void> {
    if (isBlocking && this.#outage?.reason === "timeout") return;
    if (this.#puts >= PUTS_MAX) {
      const effect = "so further pages become live only after a refetch";
      warnOnce(`${PUTS_MAX} recordings are waiting, ${effect}; check the load of Tidings`);
      return;
    }
    this.#puts += 1;
    try {
      const blockingTimeoutMs = Math.max(BLOCKING_PUT_TIMEOUT_MS, postTimeoutMs());
      const timeoutMs = isBlocking ? blockingTimeoutMs : PUT_TIMEOUT_MS;
      await this.#call("PUT", `/v1/recordings/${id}`, await encode(), timeoutMs);
    } catch (error) {
      this.#reportPut(error);
    } finally {
      this.#puts -= 1;
    }
  }

  #reportPut(error: unknown): void {
    // The message of another error could quote a parameter.
    if (!(error instanceof CallFailed)) warnOnce(`a recording failed with ${errorName(error)}`);
    else if (typeof error.reason === "string") this.#open(error);
    // A server forgets its recordings in a restart, and their pages refetch.
    else if (error.reason !== 404) warnOnce(`a recording was not accepted: ${error.message}`);
  }

  async #post(body: string, refetch?: Refetch): Promise<string> {
    try {
      const started = await this.#call("POST", "/v1/recordings", body, postTimeoutMs());
      const { id, keep_session_keys: keptKeys } = started;
      if (refetch && Array.isArray(keptKeys)) refetch.keptSessionKeys = keptKeys;
      if (typeof id !== "string" || !/^[\w-]{1,128}$/.test(id)) {
        throw new CallFailed("the response is not from Tidings; set TIDINGS_URL", 404);
      }
      if (refetch) refetch.lists = started;
      if (this.#outage) runInScope(undefined, () => console.info("Tidings: pages are live again"));
      this.#outage = undefined;
      return id;
    } catch (error) {
      this.#open(error as CallFailed);
      return PLACEHOLDER;
    }
  }

  #open({ reason, message }: CallFailed): void {
    const isRefused = reason in FIXES;
    const logged = this.#outage?.logged ?? new Set();
    // A server that comes back with another configuration needs another fix.
    if (!this.#outage || (isRefused && !logged.has(reason))) {
      warn(`pages are served, but are not live: ${message}`);
    }
    const intervalMs = isRefused ? REFUSED_PROBE_INTERVAL_MS : PROBE_INTERVAL_MS;
    this.#outage = { reason, probeAt: this.#now() + intervalMs, logged: logged.add(reason) };
  }

  /** Throws only `CallFailed`. */
  async #call(method: string, path: string, body: string, timeoutMs: number): Promise<Members> {
    const urls = serverUrls();
    const timeout = startTimeout(timeoutMs);
    try {
      for (let attempt = 0; ; attempt += 1) {
        const node = this.#node;
        try {
          return await exchange(urls[node % urls.length] ?? "", path, { method, body }, timeout);
        } catch (error) {
          const { reason } = error as CallFailed;
          if (typeof reason === "string" || reason >= 500) this.#node = node + 1;
          // Both calls are safe to repeat, and a server can close an idle connection at any time.
          if (reason !== "unreachable" || attempt >= urls.length) throw error;
        }
      }
    } finally {
      timeout.cancel();
    }
  }
}

export function server(): Server {
  return shared("server", () => new Server());
}

interface Members extends Lists {
  id?: unknown;
  keep_session_keys?: unknown;
  error?: { detail?: string; message?: string };
}

interface Timeout {
  ms: number;
  signal: AbortSignal;
  cancel(): void;
}

/** Runs in steps, so that a long render, which blocks the event loop, does not use it up. */
function startTimeout(ms: number): Timeout {
  const controller = new AbortController();
  let steps = 0;
  const timer = setInterval(() => {
    steps += 1;
    if (steps >= TIMEOUT_STEPS) controller.abort();
  }, ms / TIMEOUT_STEPS);
  return { ms, signal: controller.signal, cancel: () => clearInterval(timer) };
}

async function exchange(
  url: string,
  path: string,
  call: { method: string; body: string },
  { ms, signal }: Timeout,
): Promise<Members> {
  if (!URL.canParse(url)) throw new CallFailed("TIDINGS_URL must be an HTTP URL", 404);
  // `fetch` refuses a URL with a user.
  const { origin, pathname } = new URL(url + path);
  const headers: Record<string, string> = { "Content-Type": "application/json" };
  const bearer = token();
  if (bearer) headers.Authorization = `Bearer ${bearer}`;
  // Next.js passes an internal call on without caching, merging or logging it.
  const init = { ...call, headers, signal, redirect: "manual" as const, next: { internal: true } };
  let response: Response;
  let text: string;
  try {
    response = await runInScope(undefined, () => fetch(origin + pathname, init));
    text = await response.text();
  } catch (error) {
    if (!signal.aborted) {
      throw new CallFailed(
        `cannot reach ${origin} (${errorName(error)}); ${URL_FIX}`,
        "unreachable",
      );
    }
    const cause = `${origin} did not respond within ${ms / 1000} s`;
    throw new CallFailed(`${cause}; ${URL_FIX} or TIDINGS_TIMEOUT_S`, "timeout");
  }
  const members = parse(text);
  if (response.ok) return members;
  const fix = FIXES[response.status] ?? members.error?.detail ?? members.error?.message ?? URL_FIX;
  throw new CallFailed(`${origin} responded with ${response.status}; ${fix}`, response.status);
}

function parse(text: string): Members {
  try {
    return JSON.parse(text) ?? {};
  } catch {
    return {};
  }
}

function errorName(error: unknown): string {
  const { name, cause } = Object(error);
  return cause?.code ?? name ?? "an unknown error";
}
