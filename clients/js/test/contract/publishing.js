/** The rows of a backend's publisher. Each cell uses Ann's name for its channel or stream. */

import assert from "node:assert/strict";

import { createPublisher } from "../../dist/backend/adapters/server.js";
import { tokenOf } from "../support/tasks.js";

const ONE_TOKEN = "A publisher has one token for its whole life.";
const OPAQUE = "The server stores a message's JSON without a schema.";

const nothing = () => {};
const untilColumnEvent = (trial) => trial.columnEvent();
const key = ({ ann }) => ({ idempotencyKey: ann });
const status = ({ server, ann }) => server.call("GET", `holds/${ann}`);
const create = ({ server, ann }) => server.call("PUT", `holds/${ann}`, {});
const countInStream = async (trial) => Number((await status(trial)).id.split("-")[1]);

function connect(trial, token = trial.server.backendToken) {
  return createPublisher({ url: trial.proxy.url, token });
}

/** Loses the first response to `call`, which must retry by itself. */
async function withLostResponse(trial, call, meanwhile = nothing) {
  trial.proxy.lose("responses");
  const interrupt = async () => {
    await trial.proxy.untilLost();
    await meanwhile(trial);
    trial.proxy.restore();
  };
  const [result] = await Promise.all([call(), interrupt()]);
  return result;
}

/** `check` gets the result of a call that has arrived twice, by a retry or from two workers. */
function row({ prepare = nothing, send, check }) {
  const retried = (meanwhile) => async (trial) => {
    await prepare(trial);
    await check(trial, await withLostResponse(trial, () => send(connect(trial), trial), meanwhile));
  };
  return {
    responseLost: retried(nothing),
    userChanges: ONE_TOKEN,
    async credentialExpires(trial) {
      const expired = connect(trial, tokenOf(trial.ann, { exp: 1 }));
      await assert.rejects(send(expired, trial), { code: "unauthorized" });
    },
    async secondWorker(trial) {
      await prepare(trial);
      await send(connect(trial), trial);
      await check(trial, await send(connect(trial), trial));
    },
    serverRestarts: retried(untilColumnEvent),
    schemaChanges: OPAQUE,
  };
}

const chat = ({ ann }, data) => ({
  channel: "chat",
  params: { topic: ann },
  event: "message",
  data,
});

async function assertHistory({ server, ann }, texts, cursors) {
  const { events } = await server.call("GET", `channels/chat/history?topic=${ann}`);
  assert.deepEqual(
    events.map(({ data, cursor }) => [data, cursor]),
    texts.map((text, index) => [text, cursors[index]]),
  );
}

export const publish = row({
  send: (publisher, trial) => publisher.publish(chat(trial, "a"), key(trial)),
  check: (trial, cursor) => assertHistory(trial, ["a"], [cursor]),
});

export const publishBatch = row({
  send: (publisher, trial) =>
    publisher.publishBatch([chat(trial, "a"), chat(trial, "b")], key(trial)),
  check: (trial, cursors) => assertHistory(trial, ["a", "b"], cursors),
});

export const publishHold = row({
  send: (publisher, trial) => publisher.publishHold(trial.ann, { data: "a" }, key(trial)),
  check: (_trial, result) => assert.deepEqual(result, { repeated: true }),
});

export const publishHoldBatch = row({
  send: (publisher, trial) =>
    publisher.publishHoldBatch(trial.ann, [{ data: "a" }, { data: "a" }], key(trial)),
  check: (_trial, results) => assert.deepEqual(results, [{ repeated: true }, { repeated: true }]),
});

export const endHolds = row({
  send: (publisher, trial) => publisher.endHolds(trial.ann, { user: 7 }, key(trial)),
  async check({ server, ann }) {
    const headers = { Authorization: `Bearer ${server.backendToken}`, Connection: "close" };
    const init = { method: "DELETE", headers: { ...headers, "Idempotency-Key": ann } };
    const repeat = await fetch(`${server.url}/v1/holds/${ann}?user=7`, init);
    assert.deepEqual(await repeat.json(), { repeated: true });
  },
});

async function assertOpen(trial, result) {
  assert.equal(result.state, "open");
  assert.deepEqual(result, await status(trial));
}

export const holdStatus = row({
  prepare: create,
  send: (publisher, { ann }) => publisher.holdStatus(ann),
  check: assertOpen,
});

export const createStream = row({
  send: (publisher, { ann }) => publisher.createStream(ann),
  check: assertOpen,
});

export const closeStream = row({
  prepare: create,
  send: (publisher, { ann }) => publisher.closeStream(ann, { data: "stopped" }),
  async check(trial) {
    assert.equal((await status(trial)).state, "closed");
    assert.equal(await countInStream(trial), 1);
  },
});

const writerContinuesAfter = (meanwhile) => async (trial) => {
  const result = await connect(trial).stream(trial.ann, async (writer) => {
    await withLostResponse(trial, () => writer.publish("a"), meanwhile);
    await withLostResponse(trial, () => writer.publishBatch([{ data: "a" }, { data: "b" }]));
    await withLostResponse(trial, () => writer.keepAlive());
  });
  assert.deepEqual(result, { cancelled: false });
  assert.equal(await countInStream(trial), 3);
};

export const stream = {
  ...row({ send: (publisher, { ann }) => publisher.stream(ann, assert.fail) }),
  responseLost: writerContinuesAfter(nothing),
  async secondWorker(trial) {
    await connect(trial).stream(trial.ann, async (writer) => {
      await assert.rejects(connect(trial).stream(trial.ann, assert.fail), { code: "stream-taken" });
      await writer.publish("a");
    });
    assert.equal(await countInStream(trial), 1);
  },
  serverRestarts: writerContinuesAfter(untilColumnEvent),
};
