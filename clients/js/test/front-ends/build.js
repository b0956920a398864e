/** Installs and builds the applications in this folder, with the compiled client. */

import { execFile, execFileSync } from "node:child_process";
import { cp, mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";

import { build } from "esbuild";

const HERE = import.meta.dirname;
const ENV = { ...process.env, NODE_ENV: "production", NUXT_TELEMETRY_DISABLED: "1" };

/** Runs `npm ci` in this folder or in `subfolder`, unless its lock file is unchanged. */
export async function install(subfolder = ".") {
  const cwd = join(HERE, subfolder);
  const lock = await readFile(join(cwd, "package-lock.json"), "utf8");
  const stamp = join(cwd, "node_modules/.installed");
  if (lock === (await readFile(stamp, "utf8").catch(() => ""))) return;
  const flags = ["--include=dev", "--ignore-scripts", "--no-audit", "--no-fund"];
  execFileSync("npm", ["ci", ...flags, "--loglevel=error"], { cwd, stdio: "inherit" });
  await writeFile(stamp, lock);
}

/** Bundlers treat a linked package as source code, so the client is copied. */
export async function copyClient() {
  const folder = join(HERE, "node_modules/@tidings/client");
  await rm(folder, { recursive: true, force: true });
  for (const name of ["dist", "package.json"]) {
    await cp(join(HERE, "../..", name), join(folder, name), { recursive: true });
  }
}

/** Runs a framework's `build` command. */
export function buildWith(program, subfolder) {
  const cwd = join(HERE, subfolder);
  const bins = [cwd, HERE].map((folder) => join(folder, "node_modules/.bin"));
  const env = { ...ENV, PATH: [...bins, ENV.PATH].join(":") };
  return promisify(execFile)(program, ["build"], { cwd, env });
}

/** Writes `build/NAME.html` for a file in `spa`. Development builds have more warnings. */
export async function bundle(file) {
  const source = join(HERE, "spa", file);
  const [name, extension] = file.split(".");
  const output = join(HERE, "build", name);
  await mkdir(join(HERE, "build"), { recursive: true });
  if (extension === "html") return cp(source, `${output}.html`);
  const options = { bundle: true, format: "esm", jsx: "automatic", conditions: ["development"] };
  await build({ entryPoints: [source], outfile: `${output}.js`, ...options });
  const script = `<script type="module" src="/${name}.js"></script>`;
  await writeFile(`${output}.html`, `<!doctype html><div id="root"></div>${script}`);
}
