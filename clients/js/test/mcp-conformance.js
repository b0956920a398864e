/**
 * Runs the MCP conformance scenarios that need no fixture tools or resources. It is not part of
 * `npm test`, because it installs the suite with npm.
 */

import { execFileSync, spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { LEGACY, MODERN, startServer } from "./support/mcp.js";

const SUITE = "@modelcontextprotocol/conformance@0.2.0-alpha.12";
const BOTH = [
  "dns-rebinding-protection",
  "prompts-list",
  "resources-list",
  "server-sse-multiple-streams",
  "tools-list",
];
const SCENARIOS = {
  [MODERN]: [
    ...BOTH,
    "caching",
    "http-header-validation",
    "sep-2164-resource-not-found",
    "server-stateless",
  ],
  [LEGACY]: [...BOTH, "ping", "server-initialize", "server-session-lifecycle"],
};

/** Checks that call tools which only the suite's own server has. */
const NEED_FIXTURES = [
  "server-stateless:sep-2575-http-server-no-independent-requests-on-stream",
  "server-stateless:sep-2575-missing-capability-http-400",
  "server-stateless:sep-2575-server-no-log-without-loglevel",
  "server-stateless:sep-2575-server-rejects-undeclared-capability",
  "server-stateless:sep-2575-server-sends-tools-list-changed-on-subscription",
];

const target = fileURLToPath(new URL("../../../target", import.meta.url));
const directory = join(target, "mcp-conformance");
const stdio = "inherit";
process.env.TIDINGS_BIN ??= join(process.env.CARGO_TARGET_DIR ?? target, "debug/tidings");

execFileSync("npm", ["install", "--prefix", directory, "--loglevel=error", SUITE], { stdio });
const baseline = join(directory, "expected-failures.yml");
writeFileSync(baseline, JSON.stringify({ server: NEED_FIXTURES }));

let stop;
const server = await startServer({ after: (action) => (stop = action) });
try {
  await server.write("/notes/plan.md", "# Plan");
  for (const [revision, scenarios] of Object.entries(SCENARIOS)) {
    for (const scenario of scenarios) {
      const args = [join(directory, "node_modules/.bin/conformance"), "server"];
      args.push("--url", `${server.url}/mcp`, "--spec-version", revision, "--scenario", scenario);
      args.push("--expected-failures", baseline);
      const { status, stdout, stderr } = spawnSync(process.execPath, args, {
        cwd: directory,
        encoding: "utf8",
      });
      process.stdout.write(`${revision} ${scenario}: ${stdout.match(/Passed: .*/)?.[0]}\n`);
      if (status === 0) continue;
      process.stdout.write(stdout + stderr);
      process.exitCode = 1;
    }
  }
} finally {
  await stop();
}
