/** Builds and starts a Next.js application, with the tracker's packages. */

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { cp, mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { until } from "./clock.js";
import { freePort, LAUNCHER } from "./tidings.js";

const REPOSITORY = fileURLToPath(new URL("../../../..", import.meta.url));
const CLIENT = join(REPOSITORY, "clients/js");
const PACKAGES = join(REPOSITORY, "examples/tracker/node_modules");
const NEXT = join(PACKAGES, "next/dist/bin/next");

export class NextApp {
  #processes = [];

  async install(variables, source = "test/record/next-app") {
    await mkdir(join(REPOSITORY, "target"), { recursive: true });
    this.folder = await mkdtemp(join(REPOSITORY, "target/next-app-"));
    this.env = { ...process.env, ...variables, REPOSITORY, NEXT_TELEMETRY_DISABLED: "1" };
    await cp(join(CLIENT, source), this.folder, { recursive: true });
    await writeFile(join(this.folder, "package.json"), '{ "type": "module" }');
    const modules = join(this.folder, "node_modules");
    for (const name of ["dist", "package.json"]) {
      await cp(join(CLIENT, name), join(modules, "@tidings/client", name), { recursive: true });
    }
    for (const name of ["next", "react", "react-dom", "@libsql"]) {
      await symlink(join(PACKAGES, name), join(modules, name));
    }
  }

  build() {
    const options = { cwd: this.folder, env: this.env };
    return promisify(execFile)(process.execPath, [NEXT, "build"], options);
  }

  /** Returns the URL of a new `next start`. */
  async start(variables = {}) {
    const port = await freePort();
    const command = [process.execPath, NEXT, "start", "-H", "127.0.0.1", "-p", port];
    const [program, ...args] = [...LAUNCHER, ...command];
    const stdio = ["ignore", "ignore", "inherit"];
    const env = { ...this.env, ...variables };
    this.#processes.push(spawn(program, args, { cwd: this.folder, env, stdio }));
    const url = `http://127.0.0.1:${port}`;
    await until(() => fetch(`${url}/plain`).catch(() => false));
    return url;
  }

  async stop() {
    for (const child of this.#processes) {
      if (child.kill("SIGKILL")) await once(child, "exit");
    }
    if (this.folder) await rm(this.folder, { recursive: true, force: true });
  }
}
