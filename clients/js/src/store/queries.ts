/** Keeps lists in step with the server: live queries by their frames, one-off queries over HTTP. */

import { createAbortController } from "../core/abort.js";
import { SNAPSHOT_TRIES } from "../core/bounds.js";
import type { Cursor } from "../core/cursor.js";
import type { TidingsError } from "../core/errors.js";
import type { RowsFrame } from "../core/frames.js";
import type { Notice } from "../core/notice.js";
import { isQuery } from "../core/scope.js";
import type { Follower } from "../core/subscription.js";
import { GROUP_WAIT_MS, RELOAD_MS } from "../core/timeouts.js";
import type { List } from "./draft.js";
import { request } from "./http.js";
import type { Origin } from "./origins.js";
import type { Host, Resource } from "./resource.js";
import { RowList } from "./row-list.js";
import { equal, NO_ROWS, patchList, type Row, reuse, snapshotRows } from "./rows.js";

export interface QueryState<R = Row> {
  /** `stale` rows may be out of date, and the client is retrying. A `failed` query has no rows. */
  readonly status: "pending" | "ready" | "stale" | "failed";
  readonly rows: readonly R[];
  readonly error: TidingsError | undefined;
}

/** Marks server-rendered rows as stale, with the cause, while the connection fails. */
export function withOutage<S extends QueryState>(state: S, { lastError }: Host["link"]): S {
  if (!lastError || !["ready", "stale"].includes(state.status)) return state;
  return { ...state, status: "stale", error: state.error ?? lastError };
}

/** The form in which a page sees the rows of a backend's live query. */
export interface Shape {
  /** Converts a row that the server has sent. It throws a `TidingsError` where the ORM would fail. */
  decode(row: Row): Row;
  readonly origins: readonly Origin[];
}

/** Commits the patches of one transaction together. */
export class QueryGroup {
  readonly queries = new Set<Query>();
  readonly #host: Host;
  #awaitedSeq = 0;
  #cancelTimer: (() => void) | undefined;

  constructor(host: Host) {
    this.#host = host;
  }

  /** Commits what the queries have received, once every awaited one has reached `seq`. */
  commit(seq = 0): void {
    this.#awaitedSeq = Math.max(this.#awaitedSeq, seq);
    if ([...this.queries].some((query) => query.isBehind(this.#awaitedSeq))) {
      this.#cancelTimer ??= this.#host.link.clock.schedule(GROUP_WAIT_MS, () => this.#flush());
    } else {
      this.#flush();
    }
  }

  #flush(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    this.#awaitedSeq = 0;
    for (const query of this.queries) query.flush();
    this.#host.commit();
  }
}

/** One query with its parameters. */
export class Query implements Resource<QueryState> {
  readonly list: List;
  /** Set it before passing a snapshot. */
  shape: Shape | undefined;
  readonly #host: Host;
  readonly #group: QueryGroup;
  /** What has been received, which is ahead of `list` while the group waits. */
  #rows = NO_ROWS;
  /** What `list.synced` was decoded from, or nothing if all rows must be decoded again. */
  #decoded = NO_ROWS;
  /** Fails the query for as long as a row cannot be decoded. */
  #decodeError: TidingsError | undefined;
  #seq = 0;
  #isDirty = false;
  #status: QueryState["status"] = "pending";
  #shownStatus = this.#status;
  #error: TidingsError | undefined;
  /** False while a snapshot is due. */
  #isSynced = false;
  /** True once the query is known to be incremental, or if it is live and `grouped`. */
  #isAwaited: boolean;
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
    grouped: boolean,
    placeholder?: List,
  ) {
    this.#host = host;
    this.#group = group;
    this.#isAwaited = live && grouped;
    const versions = live ? undefined : new Map();
    const reload = live ? undefined : () => this.load();
    this.list = { type: scope, synced: NO_ROWS, seq: 0, ...placeholder, scope, versions, reload };
    host.records.lists.add(this.list);
    group.queries.add(this);
  }

  state(): QueryState {
    return {
      status: this.#decodeError ? "failed" : this.#shownStatus,
      rows: this.#host.records.rows(this.list),
      error: this.#decodeError ?? this.#error,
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

  isBehind(seq: number): boolean {
    return this.#isAwaited && this.#status === "ready" && this.#seq < seq;
  }

  flush(): void {
    if (this.#isDirty) this.#host.records.sync(this.list, this.#decodeRows(), this.#seq);
    this.#isDirty = false;
    this.#shownStatus = this.#status;
  }

  #decodeRows(): RowList {
    if (!this.shape) return this.#rows;
    try {
      const rows = this.#rows.mapChanged(this.#decoded, this.list.synced, this.shape.decode);
      this.#decoded = this.#rows;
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
        this.#group.commit(frame.body.grouped ? this.#seq : 0);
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
    if (notice.state === "refused") this.#fail(notice.error);
    else if (this.#isSynced) this.#status = notice.state === "live" ? "ready" : "stale";
    else if (
      notice.state === "stale" &&
      this.#host.link.lastError &&
      ++this.#losses >= SNAPSHOT_TRIES
    ) {
      // Its snapshot may be too large for the socket. Later queries have only waited behind it.
      for (const query of this.#group.queries) query.#losses = 0;
      this.#stop?.();
      this.#fail(this.#host.link.lastError);
    } else if (this.#status === "failed") this.#status = "pending";
    else if (notice.state !== "live") this.#awaitSnapshot(false);
  }

  #handleRows(frame: RowsFrame): void {
    const { body, cursor = "" } = frame;
    try {
      if (frame.kind === "snapshot") {
        this.#replace(body, cursor);
        this.#isAwaited ||= body.plan === "incremental";
      } else if (this.#isSynced && !equal(frame, this.#lastFrame)) {
        this.#receive(patchList(this.#rows, body.set, body.drop), cursor);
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
    this.#receive(rows.mapChanged(this.#rows, this.#rows, keepEqual), cursor);
    this.#decoded = NO_ROWS;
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

  #receive(rows: RowList, cursor?: Cursor): void {
    this.#rows = rows;
    this.#seq = cursor ? this.#host.records.position(cursor) : 0;
    this.#isDirty = true;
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
    this.#receive(NO_ROWS);
    this.#isSynced = false;
    this.#status = "failed";
    this.#error = error;
  }
}
