/** Keeps lists in step with the server: live queries by their frames, one-off queries over HTTP. */

import { createAbortController } from "../connection/abort.js";
import type { Cursor } from "../connection/cursor.js";
import type { TidingsError } from "../connection/errors.js";
import type { RowsFrame } from "../connection/frames.js";
import type { Notice } from "../connection/notice.js";
import { request } from "../connection/request.js";
import { isQuery } from "../connection/scope.js";
import type { Follower } from "../connection/subscription.js";
import type { List } from "./draft.js";
import type { GroupMember, QueryGroup, Update } from "./group.js";
import type { QueryState } from "./observable.js";
import type { Origin } from "./origins.js";
import type { Host, Resource, Shape } from "./resource.js";
import { RowList } from "./row-list.js";
import { equal, NO_ROWS, patchList, type Row, reuse, snapshotRows } from "./rows.js";

/** The delay before requesting a snapshot after an invalid frame. */
export const RELOAD_MS = 1_000;
/** Connections in a row that can fail while a query awaits its snapshot. Then the query fails. */
const SNAPSHOT_TRIES = 5;

/** Marks rows from the backend as stale, with the cause, while the connection fails. */
export function withOutage<S extends QueryState>(state: S, { lastError }: Host["link"]): S {
  if (!lastError || !["ready", "stale"].includes(state.status)) return state;
  return { ...state, status: "stale", error: state.error ?? lastError };
}

/** One query with its parameters. */
export class Query implements Resource<QueryState>, GroupMember {
  readonly list: List;
  /** Set it before passing a snapshot. */
  shape: Shape | undefined;
  /** What has been received but is not in `list` yet, oldest first. */
  held: Update[];
  readonly #host: Host;
  readonly #group: QueryGroup;
  /** What has been received, which is ahead of `list` while the group waits. */
  #rows = NO_ROWS;
  /** What `list.synced` was decoded from, or nothing if all rows must be decoded again. */
  #decoded = NO_ROWS;
  /** Fails the query for as long as a row cannot be decoded. */
  #decodeError: TidingsError | undefined;
  #seq = 0;
  #status: QueryState["status"] = "pending";
  #error: TidingsError | undefined;
  /** False while a snapshot is due. */
  #isSynced = false;
  #isIncremental = false;
  /** The option, or false for a one-off query. */
  readonly #grouped: boolean | undefined;
  #lastFrame: RowsFrame | undefined;
  /** How often in a row the connection has failed between the subscription and its snapshot. */
  #losses = 0;
  #stop: (() => void) | undefined;

  /** The rows of `placeholder` are shown until this query has its own. */
  constructor(
    host: Host,
    group: QueryGroup,
    scope: string,
    live: boolean,
    grouped?: boolean,
    placeholder?: List,
  ) {
    this.#host = host;
    this.#group = group;
    this.held = [];
    this.#grouped = live && grouped;
    const versions = live ? undefined : new Map();
    const reload = live ? undefined : () => this.load();
    this.list = { type: scope, synced: NO_ROWS, seq: 0, ...placeholder, scope, versions, reload };
    host.records.lists.add(this.list);
    group.queries.add(this);
  }

  state(): QueryState {
    const isPending = this.#status === "pending";
    const pendingError = isPending ? this.#host.errorOfPending?.(this.list.scope) : undefined;
    return {
      status: this.#decodeError ? "failed" : this.#status,
      rows: this.#host.records.rows(this.list),
      error: this.#decodeError ?? pendingError ?? this.#error,
      lagging: !!this.list.lagging,
    };
  }

  load(): void {
    this.#stop?.();
    this.#isSynced = false;
    if (this.list.versions) void this.#fetch();
    else this.#subscribe();
  }

  close(): void {
    this.#host.records.lists.delete(this.list);
    this.#group.queries.delete(this);
    this.#stop?.();
  }

  awaitedSeq(overdueSeq: number): number {
    const isAwaited = this.#isIncremental || (this.#grouped ?? this.#seq >= overdueSeq);
    return isAwaited && this.#status === "ready" && !this.list.lagging ? this.#seq : Infinity;
  }

  flush(seq: number): Update | undefined {
    this.list.status = this.#status;
    const end = this.held.findIndex((update) => update.from <= update.seq && update.seq > seq);
    const last = this.held.splice(0, end < 0 ? Infinity : end).pop();
    if (!last) return undefined;
    Object.assign(this.list, last.position);
    this.#host.records.sync(this.list, this.#decodeRows(last.rows), last.seq);
    return last;
  }

  resetLosses(): void {
    this.#losses = 0;
  }

  #decodeRows(received: RowList): RowList {
    if (!this.shape) return received;
    try {
      const rows = received.mapChanged(this.#decoded, this.list.synced, this.shape.decode);
      this.#decoded = received;
      this.#decodeError = undefined;
      return rows;
    } catch (error) {
      this.#decoded = NO_ROWS;
      this.#decodeError = error as TidingsError;
      return NO_ROWS;
    }
  }

