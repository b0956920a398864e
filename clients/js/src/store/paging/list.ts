/**
 * Joins pages into one list of the store, so that optimistic edits apply to it as a whole.
 *
 * A change is shown once all pages have reached a common position, for which the list asks the
 * server. If they have none after `WAIT_MS`, their latest rows are shown, each row once. That
 * happens over SSE, which cannot request positions.
 */

import type { Link } from "../../connection/link.js";
import type { Follower } from "../../connection/subscription.js";
import type { Internals } from "../bindings/internals.js";
import { shapeOf, whileRenewing } from "../live/shape.js";
import type { QueryState } from "../observable.js";
import { Query } from "../queries.js";
import type { Resource } from "../resource.js";
import type { Page, PageSource } from "./page.js";
import { type Paging, Ranges } from "./ranges.js";
import { latestCommon, type Point } from "./timeline.js";

export interface PagesState<R> extends QueryState<R> {
  /** True if the last page is full. The next one may turn out to be empty. */
  readonly hasMore: boolean;
  readonly isLoadingMore: boolean;
}

/** The first pause between requests for positions. It doubles until `WAIT_MS` has passed. */
const POLL_MS = 25;
const WAIT_MS = 750;

export class PagedList implements Resource<PagesState<unknown>> {
  readonly #link: Link;
  readonly #query: Query;
  readonly #ranges: Ranges;
  readonly #paging: Paging;
  readonly #first: PageSource | undefined;
  #downstream: Follower | undefined;
  /** The rows of each page that were last given to the query. */
  #shown: Page["shown"][] = [];
  #cursor = "";
  #seq = 0;
  #hasMore = false;
  #waitedMs = 0;
  #cancelPoll: (() => void) | undefined;
  #isScheduled = false;
  #isClosed = false;

  constructor(store: Internals, scope: string, paging: Paging, first: PageSource | undefined) {
    const { host, group } = store;
    const link: Pick<Link, "clock" | "join" | "leave"> = {
      clock: host.link.clock,
      join: (follower) => {
        this.#downstream = follower;
      },
      leave() {},
    };
    this.#link = host.link;
    this.#first = first;
    this.#paging = paging;
    this.#query = new Query({ ...host, link: link as Link }, group, scope, true);
    this.#ranges = new Ranges(host.link, paging, () => this.#scheduleUpdate());
  }

  load(): void {
    if (this.#isClosed) return;
    if (this.#downstream) {
      this.#ranges.reload();
    } else {
      this.#query.load();
      this.#ranges.start(this.#first);
    }
    this.#scheduleUpdate();
  }

  /** Returns a function that removes it. */
  addSubscriber(): () => void {
    this.#paging.subscribers += 1;
    this.#scheduleUpdate();
    return () => {
      this.#paging.subscribers -= 1;
    };
  }

  loadMore(): void {
    if (!this.#hasMore || this.#isLoadingMore) return;
    this.#ranges.wantsMore = true;
    this.#scheduleUpdate();
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelPoll?.();
    this.#ranges.close();
    this.#query.close();
  }

  state(): PagesState<unknown> {
    return this.#ranges.isRenewing ? whileRenewing(this.#state()) : this.#state();
  }

  #state(): PagesState<unknown> {
    const { pages } = this.#ranges;
    const own = this.#query.state();
    const { rows, status } = own;
    const failed = pages.find((page) => page.state === "failed");
    const error =
      own.error ?? (failed ?? pages.find((page) => page.error))?.error ?? this.#ranges.error;
    const { lastError } = this.#link;
    const more = {
      error: error ?? lastError,
      lagging: this.#isLagging,
      hasMore: this.#hasMore,
      isLoadingMore: this.#isLoadingMore,
    };
    if (failed || status === "failed")
      return { status: "failed", rows: [], error, hasMore: false, isLoadingMore: false };
    if (status === "pending" || this.#shown.length === 0)
      return { ...more, status: "pending", rows: [] };
    const isOverfull = pages.some((page) => page.range.through && page.isFull);
    const isStale =
      lastError ||
      (isOverfull && error) ||
      pages.some((page) => page.state === "stale" || !page.rows);
    return { ...more, status: isStale ? "stale" : "ready", rows };
  }

  get #isLoadingMore(): boolean {
    return this.#ranges.wantsMore || (this.#shown.length > 0 && !this.#ranges.last.shown);
  }

  get #isLagging(): boolean {
    return this.#ranges.pages.some((page) => page.isLagging);
  }

