/** The subscriptions of one page or query, which each refetch replaces. */

import { sharedSocket } from "./socket.js";

export class Follower {
  /** @type {string[]} The current recordings that the server has signalled. */
  signalled = [];
  /** @type {(() => void)[]} Ends the current subscriptions. */
  #current = [];
  /** @type {(() => void)[]} Ends the ones that keep their results followed in the meantime. */
  #previous = [];
  #url;
  #onSignal;

  /**
   * @param {string} url The server's URL.
   * @param {(reason: import("./scheduler.js").Reason) => void} onSignal
   */
  constructor(url, onSignal) {
    this.#url = url;
    this.#onSignal = onSignal;
  }

  /**
   * Reports the signals of these recordings, including earlier ones, and of no others. The previous
   * subscriptions end once these are acknowledged.
   * @param {string[]} ids
   */
  follow(ids) {
    this.signalled = [];
    const waiting = new Set(ids);
    // Recordings can come faster than their acknowledgements, as during an outage.
    const superseded = this.#previous.length ? this.#current : [];
    if (!this.#previous.length) this.#previous = this.#current;
    /** @type {(() => void)[]} */
    const current = [...waiting].map((id) =>
      sharedSocket(this.#url).subscribe(id, (event) => {
        if (current !== this.#current) return;
        waiting.delete(id);
        if (!waiting.size) unsubscribeAll(this.#previous);
        if (event === "ack") return;
        this.signalled.push(id);
        this.#onSignal(event);
      }),
    );
    this.#current = current;
    unsubscribeAll(superseded);
    if (!waiting.size) unsubscribeAll(this.#previous);
  }
}

/** @param {(() => void)[]} subscriptions */
function unsubscribeAll(subscriptions) {
  for (const unsubscribe of subscriptions.splice(0)) unsubscribe();
}
