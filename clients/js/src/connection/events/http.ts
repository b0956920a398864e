/** Authenticated access to the event log's server. */

import { delayAfter, directedDelay, type Random } from "../backoff.js";
import { type Clock, systemClock } from "../clock.js";
import { after } from "../deadline.js";
import { Endpoint, type EndpointOptions, sendRequest } from "../endpoint.js";
import { type TidingsError, userChanged } from "../errors.js";
import { Owner } from "../owner.js";
import { type Requester, request } from "../request.js";
import { readRefusal } from "../response.js";
import { readerOf, type TokenSource } from "../token.js";
import { EventLogError } from "./error.js";
import { type PayloadCodec, quotePayloads } from "./payloads.js";

export interface EventLogOptions extends Omit<EndpointOptions, "build"> {
  /** A token, or a function that gets one. It is called again if the token is old or rejected. */
  token?: TokenSource | undefined;
  /** The server's `auth.tenant_claim`, if that is not `tenant`. */
  tenantClaim?: string | undefined;
  /** Replaces `JSON` for the `data` and `meta` of events, such as to keep long numbers exact. */
  json?: PayloadCodec | undefined;
  /** Replaced in tests. */
  clock?: Clock;
  /** Replaced in tests. */
  random?: Random;
}

/** The statuses whose `Retry-After` is read by `request`. */
const OVERLOAD_STATUSES = [429, 502, 503, 504];

/**
 * A token function that returns another token has not changed the user if a guest has signed in, or
 * if neither token names a user, as when a backend rotates its capability token.
 */
function isSameUser(name: string, previous: string): boolean {
  return previous === "" || (name !== "" && !readerOf(name).sub && !readerOf(previous).sub);
}

export class LogHttp {
  readonly clock: Clock;
  readonly random: Random;
  readonly endpoint: Endpoint;
  options: EventLogOptions;
  owner: Owner;
  /** Not listeners of the user's signal, because Node warns of a leak above ten of those. */
  readonly #listeners = new Set<() => void>();

  constructor(options: EventLogOptions) {
    this.clock = options.clock ?? systemClock;
    this.random = options.random ?? Math.random;
    this.endpoint = new Endpoint(options, this.clock);
    this.options = options;
    this.owner = this.#newOwner();
  }

  setToken(token: TokenSource | undefined): void {
    this.options = { ...this.options, token };
    // An owner that is given another function would renew on a timer, and need closing.
    const next = this.#newOwner();
    if (next.name !== undefined && next.name === this.owner.name) {
      this.owner.replace(token);
    } else {
      this.owner.replace(undefined, false);
      this.owner = next;
    }
  }

  /** Calls `listener` when the current user ends. Returns a function that cancels this. */
  onUserChanged(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Makes a call as the current user, and retries it only as that user. Without `init`, it reads. */
  async call<T>(
    path: string,
    signal: AbortSignal,
    init?: RequestInit,
    retriesMax?: number,
  ): Promise<T> {
    const { owner, clock, random } = this;
    const user = owner.current;
    // The name under which a write may have been applied. The server keeps its key under that name.
    let writer: string | undefined;
    const send: Requester["request"] = async (_, attempt) => {
      for (let mayRenew = typeof this.options.token === "function"; ; mayRenew = false) {
        const token = await owner.tokenFor(user);
        const earlierWriter = writer;
        if ((writer ?? owner.name) !== owner.name) throw userChanged();
        if (init) writer = owner.name;
        try {
          return await this.#send(path, attempt, token);
        } catch (error) {
          const isRejected = error instanceof EventLogError && error.code === "unauthorized";
          if (!isRejected || !mayRenew || attempt.signal?.aborted) throw error;
          writer = earlierWriter;
          // Another request may have renewed the token meanwhile.
          if (token === owner.session.token) owner.session.expire();
        }
      }
    };
    const result = await request<T>(
      { clock, random, request: send },
      path,
      signal,
      init,
      retriesMax,
    );
    if (!init) owner.check(user);
    return result;
  }

  /** Waits before a retry, for at least as long as the server asked, or until `signal` aborts. */
  async backOff(failures: number, error: TidingsError, signal: AbortSignal): Promise<void> {
    const askedMs = (error instanceof EventLogError && error.members.retryAfterMs) || 0;
    const delayMs = Math.max(
      delayAfter(failures, this.random),
      directedDelay(askedMs, this.random),
    );
    if (!signal.aborted)
      await new Promise<void>((resolve) => after(this.clock, delayMs, signal, resolve));
  }

  /**
   * Throws an {@link EventLogError} unless the response is a success or a sign of overload. With
   * the option `json`, the payloads in the response are strings.
   */
  async #send(path: string, init: RequestInit, token: string | undefined): Promise<Response> {
    const response = await sendRequest(this.endpoint, path, init, token);
    if (response.ok && this.options.json) return new Response(quotePayloads(await response.text()));
    if (response.ok || OVERLOAD_STATUSES.includes(response.status)) return response;
    throw new EventLogError({ ...(await readRefusal(response)).cause });
  }

  #newOwner(): Owner {
    const onChange = (isKept: boolean) => {
      if (isKept) return;
      for (const listener of [...this.#listeners]) {
        this.#listeners.delete(listener);
        listener();
      }
    };
    return new Owner(this.options, this.clock, this.random, { isSameUser, onChange });
  }
}
