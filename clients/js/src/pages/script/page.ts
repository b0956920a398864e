/**
 * Keeps a document live: follows its recording, shows the responses to its refetches, and
 * starts anew when Turbo, htmx or the History API has made it another page.
 */

import { LEAVING_MS, RENDER_MS } from "../refetch/delays.js";
import { childrenOf, dispatch, onEvents } from "../refetch/dom.js";
import { headersFor } from "../refetch/headers.js";
import { wouldPrompt } from "../refetch/leaving.js";
import { sleep } from "../refetch/quiet.js";
import { endListeners } from "../refetch/reader/input.js";
import { isPageUsed, pauseMs } from "../refetch/reader/use.js";
import { RecordingRefetcher } from "../refetch/recording-refetcher.js";
import type { Reason } from "../refetch/scheduler.js";
import { type Hazard as AnyHazard, withoutNotice } from "../refetch/status/hazard.js";
import { mayShowRefusal } from "../refetch/status/reload.js";
import { Reloader } from "../refetch/status/reloader.js";
import { report } from "../refetch/status/status.js";
import { Subscription } from "../refetch/subscription.js";
import { onWrite } from "../refetch/write-guard.js";
import { DataSources } from "./data/sources.js";
import { filledFormHazards } from "./forms/filled.js";
import { Fragments } from "./fragments/fragments.js";
import { RESPONSE_EVENTS, watchRequests, watchResponses } from "./fragments/responses.js";
import { swapOf } from "./fragments/swap.js";
import { type Hazard, hazard } from "./hazard.js";
import { isSubmitting, isTurboVisiting, isWholePageLeftToFramework } from "./libraries.js";
import { notePolling } from "./morph/adopt.js";
import { baseOf } from "./morph/links.js";
import { PageView, regionsOf } from "./page-view.js";
import { Reader } from "./reader/state.js";
import {
  bodyOf,
  fetchAgain,
  htmlOf,
  keepsAccess,
  parse,
  recordingOf,
  setRecording,
  userOf,
} from "./response.js";
import { replaceRotated } from "./rotation.js";
import { SECOND_RENDER_MS } from "./safety/noise.js";
import { renewTokens } from "./session.js";
import { currentTrace, traceSetup } from "./trace.js";
import type { Host, View } from "./view.js";
import { Visits } from "./visits.js";

/** How long a page that has cancelled `tidings:refetch` has to load a new recording. */
const TAKEOVER_TIMEOUT_MS = 10_000;

