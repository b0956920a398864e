/**
 * Runs the tests in `task-list` as a user would: with Vitest, jsdom and `tidings` on `PATH`. The
 * guides to React, offline use and testing quote that project.
 */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cp, mkdtemp, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";

import { install } from "./front-ends/build.js";
import { noBinary } from "./support/tidings.js";

const PROJECT = join(import.meta.dirname, "task-list/");

test("the task list's components pass their tests", { skip: noBinary }, async (t) => {
  await install("../task-list");
  // Node resolves a linked package's imports from its real folder, which has another React.
  const client = join(PROJECT, "node_modules/@tidings/client");
  await rm(client, { recursive: true, force: true });
  for (const name of ["dist", "package.json"]) {
    await cp(join(import.meta.dirname, "..", name), join(client, name), { recursive: true });
  }
  const folder = await mkdtemp(join(tmpdir(), "tidings-task-list-"));
  t.after(() => rm(folder, { recursive: true }));
  await symlink(resolve(process.env.TIDINGS_BIN), join(folder, "tidings"));
  const env = {
    ...process.env,
    PATH: [folder, join(PROJECT, "node_modules/.bin"), process.env.PATH].join(":"),
    TIDINGS_DATABASE_URL: `sqlite:${join(folder, "types.db")}`,
  };
  const run = async (program, ...args) =>
    (await promisify(execFile)(program, args, { cwd: PROJECT, env })).stdout;
  await run("tidings", "sql", "--create", "--file", "schema.sql");
  await writeFile(join(PROJECT, "src/tidings.gen.ts"), await run("tidings", "types"));
  const tsc = join(import.meta.dirname, "../node_modules/.bin/tsc");
  const strict = ["--ignoreConfig", "--strict", "--noEmit", "--skipLibCheck", "--jsx", "react-jsx"];
  await run(tsc, ...strict, "src/offline.tsx").catch(({ stdout }) => assert.fail(stdout));

  const reportPath = join(folder, "report.json");
  const flags = ["--config=test/loaded-machine.config.js", "--reporter=json"];
  // The report says more about a failure than the exit status.
  await run("vitest", "run", ...flags, `--outputFile=${reportPath}`).catch(() => {});
  const report = JSON.parse(await readFile(reportPath, "utf8"));
  const failures = report.testResults.flatMap(({ message, assertionResults }) => [
    message,
    ...assertionResults.flatMap(({ failureMessages }) => failureMessages),
  ]);
  assert.deepEqual(failures.filter(Boolean), []);
  assert.deepEqual([report.success, report.numPassedTests], [true, 8]);
});
