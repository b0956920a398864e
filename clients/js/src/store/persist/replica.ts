/**
 * A tab's copy of one query's synced rows, between the connection and the query's consumers.
 *
 * It starts from storage, subscribes from the stored cursor, and in the leader saves what arrives.
 * Optimistic edits are applied further up, so they are never stored. Consumers are this tab's
 * query and, in the leader, the replicas of other tabs. Each first gets the current rows, and never
 * a gap: while a snapshot is due, the rows are merely `stale`.
 *
 * Stored rows that may have another deployment's shape are withheld until the server sends its own.
 */

import type { Cursor } from "../../connection/cursor.js";
import type { RowsFrame } from "../../connection/frames.js";
import type { Notice, StateNotice, WatchState } from "../../connection/notice.js";
import type { Follower } from "../../connection/subscription.js";
import { RELOAD_MS } from "../queries.js";
import { isBackend } from "../refs.js";
import type { Backend } from "../resource.js";
import { equal, patch, type Rows, snapshotRows } from "../rows.js";
import type { CommittedWrites, Device } from "./committed.js";
import type { Fit } from "./shapes.js";
import type { Result } from "./storage.js";

/** The delay between a change to a result and saving it. */
const SAVE_MS = 250;
/** That delay doubles with each failure, so that a full disk is not written to constantly. */
const SAVE_MS_MAX = 16_000;
/** An acknowledgement precedes the patch or gap that shows the rows to be outdated. */
const LIVE_WAIT_MS = 100;

/** The store's link. */
export interface ReplicaHost extends Device {
  readonly keepMs: number;
  /** Set while the connection fails. */
  readonly lastError: unknown;
  readonly identity: { readonly isKnown: boolean };
  readonly router: unknown;
  readonly outbox: { readonly committed: CommittedWrites; restore(rows: Rows): void };
}

/** The current user's connection. */
interface Relay {
  readonly user: string;
  /** Set in the leader. */
  readonly link: unknown;
  readResult(scope: string): Promise<Result | undefined>;
  subscribe(follower: Follower): void;
}

export class Replica implements Follower {
  readonly scope: string;
  readonly minGapMs = 0;
  cursor: Cursor | undefined;
  readonly #consumers = new Set<Follower>();
  #cancelClose: (() => void) | undefined;
  readonly #relay: Relay;
  readonly #owner: ReplicaHost;
  #result: Result | undefined;
  #saved: Result | undefined;
  #state: StateNotice;
  #needsSnapshot = false;
  /** The consumers get the rows only if they fit. */
  #fit: Fit = "fits";
  /** It is no part of the result, which is stored. */
  #isLagging = false;
  #lastFrame: RowsFrame | undefined;
  #hasReadStorage = false;
  #isClosed = false;
  #saveDelayMs = SAVE_MS;
  #cancelSave: (() => void) | undefined;
  /** The delayed `live` state, or the reload. */
  #cancelTimer: (() => void) | undefined;

  constructor(scope: string, relay: Relay, owner: ReplicaHost) {
    this.scope = scope;
    this.#relay = relay;
    this.#owner = owner;
    this.#state = this.#notice("connecting");
  }

  get result(): Result | undefined {
    return this.#result;
  }

  /** True if only the server can give the consumers rows. */
  get lacksRows(): boolean {
    return this.#hasReadStorage && (!this.#result || this.#fit !== "fits");
  }

