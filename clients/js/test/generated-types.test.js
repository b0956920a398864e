/** Compiles the code in `generated-types` against what `tidings types` prints for that project. */

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { cp, mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { test } from "node:test";

import { noBinary } from "./support/tidings.js";

const CLIENT = join(import.meta.dirname, "..");
const TSC_FLAGS = ["--strict", "--noEmit", "--skipLibCheck", "--module", "nodenext"];

test("generated types reveal wrong entities, columns and events", { skip: noBinary }, async (t) => {
  const cwd = await mkdtemp(join(tmpdir(), "tidings-types-"));
  t.after(() => rm(cwd, { recursive: true }));
  await cp(join(import.meta.dirname, "generated-types"), cwd, { recursive: true });
  await writeFile(join(cwd, "package.json"), '{ "type": "module" }');
  await mkdir(join(cwd, "node_modules/@tidings"), { recursive: true });
  await symlink(CLIENT, join(cwd, "node_modules/@tidings/client"));
  await symlink(join(CLIENT, "node_modules/svelte"), join(cwd, "node_modules/svelte"));
  const env = { ...process.env, TIDINGS_DATABASE_URL: "sqlite:app.db" };
  const run = (program, ...args) => {
    const { status, stdout, stderr } = spawnSync(program, args, { cwd, env, encoding: "utf8" });
    assert.equal(status, 0, stdout + stderr);
    return stdout;
  };
  const tidings = resolve(process.env.TIDINGS_BIN);
  run(tidings, "sql", "--create", "--file", "schema.sql");
  await writeFile(join(cwd, "tidings.gen.ts"), run(tidings, "types"));

  const tsc = join(CLIENT, "node_modules/.bin/tsc");
  run(tsc, ...TSC_FLAGS, "correct.ts");
  run(tsc, ...TSC_FLAGS, "correct.ts", "mistakes.ts");
});
