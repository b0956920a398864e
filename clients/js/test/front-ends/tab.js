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
  const { text } = Response.prototype;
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
  // The client subscribes to a response once it has read its own copy of the body.
  Response.prototype.text = function () {
    pending.add(this);
    return text.call(this).finally(() => pending.delete(this));
  };
  XMLHttpRequest.prototype.send = function (body) {
    pending.add(this);
    this.addEventListener("loadend", () => pending.delete(this));
    send.call(this, body);
  };
  const requestLock = navigator.locks.request.bind(navigator.locks);
  navigator.locks.request = (...args) => {
    pending.add(args);
    return requestLock(...args).finally(() => pending.delete(args));
  };
  globalThis.isAtRest = (heldRequests = 0) =>
    pending.size === heldRequests && unanswered.size === 0;
}

/** Runs in the page too. A page has at most one socket at a time. */
function observeSocket() {
  // `unanswered` has "hello" until the server has sent that, and each scope until its `ack`.
  const BARRIER = "recording:barrier";
  Object.assign(globalThis, { unanswered: new Set(), hasSubscribed: false, signalCount: 0 });
  function receive({ t, id, scope, changes = [] }) {
    if (t === "hello") unanswered.delete("hello");
    if (t === "ack" && scope === BARRIER) unanswered.delete(BARRIER);
    if (t === "ack" && id === "subscribe") {
      unanswered.delete(scope);
      globalThis.hasSubscribed = true;
    }
    globalThis.signalCount += changes.filter(({ op }) => op === "refetch").length;
  }
  globalThis.WebSocket = class extends WebSocket {
    constructor(url) {
      super(url);
      unanswered.add("hello");
      this.addEventListener("message", ({ data }) => receive(JSON.parse(data)));
      this.addEventListener("close", () => unanswered.clear());
      // It changes nothing, and its `ack` follows the frames that are already on their way.
      globalThis.sendBarrier = () => {
        this.send(JSON.stringify({ t: "unsubscribe", id: "unsubscribe", scope: BARRIER }));
        unanswered.add(BARRIER);
      };
    }

    send(text) {
      const { t, scope } = JSON.parse(text);
      if (t === "subscribe") unanswered.add(scope);
      if (t === "unsubscribe") unanswered.delete(scope);
      super.send(text);
    }
  };
}

export class Tab {
  /** Warnings and errors, except those for failed requests. */
  problems = [];
  failedRequests = 0;

  async open(browser, url, globals) {
    this.page = await (await browser.newContext()).newPage();
    this.page.on("pageerror", (error) => this.problems.push(error.message));
    this.page.on("requestfailed", () => this.failedRequests++);
    this.page.on("console", (message) => {
      const isProblem = ["warning", "error"].includes(message.type());
      if (isProblem && !FAILED_REQUEST.test(message.text())) this.problems.push(message.text());
    });
    await this.page.addInitScript(observeSocket);
    await this.page.addInitScript(observePage, globals);
    await this.page.goto(url);
  }

  /** Waits until the notes in `part` end with `title`. */
  async shows(title, part = "main") {
    const read = () => this.page.locator(`${part} output`).allTextContents();
    await until(async () => `${await read()}`.endsWith(title), `the page shows ${title}`);
  }

  /** Runs `write`, and waits until the page has received another signal. */
  async signalledBy(write) {
    const count = () => this.page.evaluate(() => signalCount);
    const before = await count();
    await write();
    await until(async () => (await count()) > before, "the page is signalled");
  }

  /** Waits until `count` more of the page's timers have run, or it is at rest. */
  async runTimers(count) {
    const end = count + (await this.page.evaluate(() => timerCount));
    await until(() => this.page.evaluate((end) => timerCount >= end || isAtRest(), end));
  }

  /** Waits until no request or subscription is in flight, and no refresh is scheduled. */
  async rest({ heldRequests = 0 } = {}) {
    const isResting = () => this.page.evaluate((count) => isAtRest(count), heldRequests);
    await until(isResting, "the page is at rest");
  }

  /** Waits until a new document has subscribed, and rests. It also rests while its modules load. */
  async becomesLive() {
    await until(() => this.page.evaluate(() => hasSubscribed && isAtRest()), "the page is live");
    // An `unsure` can follow the `ack`. Its refetch would find the test's next write.
    await this.page.evaluate(() => sendBarrier());
    await this.rest();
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
