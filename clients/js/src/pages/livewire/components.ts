/**
 * Follows the response that last rendered each component, and refreshes those that are signalled.
 *
 *     the page loads, as a                 list: a    counter: a
 *     an action filters the list, as b     list: b    counter: a
 *     a is signalled                       only the counter is refreshed, as c
 *
 * So an action needs no second request, and its flash message stays.
 */

import { visibleText } from "../refetch/dom.js";
import { Follower } from "../refetch/follower.js";
import { isQuiet } from "../refetch/quiet.js";
import { REFETCH_TIMEOUT_MS, Refetcher } from "../refetch/refetcher.js";
import type { Reason } from "../refetch/scheduler.js";
import { hazard, withoutNotice } from "../refetch/status/hazard.js";
import { report } from "../refetch/status/status.js";
import { type Reply, verdictOf } from "../refetch/verdict.js";
import { warnNotLive } from "../refetch/warnings.js";
import { checkCopiedLines, watchCopies } from "../texts/copies.js";
import type { Component } from "./types.js";

export class LiveComponent {
  readonly component: Component;
  recording: string | undefined;
  isSignalled = false;
  /** True from our call of `$refresh` until its response, unless the reader's request joins it. */
  isRefreshing = false;
  /** The latest response, and the last HTML that one has had. */
  reply: Reply = { status: 0 };
  html: string | undefined;
  /** Ends the wait for a refresh. */
  onFailure: ((status: number) => void) | undefined;
  /** Asks for a refresh. */
  readonly signal: (reason: Reason) => void;
  readonly follower: Follower;

  constructor(component: Component, serverUrl: string, refetcher: Refetcher) {
    this.component = component;
    this.signal = (reason) => {
      this.isSignalled = true;
      refetcher.signal(reason);
    };
    this.follower = new Follower(serverUrl, this.signal, refetcher.step);
  }

  follow(recording: string | undefined): void {
    report(this, undefined);
    this.recording = recording;
    this.isSignalled = false;
    this.follower.follow(recording ? [recording] : []);
  }

  /** After a failure, Livewire 3 never settles its promise. */
  async refresh(): Promise<Reply> {
    this.isRefreshing = true;
    this.isSignalled = false;
    const status = await new Promise<number>((resolve) => {
      this.onFailure = resolve;
      setTimeout(resolve, REFETCH_TIMEOUT_MS, 0);
      this.component.$wire.$refresh().then(
        () => resolve(200),
        (error) => resolve(error?.status ?? 0),
      );
    });
    this.isRefreshing = false;
    this.isSignalled ||= status !== 200;
    return { ...this.reply, status };
  }
}

export class Components {
  /** By ID, with parents before their children. */
  readonly #all = new Map<string, LiveComponent>();
  readonly refetcher: Refetcher;
  readonly #serverUrl: string;

  constructor(serverUrl: string) {
    this.#serverUrl = serverUrl;
    const due = () => [...this.#all.values()].filter((live) => live.isSignalled);
    const followed = () => [...this.#all.values()].filter((live) => live.recording);
    const dueOrAll = () => (due().length ? due() : followed());
    this.refetcher = new Refetcher(serverUrl, {
      kind: () => (waitsForDrafts() ? "protected" : "refresh"),
      refetch: () => this.#refresh(dueOrAll()),
      isNeeded: () => due().length > 0,
      isBusy: (waitedMs) => !isQuiet(waitedMs),
      subscriptions: () => dueOrAll().flatMap((live) => live.follower.current),
    });
  }

  find(id: string): LiveComponent | undefined {
    return this.#all.get(id);
  }

  /** Without a recording, it is refreshed to get one. */
  add(component: Component, recording: string | undefined): void {
    const live = new LiveComponent(component, this.#serverUrl, this.refetcher);
    this.remove(this.find(component.id)?.component);
    if (waitsForDrafts()) watchCopies();
    if (!this.#all.size) this.refetcher.resume();
    this.#all.set(component.id, live);
    // A lazy component shows only a placeholder, until it sends its own request.
    if (component.snapshot.memo.lazyLoaded === false) return;
    if (recording) live.follow(recording);
    else live.signal("changed");
  }

  remove(component: Component | undefined): void {
    const live = component && this.find(component.id);
    if (!live || live.component !== component) return;
    live.follow(undefined);
    this.#all.delete(component.id);
    if (!this.#all.size) this.refetcher.stop();
  }

  async #refresh(due: LiveComponent[]): Promise<void> {
    const before = due.map(({ html, recording }) => ({ html, recording }));
    const lines = visibleText().split("\n");
    const failure = await refreshTogether(due, this.refetcher);
    if (failure)
      return this.refetcher.draft
        ? this.refetcher.finish("cancelled")
        : this.refetcher.fail(failure);
    // A refresh has no data but what it renders, and keeps the properties that `mount()` has set.
    checkCopiedLines({
      refetcher: this.refetcher,
      before: lines,
      after: visibleText().split("\n"),
    });
    const isChanged = due.some((live, index) => live.html !== before[index]?.html);
    for (const { recording, html } of before)
      if (recording && html) this.refetcher.reportComparison(recording, isChanged);
    this.refetcher.finish(isChanged ? "changed" : "unchanged");
  }
}

function waitsForDrafts(): boolean {
  return document.querySelector("meta[name=tidings-drafts][content=off i]") === null;
}

/**
 * Returns any failure that may end. Livewire sends the refreshes in one request, which is
 * refused as a whole if the model of one row is deleted. Each half is then tried by itself.
 */
async function refreshTogether(
  due: LiveComponent[],
  refetcher: Refetcher,
): Promise<Reply | undefined> {
  // The refresh of its parent can have removed a component.
  const shown = due.filter((live) => live.component.el.isConnected);
  const replies = await Promise.all(shown.map((live) => live.refresh()));
  const failure = replies.find((reply) => verdictOf(reply) === "retried");
  if (failure) return failure;
  const refused = shown.filter((_live, index) => replies[index]?.status !== 200);
  const [first] = refused;
  if (!first) return undefined;
  if (shown.length === 1) {
    warnNotLive("component", first.component.name, `its refresh got status ${replies[0]?.status}`);
    first.follow(undefined);
    const refusal = hazard("refused", first.component.el, "is no longer served");
    report(first, "stale", refetcher.isVerifying ? withoutNotice(refusal) : refusal);
    return undefined;
  }
  const firstHalf = refused.splice(0, Math.ceil(refused.length / 2));
  return (await refreshTogether(firstHalf, refetcher)) ?? refreshTogether(refused, refetcher);
}