  async #fetch(): Promise<void> {
    const { link, records } = this.#host;
    const controller = createAbortController();
    const { signal } = controller;
    this.#stop = () => controller.abort();
    const path = this.list.scope.replace("query:", "queries/");
    try {
      const read = () => request<Row & { cursor: Cursor }>(link, path, signal);
      let body = await read();
      // A mutation of this page overtook the read.
      if (records.position(body.cursor) < records.writtenSeq) body = await read();
      if (!signal.aborted) this.#replace(body, body.cursor);
    } catch (error) {
      if (!signal.aborted) this.#fail(error as TidingsError);
    }
    this.#group.commit();
  }

  #subscribe(): void {
    const { link } = this.#host;
    const follower: Follower = {
      scope: this.list.scope,
      cursor: undefined,
      minGapMs: 0,
      take: (notices) => {
        for (const notice of notices) this.#handleNotice(notice);
        this.#group.commit();
        return true;
      },
      takeRows: (frame) => {
        this.#handleRows(frame);
        if (frame.body.grouped) this.#group.hold(this.#seq, frame.body.sse);
        this.#group.commit();
      },
    };
    this.#stop = () => link.leave(follower);
    link.join(follower);
  }

  #handleNotice(notice: Notice): void {
    if (notice.kind === "position" && this.#isSynced) this.#receive(this.#rows, notice.cursor);
    if (notice.kind === "gap") this.#awaitSnapshot(notice.reason === "malformed");
    if (notice.kind !== "state") return;
    this.#error = notice.error;
    // The next connection may be to a server on which the result has never lagged.
    this.list.lagging &&= notice.state === "live";
    if (notice.state === "refused") this.#fail(notice.error);
    else if (this.#isSynced) this.#status = notice.state === "live" ? "ready" : "stale";
    else if (
      notice.state === "stale" &&
      this.#host.link.lastError &&
      ++this.#losses >= SNAPSHOT_TRIES
    ) {
      // Its snapshot may be too large for the socket. Later queries have only waited behind it.
      for (const query of this.#group.queries) query.resetLosses();
      this.#stop?.();
      this.#fail(this.#host.link.lastError);
    } else if (this.#status === "failed") this.#status = "pending";
    else if (notice.state !== "live") this.#awaitSnapshot(false);
  }

  #handleRows(frame: RowsFrame): void {
    const { body, cursor = "" } = frame;
    this.list.lagging = body.lagging;
    try {
      if (frame.kind === "snapshot") {
        this.#replace(body, cursor);
        this.#isIncremental = body.plan === "incremental";
      } else if (this.#isSynced && !equal(frame, this.#lastFrame)) {
        this.#receive(patchList(this.#rows, body.set, body.drop), cursor, body);
      }
      this.#lastFrame = frame;
    } catch (error) {
      this.#error = error as TidingsError;
      this.#awaitSnapshot(true);
    }
  }

  #replace(body: Row, cursor: Cursor): void {
    const keepEqual = (row: Row, previous: Row | undefined) => reuse(previous, row);
    const rows = RowList.from(snapshotRows(body));
    this.#receive(rows.mapChanged(this.#rows, this.#rows, keepEqual), cursor, body);
    this.#decoded = NO_ROWS;
    this.#host.backend?.prepare(this, body);
    this.list.origins = this.shape?.origins ?? (body.origins as Origin[] | undefined);
    // Computed rows are private to their list, even among results of the same query.
    const type = String(body.type);
    this.list.type = isQuery(type) ? this.list.scope : type;
    this.#isSynced = true;
    this.#losses = 0;
    // The rows that come with a handle are passed like stored ones, but are current.
    this.#status = body.cached && !body.live ? "stale" : "ready";
    this.#error = undefined;
  }

  #receive(rows: RowList, cursor?: Cursor, body: Row = {}): void {
    const seq = cursor ? this.#host.records.position(cursor) : 0;
    const from = this.#isIncremental ? seq : this.#seq;
    const position = { cursor, receivedAt: body.receivedAt as number | undefined };
    this.held.push({ rows, seq, from: body.grouped ? from : Infinity, position });
    this.#rows = rows;
    this.#seq = seq;
  }

  /** The server follows its own gaps with a snapshot. After an invalid frame, we must ask. */
  #awaitSnapshot(mustRequest: boolean): void {
    this.#isSynced = false;
    if (this.#status === "ready") this.#status = "stale";
    if (!mustRequest) return;
    this.#stop?.();
    this.#stop = this.#host.link.clock.schedule(RELOAD_MS, () => this.load());
  }

  #fail(error: TidingsError | undefined): void {
    this.held = [];
    this.#receive(NO_ROWS);
    this.#isSynced = false;
    this.#status = "failed";
    this.#error = error;
  }
}
