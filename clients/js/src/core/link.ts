/**
 * A store's link, with the members that only a store needs. It loads the SSE transport on demand,
 * so a page whose WebSocket works never fetches that code. `connect()` has SSE built in.
 */

import { BaseLink, type LinkOptions } from "./base-link.js";
import { sendRequest } from "./endpoint.js";
import { closedError } from "./errors.js";

export { type LinkObserver, type LinkOptions, links } from "./base-link.js";

export class Link extends BaseLink {
  #retry: [monotonic: number, wall: number] | undefined;

  constructor(options: LinkOptions) {
    super(options, () => import("../transports/sse-transport.js"));
  }

  get token(): string | undefined {
    return this.session.token;
  }

  /** When the next attempt to connect is due, in Unix milliseconds, if one is being waited for. */
  get reconnectAt(): number | undefined {
    const { phase, resumeAt } = this.connection;
    if (phase !== "waiting" && phase !== "leaving") return undefined;
    // The two clocks tick separately, so each delay is converted once to give a stable value.
    if (this.#retry?.[0] !== resumeAt) {
      this.#retry = [resumeAt, this.clock.wall() + resumeAt - this.clock.now()];
    }
    return this.#retry[1];
  }

  /** Sends an authenticated request, unless it is aborted while the token is being obtained. */
  async request(path: string, init: RequestInit): Promise<Response> {
    if (this.isClosed) throw closedError("client");
    await this.session.obtain();
    if (init.signal?.aborted) throw init.signal.reason;
    return sendRequest(this.endpoint, path, init, this.token);
  }

  /** True if `scope` is followed, or was until a moment ago. */
  isSubscribed(scope: string): boolean {
    return !!this.subscriptions.get(scope);
  }

  /** Requests the position of a live query. */
  requestPosition(scope: string): void {
    if (this.subscriptions.get(scope)?.phase === "live") this.subscriptions.requestPosition(scope);
  }
}
