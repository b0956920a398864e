/**
 * Keeps a failed refresh from the router, which would replace the page and its unsaved input.
 *
 * | the application | the router would | instead |
 * |---|---|---|
 * | is down, or responds with 500 | load the URL as a document | the request is repeated |
 * | throws in a component | show the nearest error boundary | it gets all but that error |
 *
 * A refresh is a transition, so React keeps the old content while a component is missing. The next
 * refresh replaces that transition.
 */

import { STOPPED } from "../../pages/refetch/headers.js";
import type { Refetcher } from "../../pages/refetch/refetcher.js";
import type { Send } from "../../pages/refetch/requests.js";
import { type Reply, replyOf, verdictOf } from "../../pages/refetch/verdict.js";
import { splitFaults } from "./flight.js";

/** A refresh of a 404 page reloads it, which must not become a fast loop. */
const RELOAD_AGE_MIN_MS = 30_000;

/** One call of `router.refresh()`. With parallel routes, it sends several requests. */
export class Refresh {
  /** True once its layout is shown. A navigation can discard a refresh before that. */
  isShown = false;
  /** True if it lacks something that only another refresh can supply. */
  isFailed = false;
  /** True if a Server Action has begun, whose result React shows only together with this. */
  isAwaited = false;
  readonly refetcher: Refetcher;
  readonly #onFailure: (release: () => void) => void;
  readonly #navigation: Promise<true>;
  #onNavigation = () => {};

  /** `release` passes the withheld errors to the router. */
  constructor(refetcher: Refetcher, onFailure: (release: () => void) => void) {
    this.refetcher = refetcher;
    this.#onFailure = onFailure;
    this.#navigation = new Promise((resolve) => {
      this.#onNavigation = () => resolve(true);
    });
  }

  noteNavigation(): void {
    this.#onNavigation();
  }

  /**
   * `added` has the headers of the next attempt. `canWait` is false if the router would queue the
   * reader's actions behind this request.
   */
  async request(send: Send, added: Record<string, string>, canWait: boolean): Promise<Response> {
    const { refetcher } = this;
    const findDraft = () => (canWait && !this.isAwaited ? refetcher.draft : undefined);
    for (let failures = 0; ;) {
      const [reply, response] = await this.#attempt(send);
      refetcher.endRetries(send);
      const stoppedId = reply.header?.(STOPPED);
      if (stoppedId) added["Tidings-Record"] = stoppedId;
      if (response && !findDraft())
        return response.status === 200 ? this.#withholdFaults(response) : response;
      const pause = response
        ? refetcher.waitForDraft(findDraft)
        : refetcher.backOff(send, failures++, reply);
      if (await Promise.race([pause, this.#navigation])) break;
    }
    refetcher.endRetries(send);
    // The new route waits for the layouts of this request. A refresh of that route replaces them.
    this.#fail(() => {});
    return new Promise(() => {});
  }

  /** Returns no response after a failure that can be temporary. */
  async #attempt(send: Send): Promise<[Reply, Response?]> {
    let id: Reply["id"];
    try {
      const response = await send();
      const isEarlyReload = response.status === 404 && performance.now() < RELOAD_AGE_MIN_MS;
      const reply = replyOf(response);
      id = reply.id;
      if (isEarlyReload || verdictOf(reply) === "retried") return [reply];
      // The body can be cut off, and a draft can begin while it arrives.
      await response.clone().arrayBuffer();
      return [reply, response];
    } catch (error) {
      // Next.js sends its headers before it renders, so a stopped write can only cut off the body.
      if (id && error instanceof TypeError) {
        return [{ status: 0, header: (name) => (name === STOPPED ? id : null) }];
      }
      // A redirect to another origin, such as a login page, fails in the same way as the network.
      const probe = await send({ redirect: "manual" }).catch(() => undefined);
      if (!(error instanceof TypeError) || probe?.type === "opaqueredirect") throw error;
      return [{ status: 0 }];
    }
  }

  async #withholdFaults(response: Response): Promise<Response> {
    const payload = new Uint8Array(await response.arrayBuffer());
    const { content, faults } = splitFaults(payload);
    const body = new ReadableStream({
      start: (stream) => {
        for (const row of content) stream.enqueue(row);
        // The end of the stream would reject the missing rows.
        const release = () => {
          for (const row of faults) stream.enqueue(row);
          stream.close();
        };
        if (faults.length) this.#fail(release);
        else release();
      },
    });
    return Object.defineProperties(new Response(body, response), {
      url: { value: response.url },
      redirected: { value: response.redirected },
    });
  }

  #fail(release: () => void): void {
    this.isFailed = true;
    this.#onFailure(release);
  }
}
