/** One application in a browser's tab, with what its reader and its console have seen. */

import assert from "node:assert/strict";

import { until } from "../support/clock.js";

/** What the browser itself logs. A preflight that gets a 502 fails the check of CORS. */
const FAILED_REQUEST =
  /^(Failed to load resource|WebSocket connection to|Access to XMLHttpRequest)/;

/** Runs in the page, before its scripts. */
function observePage(globals) {
  Object.assign(globalThis, globals, { timerCount: 0 });
  const { fetch, setTimeout, clearTimeout } = globalThis;
  const { send } = XMLHttpRequest.prototype;
  const pending = new Set();
  // Each wait for a refresh is shorter than this. Longer timers are heartbeats and expiry.
  const WAIT_MAX_MS = 5000;
  globalThis.setTimeout = (callback, delayMs = 0, ...args) => {
    const timer = setTimeout(() => {
      pending.delete(timer);
      globalThis.timerCount++;
      callback(...args);
    }, delayMs);
    if (delayMs < WAIT_MAX_MS) pending.add(timer);
    return timer;
  };
  globalThis.clearTimeout = (timer) => {
    pending.delete(timer);
    clearTimeout(timer);
  };
  globalThis.fetch = (...args) => {
    pending.add(args);
    return fetch(...args).finally(() => pending.delete(args));
  };
  XMLHttpRequest.prototype.send = function (body) {
    pending.add(this);
    this.addEventListener("loadend", () => pending.delete(this));
    send.call(this, body);
  };
  globalThis.isAtRest = () => pending.size === 0;
}

export class Tab {
  /** Warnings and errors, except those for failed requests. */
  problems = [];
  failedRequests = 0;
  #socket;

  async open(browser, url, globals) {
    this.page = await (await browser.newContext()).newPage();
    this.page.on("pageerror", (error) => this.problems.push(error.message));
    this.page.on("requestfailed", () => this.failedRequests++);
    this.page.on("console", (message) => {
      const isProblem = ["warning", "error"].includes(message.type());
      if (isProblem && !FAILED_REQUEST.test(message.text())) this.problems.push(message.text());
    });
    this.page.on("websocket", (socket) => (this.#socket = socket));
    await this.page.addInitScript(observePage, globals);
    await this.page.goto(url);
  }

  /** Waits until the notes in `part` end with `title`. */
  async shows(title, part = "main") {
    const read = () => this.page.locator(`${part} output`).allTextContents();
    await until(async () => `${await read()}`.endsWith(title), `the page shows ${title}`);
  }

  nextSignal() {
    const isSignal = ({ payload }) => payload.includes('"refetch"');
    return this.#socket.waitForEvent("framereceived", isSignal);
  }

  /** Waits until `count` more of the page's timers have run, or it is at rest. */
  async runTimers(count) {
    const end = count + (await this.page.evaluate(() => timerCount));
    await until(() => this.page.evaluate((end) => timerCount >= end || isAtRest(), end));
  }

  /** Waits until no request is in flight, and no refresh is scheduled. */
  async rest() {
    await until(() => this.page.evaluate(() => isAtRest()), "the page is at rest");
  }

  /** Fails if `work` replaces an element, shows a placeholder (a `<p>`), or loses typed text or the focus. */
  async staysIntact(work) {
    await this.page.fill("input", "draft");
    await this.page.evaluate(() => {
      globalThis.elements = [...document.querySelectorAll("h1, output, input")];
      globalThis.placeholders = [];
      globalThis.observer = new MutationObserver(() => {
        for (const { textContent } of document.querySelectorAll("p"))
          placeholders.push(textContent);
      });
      observer.observe(document.body, { subtree: true, childList: true, characterData: true });
    });
    await work();
    await this.rest();
    const state = await this.page.evaluate(() => {
      observer.disconnect();
      const replaced = elements.filter((element) => !element.isConnected);
      const { value } = document.activeElement;
      return { placeholders, replaced: replaced.map((element) => element.localName), value };
    });
    assert.deepEqual(state, { placeholders: [], replaced: [], value: "draft" });
  }
}
