/** The fixtures fail a test whose server logs a repair or an unexpected warning. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { noBinary as skip, Tidings } from "./support/tidings.js";

test("an unexpected warning or a repair fails the test file", { skip }, async (t) => {
  const report = t.mock.method(console, "error", () => {});
  const server = await new Tidings('[serve]\nlog = "off"\n').start();
  t.after(() => server.kill());
  await fetch(`${server.url}/v1/whoami`, { headers: { Origin: "https://other.example" } });

  async function failureAtStop() {
    await server.stop();
    const hasFailed = process.exitCode === 1;
    process.exitCode = 0;
    return hasFailed ? report.mock.calls.at(-1).arguments[0].message : "none";
  }

  assert.match(await failureAtStop(), /is not allowed on host/);
  server.log.expect("is not allowed on host", "repaired");
  assert.equal(await failureAtStop(), "none");
  server.log.text += "00:00:00Z  WARN rows: repaired a result that differed from the database\n";
  assert.match(await failureAtStop(), /repaired a result/);
});