export class LivePage implements Host {
  reader = new Reader();
  #reloader = new Reloader({
    recheck: () => this.#recheck(),
    refetch: () => this.#refetchBeforeReload(),
    isBusy: () =>
      isSubmitting() ||
      this.reader.hasUnsavedValues ||
      this.#refetcher.isFailing ||
      this.#refetcher.mode !== "live",
  });
  #visits = new Visits(this);
  #serverUrl: string;
  /** Each page that the document shows has its own. */
  #refetcher: RecordingRefetcher;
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
  /** Until then, this follows what the page had read before. Unset if that was signalled already. */
  #beforePush: Subscription | undefined;
  /** True if the next response could not be shown. Its request alone can mark a message as read. */
  #isBlocked = false;
  /** Set if the page has stayed after a refusal or a redirect, because the reader is using it. */
  #refusal: AnyHazard | undefined;
  /** Set if a refetch has rotated a token that only a reload can replace. */
  #oldToken: Hazard | undefined;
  #request = new AbortController();
  /** Set while the page refreshes itself. */
  #takeoverTimer: number | undefined;

  constructor(serverUrl: string) {
    this.#serverUrl = serverUrl;
    this.#fragments = new Fragments(serverUrl, this);
    this.#data = new DataSources(serverUrl, this);
    this.#refetcher = this.#createRefetcher();
  }

  start(): void {
    this.reader.start();
    this.#watchNavigation();
    this.#watchLibraries();
    this.#watchReader();
    this.#data.start();
    // A sign-out must still remove the content.
    onWrite(() => {
      this.#isBlocked = false;
      if (this.#refusal?.notice === "moved") this.#refetcher.signal("unsure");
    });
    this.step();
  }

  canReload(): boolean {
    return this.#reloader.delayMs() === 0;
  }

  mayRepeatRequests(): boolean {
    return this.#refetcher.isConfirmedLive;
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
      if (isSetUp && pauseMs() <= 0) notePolling(records);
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
      Object.assign(headers, headersFor(true, this.#refetcher.signalled[0]));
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
      this.#isBlocked &&= this.#view?.isBlocked ?? false;
      this.step();
    };
    let timer = 0;
    onEvents(["change", "reset", "submit"], () => setTimeout(catchUp));
    endListeners.add(() => setTimeout(catchUp));
    onEvents(["click", "keyup", "input", "focusout", "close", "ended", ...RESPONSE_EVENTS], () => {
      clearTimeout(timer);
      timer = setTimeout(catchUp, RENDER_MS);
    });
  }

  #views(): View[] {
    return this.#view ? [this.#view, ...this.#fragments.all.map((fragment) => fragment.view)] : [];
  }

  #createRefetcher(): RecordingRefetcher {
    const refetcher: RecordingRefetcher = new RecordingRefetcher(this.#serverUrl, {
      kind: () => "morph",
      isBusy: (waitedMs) => {
        // Each download looks like a navigation, and a series of them must not stop the updates.
        const isLeaving = this.#reloader.isLeaving && waitedMs < LEAVING_MS;
        // The recording of a stale page must reach `max_age`, which can reload it.
        const isNeedless = refetcher.isVerifying && this.#reloader.hasHazard;
        if (this.#isBlocked || isNeedless || isLeaving || isTurboVisiting()) return true;
        // Neither `connectPage` nor, in some browsers, `pushState` causes an event.
        this.#advance();
        return refetcher !== this.#refetcher || this.#opening !== undefined;
      },
      delegate: (reason) => this.#offerRefetch(reason),
      refetch: () => this.#load().finally(() => this.step()),
    });
    return refetcher;
  }

  /** A reload must not end in an error page, so the application has to respond just before it. */
  #refetchBeforeReload(): void {
    this.#isBlocked = false;
    this.#refetcher.signal("unsure");
  }

  /** No event tells that a tooltip has gone. */
  #recheck(): void {
    const waitsForUse = (view: View) => view.hazards.some(({ cause }) => cause === "in-use");
    for (const view of this.#views().filter(waitsForUse)) view.catchUp();
    this.step();
  }

  /** Notices another page. Runs after every mutation. */
  #advance(): void {
    if (isTurboVisiting()) return;
    if (isWholePageLeftToFramework()) {
      if (this.#view || this.#opening) this.#close();
      return;
    }
    const id = recordingOf(document);
    // A frame that advances the URL also brings its own head, but the rest of the page stays.
    const isFrameVisit = () =>
      this.#view && this.#frameUrl === pageUrl() && baseOf(document.body) && !this.#takeoverTimer;
    // Unlike Turbo's, the requests of other libraries need not have asked for the tag.
    const hasLostTag = id === undefined && this.#id !== undefined && !("Turbo" in globalThis);
    if (hasLostTag || (id !== this.#id && isFrameVisit())) this.#openPushedUrl();
    else if (id !== this.#id) this.#open(id);
    if (this.#opening) return;
    if (this.#view) this.#fragments.step(this.#view.base);
    else this.#fragments.stop();
    if (this.#id !== undefined && pageUrl() !== this.#url) this.#openPushedUrl();
  }

  /** Reloads the page if it has a hazard and may be reloaded, and otherwise publishes its state. */
  #resolveHazards(): void {
    if (this.#opening || isTurboVisiting()) return;
    const hazards = [...this.#views(), this.#data].flatMap((part) => part.hazards);
    hazards.push(...filledFormHazards(() => this.step()));
    this.#reloader.consider(this.#oldToken ? [this.#oldToken, ...hazards] : hazards);
    const [outside] = this.#view?.outside.hazards ?? [];
    const lasting = this.#refusal ?? (outside && withoutNotice(outside));
    report(this, lasting && "stale", lasting);
  }

  /** The recording is that of another URL, so only a refetch can tell what this one reads. */
  #openPushedUrl(): void {
    const view = this.#view;
    const id = this.#refetcher.signalled.length ? undefined : this.#id;
    const beforePush = id ? new Subscription(this.#serverUrl, id, () => {}) : this.#beforePush;
    this.#beforePush = undefined;
    this.#close();
    this.#beforePush = beforePush;
    this.#setRecording("");
    this.#view = view ?? new PageView(this);
    this.#isConfirmed = false;
    this.#refetcher.follow([]);
    this.#refetcher.signal("unsure");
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
    this.#setRecording(id);
    if (isNewPage) this.reader.reset();
    if (!id) return;
    if (isRefresh) this.noteRefetch("changed");
    else report(this, "opening");
    this.#refetcher.follow([id]);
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
    clearTimeout(this.#takeoverTimer);
    if (!isRefresh) {
      this.#request.abort();
      this.#refetcher.stop();
      this.#refetcher = this.#createRefetcher();
      this.#reloader.consider([]);
      report(this, undefined);
    }
    if (this.#view) this.#visits.leave(this.#url, this.#id, this.#view);
    this.#url = pageUrl();
    this.#confirm();
    this.#isBlocked = false;
    this.#takeoverTimer = undefined;
    this.#opening = undefined;
    this.#refusal = undefined;
    this.#oldToken = undefined;
    this.#view = undefined;
  }

  #confirm(): void {
    this.#isConfirmed = true;
    this.#beforePush?.stop();
    this.#beforePush = undefined;
  }

  #setRecording(id: string | undefined): void {
    if (id !== undefined) setRecording(id);
    this.#id = id;
  }

  #isTakenOver(url: string): boolean {
    return this.#takeoverTimer !== undefined && pageUrl(url) === this.#url;
  }

  /** Returns true if the page refreshes itself. */
  #offerRefetch(reason: Reason): boolean {
    const endTakeover = () => {
      clearTimeout(this.#takeoverTimer);
      this.#takeoverTimer = undefined;
    };
    this.#takeoverTimer = setTimeout(() => {
      endTakeover();
      this.#refetcher.fail();
    }, TAKEOVER_TIMEOUT_MS);
    const isTakenOver = !dispatch(document, "tidings:refetch", { reason, url: this.#url });
    if (isTakenOver) Object.assign(currentTrace() ?? {}, { hasOwnSetup: true });
    else endTakeover();
    return isTakenOver;
  }

  async #load(): Promise<void> {
    const refetcher = this.#refetcher;
    const request = new AbortController();
    this.#request = request;
    const [replaces] = refetcher.signalled;
    const { response, text, isHtml, failure, destination } = await fetchAgain(
      this.#url,
      request,
      replaces,
    );
    const userThere = destination?.ok ? userOf(parse(await htmlOf(destination))) : undefined;
    this.#advance();
    if (request.signal.aborted || isTurboVisiting() || !this.#view)
      return refetcher.finish("cancelled");

    const { ok, status } = response;
    const next = isHtml ? parse(text) : undefined;
    const id = next && (response.headers.get("Tidings-Recording") ?? recordingOf(next));
    if (!this.#isConfirmed && !id && (ok || [400, 404, 405].includes(status))) {
      // The URL means something only to the page's own scripts.
      return this.#open("");
    }
    if (failure) return refetcher.fail(failure);
    const { isVerifying } = refetcher;
    if (isVerifying && (next ? this.#view.isSignedOut(next) : !ok)) {
      // Its recording is still followed, so a sign-out or `max_age` removes the content.
      this.#refusal ??= withoutNotice(hazard("refused", document.body, "is no longer served"));
      return refetcher.finish("changed");
    }
    if (destination && keepsAccess(this.#view.base, userThere) && isPageUsed()) {
      const finding = `now redirects to ${destination.url}`;
      this.#refusal = { ...hazard("refused", document.body, finding), notice: "moved" };
      return refetcher.finish("changed");
    }
    if (!next || this.#view.isSignedOut(next)) {
      if (next) this.#showRefusal(hazard("user", document.body, "is now for another user"));
      else if (!ok) this.#showRefusal(hazard("refused", document.body, "is no longer served"));
      return refetcher.fail();
    }
    // A script that pushes a URL can have put that URL's content into the page.
    if (!this.#isConfirmed && !liveRegions().some(hasOwnedContent)) this.#view = new PageView(this);
    const mayRebase =
      !this.#isConfirmed && !this.#view.hazards.length && !this.#fragments.all.length;
    const wasCurrent = this.#beforePush !== undefined && this.#beforePush.signal !== "changed";
    if (mayRebase && wasCurrent) this.#view.acceptScriptsWork(next);
    if (!this.#isConfirmed) this.#view.outside.accept(bodyOf(next));
    this.#confirm();
    this.#refusal = undefined;
    this.noteRefetch(refetcher.reason);
    const rotated = response.headers.get("Tidings-Rotated");
    if (rotated) this.#oldToken = replaceRotated(rotated, this.#view.base, next) ?? this.#oldToken;
    renewTokens(next);
    const isChanged = this.#view.showPage(next, isVerifying);
    if (mayRebase) this.#view = this.#view.rebase(this, next) ?? this.#view;
    this.#isBlocked = this.#view.isBlocked && !isVerifying;
    this.#setRecording(id ?? "");
    refetcher.follow(id ? [id] : [], isChanged);
    if (this.#view.doubtful) void this.#renderAgain(this.#view, next, !rotated);
    if (!id) {
      console.warn(`Tidings: the response from ${this.#url} has no recording; polling for one`);
      refetcher.signal("expired");
    }
  }

  /** Finds out whether the scripts of `next` differ in every response, if `mayRepeat`. */
  async #renderAgain(view: PageView, next: Element, mayRepeat: boolean): Promise<void> {
    const refetcher = this.#refetcher;
    const isCurrent = () =>
      view === this.#view && view.doubtful === next && !refetcher.signalled.length;
    do await sleep(SECOND_RENDER_MS);
    while (isCurrent() && refetcher.mode === "live" && !refetcher.isConfirmedLive);
    if (!isCurrent()) return;
    const later =
      mayRepeat && refetcher.isConfirmedLive
        ? await fetchAgain(this.#url, new AbortController(), undefined).catch(() => undefined)
        : undefined;
    if (!isCurrent()) return;
    const isVerification = refetcher.reason === "verify";
    if (later?.isHtml && !isVerification) this.noteRefetch("unsure");
    view.judgeScripts(next, later?.isHtml ? parse(later.text) : undefined, isVerification);
    this.step();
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
    const mayLeave = !hasDraft && dispatch(document, "tidings:reload", refusal) && !wouldPrompt();
    if (mayLeave) location.replace(this.#url);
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
