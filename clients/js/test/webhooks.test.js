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
  const server = new Tidings(`
    [webhooks.notes]
    scope = "doc:/notes/"
    url = "http://127.0.0.1:${receiver.address().port}"
    secret = "${SECRET}"`);
  server.log.expect("a webhook is failing");
  const [browser] = await Promise.all([launch(), server.start()]);
  t.after(() => Promise.all([browser.close(), server.stop(), receiver.close()]));
  const page = await browser.newPage();
  page.setDefaultTimeout(60_000);
  await page.goto(`${server.url}/console`);
  const row = page.locator("tr", { hasText: "doc:/notes/" });
  await row.getByText("active").waitFor();

  await fetch(`${server.url}/v1/documents/notes/thé.md`, { method: "PUT", body: "# Tea" });
  const notice = page.locator(".notice", { hasText: "The webhook notes is failing" });
  await notice.getByText("the receiver responded with 503").waitFor();
  assert.equal(messages[0].data[0].name, "/notes/thé.md");

  status = 200;
  await notice.waitFor({ state: "detached" });
  assert.match(await row.innerText(), /active\s+\S+( \S+)?\s+1\s+0\s.*responded with 503/);
});
