/** Runs the frame scripts that all clients share. `clients/README.md` describes their format. */

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";

import "../dist/connection/client.js";
import { DirectLink } from "../dist/connection/direct-link.js";
import { Network, settle } from "./support/network.js";

/** After a refusal, a link asks whether the browser has a login by now. */
const fetch = async () => Response.json({ anonymous: true });
const createLink = (options) => new DirectLink({ ...options, fetch });

const file = new URL("../../subscriber-scripts.json", import.meta.url);

/** One subscription on a network that sends only what the script contains. */
class Run extends Network {
  accepts = false;
  onFrame = (_socket, frame) => frame.t !== "hello";
  output = { delivered: [], gaps: [] };
  retryMs;

  constructor({ scope, since }, jitter) {
    super();
    const link = this.connect({ random: () => jitter }, createLink);
    link.join({
      scope,
      cursor: since ?? undefined,
      minGapMs: 0,
      take: (notices) => notices.every((notice) => this.record(notice)),
      ...(scope.startsWith("query:") && { takeRows: (frame) => this.record(frame) }),
    });
  }

  record({ kind, cursor = null, reason, state, error }) {
    if (kind === "state") Object.assign(this.output, { state, error: error?.code });
    else if (kind === "gap") this.output.gaps.push(reason);
    else if (kind !== "position") this.output.delivered.push(cursor);
    return true;
  }

  get request() {
    return this.last.of("subscribe").at(-1);
  }

  get attempts() {
    return this.sockets.length + this.sockets.flatMap((socket) => socket.of("subscribe")).length;
  }

  async apply({ input, frame, ms }) {
    await settle();
    if (input === "connected") this.last.accept();
    else if (input === "disconnected") this.last.cut();
    else if (input === "wait") await this.clock.advance(ms);
    else if (input === "timer") await this.awaitRetry();
    else this.last.sayText(JSON.stringify(frame).replace("$id", this.request.id));
    await settle();
    return { ...this.output, since: this.request?.since ?? null };
  }

  async awaitRetry() {
    const [least, most] = this.retryMs;
    const before = this.attempts;
    await this.clock.advance(least - 1);
    assert.equal(this.attempts, before, `retried before ${least} ms`);
    await this.clock.advance(most - least + 1);
    assert.equal(this.attempts, before + 1, `did not retry within ${most} ms`);
  }
}

for (const script of JSON.parse(await readFile(file, "utf8"))) {
  test(script.name, async () => {
    for (const jitter of [0, 0.999]) {
      const run = new Run(script, jitter);
      for (const [index, step] of script.steps.entries()) {
        const { retry_ms: retryMs, ...expected } = { delivered: [], gaps: [], ...step.expect };
        Object.assign(run.output, { delivered: [], gaps: [] });
        const output = await run.apply(step);
        assert.deepEqual(output, { ...output, ...expected }, `step ${index}`);
        run.retryMs = retryMs;
      }
    }
  });
}

test("`reconnectAt` is the wall-clock time of the next attempt", async () => {
  const network = new Network();
  const link = network.connect({ random: () => 0 }, createLink);
  link.join({ scope: "doc:/a", minGapMs: 0, take: () => true });
  await settle();
  assert.equal(link.reconnectAt, undefined);
  const dueAt = network.clock.wall() + 3_000;
  network.last.say({ t: "reconnect", delay_ms: 3_000 });
  network.last.cut();
  await network.clock.advance(2_999);
  assert.equal(link.reconnectAt, dueAt);
  await network.clock.advance(1);
  assert.deepEqual([link.reconnectAt, network.sockets.length], [undefined, 2]);
});
