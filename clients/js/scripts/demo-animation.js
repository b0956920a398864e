/**
 * Records the README's animation from `tidings demo`. It needs Chromium and ImageMagick:
 *
 *     TIDINGS_BIN=target/debug/tidings node clients/js/scripts/demo-animation.js
 *
 * Each frame is taken once both pages show a step's result, so the timing is not the real one.
 */

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";

import { launch } from "../test/support/browser.js";
import { until } from "../test/support/clock.js";
import { freePort } from "../test/support/tidings.js";

const OUTPUT = fileURLToPath(new URL("../../../docs/images/demo.gif", import.meta.url));
const UPDATE = "update tasks set title = 'Hello from SQL' where id = '2'";
const CAPTION_STYLE = `#panes { padding: 1rem; background: #fff }
  #panes::after { content: attr(data-caption); grid-column: 1 / -1; padding: .6rem 1rem;
    border-radius: .6rem; background: #121a18; color: #fff; font: 15px monospace }`;

const program = resolve(process.env.TIDINGS_BIN ?? "target/debug/tidings");
const cwd = mkdtempSync(join(tmpdir(), "tidings-animation-"));
const address = `127.0.0.1:${await freePort()}`;
const listeners = ["--http", address, "--mark", "127.0.0.1:0", "--admin", "127.0.0.1:0"];
const browser = await launch();
const page = await browser.newPage({ viewport: { width: 880, height: 900 }, bypassCSP: true });
const panes = ["Ann", "Bob"].map((name) => page.frameLocator(`iframe[title^=${name}]`));
/** @type {string[]} */
const frames = [];

async function capture() {
  const path = join(cwd, `${frames.length}.png`);
  await page.locator("#panes").screenshot({ path });
  frames.push(path);
}

/** @param {string} selector */
function bothShow(selector) {
  return Promise.all(panes.map((pane) => pane.locator(selector).waitFor()));
}

/**
 * Takes a frame before `act`, and another once both pages have an element that matches `result`.
 * @param {string} caption
 * @param {() => unknown} act
 * @param {string} result
 */
async function step(caption, act, result) {
  await bothShow("html[data-tidings=live]");
  await page
    .locator("#panes")
    .evaluate((element, text) => element.setAttribute("data-caption", text), caption);
  await capture();
  await act();
  await bothShow(result);
  await bothShow("html[data-tidings=live]");
  // The demo's own highlight can fade before a slow machine has taken the frame.
  const rows = panes.map((pane) => pane.locator(result));
  for (const row of rows)
    await row.evaluate((li) => li.setAttribute("style", "background: var(--flash)"));
  await capture();
  for (const row of rows) await row.evaluate((li) => li.removeAttribute("style"));
}

const server = spawn(program, ["demo", ...listeners], { cwd, stdio: "ignore" });
const closed = once(server, "close");
try {
  await until(async () => (await fetch(`http://${address}/demo/tasks/ann`).catch(() => {}))?.ok);
  await page.goto(`http://${address}/demo`);
  await page.addStyleTag({ content: CAPTION_STYLE });
  const [ann, bob] = panes;
  await step(
    "Ann gives a task to Bob.",
    () => ann.locator("#task-1 .chip").click(),
    "#task-1:has(.bob)",
  );
  await step(
    "Bob finishes it.",
    () => bob.locator("#task-1 .check").click(),
    "#task-1:has([aria-checked=true])",
  );
  await step(
    `Another program runs: ${UPDATE}`,
    () =>
      execFileSync(program, ["sql", "--database", "tidings-data/.tidings/demo.db", UPDATE], {
        cwd,
      }),
    "#task-2:has-text('Hello from SQL')",
  );
  execFileSync("convert", ["-delay", "140", ...frames, "+dither", "-layers", "Optimize", OUTPUT]);
} finally {
  server.kill();
  await Promise.all([browser.close(), closed]);
  rmSync(cwd, { recursive: true });
}
