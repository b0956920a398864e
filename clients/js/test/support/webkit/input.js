/**
 * Real input for WebKitGTK. The Web Inspector has none, so Playwright dispatches events from a
 * script. Those are not trusted, and neither move the focus nor submit a form.
 */

import { execFile } from "node:child_process";
import { promisify } from "node:util";

/**
 * Sends the page's clicks and keys through the X display that `env` names.
 * @param {import("playwright-core").Page} page
 * @param {NodeJS.ProcessEnv} env
 */
export async function installRealInput(page, env) {
  await page.exposeFunction("xdotool", (...args) => promisify(execFile)("xdotool", args, { env }));
  await page.addInitScript(replaceInput);
}

/** Runs in the page, and replaces the methods that Playwright calls there. */
function replaceInput() {
  const keysyms = { Enter: "Return", Backspace: "BackSpace", PageUp: "Prior", PageDown: "Next" };
  const waiting = {};
  for (const type of ["pointerdown", "pointerup", "keyup"]) {
    addEventListener(type, () => waiting[type]?.(), { capture: true });
  }
  /** Returns once the page has received an event of this type. */
  const send = (type, ...args) =>
    new Promise((resolve, reject) => {
      waiting[type] = resolve;
      xdotool(...args).catch(reject);
    });
  Object.assign(globalThis.__pwWebViewInput, {
    insertText: (text) => document.execCommand("insertText", false, text),
    mouseMove({ x, y }) {
      const toolbarHeight = outerHeight - innerHeight;
      return xdotool("mousemove", Math.round(x), Math.round(y) + toolbarHeight);
    },
    mouseEvent({ type, button }) {
      if (type === "mousedown") return send("pointerdown", "mousedown", button + 1);
      // Not on "mouseup": the release can start a navigation, which would fail the next call.
      if (type === "click" || type === "auxclick") return send("pointerup", "mouseup", button + 1);
    },
    // A key that stayed down between two calls would repeat.
    keydown() {},
    keyup({ key, ...flags }) {
      if (["Control", "Shift", "Alt", "Meta"].includes(key)) return;
      const modifiers = ["ctrl", "shift", "alt", "meta"].filter((name) => flags[`${name}Key`]);
      const name = key.length > 1 ? key.replace("Arrow", "") : `U${key.charCodeAt(0).toString(16)}`;
      return send("keyup", "key", [...modifiers, keysyms[key] ?? name].join("+"));
    },
  });
}
