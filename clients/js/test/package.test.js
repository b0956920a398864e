/** What is published, as a user gets it: packed, installed in an empty folder, and used there. */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { build } from "esbuild";

import { skip, Tidings } from "./support/tidings.js";

const root = fileURLToPath(new URL("..", import.meta.url));
const run = (file, args, options) =>
  promisify(execFile)(file, args, { timeout: 120_000, killSignal: "SIGKILL", ...options });

/** Follows a folder and says what is written there first. */
const PROGRAM = `
import { connect } from "@tidings/client";

const client = connect({ url: process.argv[2] });
const watch = client.watch("/package/");
await watch.open();
console.log("open");
for await (const notice of watch) {
  if (notice.kind === "change") {
    console.log(notice.name);
    break;
  }
}
client.close();
`;

let folder;
let packed;

before(async () => {
  folder = await mkdtemp(join(tmpdir(), "tidings-package-"));
  // What "prepack" makes was made before the tests, and other tests use it meanwhile.
  const pack = ["pack", "--json", "--ignore-scripts", "--pack-destination", folder];
  [packed] = JSON.parse((await run("npm", pack, { cwd: root })).stdout);
  await writeFile(join(folder, "package.json"), '{ "private": true, "type": "module" }');
  const install = ["install", "--offline", "--no-audit", "--no-fund", join(folder, packed.filename)];
  await run("npm", install, { cwd: folder });
  await writeFile(join(folder, "program.js"), PROGRAM);
});

after(() => rm(folder, { recursive: true, force: true }));

test("the package holds what is used, what it was made of, and its licences", async () => {
  const paths = packed.files.map(({ path }) => path);
  for (const path of paths) {
    const flat = path.replace(/^(dist|src)(\/[a-z-]+)+\//, "$1/");
    assert.match(flat, /^(dist\/[\w-]+\.(js|js\.map|d\.ts)|src\/[\w-]+\.(js|ts|d\.ts)|[\w-]+(\.md|\.json)?)$/);
  }
  const beside = paths.filter((path) => !path.includes("/")).sort();
  assert.deepEqual(beside, ["LICENSE-APACHE", "LICENSE-MIT", "README.md", "package.json"]);
  for (const licence of ["LICENSE-APACHE", "LICENSE-MIT"]) {
    const read = (place) => readFile(join(place, licence), "utf8");
    assert.equal(await read(root), await read(join(root, "../..")));
  }
  const readme = await readFile(join(root, "README.md"), "utf8");
  assert.doesNotMatch(readme, /\]\((?!https?:|#)/, "a link leads out of the package");
});

for (const [module, resolution] of [
  ["node16", "node16"],
  ["esnext", "bundler"],
]) {
  test(`a typed program finds the types by ${resolution}`, async () => {
    const usage = await readFile(join(root, "test/types/usage.ts"), "utf8");
    const file = join(folder, `${resolution}.ts`);
    await writeFile(file, usage.replace("../../dist/index.js", "@tidings/client"));
    const flags = ["--noEmit", "--strict", "--target", "es2022", "--module", module];
    flags.push("--moduleResolution", resolution, "--ignoreConfig", file);
    const checked = run(join(root, "node_modules/.bin/tsc"), flags, { cwd: folder });
    await checked.catch(({ stdout }) => assert.fail(stdout));
  });
}

test("its command accepts the manual's flags", async () => {
  const flags = ["--ignore=.clock", "--try-morph", "--allow-saves", "--help"];
  // An unknown flag fails the command even with `--help`.
  const { stdout } = await run(join(folder, "node_modules/.bin/tidings-check-page"), flags);
  assert.match(stdout, /^Usage/);
});

test("it follows a server from Node and from a bundle", { skip }, async (t) => {
  const server = await new Tidings().start();
  t.after(() => server.stop());
  const bundle = join(folder, "bundle.js");
  const entryPoints = [join(folder, "program.js")];
  await build({ entryPoints, bundle: true, platform: "browser", format: "esm", outfile: bundle });
  for (const program of ["program.js", "bundle.js"]) {
    const running = run(process.execPath, [program, server.url], { cwd: folder });
    const opened = new Promise((resolve) => running.child.stdout.once("data", resolve));
    await Promise.race([opened, running]);
    await server.write(`/package/${program}.md`, "x");
    assert.equal((await running).stdout, `open\n/package/${program}.md\n`);
  }
});
