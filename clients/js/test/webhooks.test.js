/** A webhook that the Standard Webhooks library verifies, and its state in the console. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { Webhook } from "standardwebhooks";

import { launch, skip } from "./support/browser.js";
import { Tidings } from "./support/tidings.js";

const SECRET = `whsec_${btoa("the key that signs test webhooks")}`;

test("the console shows a failing webhook until its receiver recovers", { skip }, async (t) => {
  let status = 503;
  const messages = [];
  const receiver = createServer(async (request, response) => {
    messages.push(new Webhook(SECRET).verify(await text(request), request.headers));
    response.writeHead(status).end();
  });
  await once(receiver.listen(0, "127.0.0.1"), "listening");
  const host = `127.0.0.1:${receiver.address().port}`;
  const server = new Tidings(`
    [webhooks.notes]
    scope = "doc:/notes/"
    url = "http://${host}/private-path?key=private-key"
    secret = "${SECRET}"`);
  server.log.expect("a webhook is failing");
  const [browser] = await Promise.all([launch(), server.start()]);
  t.after(() => Promise.all([browser.close(), server.stop(), receiver.close()]));
  const page = await browser.newPage();
  page.setDefaultTimeout(60_000);
  const failures = [];
  page.on("response", (response) => response.ok() || failures.push(response.url()));
  await page.goto(`${server.url}/console`);
  const row = page.locator("tr", { hasText: "doc:/notes/" });
  await row.getByText("active").waitFor();

  await fetch(`${server.url}/v1/documents/notes/thé.md`, { method: "PUT", body: "# Tea" });
  const notice = page.locator(".notice", { hasText: "The webhook notes is failing" });
  await notice.getByText("the receiver responded with 503").waitFor();
  assert.equal(messages[0].data[0].name, "/notes/thé.md");
  await notice.getByText(`It posts to ${host}. At least 1 item is waiting.`).waitFor();
  const cell = (title) => row.locator(`[data-title="${title}"]`);
  assert.equal(await cell("Host").innerText(), host);
  assert.equal(await cell("Waiting").innerText(), "1");
  const activity = await fetch(`${server.url}/v1/console/activity`);
  assert.doesNotMatch(await activity.text(), /private-/);

  const desktop = page.viewportSize();
  await page.setViewportSize({ width: 360, height: 740 });
  for (const title of ["Host", "State", "Waiting", "Last error"]) {
    const { x, width } = await cell(title).boundingBox();
    assert.ok(x + width <= 360, `${title} fits a phone`);
  }
  await page.setViewportSize(desktop);

  status = 200;
  await notice.waitFor({ state: "detached" });
  assert.match(await row.innerText(), /active\s+\S+( \S+)?\s+1\s+0\s.*responded with 503/);
  assert.equal(await cell("Waiting").innerText(), "0");
  assert.deepEqual(failures, [], "no request fails on a server without a database");
});
