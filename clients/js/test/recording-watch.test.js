/** A watch of a recording, on a real server. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { connect } from "@tidings/client";
import { WebSocket } from "ws";

import { until } from "./support/clock.js";
import { recorder } from "./support/network.js";
import { noBinary as skip, Tidings } from "./support/tidings.js";

test("a recording's last item ends only its own subscription", { skip }, async (t) => {
  const server = new Tidings('database.url = "sqlite:app.db"\n[recordings]\n');
  t.after(() => server.stop());
  await server.start("create table tasks (id integer primary key)");
  for (const transport of ["socket", "sse"]) {
    const client = connect({ url: server.url, transport, WebSocket });
    t.after(() => client.close());
    const documents = recorder();
    await client.watch(`/${transport}/`, {}, documents).open();
    const page = recorder();
    client.watch("recording:unavailable", {}, page);
    await until(() => page.of("change").length > 0);

    await server.write(`/${transport}/tea.md`, "# Tea");
    await until(() => documents.of("change").length > 0);
    const items = page.of("change").map(({ op, reason }) => `${op} ${reason}`);
    assert.deepEqual([items, page.of("gap")], [["refetch expired"], []]);
    assert.ok(documents.of("state").every(({ state }) => state !== "stale"));
  }
});
