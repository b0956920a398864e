/**
 * A store's link, with the members that only a store needs. It loads the SSE transport on demand,
 * so a page whose WebSocket works never fetches that code. `connect()` has SSE built in.
 */

import { BaseLink, type LinkOptions } from "./base-link.js";
import { sendRequest } from "./endpoint.js";
import { closedError } from "./errors.js";
import { createLoginCheck } from "./login-check.js";
import { principalOf, type TokenSource } from "./token.js";

export { type LinkObserver, type LinkOptions, links } from "./base-link.js";

export class Link extends BaseLink {
  readonly #tenantClaim: string | undefined;
  /** The user of the latest token. Undefined until the source has returned one. */
  #principal: string | undefined;

  constructor(options: LinkOptions) {
    super(options, () => import("../chunks/sse.js"));
    this.#tenantClaim = options.tenantClaim;
    this.login = createLoginCheck(this);
  }

  override setToken(source: TokenSource | undefined): void {
    super.setToken(source);
    const isRenewal =
      typeof source === "string" && principalOf(source, this.#tenantClaim) === this.#principal;
    if (isRenewal) return;
    this.#principal = undefined;
    this.observer?.onUserChange();
  }

  protected override handleToken(token: string | undefined): void {
    const previous = this.#principal;
    this.#principal = principalOf(token, this.#tenantClaim);
    if (previous !== undefined && previous !== this.#principal) this.observer?.onUserChange();
  }

  /** While the phase is `waiting`, the time of the next attempt in Unix milliseconds. */
  get reconnectAt(): number | undefined {
    if (super.phase !== "waiting") return undefined;
    return this.clock.wall() + this.timeoutMs(this.clock.now());
  }

  /** Sends an authenticated request, unless it is aborted while the token is being obtained. */
  async request(path: string, init: RequestInit): Promise<Response> {
    if (this.isClosed) throw closedError("client");
    await this.session.obtain();
    if (init.signal?.aborted) throw init.signal.reason;
    return sendRequest(this.endpoint, path, init, this.session.token);
  }

  /** Requests the position of a live query. */
  requestPosition(scope: string): void {
    if (this.subscriptions.get(scope)?.phase === "live") this.subscriptions.requestPosition(scope);
  }
}
