/** Starts Tidings and serves the page of an example. Each example's README lists the settings. */

import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join, resolve } from "node:path";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";

export const PORT = Number(process.env.PORT || 3000);
export const API = `http://${process.env.TIDINGS_SERVE_HTTP || "127.0.0.1:8080"}`;

export const PAGE = `http://127.0.0.1:${PORT}`;

/** The examples use the client's packages, such as esbuild and React. */
export const CLIENT = fileURLToPath(new URL("../clients/js", import.meta.url));

/** @returns {string} the path or name of the server's binary */
function findOrBuildTidings(folder) {
  if (process.env.TIDINGS_BIN) return resolve(process.env.TIDINGS_BIN);
  if (spawnSync("tidings", ["sql", "--help"]).status === 0) return "tidings";
  console.log("Building Tidings (the first build takes several minutes)...");
  const args = [
    "build",
    "--release",
    "--bin",
    "tidings",
    "--message-format=json-render-diagnostics",
  ];
  const output = execFileSync("cargo", args, {
    cwd: folder,
    stdio: ["ignore", "pipe", "inherit"],
    maxBuffer: Infinity,
  });
  const messages = String(output)
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line));
  return messages.find((message) => message.executable).executable;
}

/** Installs the client's packages unless all of `names` are present. */
export function install(...names) {
  if (names.every((name) => existsSync(join(CLIENT, "node_modules", name)))) return;
  console.log("Installing the JavaScript packages...");
  execFileSync("npm", ["ci", "--include=dev", "--no-audit", "--no-fund", "--loglevel=error"], {
    cwd: CLIENT,
    stdio: "inherit",
  });
}

/** @returns an esbuild context that bundles sources of `folder` in memory */
export function bundler(folder, options) {
  install("esbuild", "idb", "react-dom");
  const esbuild = createRequire(join(CLIENT, "package.json"))("esbuild");
  // Otherwise its process can outlive this one, and keep the page's port.
  process.on("exit", () => esbuild.stop());
  return esbuild.context({
    absWorkingDir: folder,
    nodePaths: [join(CLIENT, "node_modules")],
    bundle: true,
    outdir: "dist",
    write: false,
    ...options,
    define: { TIDINGS_URL: JSON.stringify(API), ...options.define },
  });
}

/** @returns {Promise<boolean>} */
function isListening() {
  return fetch(`${API}/v1/whoami`).then(
    () => true,
    () => false,
  );
}

/** Serves the bundle of `entryPoints`, and then does what `startTidings` does. */
export function launch(folder, entryPoints) {
  return startTidings(folder, async () => {
    const page = await bundler(folder, { entryPoints, loader: { ".html": "copy" } });
    await page.serve({ host: "127.0.0.1", port: PORT }).catch((error) => {
      throw new Error(`${error.message}; set PORT to another port`);
    });
  });
}

/**
 * Awaits `servePage(binary)`, runs the example's `schema.sql` and starts the server. This process
 * exits when the server does.
 *
 * @returns the server's binary and process, once it is listening
 */
export async function startTidings(folder, servePage) {
  if (await isListening())
    throw new Error(`${API} is in use; stop that server or set TIDINGS_SERVE_HTTP`);
  const tidings = findOrBuildTidings(folder);
  await servePage(tidings);
  const env = { ...process.env, TIDINGS_SERVE_ORIGINS: `${PAGE},http://localhost:${PORT}` };
  const options = { cwd: folder, env, stdio: "inherit" };
  execFileSync(tidings, ["sql", "--create", "--file", "schema.sql"], options);

  // In its own process group, the server gets one signal per Ctrl-C. Two would abort its drain.
  const server = spawn(tidings, ["serve"], { ...options, detached: true });
  server.on("exit", (code) => process.exit(process.exitCode ?? code ?? 1));
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => server.kill());
  await once(server, "spawn");
  while (!(await isListening())) await setTimeout(100);
  return { tidings, server };
}
