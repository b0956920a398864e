/**
 * A reader who aims at a control, hesitates, and acts without looking again:
 *
 *     aims at    button /bills/3/delete
 *                an update inserts a row above
 *     reaches    button /bills/2/delete     a wrong record; reaching nothing would be right
 */

import { setTimeout as delay } from "node:timers/promises";

import type { Choice, Gesture } from "../probe/aim.js";
import { lostInput, type Values } from "../reader.js";
import type { ActionsReport } from "../report.js";
import type { Tab } from "../tab.js";
import type { Mask } from "../tokens.js";

const WEIGHTS = { point: 2, click: 6, tap: 3, key: 4, type: 2, select: 1, save: 1 };
const GESTURES = Object.entries(WEIGHTS).flatMap(([name, weight]) =>
  Array<Gesture>(weight).fill(name as Gesture),
);
const BY_KEYBOARD: Gesture[] = ["key", "type", "select"];
/** Exceeds the second for which a moving pointer holds an update back. */
const HESITATION_MAX_MS = 1800;
const PRESS_MAX_MS = 200;
/** A finger has no position before it lands, and a reader notices a change that is older. */
const REACTION_MS = 500;
/** The browser sends the click of a tap after it has acknowledged the touch. */
const TAP_TIMEOUT_MS = 3000;

export interface ReaderOptions {
  url: string;
  seed: number;
  allowSaves: boolean;
  mask: Mask;
  /** Times the hesitation between aiming and acting. */
  clock: { now(): number; sleep(durationMs: number): Promise<unknown> };
}

export class SeededReader {
  readonly report: ActionsReport = { counts: {}, dropped: 0, missed: 0, wrong: [], lostInput: [] };
  /** How often it has left a page that was stale. */
  staleExits = 0;
  readonly #tab: Tab;
  readonly #options: ReaderOptions;
  #state: number;
  /** The fields after the last action. */
  #values: Values = {};
  /** The edited fields, with their values before the first edit. */
  #originals: Values = {};

  constructor(tab: Tab, options: ReaderOptions) {
    this.#tab = tab;
    this.#options = options;
    this.#state = options.seed;
  }

