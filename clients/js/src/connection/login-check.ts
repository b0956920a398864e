/**
 * Follows the user of the page's cookie, which only the browser and the server can read.
 *
 * A connection keeps the cookies that it opened with. If it has lost its user, this reports that
 * and polls `whoami`, which does not interrupt the other subscriptions:
 *
 *     0 s    a laptop wakes and reconnects with an expired cookie; `hello` has no user
 *     0.5 s  `whoami` is anonymous
 *     1 s    the application renews the cookie
 *     1.5 s  `whoami` has a user, so the link reconnects, and retries what was refused
 *
 * Meanwhile the connection of a login cookie continues as a guest's, and that of a token in a
 * cookie fails, like that of any expired token.
 */

import { directedDelay, type Random } from "./backoff.js";
import type { Clock } from "./clock.js";
import { TidingsError } from "./errors.js";
import { type CookieKind, fieldsOf, type HelloFrame } from "./frames.js";
import type { Owner } from "./owner.js";
import { readBody } from "./response.js";
import { readWhoami } from "./whoami.js";

/** The first wait for a renewed cookie. It doubles, up to `DELAY_MAX_MS`. */
const LOGIN_CHECK_MS = 500;

interface Link {
  readonly clock: Clock;
  readonly random: Random;
  readonly owner: Owner;
  request(path: string, init: RequestInit): Promise<Response>;
  reconnectNow(): void;
}

/** Called when the user is lost. If `isFatal`, the connection must not continue. */
type LossHandler = (error: TidingsError, isFatal: boolean) => void;

export class LoginCheck {
  readonly #link: Link;
  readonly #onLoss: LossHandler;
  /** The cookie of the latest connection. */
  #cookie: CookieKind = "none";
  /** What `whoami` has reported for the next connection. Over SSE, its `hello` can lack that. */
  #expected: CookieKind | undefined;
  #isRequired = false;
  #isMissed = false;
  /** True if the connection is a guest's although `whoami` had a user. Another would be too. */
  #isCookieWithheld = false;
  /** Streams that were rejected although `whoami` was not. They slow the checks down. */
  #contradictions = 0;
  #cancelTimer: (() => void) | undefined;

  constructor(link: Link, onLoss: LossHandler) {
    this.#link = link;
    this.#onLoss = onLoss;
  }

  /** True if a connection without a user must fail. */
  get isRequired(): boolean {
    return this.#isRequired;
  }

  /** Undefined if the server does not respond. */
  async read(): Promise<CookieKind | "invalid" | undefined> {
    const response = await this.#link.request("whoami", {}).catch(() => undefined);
    const body = response && (await readBody(response));
    // A proxy's 401 has no such code, and says nothing about the cookie.
    const isInvalid = fieldsOf(fieldsOf(body).error).code === "unauthorized";
    return isInvalid ? "invalid" : readWhoami(body).cookie;
  }

  /** Browsers hide the status of a WebSocket's handshake, so an expired token needs this. */
  async beforeSocket(isCurrent: () => boolean): Promise<void> {
    const cookie = await this.read();
    if (!isCurrent()) return;
    if (cookie === "invalid") this.#lose();
    else this.#expected = cookie;
  }

  /** Takes the first `hello` of a connection without a token. */
  handleHello({ cookie = this.#expected ?? "none", user }: HelloFrame): void {
    const hadUser = this.#cookie !== "none";
    this.#isCookieWithheld = cookie === "none" && (this.#expected ?? "none") !== "none";
    this.#expected = undefined;
    if (cookie === "none") {
      if (hadUser || this.#isRequired) this.#lose();
      return;
    }
    if (user !== undefined) this.#link.owner.identifyCookie(user);
    this.#cookie = cookie;
    this.#isRequired = cookie === "token";
    this.#isMissed = false;
  }

  /** The token that a live WebSocket opened with has expired. The browser may have a newer one. */
  handleExpired(): void {
    this.#cookie = "token";
    this.#isRequired = true;
  }

  /** The server has rejected the browser's current cookie. */
  handleRejected(wasGreeted: boolean): void {
    if (wasGreeted) this.#contradictions += 1;
    if (this.#cookie !== "none") this.#lose();
    this.#isMissed ||= !wasGreeted;
  }

  /** A store's request was refused, which a guest's sign-in may change. */
  handleNotPermitted(): void {
    this.#isMissed ||= this.#cookie === "none" && !this.#isCookieWithheld;
  }

  /** The application has asked for a connection, even as a guest. */
  allowGuest(): void {
    this.#isRequired = false;
  }

  /** The user has changed, so nobody is missed. */
  reset(): void {
    this.#cookie = "none";
    this.#isRequired = false;
    this.#isMissed = false;
  }

  /** Starts or stops polling. Called after every input of the link. */
  enable(isConnectionWanted: boolean): void {
    if (!isConnectionWanted) this.#contradictions = 0;
    if (!isConnectionWanted || !this.#isMissed || this.#link.owner.session.token) {
      this.#cancelTimer?.();
      this.#cancelTimer = undefined;
    } else if (!this.#cancelTimer) this.#schedule(LOGIN_CHECK_MS * 2 ** this.#contradictions);
  }

  #lose(): void {
    const details = { fix: "renew the cookie before it expires, or sign in again" };
    const error = new TidingsError("signed-out", "the cookie no longer has a user", details);
    this.#cookie = "none";
    this.#isMissed = true;
    this.#link.owner.loseCookie();
    this.#onLoss(error, this.#isRequired);
  }

  #schedule(delayMs: number): void {
    const { clock, random } = this.#link;
    this.#cancelTimer = clock.schedule(directedDelay(delayMs, random), async () => {
      this.#schedule(2 * delayMs);
      const cookie = await this.read();
      if ((cookie !== "login" && cookie !== "token") || !this.#cancelTimer) return;
      this.#isMissed = false;
      this.#expected = cookie;
      this.#link.reconnectNow();
    });
  }
}
