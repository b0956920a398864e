/** Starts the Chromium that is installed on this machine. */

import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import process from "node:process";

import type { Browser } from "./playwright.js";

const PEER = "playwright-core";
const NAMES = ["chromium-headless-shell", "chromium", "chromium-browser", "google-chrome"];

function findOnPath(): string | undefined {
  const folders = (process.env.PATH ?? "").split(delimiter);
  return NAMES.flatMap((name) => folders.map((folder) => join(folder, name))).find(existsSync);
}

export async function launchChromium(executablePath = findOnPath()): Promise<Browser> {
  const { chromium } = await import(PEER).catch((cause: unknown) => {
    throw new Error(`cannot load ${PEER}; run \`npm install --save-dev ${PEER}\``, { cause });
  });
  if (!executablePath) throw new Error("Chromium is not on PATH; pass its path with --chromium");
  // Chromium has no sandbox as root.
  const chromiumSandbox = process.getuid?.() !== 0;
  return chromium.launch({ executablePath, chromiumSandbox, args: ["--disable-gpu"] });
}