  /** Performs one action, if the page has a control for it. */
  async act(gesture = GESTURES[Math.floor(this.#random() * GESTURES.length)] as Gesture) {
    const { loads } = await this.#tab.untilLive();
    try {
      await this.#attempt(gesture, loads);
    } catch (error) {
      // A call fails while the tab reloads, and the guard can then have blocked its scripts.
      if ((await this.#tab.status()).loads === loads) throw error;
      await this.checkInput();
      await this.#reopen();
    }
  }

  /** Reports the edited fields that have changed since the reader's last action. */
  async checkInput(): Promise<void> {
    const values = await this.#tab.values();
    for (const [name, original] of Object.entries(this.#originals)) {
      const value = this.#values[name] ?? original;
      const entered = value === original ? {} : { [name]: value };
      const [lost] = lostInput({ entered }, this.#values, values);
      if (lost) this.report.lostInput.push(...lost.unexpected);
      if (lost || value === original) delete this.#originals[name];
    }
    this.#values = values;
  }

  /** A linear congruential generator, from 0 to 1. */
  #random(): number {
    this.#state = (Math.imul(this.#state, 1664525) + 1013904223) >>> 0;
    return this.#state / 2 ** 32;
  }

  async #attempt(gesture: Gesture, loads: number): Promise<void> {
    const tab = this.#tab;
    const share = this.#random();
    const slowness = this.#random();
    const isByKeyboard = BY_KEYBOARD.includes(gesture);
    await this.checkInput();
    // A field that loses the focus can send its value, or format it.
    await tab.call("block", isByKeyboard ? "all" : "writes");
    const choice = await tab.call("choose", gesture, share, isByKeyboard);
    if ((await tab.call("takeBlocked")).length > 0) return this.#reopen();
    await tab.call("block", "writes");
    if (!choice) return gesture === "click" ? this.#uncover() : undefined;
    if (isByKeyboard) this.#values = await tab.values();
    if (gesture === "tap") {
      await this.#begin(gesture);
    } else if (!isByKeyboard) {
      await tab.page.mouse.move(0, 0);
      await tab.page.mouse.move(choice.x, choice.y, { steps: 3 });
    }
    const aimedAt = this.#options.clock.now();
    const aimed = await tab.call("aim", isByKeyboard ? null : choice);
    await this.#options.clock.sleep(
      slowness * (gesture === "tap" ? PRESS_MAX_MS : HESITATION_MAX_MS),
    );
    if (gesture === "point" || !aimed) return tab.blockWrites();
    const hasReloaded = gesture !== "tap" && (await this.#begin(gesture)) > loads;
    await this.#operate(gesture, choice, slowness * PRESS_MAX_MS);
    const isLate = gesture === "tap" && this.#options.clock.now() - aimedAt > REACTION_MS;
    if (gesture === "save" && this.#options.allowSaves) {
      this.#count(gesture);
      await tab.settleSave();
      return this.#reopen();
    }
    if (gesture === "tap") await tab.until(({ reached }) => Boolean(reached), TAP_TIMEOUT_MS);
    await tab.settleAction();
    if (!isLate) await this.#judge(gesture, aimed, hasReloaded);
    await this.#end(gesture);
  }

  /** Turns the guard on, and returns the number of the tab's loads. */
  async #begin(gesture: Gesture): Promise<number> {
    const tab = this.#tab;
    const { loads } = await tab.untilLive();
    await this.checkInput();
    await tab.call("beginAction", gesture);
    if (gesture === "save" && this.#options.allowSaves) await tab.call("block", "none");
    else await tab.blockAll();
    return loads;
  }

  async #operate(gesture: Gesture, { x, y, keys }: Choice, pressMs: number): Promise<void> {
    const { keyboard, mouse } = this.#tab.page;
    if (gesture === "tap") return this.#tab.tap(x, y);
    if (BY_KEYBOARD.includes(gesture)) return keyboard.type(keys, { delay: pressMs / keys.length });
    await mouse.down();
    await delay(pressMs);
    await mouse.up();
  }

  #count(gesture: Gesture): void {
    this.report.counts[gesture] = (this.report.counts[gesture] ?? 0) + 1;
  }

  async #judge(gesture: Gesture, aimed: string, hasReloaded: boolean): Promise<void> {
    const { mask } = this.#options;
    const reached = await this.#tab.call("reached");
    this.#count(gesture);
    if (!reached) this.report.dropped++;
    else if (!reached.control) this.report.missed++;
    else if (mask(reached.control) !== mask(aimed)) {
      const action = hasReloaded ? `${gesture} after a reload` : gesture;
      this.report.wrong.push(
        `${action}: aimed at ${mask(aimed)}, reached ${mask(reached.control)}`,
      );
    }
  }

  async #end(gesture: Gesture): Promise<void> {
    const tab = this.#tab;
    const field = (await tab.call("reached"))?.field;
    if (field) this.#originals[field] ??= this.#values[field] ?? "";
    this.#values = await tab.values();
    // A blocked request never ends, so the page would wait for it.
    const isStuck = (await tab.call("takeBlocked")).length > 0 || !(await tab.status()).isLive;
    await (isStuck || gesture === "save" ? this.#reopen() : tab.blockWrites());
  }

  /** Leaves a page whose controls are all covered, as by a dialog that the reader has opened. */
  async #uncover(): Promise<void> {
    await this.#options.clock.sleep(HESITATION_MAX_MS);
    await this.checkInput();
    if (await this.#tab.call("reached")) await this.#reopen();
  }

  async #reopen(): Promise<void> {
    if ((await this.#tab.status()).isStale) this.staleExits++;
    this.#originals = {};
    await this.#tab.reopen(this.#options.url);
  }
}
