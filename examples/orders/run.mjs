/** Starts Tidings, the projector and the page. README.md lists the settings. */

import { spawn } from "node:child_process";
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { bundler, CLIENT, launch, PAGE } from "../launch.mjs";

const HERE = fileURLToPath(new URL(".", import.meta.url));
const DATABASE_URL = process.env.TIDINGS_DATABASE_URL || "sqlite:orders.db";
const PROJECTORS = process.env.PROJECTORS || "1";

/** @returns {Promise<string>} the projector, bundled with the client */
async function compileProjector() {
  const context = await bundler(HERE, {
    entryPoints: ["src/projector.ts"],
    platform: "node",
    format: "esm",
    define: { DATABASE_PATH: JSON.stringify(resolve(HERE, DATABASE_URL.replace(/^sqlite:/, ""))) },
  });
  return (await context.rebuild()).outputFiles[0].text;
}

/** Restarts the projector after `kill -9`. If it ends in any other way, the example stops. */
function superviseProjector(code, server) {
  let projector;
  function start() {
    const options = { cwd: CLIENT, stdio: ["pipe", "inherit", "inherit"], detached: true };
    projector = spawn(process.execPath, ["--input-type=module"], options);
    // A write fails only if the projector has ended, which is handled below.
    projector.stdin.on("error", () => {}).end(code);
    console.log(`The projector has process ID ${projector.pid}.`);
    projector.on("exit", (status, signal) => {
      if (server.killed) return;
      if (signal === "SIGKILL") return start();
      process.exitCode = status ?? 1;
      server.kill();
    });
  }
  start();
  // Unlike SIGTERM, this also ends a paused projector. Its transactions make that safe.
  for (const event of ["SIGINT", "SIGTERM", "SIGHUP", "exit"]) {
    process.on(event, () => projector.kill("SIGKILL"));
  }
}

async function main() {
  if (!/^[1-4]$/.test(PROJECTORS)) throw new Error(`PROJECTORS must be 1 to 4, not ${PROJECTORS}`);
  const projector = await compileProjector();
  const { server } = await launch(HERE, ["src/index.html", "src/main.tsx", "src/orders.css"]);
  for (let count = 0; count < Number(PROJECTORS); count++) superviseProjector(projector, server);
  console.log(`\nThe orders are at ${PAGE}/ (Ctrl-C stops everything).\n`);
}

await main().catch((error) => {
  console.error(`Cannot run the orders example: ${error.message}`);
  process.exit(1);
});
