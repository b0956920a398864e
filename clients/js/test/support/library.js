/** Servers for the library's tests and benchmark, at the addresses that their banners name. */

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { promisify } from "node:util";

import { until } from "./clock.js";
import { ServerLog } from "./server-log.js";
import { LAUNCHER, serverEnvironment } from "./tidings.js";

export class LibraryServer {
  log = new ServerLog();
  #process;
  #folder;

  /** `args` is `serve` or `relay` and its flags. `prepare` runs before the server starts. */
  static async start(args, prepare = async () => {}) {
    const server = new LibraryServer();
    server.#folder = await mkdtemp(join(tmpdir(), "tidings-library-"));
    try {
      await prepare(server);
      await server.#launch(args);
    } catch (error) {
      await server.stop();
      throw error;
    }
    return server;
  }

  get folder() {
    return this.#folder;
  }

  get pid() {
    return this.#process.pid;
  }

  async #launch(args) {
    const listeners = ["--http", "--mark", "--admin"].flatMap((flag) => [flag, "127.0.0.1:0"]);
    const [program, ...rest] = [...LAUNCHER, binary(), ...args, "--data", "data", ...listeners];
    this.#process = spawn(program, rest, {
      cwd: this.#folder,
      env: serverEnvironment(args[0]),
      stdio: ["ignore", "ignore", "pipe"],
    });
    this.log.record(this.#process.stderr);
    await until(() => this.log.text.includes("/readyz\n") || this.#process.exitCode !== null);
    const address = (pattern) => this.log.text.match(pattern)?.[1];
    this.url = address(/library +(\S+)\/library\//);
    this.mark = address(/documents +(mark:\S+)/);
    this.admin = address(/health +(\S+)\/readyz/);
    if (!this.url) throw new Error(this.log.text);
  }

  /** Runs a command in the server's folder, and returns its output. */
  async run(...args) {
    const options = { cwd: this.#folder, maxBuffer: 64 << 20 };
    return (await promisify(execFile)(binary(), args, options)).stdout.trim();
  }

  async request(method, path, body, token) {
    const headers = token ? { authorization: `Bearer ${token}` } : {};
    const response = await fetch(`${this.url}/v1/documents${path}`, { method, body, headers });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path}: ${text}`);
    return { text, headers: response.headers };
  }

  async metric(name) {
    const text = await (await fetch(`${this.admin}/metrics`)).text();
    return Number(text.match(new RegExp(`^tidings_library_${name} (\\d+)`, "m"))[1]);
  }

  async stop() {
    if (this.#process?.exitCode === null && this.#process.kill("SIGKILL")) {
      await once(this.#process, "close");
    }
    await rm(this.#folder, { recursive: true, force: true });
    this.log.check();
  }
}

function binary() {
  return resolve(process.env.TIDINGS_BIN);
}
