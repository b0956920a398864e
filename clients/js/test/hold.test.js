/**
 * Streams that the server holds for a back end: with the library that speaks GRIP for Node, and
 * in a real browser.
 */

import assert from "node:assert/strict";
import { createHash, createHmac } from "node:crypto";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { after, before, describe, test } from "node:test";

import { GripInstruct, Publisher } from "@fanoutio/grip";
import { EventSource } from "eventsource-4";

import { launch, skip as noBrowser } from "./support/browser.js";
import { until } from "./support/clock.js";
import { freePort, noBinary, Tidings } from "./support/tidings.js";

const GUIDE = new URL("../../../docs/guide/signed-stream-urls.md", import.meta.url);

const KEY = "known-to-both-sides-and-long-enough";

describe("a stream that is held for a back end", { skip: noBinary }, () => {
  let backEnd, front, publisher, tidings;

  before(async () => {
    backEnd = createServer(answer).listen(0, "127.0.0.1");
    await once(backEnd, "listening");
    const [listen, door] = [await freePort(), await freePort()];
    front = `http://127.0.0.1:${listen}`;
    publisher = new Publisher({ control_uri: `http://127.0.0.1:${door}`, verify_key: KEY });
    tidings = new Tidings(`
      [proxy]
      listen = "127.0.0.1:${listen}"
      to = ["http://127.0.0.1:${backEnd.address().port}"]
      grip_key = "${KEY}"
      grant_path = "/live"
      grant_key = "${KEY}"
      [holds]
      publish_listen = "127.0.0.1:${door}"
    `);
    await tidings.start();
  });

  after(async () => {
    await tidings.stop();
    backEnd.closeAllConnections();
    backEnd.close();
  });

  const answers = {
    "/": () => ({ "Content-Type": "text/html", "Set-Cookie": "sessionid=s; HttpOnly" }),
    "/events": () => ({ "M0-Hold": "stream", "M0-Channel": "news" }),
    "/grip": async ({ headers }) => {
      const { isSigned } = await publisher.validateGripSig(headers["grip-sig"]);
      const instruct = new GripInstruct("lines");
      instruct.setHoldStream();
      return { "X-Signed": isSigned, "Content-Type": "text/plain", ...instruct.toHeaders() };
    },
  };

  async function answer(request, reply) {
    const fields = await answers[new URL(request.url, front).pathname]?.(request);
    reply.writeHead(fields ? 200 : 404, fields).end();
  }

  test("@fanoutio/grip holds, publishes and knows our signature", async () => {
    const held = await fetch(`${front}/grip`);
    assert.equal(held.headers.get("X-Signed"), "true");
    const reader = held.body.getReader();
    await publisher.publishHttpStream("lines", "hello\n");
    const { value } = await reader.read();
    assert.equal(new TextDecoder().decode(value), "hello\n");
    await reader.cancel();
  });

  test("a page follows signed URLs as the guide says", { skip: noBrowser }, async () => {
    const browser = await launch();
    const page = await browser.newPage();
    let given = 0;
    await page.route("**/stream-url", (route) => {
      given += 1;
      return route.fulfill({ body: signedUrl("news", "s", 3) });
    });
    await page.goto(front);
    const [, script] = (await readFile(GUIDE, "utf8")).match(/```js\n(let last = .+?)```/s);
    const { id } = await (await fetch(`${tidings.url}/v1/holds/news`)).json();
    const show = "var told = []; var show = (data) => told.push(data);";
    await page.evaluate(`${show} ${script.replace("{{ since }}", id)} follow();`);
    const all = [];
    // The last of it comes when the first URL is over and the page has no stream.
    while (given < 2) {
      all.push(String(all.length));
      await publish(all.at(-1));
      await until(() => page.evaluate((count) => told.length >= count, all.length));
    }
    assert.deepEqual(await page.evaluate(() => told), all);
    await browser.close();
  });

  test("an EventSource misses nothing of a restart", { skip: noBrowser }, async () => {
    const browser = await launch();
    const page = await browser.newPage();
    await page.goto(front);
    await page.evaluate(() => {
      window.told = [];
      const events = new EventSource("/events");
      events.onopen = () => window.told.push("open");
      events.onmessage = ({ data }) => window.told.push(data);
      events.addEventListener("m0-gap", ({ data }) => window.told.push(data));
    });
    const told = (count) =>
      until(() => page.evaluate((count) => window.told.length >= count, count));
    await told(1);
    await publish("before");
    await told(2);
    await tidings.kill();
    await tidings.restart();
    await publish("during");
    await told(4);
    await publish("after");
    await told(5);
    const all = await page.evaluate(() => window.told);
    assert.deepEqual(all, ["open", "before", "open", "during", "after"]);
    await browser.close();
  });

  test("eventsource 4 resumes a stream that ended before its first event", async (t) => {
    let requests = 0;
    const source = new EventSource(`${front}/events`, {
      async fetch(url, init) {
        requests += 1;
        const response = await fetch(url, init);
        if (requests > 1) {
          await publish("live");
          return response;
        }
        // The client receives everything that precedes the first event, then a disconnect.
        await publish("missed");
        let text = "";
        for await (const chunk of response.body.pipeThrough(new TextDecoderStream())) {
          text += chunk;
          if (text.includes("data: missed")) break;
        }
        return new Response(text.slice(0, text.indexOf("data: missed")), response);
      },
    });
    t.after(() => source.close());
    const received = [];
    source.onmessage = ({ data }) => received.push(data);
    await until(() => received.includes("live"));
    assert.deepEqual(received, ["missed", "live"]);
  });

  /** A URL for whoever has this session, good for so many seconds. */
  function signedUrl(channel, session, seconds) {
    const hash = (text) => createHash("sha256").update(text).digest();
    const end = Math.floor(Date.now() / 1000) + seconds;
    const bound = hash(session).subarray(0, 16).toString("base64url");
    const signed = `v1.${hash(KEY).toString("hex").slice(0, 8)}.${end}.${channel}.${bound}`;
    const signature = createHmac("sha256", KEY).update(signed).digest("base64url");
    return `/live/stream?g=${signed}.${signature}`;
  }

  async function publish(data) {
    const body = JSON.stringify({ data });
    const answer = await fetch(`${tidings.url}/v1/holds/news`, { method: "POST", body });
    assert.equal(answer.status, 200);
  }
});
