/**
 * In the leading tab, sends the outbox's writes one at a time and in order.
 *
 * A write leaves the queue only when Tidings has accepted or refused it, or when it is too old to
 * be repeated safely. Any other failure pauses the queue at that write. Every attempt carries the
 * write's ID as its idempotency key, so attempts by several tabs apply it once.
 *
 * The server forgets a key by its own clock, so a repeat first asks for that clock's time. The
 * device's clock counts only for a write that was stored before the page had heard the server's.
 */

import { delayAfter, directedDelay } from "../../connection/backoff.js";
import { REQUEST_TIMEOUT_MS, withDeadline } from "../../connection/deadline.js";
import { TidingsError, temporary } from "../../connection/errors.js";
import type { Link } from "../../connection/link.js";
import type { Requester } from "../../connection/request.js";
import { retryAfterMs } from "../../connection/response.js";
import { readTenantClaim } from "../../connection/tenant-claim.js";
import { timeOf } from "../../connection/whoami.js";
import { type MutationResult, postMutation } from "../mutations.js";
import { toPlain } from "./plain-error.js";
import type { Relay } from "./relay.js";
import type { StoredWrite } from "./storage.js";

/** Consecutive 401s renew the token at most this often, because each renewal resumes the queue. */
const RENEW_INTERVAL_MS = 10_000;
/** 6 days. The server keeps an idempotency key for 7; the difference allows for an inexact time. */
const WRITE_AGE_MAX_MS = 518_400_000;

interface Outbox {
  /** The write to send next. */
  readonly head: StoredWrite | undefined;
  refresh(): Promise<void>;
  change(id: string, changes: Partial<StoredWrite>): Promise<void>;
  remove(id: string, result: MutationResult): Promise<void>;
}

export interface TenantCheck {
  /** The user of a write that is not for the tenant of `token`. May ask the server. */
  otherUserOf(
    write: StoredWrite,
    token: string | undefined,
    askClaim: () => Promise<string>,
  ): Promise<string | undefined>;
}

export class Sender {
  readonly #outbox: Outbox;
  readonly #relay: Relay;
  readonly #tenantCheck: TenantCheck;
  #isRunning = false;
  /** True if a pass was requested during the running one. */
  #isDue = false;
  #failures = 0;
  /** Until this time a 401 does not renew the token. Any other response resets it. */
  #renewAt = 0;
  #cancelPause: (() => void) | undefined;
  /** True during a pause that the server asked for, which is not cut short. */
  #isDirected = false;

  constructor(outbox: Outbox, relay: Relay, tenantCheck: TenantCheck) {
    this.#outbox = outbox;
    this.#relay = relay;
    this.#tenantCheck = tenantCheck;
  }

