import { spawnSync } from "node:child_process";
import { appendFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

const XTASK =
  process.env.TIDINGS_XTASK ??
  fileURLToPath(new URL("../../../../target/debug/xtask", import.meta.url));

/** Returns the `path` of a program in tests/tools/src/catalog.rs, and its tests' `skip` option. */
export function findTool(name) {
  const { status, stdout, stderr } = spawnSync(XTASK, ["which", name], { encoding: "utf8" });
  const reason =
    stderr?.replace("error: ", "").trim() ?? `what needs ${name}: use cargo xtask test`;
  return { path: stdout?.trim(), skip: skipUnless(status === 0, reason) };
}

/**
 * Returns a test's `skip` option. `reason` reads "what is skipped: how to enable it" and is
 * appended to the file named by `TIDINGS_SKIPPED`. With `CI=true`, throws instead of skipping.
 */
export function skipUnless(isAvailable, reason) {
  if (isAvailable) return false;
  if (process.env.CI === "true") throw new Error(`CI=true forbids skipping ${reason}`);
  if (process.env.TIDINGS_SKIPPED) appendFileSync(process.env.TIDINGS_SKIPPED, `${reason}\n`);
  return reason;
}
