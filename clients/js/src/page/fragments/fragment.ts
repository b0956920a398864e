/** Keeps one response of Turbo or htmx live, by repeating its request. */

import { Follower } from "../../refetch/follower.js";
import { type Reason, Scheduler } from "../../refetch/scheduler.js";
import { childrenOf, isContent } from "../dom.js";
import { createSlot, fillers, isDisplaced, liveOf } from "../morph/links.js";
import { fetchAgain, type Result, reportFailure } from "../response.js";
import { findNewAsset } from "../safety/document.js";
import { type Host, View } from "../view.js";
import { type Piece, piecesOf, type Swap } from "./swap.js";

export class Fragment {
  view: View;
  /** By the keys of the pieces that they show. */
  slots: Map<string, Element>;
  isFailing = false;
  #host: Host;
  #swap: Swap;
  #follower: Follower;
  #scheduler = new Scheduler(Math.random);
  #request = new AbortController();
  /** False until a response has had a recording. A route that has none is not polled. */
  #isRecorded = false;
  #isStopped = false;
  #timer = 0;

  constructor(serverUrl: string, host: Host, swap: Swap, slots: Map<string, Element>) {
    this.view = new View(host);
    this.slots = slots;
    this.#host = host;
    this.#swap = swap;
    this.#follower = new Follower(serverUrl, (reason) => this.#signal(reason));
    this.#follow(swap.recording);
    // The redirect of a form's submission does not ask for a recording.
    if (!swap.recording && (swap.isRedirected || !swap.html)) this.#signal("unsure");
  }

  /** Forgets the slots that later responses have taken over. False if none with content is left. */
  get isShown(): boolean {
    for (const [key, slot] of this.slots) if (!isCurrent(slot)) this.slots.delete(key);
    return !this.#isStopped && this.slots.size > 0;
  }

  /** Starts a refetch, or sets its timer. */
  step(): void {
    clearTimeout(this.#timer);
    const dueAt = this.#scheduler.dueAt;
    if (dueAt === undefined || document.hidden || !this.#isIdle()) return;
    const delayMs = dueAt - performance.now();
    if (delayMs > 0) this.#timer = setTimeout(() => this.step(), delayMs);
    else this.#refetch();
  }

  stop(): void {
    this.#isStopped = true;
    this.#request.abort();
    this.#follower.follow([]);
  }

  /** False while Turbo is loading other content into the frame. */
  #isIdle(): boolean {
    const { kind, target } = this.#swap;
    return (
      this.isShown && !(kind === "frame" && target.isConnected && target.matches("[aria-busy]"))
    );
  }

  #signal(reason: Reason): void {
    this.#scheduler.signal(reason, performance.now());
    this.step();
  }

  #follow(id: string | null): void {
    this.#follower.follow(id ? [id] : []);
    if (id) this.#isRecorded = true;
    else if (this.#isRecorded) this.#signal("expired");
  }

  async #refetch(): Promise<void> {
    const reason = this.#scheduler.start();
    const { outcome, retryAfterMs } = await this.#load(reason).catch(reportFailure);
    this.#scheduler.finish(outcome, performance.now(), retryAfterMs);
    this.isFailing = outcome === "failed";
    this.#host.step();
  }

  async #load(reason: Reason): Promise<Result> {
    const { url, headers, kind } = this.#swap;
    this.#request = new AbortController();
    const { response, html, failure } = await fetchAgain(url, this.#request, headers);
    if (!this.#isIdle()) return { outcome: "failed" };
    if (failure) return failure;
    this.#host.noteRefetch(reason);
    const pieces = html === undefined ? undefined : piecesOf(this.#swap, html);
    if (!response.ok || (kind === "frame" && !pieces?.size)) {
      this.#showRefusal();
      return { outcome: "changed" };
    }
    this.#follow(response.headers.get("Tidings-Recording"));
    return { outcome: pieces && this.#show(pieces) ? "changed" : "unchanged" };
  }

  #show(pieces: Map<string, Piece>): boolean {
    const regions = Array.from(this.slots, ([key, base]) => ({
      base,
      next: createSlot(pieces.get(key)?.nodes ?? [], liveOf(base) as Element),
    }));
    const bases = [...this.slots.values()];
    const nexts = regions.map((region) => region.next);
    const hazard = findNewAsset(bases, nexts);
    const isChanged = this.view.show({ regions, hazard, isBaseCopied: !this.#swap.html });
    // The response to a `POST` has taken its place, and shows something else.
    if (isChanged && bases.every(isDisplaced)) this.stop();
    return isChanged;
  }

  #showRefusal(): void {
    const nodes = [...this.slots.values()]
      .flatMap(childrenOf)
      .flatMap((base) => liveOf(base) ?? []);
    this.stop();
    this.#host.reader.removeAllButDrafts(nodes);
    const frame = this.#swap.target as Element & { reload?: () => void };
    // Turbo shows the refusal or follows the redirect, as on a first load.
    if (this.#swap.kind === "frame" && !nodes.some((node) => node.isConnected)) frame.reload?.();
  }
}

function isCurrent(slot: Element): boolean {
  const parent = liveOf(slot);
  if (!parent?.isConnected) return false;
  const isEmptied = isDisplaced(slot) && !childrenOf(parent).some(isContent);
  if (fillers.get(parent) === slot) return !isEmptied;
  return childrenOf(slot).some((base) => isContent(base) && liveOf(base)?.isConnected);
}
