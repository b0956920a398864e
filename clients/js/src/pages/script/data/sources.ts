/**
 * The *data sources* of a page: the `GET`s from which its own scripts have filled a live region
 * during their setup, such as the rows of a table. Only those scripts can show a new response.
 *
 *     at load     a script requests /tickets.json, and a live region then shows texts from it
 *     so          the request is repeated, to get a recording
 *     a change    it is repeated again, and has another response
 *     so          the page has a hazard, until it is reloaded or its script requests that path again
 */

import { RENDER_MS, SETUP_MS } from "../../refetch/delays.js";
import { guardUpdate } from "../../refetch/pointer/guard.js";
import { sleep } from "../../refetch/quiet.js";
import { pauseMs } from "../../refetch/reader/use.js";
import { observeRequests } from "../../refetch/requests.js";
import { nameEarlierRequests, noteUnfollowed, watchUnfollowed } from "../../refetch/unfollowed.js";
import { type Hazard, hazard } from "../hazard.js";
import { beginRound, currentTrace } from "../trace.js";
import { announce } from "../updated.js";
import type { Host } from "../view.js";
import type { SentRequest } from "./requests.js";
import { findRegionShowing } from "./shown.js";
import { exchangeOf, type Loaded, Source } from "./source.js";

/** Bounds the requests that a page with one for each row adds. */
const SOURCES_MAX = 10;

const FOR_GET =
  "If a live element shows it, render that data in the page, or follow it with connectPage.";
const FOR_POST =
  "If it only reads, make it a GET that is sent at load, or render its data in the page. If it writes, list its path in the recorder's post_reads.";
const WITHOUT_LOADER =
  "To follow the GETs of your scripts, use your recorder's tag, which has the loader.";

interface Entry {
  source: Source;
  region: Element;
  /** The page's path. */
  pathname: string;
  /** True if the page's listener has had the time to request it again, and has not. */
  isIgnored?: boolean;
  /** True once the page has sent that request. Its response replaces this entry. */
  isRequested?: boolean;
}

export class DataSources {
  #entries: Entry[] = [];
  #serverUrl: string;
  #host: Host;

  constructor(serverUrl: string, host: Host) {
    this.#serverUrl = serverUrl;
    this.#host = host;
  }

  start(): void {
    const trace = currentTrace();
    if (!trace) {
      nameEarlierRequests(WITHOUT_LOADER);
      watchUnfollowed(WITHOUT_LOADER);
      return;
    }
    for (const request of trace.requests ?? []) this.#add(request, true);
    trace.requests = undefined;
    observeRequests({
      stage: "listeners",
      observe: ({ method, url, headers }) => {
        if (!headers.has("Tidings-Refetch")) this.#noteRequest(new URL(url));
        let resolve: (request: SentRequest) => void;
        this.#add(
          new Promise((own) => {
            resolve = own;
          }),
          trace.isOn,
        );
        return {
          onResponse({ source }) {
            if (source instanceof XMLHttpRequest) resolve([[method, url], source]);
            else resolve([[url, { method, headers }], Promise.resolve(source?.clone())]);
          },
        };
      },
    });
  }

  /** Also forgets the sources of a page that Turbo or htmx has replaced. */
  get hazards(): Hazard[] {
    this.#remove(({ region, pathname }) => !region.isConnected || pathname !== location.pathname);
    return this.#entries
      .filter(
        ({ source, isIgnored }) => source.isOutdated && (isIgnored || !currentTrace()?.hasOwnSetup),
      )
      .map(({ source, region }) =>
        hazard("data", region, `shows an old response from ${source.url.pathname}`),
      );
  }

  #noteRequest({ pathname }: URL): void {
    for (const entry of this.#entries) entry.isRequested ||= entry.source.url.pathname === pathname;
  }

  async #add(request: SentRequest | Promise<SentRequest>, isSetup: boolean): Promise<void> {
    const isPrompted = pauseMs() > 0;
    const { href } = location;
    // The first setup can request one path for several widgets.
    const earlier = isSetup && !currentTrace()?.round ? [] : [...this.#entries];
    const exchange = await exchangeOf(await request);
    if (!exchange) return;
    const isFollowed =
      exchange.loaded && (await this.#follow(exchange.loaded, earlier, isSetup, isPrompted));
    if (isFollowed) return;
    const isGet = exchange.request.method === "GET";
    // If a search puts its terms into the URL, the refetch of that URL has its results.
    if (isGet && isPrompted) await sleep(RENDER_MS);
    if (isGet && isPrompted && href !== location.href) return;
    noteUnfollowed(exchange.request, exchange.reply, isGet ? FOR_GET : FOR_POST);
  }

  async #follow(
    loaded: Loaded,
    earlier: Entry[],
    isSetup: boolean,
    isPrompted: boolean,
  ): Promise<boolean> {
    const isSuperseded = (entry: Entry) =>
      earlier.includes(entry) && entry.source.url.pathname === loaded.url.pathname;
    const isRepetition = earlier.some(isSuperseded);
    this.#remove(isSuperseded);
    if (isRepetition) this.#host.step();
    // The reader has turned a page or searched. Any other repetition is a poller's.
    return (isSetup || (isRepetition && isPrompted)) && this.#followIfShown(loaded);
  }

  async #followIfShown(loaded: Loaded): Promise<boolean> {
    const { pathname } = location;
    // Scripts show a response at once, or else after a timer or an animation.
    for (const delayMs of [0, SETUP_MS]) {
      await new Promise((resolve) => setTimeout(resolve, delayMs));
      const region = findRegionShowing(loaded.text);
      if (!region || this.#entries.length >= SOURCES_MAX) continue;
      const source = new Source(
        this.#serverUrl,
        loaded,
        () => this.#host.mayRepeatRequests(),
        (reason, isChanged) => {
          this.#host.noteRefetch(reason);
          if (isChanged && currentTrace()?.hasOwnSetup) this.#announce(entry);
          this.#host.step();
        },
      );
      const entry: Entry = { source, region, pathname };
      this.#entries.push(entry);
      return true;
    }
    return false;
  }

  #announce(entry: Entry): void {
    beginRound();
    const endGuard = guardUpdate();
    setTimeout(() => {
      endGuard();
      entry.isIgnored = !entry.isRequested;
      this.#host.step();
    }, SETUP_MS);
    announce(false);
  }

  #remove(isGone: (entry: Entry) => boolean): void {
    const gone = this.#entries.filter(isGone);
    for (const { source } of gone) source.stop();
    this.#entries = this.#entries.filter((entry) => !gone.includes(entry));
  }
}
