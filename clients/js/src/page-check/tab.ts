/** A tab that shows the page under test, with the probe in it. */

import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";

import type { DevTools, Page } from "./playwright.js";
import { callSource, type Probe, probeSource } from "./probe/index.js";

export type Status = Awaited<ReturnType<Probe["status"]>>;

/** The longest interval between a page's refetches. */
const LOAD_TIMEOUT_MS = 30_000;
/** A page that moves for longer has an endless animation. */
const ANIMATION_TIMEOUT_MS = 3000;
const POLL_INTERVAL_MS = 25;

/** Playwright waits for an evaluation without a limit. */
function withDeadline<Result>(call: Promise<Result>): Promise<Result> {
  return new Promise((resolve, reject) => {
    const fail = () => reject(new Error(`a tab has not responded for ${LOAD_TIMEOUT_MS / 1000} s`));
    const timer = setTimeout(fail, LOAD_TIMEOUT_MS);
    call.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

export class Tab {
  readonly page: Page;
  #isFrozen = false;
  #devTools: DevTools | undefined;

  constructor(page: Page) {
    this.page = page;
  }

  async load(url: string, ignored: string[], { watchesActions = false } = {}): Promise<void> {
    const selector = ["[data-tidings-notice]", ...ignored].join();
    await this.page.addInitScript(probeSource(selector, watchesActions));
    await this.page.goto(url);
    await this.untilLive();
    await this.settle();
  }

  /** Loads the page as a link would, which does not count as a reload. */
  async reopen(url: string): Promise<void> {
    await this.page.unroute?.("**/*");
    await this.page.goto("about:blank");
    await this.page.goto(url);
    await this.settleAction();
  }

  async untilLive(): Promise<Status> {
    const status = await this.until(({ isLive }) => isLive, LOAD_TIMEOUT_MS);
    if (!status.isLive) {
      const shown = await this.page.evaluate("location.href");
      throw new Error(
        `${shown} is not live; check the login, the page's tag, and that Tidings runs`,
      );
    }
    return status;
  }

  /** Playwright's own tap needs a touch device, for which many pages have another layout. */
  async tap(x: number, y: number): Promise<void> {
    this.#devTools ??= await this.page.context().newCDPSession(this.page);
    const method = "Input.dispatchTouchEvent";
    await this.#devTools.send(method, { type: "touchStart", touchPoints: [{ x, y }] });
    await this.#devTools.send(method, { type: "touchEnd", touchPoints: [] });
  }

  async screenshot(folder: string | undefined, name: string): Promise<void> {
    // A screenshot of the full page would resize the window, and so repair a script's layout.
    if (folder) await this.page.screenshot({ path: join(folder, `${name}.png`), caret: "initial" });
  }

  status(): Promise<Status> {
    return this.until(() => true, 0);
  }

  /** The values of the fields, after any reload that is under way. */
  values(): Promise<Record<string, string>> {
    return this.call("values").catch(() => this.untilLive().then(() => this.call("values")));
  }

  /** Playwright uses no cache for a page that has a route. */
  async turnOffCache(): Promise<void> {
    await this.page.route?.("**/*", (route) => route.continue());
  }

  call<Method extends keyof Probe>(method: Method, ...values: Parameters<Probe[Method]>) {
    const result = withDeadline(this.page.evaluate(callSource(method, values)));
    return result as Promise<Awaited<ReturnType<Probe[Method]>>>;
  }

  /** Returns the first status that satisfies `isDone`, or the status at the timeout. */
  async until(isDone: (status: Status) => boolean, timeoutMs: number): Promise<Status> {
    const deadline = performance.now() + timeoutMs;
    for (;;) {
      try {
        const status = await this.call("status");
        if (isDone(status) || performance.now() > deadline) return status;
      } catch (error) {
        // A call fails while the tab reloads.
        if (performance.now() > deadline + LOAD_TIMEOUT_MS) throw error;
      }
      await delay(POLL_INTERVAL_MS);
    }
  }

  /** Waits until nothing is pending, and nothing has happened between two frames. */
  settle(): Promise<Status> {
    let loadedAt = performance.now();
    let previousSteps: number | undefined;
    return this.until((status) => {
      const isBusy = status.isLoading || (status.isUpdateDue && !this.#isFrozen) || !status.isLive;
      const isStill = !isBusy && !status.isAnimating && status.steps === previousSteps;
      previousSteps = isBusy ? undefined : status.steps;
      if (isBusy) loadedAt = performance.now();
      return isStill || performance.now() - loadedAt > ANIMATION_TIMEOUT_MS;
    }, LOAD_TIMEOUT_MS);
  }

  /** Waits for an action's timers and animations. Under steady writes, a page may never settle. */
  async settleAction(): Promise<void> {
    await this.until((status) => !status.isAnimating, ANIMATION_TIMEOUT_MS);
  }

  /** Waits for the response to a form, which need not be a live page. */
  async settleSave(): Promise<void> {
    await this.settleAction();
    await this.until((status) => !status.isLoading && !status.isUnloading, LOAD_TIMEOUT_MS);
  }

  /**
   * Blocks every request but refetches. The route catches what the probe cannot, such as images
   * and frames. It is not set earlier, because it turns off the cache that the page's script reads.
   */
  async blockAll(): Promise<void> {
    await this.call("block", "all");
    await this.page.route?.("**/*", (route) =>
      route.request().headers()["tidings-refetch"] ? route.continue() : route.abort("aborted"),
    );
  }

  /** Blocks refetches too, for good. A click that changes the URL would start one. */
  async freeze(): Promise<void> {
    this.#isFrozen = true;
    await this.call("blockRefetches");
    await this.blockAll();
  }

  async blockWrites(): Promise<void> {
    await this.call("block", "writes");
    await this.page.unroute?.("**/*");
  }
}
