/**
 * Follows the recordings of everything that the router can show. A navigation renders only the
 * segments that differ, and Back renders none, so recordings add up until the next refresh:
 *
 *     open /teams/1       a has the layout and the page     follows a
 *     go to /teams/2      b has only the page               follows a and b
 *     Back                no request                        follows a and b
 *     a or b signals      the refresh c renders everything  follows c
 *
 * Prefetches and Server Actions are not recorded. Where the router may show their components, the
 * route is refreshed.
 */

import { PREFETCH_PAUSE_MS } from "../../pages/refetch/delays.js";
import { UNAVAILABLE } from "../../pages/refetch/headers.js";
import { type CommonOptions, waitsForDrafts } from "../../pages/refetch/options.js";
import { watchInput } from "../../pages/refetch/reader/input.js";
import { RecordingRefetcher } from "../../pages/refetch/recording-refetcher.js";
import type { Refetcher } from "../../pages/refetch/refetcher.js";
import { watchUnfollowed } from "../../pages/refetch/unfollowed.js";
import { warnNotLive } from "../../pages/refetch/warnings.js";
import { noteData, watchCopies } from "../../pages/texts/copies.js";
import { documentRows, hasDocumentFault, withoutReferences } from "./flight.js";
import { followPlainReads, isInternal, stopPlainReads } from "./plain-reads.js";
import { Refresh } from "./refresh.js";
import { type Load, type Observer, observeRouter } from "./requests.js";

/** Bounds the subscriptions of a user who keeps navigating. */
const RECORDINGS_MAX = 16;
/** An error that does not keep a refresh from being shown counts as lasting after about a minute. */
const SHOWN_RETRIES_MAX = 6;

export class LiveRouter implements Observer {
  #waitsForDrafts = false;
  /** Since the last refresh, which has emptied the router's caches. */
  #loads: Load[] = [];
  /** The `refresh` of each mounted `<Live />`. */
  #mounted: (() => void)[] = [];
  #refetcher: RecordingRefetcher | undefined;
  #refresh: Refresh | undefined;
  /** How many of the loads precede that refresh. */
  #earlierLoads = 0;
  /** Each passes the errors of a failed refresh to the router. */
  #withheld: (() => void)[] = [];
  /** How many more failed refreshes to repeat although they are shown. Unset before the first. */
  #shownRetries: number | undefined;
  #prefetchesResumeAt = 0;
  /** True if components without a recording may be shown. */
  #hasGap = false;
  /** True until the first render, which is the document's unless the router has loaded another. */
  #isFirstRender = true;
  #path = location.pathname;
  #search = location.search;

  constructor() {
    // `connectPage` looks for it, also from another bundle.
    Object(globalThis)[Symbol.for("tidings.next")] = true;
    observeRouter(this);
    watchInput();
    watchUnfollowed(
      "Read its data in a server component, or follow it with connectPage.",
      isInternal,
    );
  }

  get isRecording(): boolean {
    return this.#mounted.length > 0;
  }

  get declinesPrefetches(): boolean {
    return this.#refresh !== undefined || performance.now() < this.#prefetchesResumeAt;
  }

  get refresh(): Refresh | undefined {
    return this.#refresh;
  }

  get replaces(): string | undefined {
    return this.#refetcher?.signalled[0];
  }

