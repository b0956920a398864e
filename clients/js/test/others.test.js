/**
 * Clients that others wrote, against a real server: each reads, is cut and resumes with the same
 * result. They differ in what moves their position, and in what makes them give up for ever.
 */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { fetchEventSource } from "@microsoft/fetch-event-source";
import { EventSource as EventSource5 } from "eventsource";
import { EventSource as EventSource4 } from "eventsource-4";
import { createEventSource } from "eventsource-client";
import { EventSource as UndiciEventSource } from "undici";

import { until } from "./support/clock.js";
import { noBinary, Tidings } from "./support/tidings.js";

const KINDS = ["beat", "publish", "gap", "closing"];

/** How each is opened: `tell` gets every event; what comes back closes it. */
const CLIENTS = {
  "eventsource 4": (url, tell) => listen(new EventSource4(url), tell),
  "eventsource 5": (url, tell) => listen(new EventSource5(url), tell),
  undici: (url, tell) => listen(new UndiciEventSource(url), tell),
  "eventsource-client": (url, tell) => {
    const onMessage = ({ event, data }) => tell(event, data);
    const source = createEventSource({ url, onMessage });
    return () => source.close();
  },
  "fetch-event-source": (url, tell) => {
    // It was written for a page, and comes back after an end only if it is told to.
    globalThis.window ??= globalThis;
    globalThis.document ??= new EventTarget();
    const controller = new AbortController();
    void fetchEventSource(url, {
      fetch,
      signal: controller.signal,
      openWhenHidden: true,
      onmessage: ({ event, data }) => tell(event, data),
      onclose: () => {
        throw new Error("the stream ended");
      },
    });
    return () => controller.abort();
  },
};

function listen(source, tell) {
  for (const kind of KINDS) source.addEventListener(kind, ({ data }) => tell(kind, data));
  return () => source.close();
}

describe("clients of others", { skip: noBinary }, () => {
  const server = new Tidings();
  const names = Object.keys(CLIENTS);
  const heard = Object.fromEntries(names.map((name) => [name, []]));
  const closing = [];

  before(async () => {
    await server.start();
    const url = `${server.url}/v1/watch?scope=/tea/`;
    for (const name of names) {
      const tell = (kind, data) => heard[name].push({ kind, ...JSON.parse(data) });
      closing.push(CLIENTS[name](url, tell));
    }
  });
  after(async () => {
    for (const close of closing) close();
    await server.stop();
  });

  /** Waits until every client was told of `count` events of a kind. */
  async function untilAllHeard(kind, count) {
    const of = (name) => heard[name].filter((event) => event.kind === kind).length;
    await until(
      () => names.every((name) => of(name) >= count),
      `each hears ${count} of ${kind}: ${JSON.stringify(names.map((name) => [name, of(name)]))}`,
    );
  }

  /** Asserts that each was told of exactly these documents, once and in order. */
  function assertTold(documents) {
    for (const name of names) {
      const told = heard[name].filter(({ kind }) => kind === "publish" || kind === "gap");
      assert.deepEqual(
        told.map((event) => event.name ?? event.reason),
        documents,
        name,
      );
    }
  }

  test("a position that came with nothing else is resumed from", async () => {
    await untilAllHeard("beat", 1);
    await server.kill();
    await server.restart();
    await server.write("/tea/1.md", "# While nobody was connected");
    await untilAllHeard("publish", 1);
    assertTold(["/tea/1.md"]);
  });

  test("names and texts come as they were written", async () => {
    const name = "/tea/ \u{2028}\u{feff}caf\u{e9} \u{1f375}: x.md";
    await server.write(encodeURI(name), "# Odd");
    await untilAllHeard("publish", 2);
    assertTold(["/tea/1.md", name]);
  });

  test("sent away by a drain, each comes back and misses nothing", async () => {
    for (const name of names) heard[name].length = 0;
    await server.kill("SIGTERM");
    await untilAllHeard("closing", 1);
    await server.restart();
    await server.write("/tea/2.md", "# After the drain");
    await untilAllHeard("publish", 1);
    assertTold(["/tea/2.md"]);
  });
});
