/** Starts an example with its own command. */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";

import { until } from "./clock.js";
import { ServerLog } from "./server-log.js";
import { freePort } from "./tidings.js";

/** Makes the kernel stop the example if the test process is killed at its deadline. */
const LAUNCHER = process.platform === "linux" ? ["setpriv", "--pdeathsig", "TERM"] : [];

/** Runs the one in `directory` on free ports and in a temporary folder, until the test `t` ends. */
export async function startExample(t, directory, settings = {}) {
  const cwd = fileURLToPath(new URL(`../../../../${directory}`, import.meta.url));
  const name = basename(directory);
  const folder = await mkdtemp(join(tmpdir(), `tidings-${name}-`));
  const database = join(folder, `${name}.db`);
  const env = {
    ...process.env,
    PORT: await freePort(),
    TIDINGS_BIN: resolve(process.env.TIDINGS_BIN),
    TIDINGS_DATABASE_URL: `sqlite:${database}`,
    TIDINGS_SERVE_DATA: join(folder, "data"),
    TIDINGS_SERVE_HTTP: `127.0.0.1:${await freePort()}`,
    TIDINGS_SERVE_MARK: "127.0.0.1:0",
    TIDINGS_SERVE_ADMIN: "127.0.0.1:0",
    ...settings,
  };
  const [program, ...args] = [...LAUNCHER, join(cwd, "run")];
  const run = spawn(program, args, { env, stdio: ["ignore", "pipe", "pipe"] });
  const log = new ServerLog();
  log.record(run.stderr);
  run.stderr.on("data", (text) => process.stderr.write(text));
  const exited = once(run, "exit");
  t.after(async () => {
    run.kill();
    await exited;
    await rm(folder, { recursive: true });
    log.check();
  });
  const url = `http://127.0.0.1:${env.PORT}/`;
  let output = "";
  run.stdout.on("data", (chunk) => {
    output += chunk;
  });
  await until(() => output.includes(url) || run.exitCode !== null);
  assert.equal(run.exitCode, null, output);
  return { url, env, cwd, database, log, output: () => output };
}