  get #isWaiting(): boolean {
    return this.#ranges.pages.some((page) => page.shown !== page.rows);
  }

  /** Pages report from inside the link, and one `beat` moves all of them. */
  #scheduleUpdate(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    queueMicrotask(() => {
      this.#isScheduled = false;
      if (this.#isClosed) return;
      this.#ranges.update();
      const points = latestCommon(this.#ranges.pages);
      // New pages start with rows that may be older than those that they replace.
      this.#show(points?.every(({ seq }) => seq >= this.#seq) ? points : undefined);
      const isStale = this.#ranges.pages.some((page) => page.state !== "live" || !page.rows);
      this.#query.list.lagging = this.#isLagging || isStale;
      if (this.#isWaiting) this.#startPolling();
    });
  }

  /** Shows the pages at `points`. Without them, it shows only changes that were made in place. */
  #show(points: Point[] | undefined): void {
    const { pages, last } = this.#ranges;
    const [oldest] = [...(points ?? [])].sort((left, right) => left.seq - right.seq);
    for (const [index, page] of pages.entries()) {
      const point = points?.[index];
      // A page that is shown as it is now never goes back.
      if (!point || (page.shown === page.rows && point.rows !== page.rows)) continue;
      if (page.shown !== point.rows) this.#waitedMs = 0;
      page.shown = point.rows;
      page.points = [point, ...page.points.filter(({ seq }) => seq > point.seq)];
    }
    const isFailed = pages.some((page) => page.state === "failed");
    if (isFailed) for (const page of pages) page.shown = undefined;
    const shown = isFailed ? [] : pages.map((page) => page.shown);
    const isChanged =
      shown.length !== this.#shown.length || shown.some((rows, at) => rows !== this.#shown[at]);
    const { scope } = this.#query.list;
    const cursor = oldest?.cursor ?? this.#cursor;
    this.#cursor = cursor;
    this.#seq = oldest?.seq ?? this.#seq;
    if (isChanged && shown.every(Boolean)) {
      const patches = this.#shown.length > 0 ? pages.map((page) => page.groupedPatch) : [];
      const patch = patches.find(Boolean);
      for (const page of pages) if (page.shown === page.rows) page.groupedPatch = undefined;
      this.#shown = shown;
      this.#hasMore = last.isFilledBy(last.shown);
      const { scope: pageScope = scope, live } = last.source ?? {};
      this.#query.shape = live && shapeOf(live);
      // A confirmed write's prediction is dropped when all pages have reached its position.
      this.#query.list.handle = {
        scope: pageScope,
        requestPosition: () => this.#requestPositions(),
        reread: live?.stale ? () => this.load() : undefined,
      };
      const cached = new Map(shown.flatMap((rows) => [...(rows ?? [])]));
      // Like a re-executed query, the list can skip states.
      const kind = { plan: "re-executed", grouped: !!patch, sse: patch?.sse };
      const body = { type: scope, ...last.snapshot, ...kind, cached, live: true };
      this.#downstream?.takeRows?.({ t: "rows", kind: "snapshot", scope, cursor, body });
    } else {
      this.#downstream?.take(oldest ? [{ kind: "position", scope, cursor }] : []);
    }
  }

  #startPolling(): void {
    if (this.#cancelPoll || this.#isClosed) return;
    const { pages } = this.#ranges;
    if (!pages.every((page) => page.points.length > 0)) return;
    // The server follows a grouped patch with all positions.
    if (this.#waitedMs > 0 || !pages.some((page) => page.groupedPatch)) this.#requestPositions();
    const delayMs = this.#waitedMs + POLL_MS;
    this.#cancelPoll = this.#link.clock.schedule(delayMs, () => {
      this.#cancelPoll = undefined;
      this.#waitedMs = this.#isWaiting ? this.#waitedMs + delayMs : 0;
      if (this.#waitedMs >= WAIT_MS) this.#showLatest();
      else if (this.#isWaiting) this.#startPolling();
    });
  }

  #requestPositions(): void {
    for (const page of this.#ranges.pages) page.requestPosition();
  }

  #showLatest(): void {
    this.#waitedMs = 0;
    const latest = this.#ranges.pages.map((page) => page.points.at(-1));
    if (latest.every((point) => point !== undefined)) this.#show(latest);
  }
}
