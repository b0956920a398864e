/**
 * The subscription to one recording, and the reports of what has become of its signal.
 *
 * A report is a subscription too, so it needs no further origin in a CSP. It is kept, because it
 * brings the mode after the recording's own subscription has ended.
 */

import { stoppedIds } from "./headers.js";
import type { Reason } from "./scheduler.js";
import { type Mode, sharedSocket } from "./socket.js";

export type Report = "declined" | "failed" | "cached";

/** "ack" also follows each change of the mode. */
type Listener = (event: Reason | "ack") => void;

export class Subscription {
  readonly id: string;
  /** It outlasts a restart of the server, which then no longer knows what the request wrote. */
  mode: Mode = "live";
  isAcknowledged = false;
  signal: Reason | undefined;
  /** True while its verification has waited too long for the server's budget. */
  isOverdue = false;
  /** The recording of a refetch that was stopped before a write. Only its mode counts. */
  attempt: Subscription | undefined;
  readonly #url: string;
  readonly #listener: Listener;
  #unsubscribe: () => void;
  #endReport: (() => void) | undefined;
  #endLaterWatch: (() => void) | undefined;
  #isReported = false;
  #isStopped = false;

  constructor(url: string, id: string, listener: Listener) {
    this.id = id;
    this.#url = url;
    this.#listener = listener;
    this.#unsubscribe = this.#subscribe();
  }

  /** Each failure counts, but a signal is declined only once. */
  report(report: Report, stoppedId?: string | null): void {
    if (stoppedId) {
      this.attempt?.stop();
      stoppedIds.set(this.id, stoppedId);
      this.attempt = new Subscription(this.#url, stoppedId, () => {
        this.attempt?.report("declined");
        this.#listener("ack");
      });
    }
    if (!this.signal || this.#isStopped || (report === "declined" && this.#isReported)) return;
    this.#isReported = true;
    this.#endReport?.();
    this.#endReport = sharedSocket(this.#url).subscribe(`${report}/${this.id}`, (_event, mode) => {
      if (!mode || mode === this.mode) return;
      if (mode === "live") this.#awaitTurn();
      else this.#receive("ack", mode);
    });
  }

  /** Calls `listener` for the next write to a recording whose signal has ended its subscription. */
  watchLaterChange(listener: () => void): void {
    if (!this.signal || this.#isStopped) return;
    this.#endLaterWatch?.();
    this.#endLaterWatch = sharedSocket(this.#url).subscribe(`later/${this.id}`, (event) => {
      if (event === "changed" || event === "unsure") listener();
    });
  }

  stop(): void {
    this.attempt?.stop();
    stoppedIds.delete(this.id);
    this.#isStopped = true;
    this.#unsubscribe();
    this.#endReport?.();
    this.#endLaterWatch?.();
  }

  /** Asks for the signal again, so that the pages of a route do not all resume at once. */
  #awaitTurn(): void {
    this.#unsubscribe();
    this.#unsubscribe = this.#subscribe(true);
  }

  /** One that is resuming becomes live only with its signal. */
  #subscribe(isResuming = false): () => void {
    let awaited: Mode | undefined = isResuming ? "live" : undefined;
    return sharedSocket(this.#url).subscribe(this.id, (event, mode, verification) => {
      if (mode && mode !== "live") awaited = undefined;
      this.isOverdue = verification === "overdue";
      if (event !== "ack" || !awaited) this.#receive(event, mode ?? awaited);
      if (verification === "due" && !this.signal) this.#receive("verify", undefined);
    });
  }

  #receive(event: Reason | "ack", mode: Mode | undefined): void {
    this.isAcknowledged = true;
    this.mode = mode ?? this.mode;
    if (event !== "ack") {
      this.signal = event;
      this.#isReported = false;
    }
    this.#listener(event);
  }
}

/** The mode of a refetch that repeats all their requests. A route that is off is like any unrecorded one. */
export function commonMode(subscriptions: Subscription[]): Mode {
  const modes = subscriptions.map(({ mode, attempt }) =>
    attempt?.mode === "notify" ? "notify" : mode,
  );
  if (modes.includes("notify")) return "notify";
  return modes.includes("off") && !modes.includes("live") ? "off" : "live";
}
