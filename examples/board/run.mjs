/** Creates the table, starts Tidings and serves the page. README.md lists the settings. */

import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join, resolve } from "node:path";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";

const HERE = fileURLToPath(new URL(".", import.meta.url));
const CLIENT = join(HERE, "../../clients/js");
const PORT = Number(process.env.PORT || 3000);
const PAGE = `http://127.0.0.1:${PORT}`;
const API = `http://${process.env.TIDINGS_SERVE_HTTP || "127.0.0.1:8080"}`;

/** @returns {string} the path or name of the server's binary */
function findOrBuildTidings() {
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
    cwd: HERE,
    stdio: ["ignore", "pipe", "inherit"],
    maxBuffer: Infinity,
  });
  const messages = String(output)
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line));
  return messages.find((message) => message.executable).executable;
}

/** Bundles the page in memory at each request, with the client's copies of esbuild and React. */
async function servePage() {
  if (!existsSync(join(CLIENT, "node_modules/react-dom"))) {
    console.log("Installing the JavaScript packages...");
    execFileSync("npm", ["ci", "--include=dev", "--no-audit", "--no-fund", "--loglevel=error"], {
      cwd: CLIENT,
      stdio: "inherit",
    });
  }
  const context = await createRequire(join(CLIENT, "package.json"))("esbuild").context({
    absWorkingDir: HERE,
    entryPoints: ["src/index.html", "src/main.tsx", "src/board.css"],
    loader: { ".html": "copy" },
    nodePaths: [join(CLIENT, "node_modules")],
    define: { TIDINGS_URL: JSON.stringify(API) },
    bundle: true,
    outdir: "dist",
    write: false,
  });
  await context.serve({ host: "127.0.0.1", port: PORT }).catch((error) => {
    throw new Error(`${error.message}; set PORT to another port`);
  });
}

/** @returns {Promise<boolean>} */
function isListening() {
  return fetch(`${API}/v1/whoami`).then(
    () => true,
    () => false,
  );
}

async function main() {
  if (await isListening())
    throw new Error(`${API} is in use; stop that server or set TIDINGS_SERVE_HTTP`);
  const tidings = findOrBuildTidings();
  await servePage();
  const env = { ...process.env, TIDINGS_SERVE_ORIGINS: `${PAGE},http://localhost:${PORT}` };
  const options = { cwd: HERE, env, stdio: "inherit" };
  execFileSync(tidings, ["sql", "--create", "--file", "schema.sql"], options);

  // In its own process group, the server gets one signal per Ctrl-C. Two would abort its drain.
  const server = spawn(tidings, ["serve"], { ...options, detached: true });
  server.on("exit", (code) => process.exit(code ?? 1));
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => server.kill());
  await once(server, "spawn");
  while (!(await isListening())) await setTimeout(100);
  console.log(
    `\nThe board is at ${PAGE}/ (Ctrl-C stops it). To change it from another terminal:\n`,
  );
  console.log(`  cd ${HERE}\n  ${tidings} sql "update tasks set status = 'done' where id = '1'"\n`);
}

await main().catch((error) => {
  console.error(`Cannot run the board: ${error.message}`);
  process.exit(1);
});
