/**
 * In the leading tab, sends the outbox's writes one at a time and in order.
 *
 * A write leaves the queue only when it is accepted or refused, when the application keeps failing
 * on it, or when it is too old to be repeated safely. Any other failure pauses the queue at that
 * write. Every attempt carries the write's ID as its idempotency key, so attempts by several tabs
 * apply it once.
 *
 * The server forgets a key by its own clock. That clock's time is therefore stored before the first
 * attempt and sent with each one, and the server refuses an attempt whose key can have expired.
 * Release 0.6.0 of the server does not, so a repeat also asks for the time and checks that here.
 */

import { delayAfter, directedDelay } from "../../connection/backoff.js";
import { TidingsError } from "../../connection/errors.js";
import { ANONYMOUS, expectedUserHeader } from "../../connection/expected-user.js";
import type { Link } from "../../connection/link.js";
import { attemptRequest, type Requester } from "../../connection/request.js";
import { readBody, readRefusal, retryAfterMs } from "../../connection/response.js";
import { errorOf } from "../../connection/subscription.js";
import { readTenantClaim } from "../../connection/tenant-claim.js";
import { readWhoami, timeOf } from "../../connection/whoami.js";
import { type MutationResult, postMutation } from "../mutations.js";
import { type CookieUser, userOfRequired } from "./cookie-user.js";
import type { Identity } from "./identity.js";
import { type PlainError, toPlain } from "./plain-error.js";
import type { Relay } from "./relay.js";
import type { StoredWrite } from "./storage.js";

/** Consecutive 401s renew the token at most this often, because each renewal resumes the queue. */
const RENEW_INTERVAL_MS = 10_000;
/** 6 days. The server keeps an idempotency key for 7; the difference allows for an inexact time. */
const WRITE_AGE_MAX_MS = 518_400_000;
/** With the backoff, about a minute. After that, one bug no longer holds up the other writes. */
const EXCEPTIONS_MAX = 20;

interface Outbox {
  /** The write to send next. */
  readonly head: StoredWrite | undefined;
  groupOf(id: string): StoredWrite[];
  refresh(): Promise<void>;
  change(id: string, changes: Partial<StoredWrite>): Promise<void>;
  remove(id: string, result: MutationResult): Promise<void>;
}

/** What `whoami` reports: the server's time, and its name for the user. */
interface Caller {
  readonly timeMs?: number | undefined;
  readonly name?: string | undefined;
}

export interface UserCheck {
  readonly identity: Pick<Identity, "hasToken" | "hasUserOf" | "isNamedCookie" | "verify">;
  readonly cookieUser: CookieUser;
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
  readonly #userCheck: UserCheck;
  #isRunning = false;
  /** True if a pass was requested during the running one. */
  #isDue = false;
  #failures = 0;
  /** How often the application's code has failed on the first write. */
  #exceptions = 0;
  /** Until this time a 401 does not renew the token. Any other response resets it. */
  #renewAt = 0;
  #cancelPause: (() => void) | undefined;
  /** True during a pause that the server asked for, which is not cut short. */
  #isDirected = false;

