/**
 * Follows the response that last rendered each component, and refreshes those that are signalled.
 *
 *     the page loads, as a                 list: a    counter: a
 *     an action filters the list, as b     list: b    counter: a
 *     a is signalled                       only the counter is refreshed, as c
 *
 * So an action needs no second request, and its flash message stays.
 */

import { Follower } from "../refetch/follower.js";
import { REFETCH_TIMEOUT_MS } from "../refetch/limits.js";
import { waitForRest } from "../refetch/quiet.js";
import { type Reason, Scheduler } from "../refetch/scheduler.js";
import { isTemporary, warnNotLive } from "../refetch/verdict.js";
import type { Component } from "./types.js";

export class LiveComponent {
  readonly component: Component;
  recording: string | undefined;
  isSignalled = false;
  /** True from our call of `$refresh` until its response, unless the reader's request joins it. */
  isRefreshing = false;
  /** Ends the wait for a refresh. */
  onFailure: ((status: number) => void) | undefined;
  /** Asks for a refresh. */
  readonly signal: (reason: Reason) => void;
  readonly #follower: Follower;

  constructor(component: Component, serverUrl: string, onSignal: (reason: Reason) => void) {
    this.component = component;
    this.signal = (reason) => {
      this.isSignalled = true;
      onSignal(reason);
    };
    this.#follower = new Follower(serverUrl, this.signal);
  }

  follow(recording: string | undefined): void {
    this.recording = recording;
    this.isSignalled = false;
    this.#follower.follow(recording ? [recording] : []);
  }

  /** Returns the status. After a failure, Livewire 3 never settles its promise. */
  async refresh(): Promise<number> {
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
    return status;
  }
}

export class Components {
  /** By ID, with parents before their children. */
  readonly #all = new Map<string, LiveComponent>();
  readonly #scheduler = new Scheduler(Math.random);
  readonly #serverUrl: string;
  #isRunning = false;
  #timer = 0;

  constructor(serverUrl: string) {
    this.#serverUrl = serverUrl;
    document.addEventListener("visibilitychange", this.#step);
  }

  find(id: string): LiveComponent | undefined {
    return this.#all.get(id);
  }

  /** Without a recording, it is refreshed to get one. */
  add(component: Component, recording: string | undefined): void {
    const live = new LiveComponent(component, this.#serverUrl, this.#signal);
    this.remove(this.find(component.id)?.component);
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
  }

  readonly #signal = (reason: Reason): void => {
    this.#scheduler.signal(reason, performance.now());
    this.#step();
  };

  /** Waits for Livewire's requests, and then starts a refresh that is due, or sets its timer. */
  readonly #step = async (): Promise<void> => {
    if (this.#isRunning) return;
    clearTimeout(this.#timer);
    this.#isRunning = true;
    await waitForRest(() => false);
    this.#isRunning = false;
    const due = [...this.#all.values()].filter((live) => live.isSignalled);
    const delayMs = (this.#scheduler.dueAt ?? 0) - performance.now();
    if (!due.length) this.#scheduler.cancel();
    else if (delayMs > 0) this.#timer = setTimeout(this.#step, delayMs);
    else if (!document.hidden) this.#run(due);
  };

  async #run(due: LiveComponent[]): Promise<void> {
    this.#isRunning = true;
    this.#scheduler.start();
    const isDone = await refreshTogether(due);
    this.#scheduler.finish(isDone ? "changed" : "failed", performance.now());
    this.#isRunning = false;
    this.#step();
  }
}

/**
 * Returns false after a fault that may end. Livewire sends the refreshes in one request, which is
 * refused as a whole if the model of one row is deleted. Each half is then tried by itself.
 */
async function refreshTogether(due: LiveComponent[]): Promise<boolean> {
  // The refresh of its parent can have removed a component.
  const shown = due.filter((live) => live.component.el.isConnected);
  const statuses = await Promise.all(shown.map((live) => live.refresh()));
  if (statuses.some(isTemporary)) return false;
  const refused = shown.filter((_live, index) => statuses[index] !== 200);
  const [first] = refused;
  if (!first) return true;
  if (shown.length === 1) {
    warnNotLive("component", first.component.name, `its refresh got status ${statuses[0]}`);
    first.follow(undefined);
    return true;
  }
  const firstHalf = refused.splice(0, Math.ceil(refused.length / 2));
  return (await refreshTogether(firstHalf)) && refreshTogether(refused);
}
