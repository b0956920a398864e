/**
 * Keeps a document live: follows its recording, refetches its URL when the scheduler allows, and
 * starts anew when Turbo, htmx or the History API has made it another page.
 */

import { childrenOf, dispatch, onEvents } from "../refetch/dom.js";
import { Follower } from "../refetch/follower.js";
import { headersFor } from "../refetch/headers.js";
import { type Reason, Scheduler } from "../refetch/scheduler.js";
import { sharedSocket } from "../refetch/socket.js";
import { type Hazard, hazard } from "../refetch/status/hazard.js";
import { Status } from "../refetch/status/notice.js";
import { mayShowRefusal } from "../refetch/status/reload.js";
import { Reloader } from "../refetch/status/reloader.js";
import { DataSources } from "./data/sources.js";
import { Fragments } from "./fragments/fragments.js";
import { RESPONSE_EVENTS, watchRequests, watchResponses } from "./fragments/responses.js";
import { swapOf } from "./fragments/swap.js";
import {
  isSubmitting,
  isTurboVisiting,
  isWholePageLeftToFramework,
  watchSubmissions,
} from "./libraries.js";
import { notePolling } from "./morph/adopt.js";
import { baseOf } from "./morph/links.js";
import { PageView, regionsOf } from "./page-view.js";
import { Reader } from "./reader/state.js";
import {
  fetchAgain,
  parse,
  type Result,
  recordingOf,
  reportFailure,
  setRecording,
} from "./response.js";
import { renewTokens, takeTurn } from "./session.js";
import { currentTrace, traceSetup } from "./trace.js";
import { reportUnchanged } from "./unchanged.js";
import type { Host, View } from "./view.js";
import { Visits } from "./visits.js";

/** How long a page that has cancelled `tidings:refetch` has to load a new recording. */
const TAKEOVER_TIMEOUT_MS = 10_000;
/** Outlasts the animation with which a dialog closes. */
const CATCH_UP_MS = 700;

