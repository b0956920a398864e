/**
 * Follows one of the backend's results over a series of handles. Its follower sees one subscription:
 *
 *     the backend returns handle A, with rows at 5    a snapshot; subscribe to A since 5
 *     a patch at 8                                    passed on
 *     A is about to expire; handle B has rows at 7    subscribe to B since 8, and leave A
 *     the gate closes                                 refused; ask the backend again later
 *     handle C has rows at 20                         a snapshot; subscribe to C since 20
 *
 * While Tidings is down, the backend returns rows without a handle. They are stale, and are read
 * again after each of the page's writes.
 */

import { createAbortController } from "../../connection/abort.js";
import { type Cursor, isBefore } from "../../connection/cursor.js";
import { TidingsError } from "../../connection/errors.js";
import type { RowsFrame } from "../../connection/frames.js";
import type { Link } from "../../connection/link.js";
import type { Notice, WatchState } from "../../connection/notice.js";
import { request } from "../../connection/request.js";
import type { Follower } from "../../connection/subscription.js";
import type { LiveQuery } from "../live/query.js";
import { Renewal } from "../live/renewal.js";
import { equal, type Row } from "../rows.js";
import { onNewCode } from "./service-worker.js";

/** The backend's response to a query. */
export type BackendResult = LiveQuery & { readonly persist?: boolean };

/** A new handle fixes these. After a migration, only the backend has a statement that works. */
const RENEWABLE_CODES = ["handle-expired", "query-failed"];

export function loadResult(link: Link, scope: string, signal: AbortSignal): Promise<BackendResult> {
  return request(link, scope.replace("query:", "queries/"), signal, {}, 0);
}

export class BackendSubscription {
  readonly #link: Link;
  readonly #follower: Follower;
  readonly #renewal: Renewal;
  #result: BackendResult | undefined;
  /** The follower of that result's handle, unless it has ended. */
  #upstream: Follower | undefined;
  /** The position of the follower's rows; undefined while it needs a snapshot. */
  #cursor: Cursor | undefined;
  #loading: AbortController | undefined;
  /** Undefined once it is closed. */
  #release: (() => void) | undefined;

  constructor(link: Link, follower: Follower) {
    this.#link = link;
    this.#follower = follower;
    this.#renewal = new Renewal(link, () => void this.#load());
  }

  open(): void {
    const { signal } = this.#link.owner.current;
    if (signal.aborted) return;
    // It ends with its user, and with its link.
    const close = () => this.close();
    signal.addEventListener("abort", close);
    void this.#load();
    // A new connection shows that the network is back, or that Tidings is.
    const disconnect = this.#link.keepOpen(() => {
      if (!this.#upstream && !this.#loading) void this.#load();
    });
    // That code will start from the stored rows, so they must be those of its own statement.
    const ignoreCode = onNewCode(() => {
      if (this.#result?.persist) void this.#load();
    });
    this.#release = () => {
      signal.removeEventListener("abort", close);
      ignoreCode();
      disconnect();
    };
  }

  close(): void {
    this.#loading?.abort();
    this.#renewal.stop();
    this.#subscribe(undefined);
    this.#release?.();
    this.#release = undefined;
  }

  requestPosition(): void {
    if (this.#upstream) this.#link.requestPosition(this.#upstream.scope);
  }

  /** One of the page's writes has committed. */
  handleWrite(): void {
    if (this.#result?.stale) void this.#load();
  }

  async #load(): Promise<void> {
    this.#loading?.abort();
    this.#loading = createAbortController();
    const { signal } = this.#loading;
    const outcome = await loadResult(this.#link, this.#follower.scope, signal).catch(
      (error: TidingsError) => error,
    );
    if (signal.aborted) return;
    this.#loading = undefined;
    if (outcome instanceof TidingsError) this.#handleFailure(outcome);
    else this.#adopt(outcome);
  }

  #handleFailure(cause: TidingsError): void {
    const { scope } = this.#follower;
    // A renewal is early, so the handle in use may last until the next attempt.
    if (cause.retry && this.#upstream) return;
    this.#subscribe(undefined);
    this.#renewal.handleRefused();
    const error = new TidingsError(cause.code, cause.message, { ...cause, scope });
    this.#report(cause.retry ? "connecting" : "refused", error);
  }

  #adopt(result: BackendResult): void {
    const old = this.#result;
    if (result.stale && this.#upstream) return;
    const isSame = old?.id === result.id && equal(old.mapping, result.mapping);
    const isAhead = !isSame || !this.#cursor || isBefore(this.#cursor, result.cursor);
    this.#result = result;
    this.#renewal.start(result.ttl_s * 1_000);
    if (isAhead) {
      const { cursor } = result;
      this.#cursor = result.portable_cursor ?? cursor;
      const { scope } = this.#follower;
      this.#deliver({ t: "rows", kind: "snapshot", scope, cursor, body: { ...result } });
    }
    // A listener may have closed it.
    if (!this.#release) return;
    this.#subscribe(result.stale ? undefined : result.handle);
    if (!result.stale) return;
    this.#renewal.handleRefused();
    this.#report("stale");
  }

  /** Replaces the subscription to a handle. */
  #subscribe(handle: string | undefined): void {
    const previous = this.#upstream;
    const upstream: Follower = {
      scope: `live:${handle}`,
      cursor: this.#cursor,
      minGapMs: 0,
      take: (notices) => {
        for (const notice of notices) if (upstream === this.#upstream) this.#handleNotice(notice);
        return true;
      },
      takeRows: (frame) => {
        if (upstream !== this.#upstream) return;
        if (frame.kind === "snapshot" || this.#cursor) this.#cursor = frame.cursor;
        this.#deliver(frame);
      },
    };
    this.#upstream = handle ? upstream : undefined;
    if (handle) this.#link.join(upstream);
    else this.#cursor = undefined;
    if (previous) this.#link.leave(previous);
  }

  /** Adds to a snapshot what only the backend knows. */
  #deliver(frame: RowsFrame): void {
    const { columns, mapping, persist } = this.#result as BackendResult;
    const type = this.#follower.scope;
    const known: Row = { type, columns, mapping, origins: mapping?.origins, persist };
    const isSnapshot = frame.kind === "snapshot";
    this.#follower.takeRows?.(isSnapshot ? { ...frame, body: { ...frame.body, ...known } } : frame);
  }

  #handleNotice(notice: Notice): void {
    if (notice.kind === "gap") this.#cursor = undefined;
    if (notice.kind === "position") this.#cursor &&= notice.cursor;
    if (notice.kind !== "state") {
      this.#follower.take([notice]);
      return;
    }
    const { state, error } = notice;
    // Fresh rows are not stale merely because their subscription is on its way.
    if (state === "connecting" && !error) return;
    if (state === "live") this.#renewal.handleAccepted();
    if (state !== "refused") {
      this.#report(state, error);
      return;
    }
    const isRenewable = RENEWABLE_CODES.includes(error?.code as string);
    this.#subscribe(undefined);
    if (isRenewable) this.#renewal.handleExpired();
    else this.#renewal.handleRefused();
    if (isRenewable) this.#report("connecting");
    else this.#report(state, error);
  }

  #report(state: WatchState, error?: TidingsError): void {
    this.#follower.take([
      { kind: "state", scope: this.#follower.scope, state, ...(error && { error }) },
    ]);
  }
}
