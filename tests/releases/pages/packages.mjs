/** The frameworks that the releases' front ends were written for, such as SvelteKit 2. */

import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join, relative } from "node:path";
import { fileURLToPath } from "node:url";

import { install } from "../../../clients/js/test/front-ends/build.js";

export const ROOT = fileURLToPath(new URL("../../..", import.meta.url));
export const FRONT_ENDS = "clients/js/test/front-ends";

/** Its packages also serve the earlier releases. */
const COMMIT = "1955d2f";

/** Installs them once, and returns the folder that has their `node_modules`. */
export async function installFrontEnds() {
  const folder = join(ROOT, `target/front-ends-${COMMIT}`);
  mkdirSync(folder, { recursive: true });
  for (const name of ["package.json", "package-lock.json"]) {
    const path = join(folder, name);
    // Another test can be reading it.
    if (existsSync(path)) continue;
    const object = `${COMMIT}:${FRONT_ENDS}/${name}`;
    writeFileSync(path, execFileSync("git", ["show", object], { cwd: ROOT }));
  }
  await install(relative(join(ROOT, FRONT_ENDS), folder));
  return folder;
}
