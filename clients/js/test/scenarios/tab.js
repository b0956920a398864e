/** A browser tab on an application of its own. Waiting for something advances its fake clock. */

import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";

import { BROWSER } from "../support/browser.js";
import { until } from "../support/clock.js";
import { borrowTab } from "../support/tabs.js";
import { Application } from "./application.js";

/** A step fires each timer at most once, and lets the network catch up. */
const STEP_MS = 1000;
const SHORT_STEP_MS = 250;
/** On the fake clock. It is less than the timeout of a refetch, which would hide a stuck one. */
const PATIENCE_MS = 50_000;
/** Longer than a reload waits for a pause in the reader's input, or a refresh for a write. */
const WHILE_MS = 8000;
/** In real time. A first load waits for its bundle, and other tests share the machine. */
const HANG_MS = 120_000;

export const LIVE = { state: "live", hasNotice: false };
export const STALE = { state: "stale", hasNotice: true };
export const OLD = { heading: "Old title" };
export const NEW = { heading: "New title" };

/** Returns once the page shows the record, and follows a read of it. */
export async function openTab(browser, t, frontEnd, settings) {
  await frontEnd.prepare?.();
  const app = await new Application(frontEnd).start(settings);
  t.after(() => app.stop());
  const { page, release } = await borrowTab(browser, app.url);
  const tab = new Tab(page, app);
  page.setDefaultTimeout(HANG_MS);
  await page.clock.install();
  const observer = await page.addInitScript(() => {
    document.addEventListener("tidings:state", ({ detail }) => {
      globalThis.announced = detail.state;
    });
  });
  t.after(() => observer.dispose().then(release));
  await page.goto(app.url);
  assert.deepEqual(tab.errors, []);
  await page.getByRole("heading", { name: OLD.heading }).waitFor();
  const { tidings } = app;
  const isFollowing = () => [...tidings.subscribed].some((id) => tidings.reads.has(id));
  await until(isFollowing, "the page follows a read");
  // The loader takes what scripts do in the first seconds for the page's setup.
  await tab.elapse(3000, 3000);
  await page.evaluate(() => Reflect.set(globalThis, "isFirstDocument", true));
  return { tab, page, app, frontEnd };
}

class Tab {
  warnings = [];
  errors = [];
  /** Everything that Tidings has written to the console. */
  log = [];
  #page;
  #app;

  constructor(page, app) {
    this.#page = page;
    this.#app = app;
    page.on("pageerror", (error) => this.errors.push(`uncaught: ${error.message}`));
    page.on("console", (message) => {
      if (!message.text().startsWith("Tidings")) return;
      this.log.push(message.text());
      if (message.type() === "warning") this.warnings.push(message.text());
    });
  }

  async type(label, text, { delayMs = 0 } = {}) {
    const field = this.#page.getByLabel(label, { exact: true });
    await field.click();
    await this.elapse(delayMs);
    if (BROWSER !== "firefox") return field.fill(text);
    // There, `fill` sends events that are not trusted.
    await field.selectText();
    await this.#page.keyboard.type(text);
  }

  press(name, role = "button") {
    return this.#page.getByRole(role, { name, exact: true }).click();
  }

  /** Presses a button, and waits until its write has been answered. */
  async send(name) {
    const isWrite = (response) => response.request().method() === "POST";
    await Promise.all([this.#page.waitForResponse(isWrite), this.press(name)]);
    await this.elapse(1000);
  }

  /** Stops real time from moving the clock, so that a slow machine cannot outlast a deadline. */
  async pauseClock() {
    await this.#page.clock.pauseAt((await this.#page.evaluate(() => Date.now())) + 60_000);
  }

  async elapse(ms, stepMs = STEP_MS) {
    for (let elapsedMs = 0; elapsedMs < ms; elapsedMs += stepMs) await this.#step(stepMs);
  }

  async until(condition, what = String(condition)) {
    if (!(await this.#advanceUntil(condition))) this.#fail(`never happened: ${what}`);
  }

  /** Waits until the members of `readScreen` have these values. */
  async shows(expected) {
    const matches = async () => !(await this.#differences(expected));
    if (!(await this.#advanceUntil(matches))) await this.#assertScreen(expected);
  }

  /** Like `shows`, and it is still true after a while, in the same document. */
  async keeps(expected) {
    await this.shows(expected);
    await this.elapse(WHILE_MS);
    await this.#assertScreen({ ...expected, isReloaded: false });
  }

  async screen() {
    let screen;
    await until(async () => {
      screen = await this.#page.evaluate(readScreen).catch(ignoreNavigation);
      return screen;
    }, "the document has loaded");
    return screen;
  }

  async #advanceUntil(condition) {
    for (let elapsedMs = 0; elapsedMs < PATIENCE_MS;) {
      if (await condition()) return true;
      const stepMs = elapsedMs < WHILE_MS ? SHORT_STEP_MS : STEP_MS;
      await this.#step(stepMs);
      elapsedMs += stepMs;
    }
    // A busy machine can lag behind the fake clock.
    return until(() => this.#step(10).then(condition)).then(
      () => true,
      () => false,
    );
  }

  async #step(ms) {
    await this.#app.idle();
    await this.#page.clock.fastForward(ms).catch(ignoreNavigation);
  }

  async #differences(expected) {
    const screen = await this.screen();
    const quote = JSON.stringify;
    return Object.entries(expected)
      .filter(([name, value]) => !isDeepStrictEqual(screen[name], value))
      .map(([name, value]) => `${name} is ${quote(screen[name])}, not ${quote(value)}`)
      .join("; ");
  }

  async #assertScreen(expected) {
    const differences = await this.#differences(expected);
    if (differences) this.#fail(differences);
  }

  #fail(message) {
    assert.fail([message, ...this.errors, ...new Set(this.log)].join("\n"));
  }
}

/** A reload can end any call into the page. */
function ignoreNavigation(error) {
  if (!/navigat|context|destroyed/i.test(error.message)) throw error;
}

/** Runs in the page, hidden from the loader. Each field of a form is a member, by its name. */
function readScreen() {
  if (document.readyState !== "complete") return undefined;
  const trace = globalThis[Symbol.for("tidings.trace")] ?? {};
  const wasTracing = trace.isOn;
  trace.isOn = false;
  const find = (selector) => document.querySelector(selector);
  const screen = {
    state: document.documentElement.dataset.tidings,
    announced: globalThis.announced,
    hasNotice: Boolean(find("[data-tidings-notice]")?.textContent),
    offered: find("[data-tidings-notice] textarea[readonly]")?.value,
    isReloaded: !globalThis.isFirstDocument,
    heading: find("h1")?.textContent,
    comments: Array.from(document.querySelectorAll("#comments li"), (item) => item.textContent),
    output: find("output")?.textContent,
  };
  for (const field of document.querySelectorAll("form [name]")) screen[field.name] = field.value;
  trace.isOn = wasTracing;
  return screen;
}
