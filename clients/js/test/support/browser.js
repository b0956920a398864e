/** A real browser, and the network between it and the server. */

import { existsSync } from "node:fs";
import { once } from "node:events";
import * as net from "node:net";
import { delimiter, join } from "node:path";

import { chromium } from "playwright-core";

import { launchFirefox } from "./firefox.js";
import { skipUnless } from "./skip.js";
import { noBinary } from "./tidings.js";
import { findWebKit, launchWebKit } from "./webkit/launch.js";

/** What `launch` starts. Only the tests of live pages are written for all three. */
export const BROWSER = process.env.TIDINGS_BROWSER || "chromium";

const FINDERS = {
  chromium: () => findChromium("chromium", "chromium-browser", "google-chrome"),
  firefox: () => findOnPath("firefox-esr", "firefox"),
  webkit: findWebKit,
};
if (!FINDERS[BROWSER]) {
  throw new Error(`TIDINGS_BROWSER is "${BROWSER}"; set it to chromium, firefox or webkit`);
}

const EXECUTABLE = FINDERS[BROWSER]();

/** Takes half the CPU time of the whole browser, but has no back/forward cache. */
const HEADLESS_SHELL = findChromium("chromium-headless-shell") ?? FINDERS.chromium();

function findChromium(...names) {
  return process.env.TIDINGS_CHROMIUM ?? findOnPath(...names);
}

function findOnPath(...names) {
  const dirs = (process.env.PATH ?? "").split(delimiter);
  return names.flatMap((name) => dirs.map((dir) => join(dir, name))).find(existsSync);
}

/** Quiet: nothing of the browser's own goes to the network. */
const FLAGS = [
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];

/** Fewer processes pass fewer messages. The full browser keeps its processes, as users have it. */
const SHELL_FLAGS = ["--in-process-gpu", "--enable-features=NetworkServiceInProcess2"];

/** Why the tests in a browser are skipped; false if they are not. */
export const skip =
  noBinary ||
  skipUnless(
    EXECUTABLE && existsSync(EXECUTABLE),
    BROWSER === "chromium"
      ? "JavaScript browser tests: put chromium on PATH, or set TIDINGS_CHROMIUM"
      : `the page tests in ${BROWSER}: pass --install to cargo xtask test --matrix`,
  );

/**
 * Hides or shows a tab, as its current document sees it. Playwright keeps every tab visible.
 * @param {import("playwright-core").Page} page
 * @param {boolean} isVisible
 */
export function setVisible(page, isVisible) {
  return page.evaluate((isVisible) => {
    Object.defineProperties(document, {
      hidden: { value: !isVisible, configurable: true },
      visibilityState: { value: isVisible ? "visible" : "hidden", configurable: true },
    });
    document.dispatchEvent(new Event("visibilitychange", { bubbles: true }));
  }, isVisible);
}

/** WebTransport needs `quic`. */
export async function launch({ quic = false, backForwardCache = false } = {}) {
  if (BROWSER === "firefox") return launchFirefox(EXECUTABLE);
  if (BROWSER === "webkit") return launchWebKit(EXECUTABLE);
  const options = launchOptions(backForwardCache ? EXECUTABLE : HEADLESS_SHELL);
  const args = options.args.filter((flag) => !quic || flag !== "--disable-quic");
  return chromium.launch({ ...options, args });
}

/** Starts a browser whose profile is in a temporary directory. Other contexts store in memory. */
export function launchOnDisk() {
  return chromium.launchPersistentContext("", launchOptions(HEADLESS_SHELL));
}

function launchOptions(executablePath) {
  const ignoreDefaultArgs = ["--disable-back-forward-cache"];
  return {
    executablePath,
    args: executablePath.endsWith("headless-shell") ? [...FLAGS, ...SHELL_FLAGS] : FLAGS,
    ignoreDefaultArgs,
    // Playwright's handler would keep this process alive past the test runner's deadline.
    handleSIGTERM: false,
    // Playwright passes --no-sandbox unless this is set. Chromium has no sandbox as root.
    chromiumSandbox: process.getuid?.() !== 0,
  };
}

/** Passes bytes on between the pages and the server, unless it is cut. */
export class Relay {
  #target;
  #port = 0;
  #server;
  #sockets = new Set();

  constructor(target) {
    this.#target = target;
  }

  get url() {
    return `http://127.0.0.1:${this.#port}`;
  }

  async mend() {
    this.#server = net.createServer((near) => {
      const far = net.connect(this.#target, "127.0.0.1");
      for (const [socket, other] of [
        [near, far],
        [far, near],
      ]) {
        this.#sockets.add(socket);
        socket.on("error", () => {});
        socket.on("close", () => {
          this.#sockets.delete(socket);
          other.destroy();
        });
        socket.pipe(other);
      }
    });
    this.#server.listen(this.#port, "127.0.0.1");
    await once(this.#server, "listening");
    this.#port = this.#server.address().port;
  }

  async cut() {
    const closed = once(this.#server, "close");
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
    await closed;
  }
}
