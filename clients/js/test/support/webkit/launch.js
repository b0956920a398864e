/**
 * Debian's WebKitGTK under Playwright, which connects to a stock WebKit through its Web Inspector.
 *
 * That protocol cannot open tabs, so each page is a browser process. It has its own profile, and
 * its own X display, where it always has the focus. Pages share no cookies or storage.
 */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readdirSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { freePort, LAUNCHER } from "../tidings.js";
import { installRealInput } from "./input.js";
import { connect } from "./inspector.js";

/** @returns {string | undefined} */
export function findWebKit() {
  const paths = readdirSync("/usr/lib").map((dir) => `/usr/lib/${dir}/webkit2gtk-4.1/MiniBrowser`);
  return paths.find(existsSync);
}

/**
 * Returns the part of Playwright's `Browser` and `BrowserContext` that the page tests use.
 * @param {string} executable
 */
export function launchWebKit(executable) {
  const opened = [];
  return {
    async newContext() {
      const context = launchWebKit(executable);
      opened.push(context);
      return context;
    },
    newPage(options) {
      const window = new BrowserWindow();
      opened.push(window);
      return window.open(executable, options);
    },
    close: () => Promise.all(opened.map((child) => child.close())),
  };
}

class BrowserWindow {
  #cleanups = [];

  async open(executable, { viewport = { width: 1280, height: 720 } } = {}) {
    const home = await mkdtemp(join(tmpdir(), "tidings-webkit-"));
    this.#cleanups.push(() => rm(home, { recursive: true, maxRetries: 5 }));
    const address = `127.0.0.1:${await freePort()}`;
    const env = {
      PATH: process.env.PATH,
      HOME: home,
      DISPLAY: await this.#startDisplay(),
      DBUS_SESSION_BUS_ADDRESS: "disabled:",
      NO_AT_BRIDGE: "1",
      WEBKIT_DISABLE_COMPOSITING_MODE: "1",
      WEBKIT_DISABLE_DMABUF_RENDERER: "1",
      WEBKIT_INSPECTOR_HTTP_SERVER: address,
    };
    const geometry = `--geometry=${viewport.width}x${viewport.height}`;
    this.#spawn([executable, geometry, "about:blank"], env);
    const browser = await connect(address);
    this.#cleanups.push(() => browser.close());
    const [page] = browser.contexts()[0].pages();
    await installRealInput(page, env);
    return Object.assign(page, { close: () => this.close() });
  }

  async close() {
    while (this.#cleanups.length) await this.#cleanups.pop()();
  }

  async #startDisplay() {
    const xvfb = this.#spawn(["Xvfb", "-displayfd", "1", "-nolisten", "tcp", "-extension", "GLX"]);
    await once(xvfb.stdout, "readable");
    const number = xvfb.stdout.read();
    if (!number) throw new Error("Xvfb did not start");
    return `:${Number(number)}`;
  }

  #spawn(command, env) {
    const [program, ...args] = [...LAUNCHER, ...command];
    const child = spawn(program, args, { env, stdio: ["ignore", "pipe", "ignore"] });
    const exited = once(child, "exit");
    this.#cleanups.push(() => {
      child.kill();
      return exited;
    });
    return child;
  }
}