  /** Starts a pass, also if the queue is paused. */
  resume(): void {
    if (this.#isDirected) return;
    this.#cancelPause?.();
    this.#cancelPause = undefined;
    this.#isDue = true;
    this.wake();
  }

  /** Starts a pass, unless the queue is paused. */
  async wake(): Promise<void> {
    const { link } = this.#relay;
    if (!link || this.#isRunning || this.#cancelPause) return;
    const { signal } = this.#relay.leadership;
    this.#isRunning = true;
    this.#isDue = false;
    await this.#outbox.refresh();
    for (let write = this.#outbox.head; write && !signal.aborted; write = this.#outbox.head) {
      if (!(await this.#send(write, link, signal))) break;
    }
    this.#isRunning = false;
    if (this.#isDue) this.resume();
  }

  /** Returns false if the pass must stop. */
  async #send(write: StoredWrite, link: Link, signal: AbortSignal): Promise<boolean> {
    const { id, serverQueuedAt, serverSentAt } = write;
    let serverNow: number | undefined;
    // A first attempt is always safe, so it waits for the server's time only to avoid a failure.
    if (serverSentAt || (serverQueuedAt && isExpired(write, link.clock.wall()))) {
      try {
        serverNow = await readServerTime(link, signal);
      } catch (error) {
        return !signal.aborted && this.#handleFailure(write, error as TidingsError, link);
      }
      // It may have been discarded meanwhile.
      if (this.#outbox.head?.id !== id) return true;
    }
    const now = link.clock.wall();
    if (isExpired(write, now, serverNow)) {
      const error = { code: "write-expired", message: "the write is over 6 days old" };
      await this.#outbox.change(id, { failed: true, error });
      return true;
    }
    const estimate = link.serverClock.now();
    const sentAt = write.sentAt ?? now;
    if (write.sentAt === undefined || (estimate && !serverSentAt)) {
      const elapsedMs = Math.max(0, now - sentAt);
      await this.#outbox.change(id, { sentAt, serverSentAt: estimate && estimate - elapsedMs });
    }
    const { head } = this.#outbox;
    return head?.id !== id || head.sentAt !== sentAt || this.#post(head, link, signal);
  }

  async #post(write: StoredWrite, link: Link, signal: AbortSignal): Promise<boolean> {
    const { id, name, body } = write;
    let response: Response | undefined;
    const requester: Requester = {
      ...link,
      request: async (path, init) => {
        response = await link.request(path, init);
        if (response.status !== 401) this.#renewAt = 0;
        return response;
      },
    };
    try {
      if (write.usersByClaim) {
        const token = await link.owner.tokenFor(link.owner.current);
        const askClaim = () => requireTenantClaim(requester, signal);
        const user = await this.#tenantCheck.otherUserOf(write, token, askClaim);
        // The token is the one that is out of place, so the user is about to change.
        if (user === write.user) return false;
        if (user) return this.#outbox.change(id, { user }).then(() => true);
      }
      const result = await postMutation(requester, name, body, id, signal, 0);
      this.#failures = 0;
      this.#outbox.remove(id, result);
      return true;
    } catch (error) {
      return !signal.aborted && this.#handleFailure(write, error as TidingsError, link, response);
    }
  }

  async #handleFailure(
    write: StoredWrite,
    error: TidingsError,
    link: Link,
    response?: Response,
  ): Promise<boolean> {
    const isDenied = response?.status === 401;
    const isFailed = !!response && !isDenied && !error.retry;
    if (isFailed || error.code !== write.error?.code) {
      await this.#outbox.change(write.id, { failed: isFailed, error: toPlain(error) });
    }
    if (isFailed) return true;
    // After a 401, the queue waits for a new token, or until the next renewal is due.
    const renewInMs = isDenied ? this.#renewAt - link.clock.now() : 0;
    if (isDenied && renewInMs <= 0) {
      this.#renewAt = link.clock.now() + RENEW_INTERVAL_MS;
      this.#relay.renew();
    }
    const givenMs = retryAfterMs(response);
    this.#isDirected = givenMs > 0;
    const delayMs = this.#isDirected
      ? directedDelay(givenMs, link.random)
      : Math.max(renewInMs, delayAfter(this.#failures++, link.random));
    this.#cancelPause = link.clock.schedule(delayMs, () => {
      this.#isDirected = false;
      this.resume();
    });
    return false;
  }
}

/** Measures each of the write's times with the server's clock, if both ends are known by that. */
function isExpired(write: StoredWrite, now: number, serverNow?: number): boolean {
  const ageOf = (time = now, serverTime?: number) =>
    serverNow && serverTime ? serverNow - serverTime : now - time;
  const ages = [
    ageOf(write.queuedAt, write.serverQueuedAt),
    ageOf(write.sentAt, write.serverSentAt),
  ];
  return ages.some((age) => Math.abs(age) > WRITE_AGE_MAX_MS);
}

/** Rejects if there is no response, or the token is rejected. */
async function requireTenantClaim(link: Requester, signal: AbortSignal): Promise<string> {
  const claim = await askWhoami(link, signal, (attemptSignal) =>
    readTenantClaim(link, { signal: attemptSignal }),
  );
  if (!claim) throw new TidingsError("unauthorized", "the token is invalid or expired");
  return claim;
}

/** Undefined if the response has no time. Rejects if there is no response. */
async function readServerTime(link: Link, signal: AbortSignal): Promise<number | undefined> {
  const timeMs = await askWhoami(link, signal, async (attemptSignal) => {
    const response = await link.request("whoami", { signal: attemptSignal });
    await response.arrayBuffer();
    return timeOf(response);
  });
  link.serverClock.set(timeMs);
  return timeMs;
}

async function askWhoami<T>(
  { clock }: Requester,
  signal: AbortSignal,
  read: (attemptSignal: AbortSignal) => Promise<T>,
): Promise<T> {
  try {
    return await withDeadline(clock, REQUEST_TIMEOUT_MS, "the request", read, signal);
  } catch (cause) {
    throw cause instanceof TidingsError
      ? cause
      : temporary("connection-lost", "no response from whoami", cause);
  }
}
