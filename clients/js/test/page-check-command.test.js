/** The command `tidings-check-page`, as a user runs it. */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cp, mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { fileURLToPath } from "node:url";

import { GallerySite } from "./gallery/site.js";
import { skip } from "./support/browser.js";

const DIST = fileURLToPath(new URL("../dist", import.meta.url));
const CHROMIUM = process.env.TIDINGS_CHROMIUM ? ["--chromium", process.env.TIDINGS_CHROMIUM] : [];
const LOGIN_FORM = `<form action="/session">
  <input name="user"><input name="password" type="password"><button>Sign in</button></form>`;

function run(flags, dist = DIST) {
  const command = [join(dist, "page-check/command.js"), "--rest-ms=0", ...CHROMIUM, ...flags];
  return new Promise((resolve) => {
    execFile(process.execPath, command, (error, stdout, stderr) =>
      resolve({ status: error?.code ?? 0, stdout, stderr }),
    );
  });
}

async function temporaryFolder(context) {
  const folder = await mkdtemp(join(tmpdir(), "tidings-check-"));
  context.after(() => rm(folder, { recursive: true }));
  return folder;
}

/** Returns the URL of a site that needs a login, and the flag for a write to it. */
async function serve(context, script) {
  const site = await new GallerySite({ body: () => "", script }).serve(context);
  const { render } = site;
  site.render = (request) => {
    if (request.path === "/write") site.write("visit");
    if (request.path === "/session?user=ada&password=secret") {
      return { status: 303, headers: { Location: "/", "Set-Cookie": "user=ada" } };
    }
    const isSignedIn = request.headers.cookie?.includes("user=ada");
    return isSignedIn ? render(request) : { body: LOGIN_FORM, isLive: false };
  };
  return [site.url, "--write", `node -p 'fetch("${site.url}/write")'`];
}

describe("with Chromium", { skip, concurrency: true }, () => {
  test("it signs in, runs the write, and prints only JSON", async (context) => {
    const folder = await temporaryFolder(context);
    const flags = ["--login=/login", "--user=ada", "--password=secret", "--json"];
    const result = await run([...(await serve(context)), ...flags, "--screenshots", folder]);
    assert.equal(result.status, 0, result.stderr);
    assert.equal(JSON.parse(result.stdout).writes[0].idle.outcome, "in place");
    assert.deepEqual((await readdir(folder)).sort(), ["1-idle-fresh.png", "1-idle.png"]);
  });

  test("a damaged page exits with 1", async (context) => {
    const script = 'addEventListener("tidings:updated", () => { throw new Error("broken"); });';
    const { status, stdout } = await run([...(await serve(context, script)), "--cookie=user=ada"]);
    assert.match(stdout, /^FAIL .*broken/s);
    assert.equal(status, 1);
  });

  test("with a duration, it prints the figures of steady writes", async (context) => {
    const flags = ["--cookie=user=ada", "--duration-ms=1", "--interval-ms=1", "--seed=2"];
    const { status, stdout, stderr } = await run([...(await serve(context)), ...flags]);
    assert.equal(status, 0, stderr);
    assert.match(stdout, /^pass .*updates in place.*under a notice.*wrong records: 0/s);
  });

  test("a write that fails exits with 2", async (context) => {
    const [url] = await serve(context);
    const { status, stderr } = await run([url, "--cookie=user=ada", "--write=exit 3"]);
    assert.match(stderr, /the write ended with 3/);
    assert.equal(status, 2);
  });
});

test("a wrong option is named", async (context) => {
  const flags = await serve(context);
  for (const wrong of ["--clicks=many", '--action={"type":"input"}', "--user=ada", "--seed=2"]) {
    const { status, stderr } = await run([...flags, wrong]);
    assert.ok(stderr.includes(wrong.split("=")[0]), stderr);
    assert.equal(status, 2);
  }
});

test("without Playwright, it says what to install", async (context) => {
  const folder = await temporaryFolder(context);
  await writeFile(join(folder, "package.json"), '{ "type": "module" }');
  for (const name of ["page-check", "page-check.js"]) {
    await cp(join(DIST, name), join(folder, name), { recursive: true });
  }
  const { status, stderr } = await run(await serve(context), folder);
  assert.match(stderr, /npm install --save-dev playwright-core/);
  assert.equal(status, 2);
});
