/** Builds the tracker, and starts Next.js and Tidings. README.md lists the settings. */

import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { API, PAGE, PORT, startTidings } from "../launch.mjs";
import { build, ENV, HERE } from "./build.mjs";

/** The key that signs the login's cookies. It is kept so that sessions survive a restart. */
function authSecret() {
  const path = "auth.secret";
  if (!existsSync(path)) writeFileSync(path, randomBytes(32).toString("hex"), { mode: 0o600 });
  return readFileSync(path, "utf8");
}

/** Runs Next.js in this process, so that it cannot outlive the command. */
async function serveApp(tidings) {
  build();
  const token = execFileSync(tidings, ["token", "add", "--sql", "--expires", "30d"], {
    stdio: "pipe",
  });
  process.env.TIDINGS_TOKEN = String(token).trim();
  const { default: next } = await import("next");
  const app = next({ dir: HERE, hostname: "127.0.0.1", port: PORT });
  await app.prepare();
  const server = createServer(app.getRequestHandler()).listen(PORT, "127.0.0.1");
  await once(server, "listening").catch((error) => {
    throw new Error(`${error.message}; set PORT to another port`);
  });
}

async function main() {
  process.chdir(HERE);
  Object.assign(process.env, {
    ...ENV,
    BETTER_AUTH_URL: PAGE,
    BETTER_AUTH_SECRET: authSecret(),
    TIDINGS_URL: API,
    TIDINGS_AUTH_JWT_SECRET: randomBytes(32).toString("hex"),
  });
  const { tidings } = await startTidings(HERE, serveApp);
  console.log(
    `\nThe tracker is at ${PAGE}/ (Ctrl-C stops it). To change it from another terminal:\n`,
  );
  console.log(
    `  cd ${HERE}\n  ${tidings} sql "update issues set status = 'done' where id = 144"\n`,
  );
}

await main().catch((error) => {
  console.error(`Cannot run the tracker: ${error.message}`);
  process.exit(1);
});
