/** Starts Tidings with the project's declarations and an empty database. */

import { execFileSync, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

export default async function startTidings({ provide }) {
  const folder = mkdtempSync(join(tmpdir(), "tidings-"));
  const secret = randomBytes(32).toString("hex");
  const env = {
    ...process.env,
    TIDINGS_DATABASE_URL: `sqlite:${join(folder, "test.db")}`,
    TIDINGS_AUTH_JWT_SECRET: secret,
    TIDINGS_SERVE_DATA: join(folder, "data"),
    TIDINGS_SERVE_HTTP: "127.0.0.1:0", // any free port
    TIDINGS_SERVE_MARK: "127.0.0.1:0",
    TIDINGS_SERVE_ADMIN: "127.0.0.1:0",
  };
  execFileSync("tidings", ["sql", "--create", "--file", "schema.sql"], { env });
  execFileSync("tidings", ["check"], { env });
  const server = spawn("tidings", ["serve"], { env });
  const exited = once(server, "close");
  let log = "";
  const url = await new Promise((resolve, reject) => {
    exited.then(() => reject(new Error(log)));
    server.stderr.on("data", (text) => {
      log += text;
      const found = /HTTP API +(\S+)\s/.exec(log);
      if (found) resolve(found[1]);
    });
  });
  provide("tidings", { url, secret });
  return async () => {
    server.kill();
    await exited;
    rmSync(folder, { recursive: true });
  };
}