export class LivePage implements Host {
  reader = new Reader();
  #reloader = new Reloader(this.reader, {
    recheck: () => this.#recheck(),
    refetch: () => this.#signal("unsure"),
  });
  #status = new Status(this.reader);
  #visits = new Visits(this);
  #scheduler = new Scheduler(Math.random);
  #serverUrl: string;
  #follower: Follower;
  #fragments: Fragments;
  #data: DataSources;
  /** Unset while the page is not live, or its first response is being looked for. */
  #view: PageView | undefined;
  /** Set while that response is being looked for. */
  #opening: Promise<PageView> | undefined;
  #url = "";
  #id: string | undefined;
  /** The URL of the last response that Turbo has put into a frame. */
  #frameUrl = "";
  /** False until a response has shown that the server has a live page at a URL that was pushed. */
  #isConfirmed = true;
  /** Unset until the socket has either succeeded or failed. */
  #isConnected: boolean | undefined;
  #isFailing = false;
  /** Set if the page has stayed after a refusal, for the sake of a draft. */
  #refusal: Hazard | undefined;
  #request = new AbortController();
  /** Set while the page refreshes itself. */
  #endTakeover: ((result: Result) => void) | undefined;
  #refetchTimer = 0;

  constructor(serverUrl: string) {
    this.#serverUrl = serverUrl;
    this.#fragments = new Fragments(serverUrl, this);
    this.#data = new DataSources(serverUrl, this);
    this.#follower = new Follower(serverUrl, (reason) => this.#signal(reason));
  }

  start(): void {
    this.reader.start();
    this.#watchNavigation();
    this.#watchLibraries();
    this.#watchReader();
    this.#data.start();
    const socket = sharedSocket(this.#serverUrl);
    // The socket can be that of an older bundle.
    if (!socket.watch) this.#isConnected = true;
    socket.watch?.((isConnected) => {
      this.#isConnected = isConnected;
      this.step();
    });
    this.step();
  }

  canReload(): boolean {
    return this.#reloader.delayMs() === 0;
  }

  noteRefetch(reason: Reason): void {
    this.#reloader.noteRefetch(reason);
  }

  step(): void {
    this.#advance();
    this.#resolveHazards();
  }

  #watchNavigation(): void {
    const advance = () => this.#advance();
    const options = { subtree: true, childList: true, attributeFilter: ["content", "aria-busy"] };
    new MutationObserver((records) => {
      const trace = currentTrace();
      const isSetUp = trace && (!trace.isOn || trace.round > 0);
      if (isSetUp && this.reader.pauseMs <= 0) notePolling(records);
      advance();
    }).observe(document, options);
    const { navigation } = globalThis as { navigation?: EventTarget };
    navigation?.addEventListener("currententrychange", () => setTimeout(advance));
    addEventListener("popstate", () => setTimeout(advance));
    addEventListener("turbo:before-render", () => traceSetup());
    document.addEventListener("visibilitychange", () => this.step());
  }

  #watchLibraries(): void {
    watchRequests(({ url, headers }) => {
      if (!this.#isTakenOver(url)) return;
      Object.assign(headers, headersFor(true, this.#follower.signalled[0]));
    });
    const responses = currentTrace()?.responses ?? [];
    if (!currentTrace()) watchResponses(responses);
    const takeResponses = () => {
      for (const swap of responses.splice(0).flatMap((event) => swapOf(event) ?? [])) {
        const isWholePage =
          swap.kind === "htmx" && swap.target === document.body && !hasOwnedContent(swap.target);
        if (swap.kind === "visit" || isWholePage) this.#visits.noteResponse(swap);
        if (swap.kind === "frame") this.#frameUrl = pageUrl(swap.url);
        if (swap.kind === "visit") continue;
        if (isWholePage) this.#open(pageUrl(swap.url) === pageUrl() ? swap.recording : "");
        else if (swap.recording && this.#isTakenOver(swap.url)) this.#open(swap.recording, true);
        else this.#fragments.add(swap);
      }
    };
    takeResponses();
    onEvents(RESPONSE_EVENTS, () => {
      takeResponses();
      this.#advance();
    });
  }

  #watchReader(): void {
    const catchUp = () => {
      for (const view of this.#views()) view.catchUp();
      this.step();
    };
    let timer = 0;
    onEvents(["change", "reset", "submit"], () => setTimeout(catchUp));
    watchSubmissions(() => setTimeout(catchUp));
    onEvents(["click", "keyup", "focusout", "close", "ended", ...RESPONSE_EVENTS], () => {
      clearTimeout(timer);
      timer = setTimeout(catchUp, CATCH_UP_MS);
    });
  }

  #views(): View[] {
    return this.#view ? [this.#view, ...this.#fragments.all.map((fragment) => fragment.view)] : [];
  }

  #signal(reason: Reason): void {
    this.#scheduler.signal(reason, performance.now());
    this.#advance();
  }

  /** No event tells that a tooltip has gone. */
  #recheck(): void {
    const waitsForUse = (view: View) => view.hazards.some(({ cause }) => cause === "in-use");
    for (const view of this.#views().filter(waitsForUse)) view.catchUp();
    this.step();
  }

  /** Notices another page, and starts a refetch or sets its timer. Runs after every mutation. */
  #advance(): void {
    clearTimeout(this.#refetchTimer);
    if (isTurboVisiting()) return;
    if (isWholePageLeftToFramework()) {
      if (this.#view || this.#opening) this.#close();
      return;
    }
    const id = recordingOf(document);
    // A frame that advances the URL also brings its own head, but the rest of the page stays.
    const isFrameVisit = () =>
      this.#view && this.#frameUrl === pageUrl() && baseOf(document.body) && !this.#endTakeover;
    if (id !== this.#id && isFrameVisit()) this.#openPushedUrl();
    else if (id !== this.#id) this.#open(id);
    if (this.#opening) return;
    if (this.#view) this.#fragments.step(this.#view.base);
    else this.#fragments.stop();
    if (this.#id !== undefined && pageUrl() !== this.#url) this.#openPushedUrl();
    const dueAt = this.#scheduler.dueAt;
    if (dueAt === undefined || document.hidden || this.#reloader.isLeaving) return;
    const delayMs = dueAt - performance.now();
    if (delayMs > 0) this.#refetchTimer = setTimeout(() => this.#advance(), delayMs);
    else this.#refetch();
  }

  /** Reloads the page if it has a hazard and may be reloaded, and otherwise publishes its state. */
  #resolveHazards(): void {
    if (this.#opening || isTurboVisiting()) return;
    const hazards = [...this.#views(), this.#data].flatMap((part) => part.hazards);
    this.#reloader.consider(this.#isFailing ? [] : hazards);
    // Firefox closes the socket as soon as a navigation begins.
    if (this.#reloader.isLeaving) return;
    const [first = this.#refusal] = hazards;
    const isFailing = this.#isFailing || this.#fragments.all.some((fragment) => fragment.isFailing);
    if (first) this.#status.set("stale", first);
    else if (!this.#view || this.#isConnected === undefined) this.#status.set(undefined);
    else this.#status.set(this.#isConnected && !isFailing ? "live" : "offline");
  }

  /** The recording is that of another URL, so only a refetch can tell what this one reads. */
  #openPushedUrl(): void {
    const view = this.#view;
    this.#close();
    this.#follow("");
    this.#view = view ?? new PageView(this);
    this.#isConfirmed = false;
    this.#scheduler.signal("unsure", performance.now());
  }

  /**
   * Takes what the document shows as a new page, with the recording `id` if it has one. `isPartial`
   * says that no response has all of it.
   */
  #open(id: string | undefined, isPartial = false): void {
    const isRefresh = Boolean(id) && this.#isTakenOver(pageUrl());
    const isNewPage = this.#url !== "" && !isRefresh && Boolean(id);
    if (this.#view) this.#view.swaps = this.#fragments.swaps;
    this.#close(isRefresh);
    this.#follow(id);
    if (isNewPage) this.reader.reset();
    if (!isRefresh) this.#status.set(undefined);
    if (!id) return;
    const opening = isPartial
      ? Promise.resolve(new PageView(this))
      : this.#visits.enter(this.#url, id);
    this.#opening = opening;
    opening.then((view) => {
      if (this.#opening !== opening) return;
      this.#opening = undefined;
      this.#view = view;
      this.#fragments.reopen(view.swaps.splice(0));
      this.step();
    });
  }

  /** Ends the present page. After a refresh by the page itself, its pace of refetches continues. */
  #close(isRefresh = false): void {
    this.#endTakeover?.({ outcome: isRefresh ? "changed" : "failed" });
    if (!isRefresh) {
      this.#request.abort();
      this.#scheduler = new Scheduler(Math.random);
      this.#follower.follow([]);
    }
    if (this.#view) this.#visits.leave(this.#url, this.#id, this.#view);
    this.#url = pageUrl();
    this.#isConfirmed = true;
    this.#isFailing = false;
    this.#endTakeover = undefined;
    this.#opening = undefined;
    this.#refusal = undefined;
    this.#view = undefined;
  }

  #follow(id: string | undefined): void {
    setRecording(id ?? "");
    this.#id = recordingOf(document);
    this.#follower.follow(id ? [id] : []);
  }

  #isTakenOver(url: string): boolean {
    return this.#endTakeover !== undefined && pageUrl(url) === this.#url;
  }

  async #refetch(): Promise<void> {
    const scheduler = this.#scheduler;
    const reason = scheduler.start();
    let running = new Promise<Result>((resolve) => {
      this.#endTakeover = resolve;
      setTimeout(resolve, TAKEOVER_TIMEOUT_MS, { outcome: "failed" });
    });
    if (dispatch(document, "tidings:refetch", { reason, url: this.#url })) {
      this.#endTakeover = undefined;
      running = this.#load(reason).catch(reportFailure);
    } else {
      Object.assign(currentTrace() ?? {}, { hasOwnSetup: true });
    }
    const { outcome, retryAfterMs } = await running;
    scheduler.finish(outcome, performance.now(), retryAfterMs);
    if (scheduler === this.#scheduler) {
      this.#endTakeover = undefined;
      this.#isFailing = outcome === "failed";
      if (!this.#isFailing) this.noteRefetch(reason);
    }
    this.step();
  }

  async #load(reason: Reason): Promise<Result> {
    const request = new AbortController();
    this.#request = request;
    const [replaces] = this.#follower.signalled;
    const send = () => fetchAgain(this.#url, request, replaces);
    const { response, text, isHtml, failure } = await takeTurn(send);
    this.#advance();
    if (request.signal.aborted || isTurboVisiting() || !this.#view) return { outcome: "failed" };

    const { ok, status } = response;
    const next = isHtml ? parse(text) : undefined;
    const id = next && (response.headers.get("Tidings-Recording") ?? recordingOf(next));
    if (!this.#isConfirmed && !id && (ok || [400, 404, 405].includes(status))) {
      // The URL means something only to the page's own scripts.
      this.#open("");
      return { outcome: "unchanged" };
    }
    if (failure) return failure;
    if (!next || this.#view.isSignedOut(next)) {
      if (next) this.#showRefusal(hazard("user", document.body, "is now for another user"));
      else if (!ok) this.#showRefusal(hazard("refused", document.body, "is no longer served"));
      return { outcome: "failed" };
    }
    // A script that pushes a URL can have put that URL's content into the page.
    if (!this.#isConfirmed && !liveRegions().some(hasOwnedContent)) this.#view = new PageView(this);
    const mayRebase =
      !this.#isConfirmed && !this.#view.hazards.length && !this.#fragments.all.length;
    this.#isConfirmed = true;
    this.noteRefetch(reason);
    // Earlier recorders discard the session of a refetch, and so its tokens.
    if (response.headers.has("Tidings-Recorder")) renewTokens(next);
    const isChanged = this.#view.showPage(next);
    if (mayRebase) this.#view = this.#view.rebase(this, next) ?? this.#view;
    this.#follow(id);
    if (!isChanged) reportUnchanged(this.#serverUrl, replaces);
    if (!id) {
      console.warn(`Tidings: the response from ${this.#url} has no recording; polling for one`);
      this.#scheduler.signal("expired", performance.now());
    }
    return { outcome: isChanged ? "changed" : "unchanged" };
  }

  /** Removes the content, and lets the browser show what the URL has now, unless text is unsaved. */
  #showRefusal(refusal: Hazard): void {
    // The reader may have deleted this very record, and a load would cancel the redirect.
    const isLeaving = this.#reloader.isLeaving || isSubmitting();
    if (isLeaving || !mayShowRefusal(this.#url)) return;
    const hasDraft = this.reader.drafts.length > 0;
    // The reader can cancel the navigation, and it can end in a download.
    const cleared = liveRegions().filter((region) => !this.reader.drafts.includes(region));
    this.reader.removeAllButDrafts(cleared.flatMap(childrenOf));
    this.#open("");
    if (!hasDraft && dispatch(document, "tidings:reload", refusal)) location.replace(this.#url);
    else this.#refusal = refusal;
  }
}

function liveRegions(): Element[] {
  return [...regionsOf(document.documentElement).values()];
}

/** False if a script has replaced all that responses had put into `element`. */
function hasOwnedContent(element: Element): boolean {
  return childrenOf(element).some((child) => baseOf(child));
}

/** Returns an absolute URL without its fragment. */
function pageUrl(url = location.href): string {
  return new URL(url, location.href).href.replace(/#.*/, "");
}
