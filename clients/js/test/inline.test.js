/** Inline bodies from a real relay. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { connect } from "@tidings/client";
import { WebSocket } from "ws";

import { until } from "./support/clock.js";
import { recorder } from "./support/network.js";
import { freePort, noBinary as skip, Tidings } from "./support/tidings.js";

test("`inline` gives the text, also on a subscription that began without", { skip }, async (t) => {
  const origin = new Tidings();
  origin.mark = `127.0.0.1:${await freePort()}`;
  const relay = new Tidings();
  relay.command = ["relay", "--upstream", `mark://${origin.mark}`];
  for (const server of [origin, relay]) {
    t.after(() => server.stop());
    await server.start();
  }
  for (const transport of ["socket", "sse"]) {
    const client = connect({ url: relay.url, transport, WebSocket });
    t.after(() => client.close());
    const scope = `/${transport}/`;
    const plain = recorder();
    await client.watch(scope, {}, plain).open();
    await origin.write(`${scope}first.md`, "first");
    await until(() => plain.of("change").length === 1);
    assert.equal(plain.of("change")[0].data, undefined);

    // The relay includes bodies only once its upstream watch has them.
    const inline = recorder();
    await client.watch(scope, { inline: true }, inline).open();
    let writes = 1;
    await until(async () => {
      await origin.write(`${scope}${++writes}.md`, "Two minutes.");
      return inline.of("change").some(({ data }) => data === "Two minutes.");
    });
    await until(() => plain.of("change").length >= writes);
    assert.deepEqual([plain.of("change").length, plain.of("gap")], [writes, []]);
  }
});
