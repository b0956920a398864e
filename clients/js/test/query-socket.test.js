/** The shared socket, against a server with low limits. */

import "./support/query-page.js";

import assert from "node:assert/strict";
import { test } from "node:test";

import { sharedSocket } from "../src/pages/refetch/socket.js";
import { closeSockets, elapse, eventually, SCRIPTED, sockets } from "./support/query-page.js";
import { noBinary, Tidings } from "./support/tidings.js";

const CONFIG = `
[database]
url = "sqlite:app.db"
[recordings]
tables = ["*"]
[limits.web]
frames_burst = 8
frames_per_second = 40
watches_per_socket = 12
`;

test("listeners share an ID, and a late one gets what it has missed", async () => {
  const events = [];
  const subscribe = (name) =>
    sharedSocket(SCRIPTED).subscribe("a", (event) => events.push(`${name} ${event}`));
  const first = subscribe("first");
  await elapse(0);
  const [socket] = sockets;
  const changes = [{ op: "refetch", reason: "unsure" }];
  socket.reply({ t: "changes", scope: "recording:a", changes });
  await elapse(0);
  const second = subscribe("second");
  first();
  await elapse(0);
  assert.deepEqual(events, ["first ack", "first unsure", "second ack", "second unsure"]);
  assert.deepEqual([...socket.subscribed], ["a"]);
  second();
  socket.reply({ t: "beat" });
  await elapse(0);
  assert.equal(sockets.size, 0);
});

test("a socket that is full of subscriptions that it has left opens no other", async (t) => {
  t.after(closeSockets);
  const events = [];
  const unsubscribe = sharedSocket(SCRIPTED).subscribe("b", (event) => events.push(event));
  await elapse(0);
  const [socket] = sockets;
  socket.subscribed.clear();
  socket.reply({ t: "error", scope: "recording:b", per_connection: 1 });
  await eventually(() => events.length === 2);
  assert.deepEqual([...sockets], [socket]);
  unsubscribe();
});

test("subscriptions that the server's limits refuse are made later", {
  skip: noBinary,
}, async (t) => {
  const server = await new Tidings(CONFIG).start("create table unused (id integer primary key)");
  t.after(() => server.stop());
  t.after(closeSockets);
  const url = `${server.url}/v1/recordings`;
  const { id } = await (await fetch(url, { method: "POST" })).json();
  const headers = { "Content-Type": "application/json" };
  await fetch(`${url}/${id}`, { method: "PUT", headers, body: '{"statements":[]}' });
  for (const round of ["a", "b"]) {
    const acknowledged = new Set();
    const subscriptions = Array.from({ length: 20 }, (_, part) =>
      sharedSocket(server.url).subscribe(`${id}/${round}${part}`, () => acknowledged.add(part)),
    );
    await eventually(() => acknowledged.size === 20, 50);
    assert.equal(sockets.size, 2);
    for (const unsubscribe of subscriptions) unsubscribe();
  }
});