  constructor(outbox: Outbox, relay: Relay, userCheck: UserCheck) {
    this.#outbox = outbox;
    this.#relay = relay;
    this.#userCheck = userCheck;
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
    const { id, user } = write;
    const { identity, cookieUser } = this.#userCheck;
    const lacksAuthor = identity.isNamedCookie && !write.author;
    const isFirst = write.sentAt === undefined && !isExpired(write, link.clock.wall());
    let caller: Caller = {};
    if (!isFirst || !link.serverClock.lowerBound() || (lacksAuthor && !cookieUser.nameOf(user))) {
      let outage: Response | undefined;
      try {
        caller = await readCaller(link, signal, (response) => (outage = response));
        await identity.verify();
      } catch (error) {
        return !signal.aborted && this.#handleFailure(write, error as TidingsError, link, outage);
      }
      // It may have been discarded meanwhile.
      if (this.#outbox.head?.id !== id) return true;
    }
    const now = link.clock.wall();
    if (isExpired(write, now, caller.timeMs)) {
      const error = { code: "write-expired", message: "the write is over 6 days old" };
      return this.#fail(id, error, now);
    }
    if (lacksAuthor && caller.name && !cookieUser.nameOf(user)) cookieUser.adopt(user, caller.name);
    const sentAt = write.sentAt ?? now;
    const serverNow = link.serverClock.lowerBound();
    const attempt = {
      sentAt,
      serverSentAt: write.serverSentAt ?? (serverNow && serverNow - Math.max(0, now - sentAt)),
      author: lacksAuthor ? cookieUser.nameOf(user) : write.author,
    };
    if (!isRecorded(attempt, write)) await this.#outbox.change(id, attempt);
    const { head } = this.#outbox;
    return head?.id !== id || head.sentAt !== sentAt || this.#post(head, link, signal);
  }

  #headersOf({ id, author = ANONYMOUS, serverSentAt }: StoredWrite): Record<string, string> {
    return {
      "Idempotency-Key": id,
      ...(serverSentAt && { "Tidings-First-Sent": String(Math.floor(serverSentAt)) }),
      ...expectedUserHeader(this.#userCheck.identity.hasToken ? [] : [author]),
    };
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
        const user = await this.#userCheck.otherUserOf(write, token, askClaim);
        // The token is the one that is out of place, so the user is about to change.
        if (user === write.user) return false;
        if (user) return this.#outbox.change(id, { user }).then(() => true);
      }
      const result = await postMutation(requester, name, body, this.#headersOf(write), signal, 0);
      this.#failures = 0;
      this.#exceptions = 0;
      this.#outbox.remove(id, result);
      return true;
    } catch (error) {
      return !signal.aborted && this.#handleFailure(write, error as TidingsError, link, response);
    }
  }

  async #handleFailure(
    write: StoredWrite,
    cause: TidingsError,
    link: Link,
    response?: Response,
  ): Promise<boolean> {
    const isDenied = response?.status === 401;
    // The write waits until its user has signed in again.
    const isOtherUser = cause.code === "user-changed";
    const lacksUserOf = isOtherUser && !this.#userCheck.identity.hasUserOf;
    const error = lacksUserOf ? userOfRequired() : cause;
    const isFinal =
      !error.retry || (error.code === "mutation-failed" && ++this.#exceptions >= EXCEPTIONS_MAX);
    if (response && !isDenied && !isOtherUser && isFinal) {
      return this.#fail(write.id, toPlain(error), link.clock.wall());
    }
    if (error.code !== write.error?.code) {
      if (lacksUserOf) link.report(error);
      await this.#outbox.change(write.id, { failed: false, error: toPlain(error) });
    }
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

  /** The write `id` comes last, so that no crash lets the rest of its group be sent without it. */
  async #fail(id: string, error: PlainError, failedAt: number): Promise<true> {
    this.#exceptions = 0;
    for (const write of this.#outbox.groupOf(id).reverse()) {
      await this.#outbox.change(write.id, { failed: true, failedAt, error });
    }
    return true;
  }
}

function isRecorded(changes: Partial<StoredWrite>, write: StoredWrite): boolean {
  return Object.entries(changes).every(([name, value]) => Reflect.get(write, name) === value);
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
  const claim = await attemptRequest(link, "whoami", signal, (attemptSignal) =>
    readTenantClaim(link, { signal: attemptSignal }),
  );
  if (!claim) throw new TidingsError("unauthorized", "the token is invalid or expired");
  return claim;
}

/** Rejects during an outage. The response of a proxy or a service worker reports nothing. */
async function readCaller(
  link: Link,
  signal: AbortSignal,
  onOutage: (response: Response) => void,
): Promise<Caller> {
  const caller = await attemptRequest(link, "whoami", signal, async (attemptSignal) => {
    const response = await link.request("whoami", { signal: attemptSignal });
    if (response.status >= 500 || response.status === 429) {
      onOutage(response);
      throw errorOf(await readRefusal(response));
    }
    const { cookie, user } = readWhoami(await readBody(response));
    return cookie || response.status === 401 ? { timeMs: timeOf(response), name: user } : {};
  });
  link.serverClock.set(caller.timeMs);
  return caller;
}