  /** Returns the function that unmounts. */
  mount({ url, drafts }: CommonOptions, refresh: () => void): () => void {
    this.#waitsForDrafts = waitsForDrafts({ drafts });
    if (this.#waitsForDrafts) {
      watchCopies();
      followPlainReads(url);
    }
    const refetcher: RecordingRefetcher =
      this.#refetcher ??
      new RecordingRefetcher(url, {
        kind: () => (this.#waitsForDrafts ? "protected" : "refresh"),
        refetch: async () => this.#startRefresh(refetcher),
        isBusy: () => this.#refresh?.isFailed === false,
      });
    this.#refetcher = refetcher;
    this.#mounted.push(refresh);
    return () => {
      this.#mounted = this.#mounted.filter((other) => other !== refresh);
      this.#hasGap = true;
      this.#refresh = undefined;
      this.#refetcher?.finish("cancelled");
      this.#follow();
      // React can mount it again at once.
      queueMicrotask(() => this.isRecording || stopPlainReads());
    };
  }

  noteLoad(load: Load): void {
    this.#loads.push(load);
    if (load.id === undefined) return;
    if (this.#ids().length > RECORDINGS_MAX) this.#hasGap = true;
    this.#follow();
  }

  /** The server has rendered the layout again, for the recording `id`. */
  noteRender(id: string | undefined): void {
    if (this.#isFirstRender && id)
      this.#loads.push({ path: this.#path, id, hasLayouts: true, rows: documentRows });
    this.#isFirstRender = false;
    const hasId = (load: Load) => id !== undefined && load.id === id;
    if (!this.#loads.some(hasId)) this.#hasGap = true;
    if (this.#refresh && this.#loads.slice(this.#earlierLoads).some(hasId)) {
      this.#refresh.isShown = true;
    }
    this.#follow();
  }

  noteLocation(): void {
    const { pathname, search } = location;
    if (pathname === this.#path && search === this.#search) return;
    const isSamePath = pathname === this.#path;
    this.#path = pathname;
    this.#search = search;
    this.#prefetchesResumeAt = 0;
    // A prefetch of another path can hold a layout of this one.
    const mayBePrefetched = this.#loads.some(
      (load) =>
        load.id === undefined && (load.path === pathname || (load.hasLayouts && !isSamePath)),
    );
    const isLoaded = isSamePath || this.#loads.some((load) => load.path === pathname);
    if (isLoaded && !mayBePrefetched) return;
    this.#hasGap = true;
    this.#follow();
  }

  noteRefreshEnd(): void {
    const refresh = this.#refresh;
    // React runs this cleanup before the effect that reports the refresh's render.
    queueMicrotask(() => {
      if (!refresh || refresh !== this.#refresh) return;
      this.#refresh = undefined;
      if (refresh.isShown) {
        this.#acceptRefresh(refresh);
      } else {
        this.#hasGap = true;
        this.#refetcher?.finish("cancelled");
      }
    });
  }

  #acceptRefresh({ isFailed, refetcher }: Refresh): void {
    const earlier = this.#loads.splice(0, this.#earlierLoads);
    // Each response has its own recording's ID.
    const rowsOf = (loads: Load[]) =>
      loads.flatMap(({ id, rows }) => (id && rows ? rows().replaceAll(id, "") : [])).join("");
    const before = rowsOf(earlier.filter(({ path }) => path === this.#path));
    const after = rowsOf(this.#loads);
    if (!isFailed) this.#noteData(refetcher, withoutReferences(before), withoutReferences(after));
    this.#prefetchesResumeAt = performance.now() + PREFETCH_PAUSE_MS;
    // The rows of a document or a navigation differ from those of a refresh with the same data.
    const isComparable = after && this.#shownRetries !== undefined && earlier.length === 1;
    this.#follow(isComparable || (after && before === after) ? before !== after : undefined);
    // What has failed is not on the screen, or is new and shows its Suspense fallback.
    const retries = this.#shownRetries ?? (hasDocumentFault() ? 0 : SHOWN_RETRIES_MAX);
    this.#shownRetries = isFailed ? retries - 1 : SHOWN_RETRIES_MAX;
    if (isFailed && retries > 0) this.#refetcher?.signal("unsure");
    else for (const release of this.#withheld.splice(0)) release();
  }

  #noteData(refetcher: Refetcher, before: unknown, after: unknown): void {
    const [id] = this.#ids();
    noteData(refetcher, { before, after, isFollowed: () => this.#ids()[0] === id });
  }

  #startRefresh(refetcher: RecordingRefetcher): void {
    if (this.#refresh?.isFailed) {
      warnNotLive(
        "the page",
        this.#path,
        "its refresh fails, and is repeated; see the server's log",
      );
    }
    const refresh = new Refresh(refetcher, (release) => {
      this.#withheld.push(release);
      if (refresh === this.#refresh) this.#refetcher?.fail();
    });
    this.#refresh = refresh;
    this.#earlierLoads = this.#loads.length;
    this.#hasGap = false;
    this.#mounted[0]?.();
  }

  #follow(isChanged?: boolean): void {
    if (!this.isRecording) this.#refetcher?.stop();
    // For the refetcher, `follow` would be the end of the refresh.
    if (!this.isRecording || this.#refresh) return;
    const ids = this.#ids();
    // A page learns from a subscription that its refresh was stopped, so it needs one.
    this.#refetcher?.follow(this.#hasGap && !ids.length ? [UNAVAILABLE] : ids, isChanged);
    if (this.#hasGap) this.#refetcher?.signal("changed");
  }

  #ids(): string[] {
    return [...new Set(this.#loads.flatMap((load) => load.id ?? []))];
  }
}
