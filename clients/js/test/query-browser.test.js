/** Query libraries in Chromium, and during server rendering. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { join } from "node:path";
import { test } from "node:test";

import { instrument, liveHandler } from "@tidings/client/record";
import Database from "better-sqlite3";

import { launch, skip } from "./support/browser.js";
import { bundlePage } from "./support/bundle.js";
import { Tidings } from "./support/tidings.js";

const CONFIG = `
[database]
url = "sqlite:app.db"
[recordings]
# The tests count requests.
verify_after = "off"
tables = ["*"]
`;
const SCHEMA = `create table words (id integer primary key, word text not null);
  insert into words values (1, 'a'), (2, 'b'), (3, 'c')`;

async function listen(t, handler) {
  const server = createServer(handler).listen(0, "127.0.0.1");
  t.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  return `http://127.0.0.1:${server.address().port}`;
}

test("on a server, nothing is connected or wrapped", async () => {
  const original = fetch;
  const { connectQueryClient } = await import("@tidings/client/tanstack-query");
  const { liveSWR } = await import("@tidings/client/swr");
  connectQueryClient({}, { url: undefined })();
  assert.equal(liveSWR({ url: undefined })(original), original);
  assert.equal(fetch, original);
});

test("React's keys are live, on the socket of the page's script", { skip }, async (t) => {
  const tidings = await new Tidings(CONFIG).start(SCHEMA);
  t.after(() => tidings.stop());
  Object.assign(process.env, { TIDINGS_URL: tidings.url, TIDINGS_TIMEOUT_S: "60" });
  const database = instrument(new Database(join(tidings.data, "../app.db"), { timeout: 60_000 }));
  t.after(() => database.close());

  const foreignRequests = [];
  const thirdParty = await listen(t, ({ method, headers }, response) => {
    foreignRequests.push(`${method} ${headers["tidings-record"]}`);
    response.writeHead(200, { "Access-Control-Allow-Origin": "*" }).end('"-"');
  });
  const script = (await bundlePage("query-app.js")).replace("http://127.0.0.1:8080", tidings.url);
  const { id } = await (await fetch(`${tidings.url}/v1/recordings`, { method: "POST" })).json();
  const put = { method: "PUT", headers: { "Content-Type": "application/json" } };
  await fetch(`${tidings.url}/v1/recordings/${id}`, { ...put, body: '{"statements":[]}' });
  const html = `<!doctype html><meta name="tidings-recording" content="${id}">
    <script src="${tidings.url}/v1/recordings/script.js"></script><main></main>
    <script src="/app.js"></script><script>app.start()</script>`;
  let isSignedOut = false;
  const handler = liveHandler(({ url }, response) => {
    const [, route, row] = url.split("/");
    if (route === "redirect") return response.writeHead(302, { Location: thirdParty }).end();
    if (route !== "rows") return response.end(route ? script : html);
    if (isSignedOut && row === "1") return response.writeHead(302, { Location: "/login" }).end();
    const word = database.prepare("select word from words where id = ?").pluck().get(Number(row));
    response.writeHead(200, { "Cache-Control": "max-age=3600" }).end(JSON.stringify(word));
  });
  const application = await listen(t, (request, response) =>
    request.url === "/login" ? response.end("<form>") : handler(request, response),
  );

  const browser = await launch();
  t.after(() => browser.close());
  const page = await browser.newPage();
  const sockets = [];
  page.on("websocket", (socket) => sockets.push(socket));
  await page.goto(application);
  await page.getByText("a-bc").waitFor();
  for (const [first, second, third] of ["def", "ghi"]) {
    database.prepare("update words set word = substr(?, id, 1)").run(first + second + third);
    await page.getByText(`${first}-${second}${third}`).waitFor();
  }
  isSignedOut = true;
  database.exec("update words set word = 'j' where id = 1");
  await page.getByText("-hi", { exact: true }).waitFor();
  assert.equal(sockets.length, 1);
  assert.deepEqual([...new Set(foreignRequests)], ["GET undefined"]);
});
