/**
 * The *fragments* of a page: the parts that another `GET` has filled, such as a lazy panel, the
 * result of a search or a further page of a list. Each follows its own recording, and the page's
 * updates leave it alone. Requests with other methods are never repeated.
 */

import { RENDER_MS } from "../../refetch/delays.js";
import { childrenOf, KEPT, selectAll } from "../../refetch/dom.js";
import { swapTargets } from "../morph/adopt.js";
import { baseOf, liveOf } from "../morph/links.js";
import type { Host } from "../view.js";
import { Fragment } from "./fragment.js";
import { fill, locate } from "./locate.js";
import { isInRegion } from "./responses.js";
import { piecesOf, type Swap } from "./swap.js";

export class Fragments {
  /** From the oldest to the newest. */
  all: Fragment[] = [];
  /** The swaps that are not located yet. One can be inside another, so their order matters. */
  #queue: { swap: Swap; html?: string }[] = [];
  /** The frames whose content is accounted for. */
  #known = new WeakSet<Element>();
  #serverUrl: string;
  #host: Host;

  constructor(serverUrl: string, host: Host) {
    this.#serverUrl = serverUrl;
    this.#host = host;
  }

  add(swap: Swap): void {
    this.#known.add(swap.target);
    swapTargets.add(swap.target);
    const mayBeRecorded = swap.recording !== "" || swap.isRedirected;
    if (!swap.isRepeatable || !mayBeRecorded || !isOwnOrigin(swap.url)) return;
    if (typeof swap.html === "string") {
      this.#queue.push({ swap, html: swap.html });
      return;
    }
    const entry: { swap: Swap; html?: string } = { swap };
    this.#queue.push(entry);
    const rendering = swap.kind === "stream" && afterStreamRender(swap.html);
    Promise.all([swap.html, rendering]).then(([html]) => {
      entry.html = html;
      this.#host.step();
    });
  }

  /** Notices the fragments that have come or gone. */
  step(pageBase: Element): void {
    while (this.#queue[0]?.html !== undefined) {
      const { swap, html } = this.#queue[0];
      if (html.includes("<turbo-stream") && selectAll(document, "turbo-stream").length) break;
      this.#queue.shift();
      this.#open(swap, html, pageBase);
    }
    // These were loaded before the script without a loader, or were restored by the Back button.
    for (const frame of selectAll(document, "turbo-frame[src][complete]:not([aria-busy])")) {
      if (!this.#known.has(frame)) this.#openUnknownFrame(frame);
    }
    for (const fragment of this.all) if (!fragment.isShown) fragment.stop();
    this.all = this.all.filter((fragment) => fragment.isShown);
  }

  stop(): void {
    this.#queue = [];
    for (const fragment of this.all.splice(0)) fragment.stop();
  }

  /** The latest responses, apart from those of frames, whose `src` tells how to get them again. */
  get swaps(): Swap[] {
    return this.all.map((fragment) => fragment.swap).filter((swap) => swap.kind !== "frame");
  }

  /** Call when the page's base was linked anew, with the `swaps` that it had when it was left. */
  reopen(swaps: Swap[]): void {
    for (const swap of swaps) {
      const base = baseOf(swap.target);
      this.add({ ...swap, target: (base && liveOf(base)) ?? swap.target });
    }
    for (const frame of selectAll(document, "turbo-frame")) {
      if (!this.#queue.some(({ swap }) => swap.target === frame)) this.#known.delete(frame);
    }
  }

  #open(swap: Swap, html: string, pageBase: Element): void {
    const bases = [pageBase, ...this.all.flatMap((fragment) => [...fragment.slots.values()])];
    const slots = new Map<string, Element>();
    for (const [key, { selector, nodes }] of piecesOf(swap, html)) {
      const target = selector ? findTarget(selector, bases) : swap.target;
      if (!target || (target.isConnected && !isLive(target))) continue;
      const isFrame = swap.kind === "frame" && !selector;
      const slot = isFrame ? fill(nodes, target) : locate(nodes, target);
      if (slot) slots.set(key, slot);
    }
    if (slots.size) this.all.push(new Fragment(this.#serverUrl, this.#host, swap, slots));
  }

  #openUnknownFrame(target: Element): void {
    this.#known.add(target);
    const url = target.getAttribute("src") ?? "";
    if (!isLive(target) || !isOwnOrigin(url)) return;
    const swap: Swap = {
      kind: "frame",
      url,
      headers: { "Turbo-Frame": target.id },
      isRepeatable: true,
      isRedirected: false,
      recording: "",
      html: "",
      target,
    };
    const slots = new Map([["main ", fill(childrenOf(target), target)]]);
    this.all.push(new Fragment(this.#serverUrl, this.#host, swap, slots));
  }
}

/** Searches the earlier responses, because the swap can have replaced its target in the page. */
function findTarget(selector: string, bases: Element[]): Element | undefined {
  try {
    const base = bases.flatMap((root) => selectAll(root, selector)).at(-1);
    return base && liveOf(base);
  } catch {
    // htmx has selectors of its own. What such a piece has changed counts as a script's work.
    return undefined;
  }
}

function isLive(target: Element): boolean {
  return isInRegion(target) && !target.closest(KEPT);
}

function isOwnOrigin(url: string): boolean {
  return new URL(url, document.baseURI).origin === location.origin;
}

/** Turbo reads its own copy of `body`, sends an event, and renders the stream before the next paint. */
async function afterStreamRender(body: Promise<string>): Promise<void> {
  const listening = new AbortController();
  await new Promise((resolve) => {
    addEventListener("turbo:before-stream-render", resolve, { signal: listening.signal });
    // That event does not come if the stream is empty, or was rendered before the script arrived.
    body.then(() => setTimeout(resolve, RENDER_MS));
  });
  listening.abort();
  await new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve)));
}
