/** Keeps one response of Turbo or htmx live, by repeating its request. */

import { childrenOf, isContent } from "../../refetch/dom.js";
import { RecordingRefetcher } from "../../refetch/recording-refetcher.js";
import { hazard } from "../hazard.js";
import { diff } from "../morph/diff.js";
import { createDigest } from "../morph/digest.js";
import { createSlot, fillers, isDisplaced, liveOf, unlink } from "../morph/links.js";
import { alignRandomIds } from "../morph/random-ids.js";
import { fetchAgain } from "../response.js";
import { findNewAsset } from "../safety/document.js";
import { type Host, View } from "../view.js";
import { type Piece, piecesOf, type Swap } from "./swap.js";

export class Fragment {
  view: View;
  /** By the keys of the pieces that they show. */
  slots: Map<string, Element>;
  #host: Host;
  /** With the latest response. */
  swap: Swap;
  #refetcher: RecordingRefetcher;
  #request = new AbortController();
  /** False until a response has had a recording. A route that has none is not polled. */
  #isRecorded = false;
  #isStopped = false;

  constructor(serverUrl: string, host: Host, swap: Swap, slots: Map<string, Element>) {
    this.view = new View(host);
    this.slots = slots;
    this.#host = host;
    this.swap = swap;
    this.#refetcher = new RecordingRefetcher(serverUrl, {
      kind: () => "morph",
      refetch: () => this.#load().finally(() => host.step()),
      isBusy: () => !this.#isIdle(),
    });
    this.#follow(swap.recording);
    // The redirect of a form's submission does not ask for a recording.
    if (!swap.recording && (swap.isRedirected || !swap.html)) this.#refetcher.signal("unsure");
  }

  /** Forgets the slots that later responses have taken over. False if none with content is left. */
  get isShown(): boolean {
    for (const [key, slot] of this.slots) if (!isCurrent(slot)) this.slots.delete(key);
    return !this.#isStopped && this.slots.size > 0;
  }

  stop(): void {
    this.#isStopped = true;
    this.#request.abort();
    this.#refetcher.stop();
  }

  /** False while Turbo is loading other content into the frame. */
  #isIdle(): boolean {
    const { kind, target } = this.swap;
    return (
      this.isShown && !(kind === "frame" && target.isConnected && target.matches("[aria-busy]"))
    );
  }

  #follow(id: string | null, isChanged?: boolean): void {
    if (this.#isStopped) return;
    this.#refetcher.follow(id ? [id] : [], isChanged);
    if (id) this.#isRecorded = true;
    else if (this.#isRecorded) this.#refetcher.signal("expired");
  }

  async #load(): Promise<void> {
    const { url, headers, kind } = this.swap;
    this.#request = new AbortController();
    const [replaces = "1"] = this.#refetcher.signalled;
    const { response, text, failure } = await fetchAgain(url, this.#request, replaces, headers);
    if (!this.#isIdle()) return this.#refetcher.finish("cancelled");
    if (failure) return this.#refetcher.fail(failure);
    this.#host.noteRefetch(this.#refetcher.reason);
    // htmx shows a response of any type, such as SVG, but leaves the page alone after a 204.
    const pieces = response.status === 204 ? undefined : piecesOf(this.swap, text);
    if (!response.ok || (kind === "frame" && !pieces?.size)) {
      this.#showRefusal(response.status);
      return this.#refetcher.finish("changed");
    }
    const recording = response.headers.get("Tidings-Recording") ?? "";
    const isChanged = pieces !== undefined && this.#show(pieces);
    this.#follow(recording, isChanged);
    this.swap = { ...this.swap, recording, html: text };
    // Nothing would update it, so the page's own changes must not pass it by.
    if (!this.#isRecorded) for (const slot of this.slots.values()) unlink(slot);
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
    const { isVerifying } = this.#refetcher;
    if (!isVerifying && !target.closest("form") && (kind === "frame" || isForbidden)) {
      this.#host.reader.removeAllButDrafts(nodes);
    }
    if (isVerifying || nodes.some((node) => node.isConnected)) {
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
