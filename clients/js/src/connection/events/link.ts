/** The connection of an event log watch: the client's core, with the log's rules for cursors. */

import { registerChangeReaders } from "../changes.js";
import { ClientLink } from "../client-link.js";
import type { Phase } from "../connection.js";
import { fieldsOf } from "../frames.js";
import { readRefusal } from "../response.js";
import { Subscription } from "../subscription.js";
import type { TokenSource } from "../token.js";
import type { LogHttp } from "./http.js";

class LogSubscription extends Subscription {
  /** The log acknowledges with the position that it resumes from, in its current epoch. */
  override handleAck(frame: Parameters<Subscription["handleAck"]>[0]): void {
    super.handleAck(frame);
    if (frame.resumed && frame.cursor) this.handlePosition(frame.cursor);
  }

  /** A frame's cursor can be beyond its last notification, and is then reported as a position. */
  override handleFrame(frame: Parameters<Subscription["handleFrame"]>[0]): void {
    if (frame.t === "changes") {
      const { cursor, ...changes } = frame;
      super.handleFrame(changes);
      if (cursor) this.handlePosition(cursor);
    } else super.handleFrame(frame);
  }

  /** A cursor stays valid in the new epoch of a restored backup. If not, the server sends a gap. */
  protected override noticeEpoch(): void {}
}

/**
 * Presents a temporary error as a 502. The transport would end a subscription on a proxy's 401, 403
 * or 404, whereas a watch of the log retries, at the next URL if there is one.
 */
function withOutages(send: typeof fetch | undefined): typeof fetch {
  return async (url, init) => {
    const response = await (send ?? fetch)(url, init);
    // A proxy need not forward `whoami`, of which the transport ignores other errors.
    const isRelevant = response.status === 401 || String(url).includes("/v1/watch?");
    if (response.status === 200 || !isRelevant) return response;
    const { retry, cause: error } = await readRefusal(response.clone());
    return retry ? new Response(JSON.stringify({ error }), { status: 502 }) : response;
  };
}

export class LogLink extends ClientLink {
  protected override timeoutCode = "timeout" as const;
  readonly #token: TokenSource | undefined;

  constructor(http: LogHttp, onPhase: (phase: Phase) => void) {
    const handlePhase = (phase: Phase) => {
      // Requests move to the node that has just responded.
      if (phase === "live") http.endpoint.index = this.endpoint.index;
      const isRejected = fieldsOf(this.lastError?.cause).code === "unauthorized";
      if (phase === "waiting" && isRejected) this.session.renew();
      onPhase(phase);
    };
    const fetch = withOutages(http.options.fetch);
    super({ ...http.options, fetch, keepMs: 0, onPhase: handlePhase });
    registerChangeReaders();
    this.subscriptions.Kind = LogSubscription;
    this.#token = http.options.token;
  }

  /** Reconnects with a new token, or the browser's current cookie. False if the token is fixed. */
  renewToken(wasAccepted: boolean): boolean {
    if (typeof this.#token === "function") this.setToken(this.#token);
    else if (this.#token || !wasAccepted) return false;
    this.reconnectNow();
    // The connection then fails if the cookie was not renewed.
    if (!this.#token) this.login.handleExpired();
    return true;
  }
}
