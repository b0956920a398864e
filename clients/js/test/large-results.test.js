/** Results up to the server's size limit, over each runtime's own WebSocket. */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { after, before, describe, test } from "node:test";
import { promisify } from "node:util";

import { createStore } from "@tidings/client/store";
import { WebSocket } from "ws";
import { skip } from "./support/browser.js";
import { Browser } from "./support/client-browser.js";
import { until } from "./support/clock.js";
import { observe } from "./support/store.js";
import { noBinary, Tidings } from "./support/tidings.js";

const CONFIG = `
[database]
url = "sqlite:large.db"
[queries.large]
sql = "select id, body from large order by id limit :n"
policy = "true"
`;
const SCHEMA = `
create table large (id integer primary key, body text);
with recursive ids (id) as (select 1 union all select id + 1 from ids where id < 16)
insert into large select id, hex(zeroblob(500000)) from ids;
`;

/** Rows of 1 MB: the most that are compressed, one more, and the most that a result can have. */
const ROW_COUNTS = [4, 5, 16];

/** Runs in the runtime under test. Returns the extension, and each snapshot's number of rows. */
async function countRows({ url, counts }) {
  const socket = new globalThis.WebSocket(`${url.replace("http", "ws")}/v1/socket`);
  await new Promise((resolve) => socket.addEventListener("open", resolve));
  socket.send(JSON.stringify({ t: "hello", v: 1 }));
  const rows = [];
  for (const count of counts) {
    socket.send(
      JSON.stringify({ t: "subscribe", id: `${count}`, scope: `query:large?n=${count}` }),
    );
    const snapshot = await new Promise((resolve, reject) => {
      socket.onclose = ({ code }) => reject(new Error(`closed with ${code} at ${count} rows`));
      socket.onmessage = ({ data }) => {
        const frame = JSON.parse(data);
        if (frame.t === "snapshot") resolve(frame);
        if (frame.t === "error") reject(new Error(data));
      };
    });
    rows.push(snapshot.rows.length);
  }
  const [extension] = socket.extensions.split(";");
  socket.close();
  return { extension, rows };
}

describe("large results", { skip: noBinary }, () => {
  const server = new Tidings(CONFIG);
  before(() => server.start(SCHEMA));
  after(() => server.stop());

  test("Node's own WebSocket receives them", async () => {
    const input = JSON.stringify({ url: server.url, counts: ROW_COUNTS });
    const script = `(${countRows})(${input}).then((result) => console.log(JSON.stringify(result)))`;
    const { stdout } = await promisify(execFile)(process.execPath, ["-e", script]);
    assert.deepEqual(JSON.parse(stdout), { extension: "permessage-deflate", rows: ROW_COUNTS });
  });

  test("a query that keeps closing the socket fails, and the others recover", async (t) => {
    class SmallSocket extends WebSocket {
      constructor(url) {
        super(url, { maxPayload: 2_000_000 });
      }
    }
    const options = { WebSocket: SmallSocket, transport: "socket", random: () => 0, onError() {} };
    const store = createStore({ url: server.url, ...options });
    t.after(() => store.close());
    const large = observe(store.query("large", { n: 3 }));
    const small = observe(store.query("large", { n: 1 }));
    await until(() => large.get().status === "failed" && small.get().status === "ready");
    assert.equal(large.get().error.code, "connection-failed");
  });
});

test("Chromium's WebSocket receives large results", { skip }, async (t) => {
  const browser = new Browser();
  t.after(() => browser.stop());
  await browser.start((origin) => {
    const server = new Tidings(`[serve]\norigins = ["${origin}"]\n${CONFIG}`);
    return Object.assign(server, { start: server.start.bind(server, SCHEMA) });
  });
  const page = await browser.open();
  const received = await page.evaluate(countRows, { url: browser.url, counts: ROW_COUNTS });
  assert.deepEqual(received, { extension: "permessage-deflate", rows: ROW_COUNTS });
});
