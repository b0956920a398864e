/** A real server: the one at `TIDINGS_HTTP`, or one that is started from `TIDINGS_BIN`. */

import { execFile, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { promisify } from "node:util";

import { until } from "./clock.js";
import { ServerLog } from "./server-log.js";
import { skipUnless } from "./skip.js";

const CONFIG = `
[channels.room]
params = { id = "int" }
policy = "true"
events = ["message", "typing"]
publish = "true"
history = 100
presence = true
shared_by_tenants = true
`;

/** Why the tests against a real server are skipped; false if they are not. */
export const skip = skipUnless(
  process.env.TIDINGS_BIN || process.env.TIDINGS_HTTP,
  "JavaScript tests against a server: set TIDINGS_BIN to its binary, or TIDINGS_HTTP to its URL",
);

/** The `skip` option of tests that configure or restart the server. */
export const noBinary =
  skip ||
  skipUnless(process.env.TIDINGS_BIN, "JavaScript tests that start a server: set TIDINGS_BIN");

const EXIT_TIMEOUT_MS = 60_000;

/** Makes the kernel kill the server if the test process is killed at its deadline. */
export const LAUNCHER = process.platform === "linux" ? ["setpriv", "--pdeathsig", "KILL"] : [];

/** The environment of a subcommand. Documents are public until a token protects them. */
export function serverEnvironment(command) {
  return command === "serve" ? { ...process.env, TIDINGS_DOCUMENTS_PUBLIC: "/" } : process.env;
}

export class Tidings {
  url = process.env.TIDINGS_HTTP;
  /** Set to false before `start` to enforce access control. */
  isDev = true;
  /** The subcommand and the listeners besides HTTP, which can also be set before `start`. */
  command = ["serve"];
  mark = "127.0.0.1:0";
  admin = "127.0.0.1:0";
  log = new ServerLog();
  #process;
  #folder;
  #port;
  #config;

  /** `config` goes before the channels that every test finds. */
  constructor(config = "") {
    this.#config = config + CONFIG;
  }

  /** True if this server may be killed. */
  get isOwn() {
    return process.env.TIDINGS_BIN !== undefined;
  }

  /** The data directory. */
  get data() {
    return join(this.#folder, "data");
  }

  /** Runs `schema`, if given, on the configured database first. */
  async start(schema) {
    if (!this.isOwn) return this;
    this.#folder = await mkdtemp(join(tmpdir(), "tidings-js-"));
    this.#port = await freePort();
    this.url = `http://127.0.0.1:${this.#port}`;
    await writeFile(join(this.#folder, "tidings.toml"), this.#config);
    if (schema) await this.sql(schema, "--create");
    await this.restart();
    return this;
  }

  async restart() {
    const flags = [...this.command, "--data", join(this.#folder, "data")];
    if (this.isDev) flags.push("--dev");
    flags.push("--config", join(this.#folder, "tidings.toml"));
    flags.push("--http", `127.0.0.1:${this.#port}`);
    flags.push("--mark", this.mark, "--admin", this.admin, "--log", "info");
    const stdio = ["ignore", "ignore", "pipe"];
    const [program, ...args] = [...LAUNCHER, resolve(process.env.TIDINGS_BIN), ...flags];
    const env = serverEnvironment(this.command[0]);
    this.#process = spawn(program, args, { cwd: this.#folder, env, stdio });
    this.log.record(this.#process.stderr);
    this.#process.stderr.on("data", (text) => process.stderr.write(text));
    await until(
      () =>
        fetch(`${this.url}/v1/whoami`).then(
          () => true,
          () => false,
        ),
      "the server answers",
    );
  }

  /** Ends the process without a word, as a crash does; or in order, with `SIGTERM`. */
  async kill(signal = "SIGKILL") {
    if (this.#process.exitCode !== null || this.#process.signalCode !== null) return;
    const exited = once(this.#process, "close");
    this.#process.kill(signal);
    const deadline = setTimeout(() => this.#process.kill("SIGKILL"), EXIT_TIMEOUT_MS);
    const [, endedBy] = await exited.finally(() => clearTimeout(deadline));
    if (endedBy === "SIGKILL" && signal !== "SIGKILL") {
      throw new Error(`the server did not exit within ${EXIT_TIMEOUT_MS} ms of ${signal}`);
    }
  }

  async stop() {
    if (!this.isOwn) return;
    await this.kill();
    await rm(this.#folder, { recursive: true, force: true });
    this.log.check();
  }

  /** Runs SQL directly on the database, from another process. */
  sql(...args) {
    return promisify(execFile)(resolve(process.env.TIDINGS_BIN), ["sql", ...args], { cwd: this.#folder });
  }

  /** Publishes a document and returns its version's position. */
  async write(path, body) {
    const answer = await fetch(`${this.url}/v1/documents${path}`, { method: "PUT", body });
    if (!answer.ok)
      throw new Error(`PUT ${path} answered ${answer.status}: ${await answer.text()}`);
    return answer.headers.get("Tidings-Cursor");
  }
}

/** Below the ephemeral range, and between the ports of the Rust tests and of the manual. */
const FIRST_PORT = 20_000;
const PORT_COUNT = 4_000;

/**
 * A free port that no other test is given. It stays unbound while its server starts or restarts, so
 * this process reserves it by listening on the port that is `PORT_COUNT` higher.
 */
export async function freePort() {
  for (;;) {
    const port = FIRST_PORT + randomInt(PORT_COUNT);
    const reservation = await tryListen(port + PORT_COUNT);
    reservation?.unref();
    const probe = reservation && (await tryListen(port));
    if (!probe) continue;
    probe.close();
    await once(probe, "close");
    return port;
  }
}

async function tryListen(port) {
  const server = createServer().listen(port, "127.0.0.1");
  return once(server, "listening").then(
    () => server,
    () => undefined,
  );
}
