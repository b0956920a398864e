/**
 * Runs the page tests of each release, unedited, against the working tree:
 *
 *     TIDINGS_BIN=target/debug/tidings node tests/releases/pages/run.mjs [COMMIT [FILE...]]
 *
 * It fails if a test fails that `releases.mjs` does not excuse, or if an excused one does not fail.
 */

import { execFileSync } from "node:child_process";
import * as fs from "node:fs";
import { dirname, join, resolve } from "node:path";
import { run } from "node:test";

import { FRONT_ENDS, installFrontEnds, ROOT } from "./packages.mjs";
import { EXCEPTIONS, MOVED_FOLDERS, RELEASES } from "./releases.mjs";

const CLIENT = "clients/js";
/** The gallery, which is the longest file, takes several minutes on a busy machine. */
const FILE_TIMEOUT_MS = 20 * 60_000;

/** The packages that only some files need. A bundler refuses links that lead out of its project. */
const PACKAGES = {
  drafts: FRONT_ENDS,
  "front-ends": FRONT_ENDS,
  scenarios: "examples/tracker",
};

/** Fills `folder` with the tests of a release, their packages, and today's client. */
async function stage(commit, files, folder) {
  const prepare = (path) => {
    fs.mkdirSync(dirname(join(folder, path)), { recursive: true });
    return join(folder, path);
  };
  const archive = prepare("tests.tar");
  const paths = [`${CLIENT}/test`, `${CLIENT}/tsconfig.json`, "*/tolerated-warnings.txt"];
  execFileSync("git", ["archive", "--output", archive, commit, ...paths], { cwd: ROOT });
  execFileSync("tar", ["-xf", archive], { cwd: folder });
  for (const path of ["package.json", "dist", "src"].map((name) => join(CLIENT, name))) {
    fs.cpSync(join(ROOT, path), prepare(path), { recursive: true });
  }
  for (const [before, today] of Object.entries(MOVED_FOLDERS)) {
    for (const tree of ["src", "dist"]) {
      linkFiles(join(folder, CLIENT, tree, today), join(folder, CLIENT, tree, before));
    }
  }
  for (const path of [`${CLIENT}/node_modules`, "clients/php"]) {
    fs.symlinkSync(join(ROOT, path), prepare(path));
  }
  for (const project of new Set(files.flatMap((file) => PACKAGES[file] ?? []))) {
    const installed = project === FRONT_ENDS ? await installFrontEnds() : join(ROOT, project);
    linkPackages(installed, dirname(prepare(`${project}/node_modules`)));
  }
  for (const [path, source] of Object.entries(RELEASES[commit].modules)) {
    // An import without an extension would prefer the link to today's module.
    fs.rmSync(prepare(path).replace(/\.js$/, ".ts"), { force: true });
    fs.writeFileSync(prepare(path), source);
  }
}

/** Links each file, because a stand-in in a linked folder would also replace today's module. */
function linkFiles(from, to) {
  fs.mkdirSync(to);
  for (const entry of fs.readdirSync(from, { withFileTypes: true })) {
    const link = entry.isDirectory() ? linkFiles : fs.symlinkSync;
    link(join(from, entry.name), join(to, entry.name));
  }
}

/** Hard-links the installed packages. Today's tests may be replacing their copy of the client. */
function linkPackages(from, to) {
  const modules = join(from, "node_modules");
  if (!fs.existsSync(modules)) {
    throw new Error(`${modules} is missing; \`cargo xtask test browser\` installs it`);
  }
  const packages = fs.readdirSync(modules).filter((name) => !/^(@tidings|\.(?!bin))/.test(name));
  fs.mkdirSync(join(to, "node_modules"));
  execFileSync("cp", ["-al", ...packages, join(to, "node_modules")], { cwd: modules });
  // The release's `install` finds this stamp, and leaves the packages as they are.
  const lock = join(to, "package-lock.json");
  if (fs.existsSync(lock)) fs.copyFileSync(lock, join(to, "node_modules/.installed"));
}

/** Returns the `name` of each test in a file, and its `error` if it has failed. */
async function resultsOf(path) {
  const results = [];
  for await (const { type, data } of run({ files: [path], timeout: FILE_TIMEOUT_MS })) {
    if (type === "test:stderr") process.stderr.write(data.message);
    // `cargo xtask` takes a long silence for a stuck test.
    if (type === "test:pass") process.stdout.write(".");
    if (type === "test:pass" && !data.skip && data.details.type !== "suite") {
      results.push({ name: data.name });
    } else if (type === "test:fail" && data.details.error.failureType !== "subtestsFailed") {
      results.push({ name: data.name, error: data.details.error });
    }
  }
  return results;
}

/** Prints the outcome of a file. Returns true if it is the one that the table predicts. */
function report(commit, file, results) {
  const excused = EXCEPTIONS.filter((row) => row.commit === commit && row.file === file);
  const failed = results.filter((result) => result.error);
  const problems = [
    ...failed
      .filter(({ name }) => !excused.some(({ test }) => test === name))
      .map(({ name, error }) => `FAILED: ${name}\n${error.cause?.stack ?? error.message}`),
    ...excused
      .filter(({ test, mayPass }) => !mayPass && !failed.some(({ name }) => name === test))
      .map(({ test }) => `NO LONGER FAILS, so remove its exception: ${test}`),
  ];
  if (!results.length) problems.push("NO TEST RAN");
  const passed = results.length - failed.length;
  const verdict = problems.length ? "FAIL" : "ok";
  console.log(`\n${verdict} ${commit} ${file}: ${passed} passed of ${results.length}`);
  for (const problem of problems) console.log(problem);
  return problems.length === 0;
}

const [chosenCommit, ...chosenFiles] = process.argv.slice(2);
const commits = Object.keys(RELEASES);
if (chosenCommit && !commits.includes(chosenCommit)) {
  throw new Error(`${chosenCommit} is not in releases.mjs, which has ${commits.join(", ")}`);
}
if (!process.env.TIDINGS_BIN) throw new Error("set TIDINGS_BIN to the working tree's server");
// With CI=true, a file fails instead of skipping its tests.
Object.assign(process.env, { CI: "true", TIDINGS_BIN: resolve(process.env.TIDINGS_BIN) });
// CI runs these recipes of a release, and `--matrix` runs the others too.
if (process.env.TIDINGS_XTASK && !process.env.TIDINGS_MATRIX) {
  process.env.TIDINGS_FRONT_ENDS ??= "sveltekit,apollo,urql,rtk-query,angular";
}
// `cargo xtask` has built the client, and its other tests are reading it.
if (!process.env.TIDINGS_XTASK) {
  execFileSync("npm", ["run", "--silent", "build"], { cwd: join(ROOT, CLIENT), stdio: "inherit" });
}

// Hard links cannot lead to another file system, such as that of /tmp.
fs.mkdirSync(join(ROOT, "target"), { recursive: true });
for (const commit of chosenCommit ? [chosenCommit] : commits) {
  const files = chosenFiles.length ? chosenFiles : RELEASES[commit].files;
  const folder = fs.mkdtempSync(join(ROOT, `target/pages-${commit}-`));
  try {
    await stage(commit, files, folder);
    for (const file of files) {
      const results = await resultsOf(join(folder, CLIENT, "test", `${file}.test.js`));
      if (!report(commit, file, results)) process.exitCode = 1;
    }
  } finally {
    fs.rmSync(folder, { recursive: true });
  }
}
