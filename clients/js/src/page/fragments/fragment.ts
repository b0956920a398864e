/** Keeps one response of Turbo or htmx live, by repeating its request. */

import { childrenOf, isContent } from "../../refetch/dom.js";
import { Follower } from "../../refetch/follower.js";
import { type Reason, Scheduler } from "../../refetch/scheduler.js";
import { hazard } from "../../refetch/status/hazard.js";
import { diff } from "../morph/diff.js";
import { createDigest } from "../morph/digest.js";
import { createSlot, fillers, isDisplaced, liveOf, unlink } from "../morph/links.js";
import { alignRandomIds } from "../morph/random-ids.js";
import { fetchAgain, type Result, reportFailure } from "../response.js";
import { findNewAsset } from "../safety/document.js";
import { reportUnchanged } from "../unchanged.js";
import { type Host, View } from "../view.js";
import { type Piece, piecesOf, type Swap } from "./swap.js";

export class Fragment {
  view: View;
  /** By the keys of the pieces that they show. */
  slots: Map<string, Element>;
  isFailing = false;
  #serverUrl: string;
  #host: Host;
  /** With the latest response. */
  swap: Swap;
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
    this.#serverUrl = serverUrl;
    this.#host = host;
    this.swap = swap;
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
    const { kind, target } = this.swap;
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
    const { url, headers, kind } = this.swap;
    this.#request = new AbortController();
    const [signalled] = this.#follower.signalled;
    const replaces = signalled ?? "1";
    const { response, text, failure } = await fetchAgain(url, this.#request, replaces, headers);
    if (!this.#isIdle()) return { outcome: "failed" };
    if (failure) return failure;
    this.#host.noteRefetch(reason);
    // htmx shows a response of any type, such as SVG, but leaves the page alone after a 204.
    const pieces = response.status === 204 ? undefined : piecesOf(this.swap, text);
    if (!response.ok || (kind === "frame" && !pieces?.size)) {
      this.#showRefusal(response.status);
      return { outcome: "changed" };
    }
    const recording = response.headers.get("Tidings-Recording") ?? "";
    this.#follow(recording);
    const isChanged = pieces !== undefined && this.#show(pieces);
    if (!isChanged) reportUnchanged(this.#serverUrl, signalled);
    this.swap = { ...this.swap, recording, html: text };
    // Nothing would update it, so the page's own changes must not pass it by.
    if (!this.#isRecorded) for (const slot of this.slots.values()) unlink(slot);
    return { outcome: isChanged ? "changed" : "unchanged" };
  }

  #show(pieces: Map<string, Piece>): boolean {
    const regions = Array.from(this.slots, ([key, base]) => ({
      base,
      next: createSlot(pieces.get(key)?.nodes ?? [], liveOf(base) as Element),
    }));
    const bases = [...this.slots.values()];
    const nexts = regions.map((region) => region.next);
    for (const { base, next } of regions) {
      alignRandomIds(base, next);
      // This adopts what the response to a `POST` has put in its place, if that is the same thing.
      if (isDisplaced(base)) diff(base, next, { digest: createDigest() });
    }
    if (bases.every(isDisplaced)) {
      this.stop();
      return false;
    }
    const asset = findNewAsset(bases, nexts);
    return this.view.show({ regions, hazard: asset });
  }

  #showRefusal(status: number): void {
    const { kind, target } = this.swap;
    const bases = [...this.slots.values()].flatMap(childrenOf);
    const nodes = bases.flatMap((base) => liveOf(base) ?? []);
    const isForbidden = status === 401 || status === 403;
    if (!target.closest("form") && (kind === "frame" || isForbidden)) {
      this.#host.reader.removeAllButDrafts(nodes);
    }
    if (nodes.some((node) => node.isConnected)) {
      this.view.show({ regions: [], hazard: hazard("refused", target, "is no longer served") });
      return;
    }
    this.stop();
    // Turbo shows the refusal or follows the redirect, as on a first load.
    if (kind === "frame") (target as Element & { reload: () => void }).reload();
  }
}

function isCurrent(slot: Element): boolean {
  const parent = liveOf(slot);
  if (!parent?.isConnected) return false;
  const isEmptied = isDisplaced(slot) && !childrenOf(parent).some(isContent);
  if (fillers.get(parent) === slot) return !isEmptied;
  return childrenOf(slot).some((base) => isContent(base) && liveOf(base)?.isConnected);
}