  /**
   * Starts from the rows of another tab, or else from storage. If it opens for another tab, which
   * `isServed` and has no rows, that tab may have rejected the stored ones.
   */
  async open(seed?: Result, isServed?: boolean): Promise<void> {
    if (!seed) this.#saved = await this.#relay.readResult(this.scope);
    if (this.#saved) this.#owner.outbox.restore(this.#saved.cached);
    // A result of an earlier release has no time.
    this.#result =
      seed ?? (this.#saved && { ...this.#saved, receivedAt: this.#saved.receivedAt ?? 0 });
    this.#judge(isServed && !seed);
    this.#needsSnapshot = this.#fit !== "fits";
    this.#hasReadStorage = true;
    this.#each((consumer) => this.#sendRows(consumer));
    if (!this.#isClosed) this.#relay.subscribe(this);
  }

  /** Without the server, rows of an unknown shape are better than none. */
  handleOutage(isOwn?: boolean): void {
    if (this.#fit === "unknown" && (isOwn || !this.#hasOtherSource)) this.#release();
  }

  /** A backend that has named the user may still send rows, although Tidings is down. */
  get #hasOtherSource(): boolean {
    return isBackend(this.scope) && this.#owner.identity.isKnown && !this.#lastFrame;
  }

  add(consumer: Follower): void {
    this.#cancelClose?.();
    // This is how `refetch` retries a refused query.
    if (this.#state.state === "refused") this.#relay.subscribe(this);
    this.#consumers.add(consumer);
    this.#sendRows(consumer);
  }

  /** Calls `onIdle` if it has had no consumers for `keepMs`. */
  remove(consumer: Follower, onIdle: () => void): void {
    if (!this.#consumers.delete(consumer) || this.#consumers.size > 0) return;
    this.#cancelClose = this.#owner.clock.schedule(this.#owner.keepMs, onIdle);
  }

  /** Prepares a new subscription, and returns the result that it continues. */
  resume(): Result | undefined {
    this.#cancelTimer?.();
    const result = this.#needsSnapshot ? undefined : this.#result;
    this.cursor = result?.cursor;
    this.#setState(this.#notice("connecting"));
    return result;
  }

  /**
   * Saves now, if a save is due. `isActive` means that the user has just made a write, and so has
   * not signed out. Rows that were deleted from outside are then stored again.
   */
  flush(isActive?: boolean): void {
    const { storage } = this.#owner;
    const result = this.#result?.persist ? this.#result : undefined;
    if (isActive && result && (storage.isLost || !this.#saved)) this.#scheduleSave();
    if (!this.#cancelSave) return;
    this.#cancelSave();
    this.#cancelSave = undefined;
    const saving = storage.saveResult(
      [this.#relay.user, this.scope],
      result,
      this.#saved,
      isActive,
    );
    this.#saved = result;
    void saving.then((isSaved) => {
      if (!isSaved) this.#saved = undefined;
      else this.#owner.outbox.committed.handleSaved(this.scope, result);
      const hasFailed = isSaved === undefined;
      this.#saveDelayMs = hasFailed ? Math.min(2 * this.#saveDelayMs, SAVE_MS_MAX) : SAVE_MS;
      if (hasFailed && !this.#isClosed) this.#scheduleSave();
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelTimer?.();
    this.#cancelClose?.();
    this.#consumers.clear();
    this.flush();
  }

  take(notices: readonly Notice[]): boolean {
    for (const notice of notices) {
      if (notice.kind === "state") this.#handleState(notice);
      else if (notice.kind === "gap") this.#awaitSnapshot(notice.reason === "malformed");
      else if (notice.kind === "position" && this.#result && !this.#needsSnapshot) {
        this.#moveTo(notice.cursor, this.#result);
        if (this.#fit === "fits") this.#each((consumer) => consumer.take([notice]));
      }
    }
    return true;
  }

  takeRows(frame: RowsFrame): void {
    const { kind, body, cursor = "" } = frame;
    const { type, plan, origins, persist, columns, mapping } = body;
    const old = this.#result;
    // The backend has read these rows without Tidings. Queued edits would not find their keys.
    const backend = this.#owner.router as Backend;
    if (!cursor && old?.cursor && (this.#fit === "fits" || backend.fits(old, body))) {
      this.handleOutage(true);
      return;
    }
    try {
      if (kind === "snapshot") {
        const own = { build: this.#owner.shapes.build, receivedAt: this.#owner.clock.wall() };
        const { build, receivedAt } = body.cached ? (body as Result) : own;
        const cached = snapshotRows(body);
        const mapped = mapping ? { columns, mapping } : {};
        this.#result = {
          cursor,
          type,
          plan,
          origins,
          persist,
          build,
          receivedAt,
          cached,
          ...mapped,
        };
        this.#owner.outbox.committed.schedulePrune();
      } else if (old && !this.#needsSnapshot && !equal(frame, this.#lastFrame)) {
        this.#moveTo(cursor, { ...old, cached: patch(old.cached, body.set, body.drop) });
      } else return;
    } catch {
      this.#awaitSnapshot(true);
      return;
    }
    this.#lastFrame = frame;
    this.#isLagging = !!body.lagging;
    this.#needsSnapshot = false;
    this.#cancelTimer?.();
    if (kind === "snapshot" || old?.persist) this.#scheduleSave();
    // A snapshot from the server implies the state, and cached rows are followed by theirs.
    if (kind === "snapshot") this.#state = this.#notice(body.cached ? "stale" : "live");
    if (body.cached) this.#judge();
    else if (kind === "snapshot") this.#fit = "fits";
    if (this.#fit === "fits") this.#each((consumer) => consumer.takeRows?.(frame));
    if (!body.cached && this.#state.state !== "live") this.#setState(this.#notice("live"));
  }

  #moveTo(cursor: Cursor, result: Result): void {
    const { clock, outbox } = this.#owner;
    const receivedAt = cursor === result.cursor ? result.receivedAt : clock.wall();
    this.#result = { ...result, cursor, receivedAt };
    // A write that has changed nothing is deleted only once the stored cursor has passed it.
    if (this.#saved && outbox.committed.isSaveDue(this.#saved, this.#result)) this.#scheduleSave();
    outbox.committed.schedulePrune();
  }

  #judge(isDoubted?: boolean): void {
    const { shapes, lastError } = this.#owner;
    this.#fit = this.#result ? shapes.judge(this.scope, this.#result) : "fits";
    if (this.#result && isDoubted && this.#fit === "fits") this.#fit = "unknown";
    if (this.#fit === "unknown" && lastError && !this.#hasOtherSource) this.#fit = "fits";
  }

  #release(): void {
    this.#fit = "fits";
    this.#each((consumer) => this.#sendRows(consumer));
  }

  #handleState(notice: StateNotice): void {
    const { state, error } = notice;
    if (state === "live" && (this.#needsSnapshot || !this.#result)) return;
    if (!this.#needsSnapshot) this.#cancelTimer?.();
    if (state === "live" && this.#relay.link) {
      this.#cancelTimer = this.#owner.clock.schedule(LIVE_WAIT_MS, () => this.#setState(notice));
      // This renews the result's age, and saves what a previous leader could not.
      if (this.#result?.persist) this.#scheduleSave();
    } else if (state !== "refused") {
      this.#setState(notice);
    } else if (this.#result && (!error?.scope || error.code === "unauthorized")) {
      // The token was refused, and not the query. The rows stay until the user changes. The next
      // subscription starts afresh, so its first position is not theirs.
      this.#needsSnapshot = true;
      this.#setState({ ...notice, state: "stale" });
    } else {
      this.#result = undefined;
      this.#scheduleSave();
      this.#setState(notice);
    }
  }

  /** The server follows its own gaps with a snapshot. After an invalid frame, we must ask. */
  #awaitSnapshot(mustRequest: boolean): void {
    this.#needsSnapshot = true;
    this.#cancelTimer?.();
    if (mustRequest) {
      this.#cancelTimer = this.#owner.clock.schedule(RELOAD_MS, () => this.#relay.subscribe(this));
    }
    this.#setState(this.#notice("stale"));
  }

  #scheduleSave(): void {
    if (!this.#relay.link) return;
    this.#cancelSave ??= this.#owner.clock.schedule(this.#saveDelayMs, () => this.flush());
  }

  #sendRows(consumer: Follower): void {
    const result = this.#fit === "fits" && this.#result;
    const body = result && { ...result, lagging: this.#isLagging };
    if (body) {
      const { cursor } = body;
      consumer.takeRows?.({ t: "rows", kind: "snapshot", scope: this.scope, cursor, body });
    }
    if (this.#consumers.has(consumer)) consumer.take([this.#state]);
  }

  #setState(notice: StateNotice): void {
    this.#state = notice;
    this.#isLagging &&= notice.state === "live";
    // Live rows are the server's own.
    if (notice.state === "live" && this.#fit !== "fits") this.#release();
    else this.#each((consumer) => consumer.take([notice]));
    if (notice.error?.retry) this.handleOutage(true);
  }

  /** A consumer that a listener adds meanwhile already has the new rows. */
  #each(deliver: (consumer: Follower) => void): void {
    for (const consumer of [...this.#consumers])
      if (this.#consumers.has(consumer)) deliver(consumer);
  }

  #notice(state: WatchState): StateNotice {
    return { kind: "state", scope: this.scope, state };
  }
}
