/**
 * What every write, read and subscription must do in each situation. `subjects.js` says how to
 * call each method. A cell is a function of a `Trial`, or several of them by name.
 */

import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";

import { TidingsError } from "../../dist/index.js";
import { until } from "../support/clock.js";

const CONNECTION_ERRORS = ["connection-lost", "connection-failed", "timeout"];

const nothing = () => {};
const untilColumnEvent = (trial) => trial.columnEvent();

/**
 * Repeats a failed call, as an application would, once `recovery` has resolved. The first retry can
 * still meet a connection whose end the client has not noticed.
 */
function withRetry(call, recovery, retriesLeft = 2) {
  return call().catch(async (error) => {
    if (!CONNECTION_ERRORS.includes(error.code) || retriesLeft === 0) throw error;
    await recovery;
    return withRetry(call, recovery, retriesLeft - 1);
  });
}

/** Runs `cell` with a credential that `expire` outlasts, and that is then renewed or lost. */
function withExpiry(usesCookie, credentialAfter, cell) {
  return (trial) => {
    trial.usesCookie = usesCookie;
    trial.credential = "expiring";
    return cell(trial, () => {
      trial.credential = credentialAfter;
      return trial.columnEvent();
    });
  };
}

/** A page's token function is called on a timer, so its own tests move the clock instead. */
function userCells(subject, cell) {
  if (subject.transports) return cell;
  const byFunction = (trial) => cell(Object.assign(trial, { usesSetToken: false }));
  return { setToken: cell, "token function": byFunction };
}

function credentialCells(subject, whenRenewed, whenLost) {
  return {
    "token renewed": withExpiry(false, "lasting", whenRenewed),
    "token lost": withExpiry(false, "lost", whenLost),
    ...(subject.transports &&
      !subject.needsToken && {
        "cookie renewed": withExpiry(true, "lasting", whenRenewed),
        "cookie lost": withExpiry(true, "lost", whenLost),
      }),
  };
}

/** A write has one effect, as the user who began it, or else fails and has none. */
export function write(subject) {
  async function connected(trial) {
    const client = subject.connect(trial);
    await subject.open?.(client, trial);
    return client;
  }

  const assertAuthors = async (trial, expected) =>
    assert.deepEqual(await subject.authors(trial), expected);

  const withLostResponse = (meanwhile) => async (trial) => {
    await subject.prepare?.(trial);
    const client = await connected(trial);
    trial.proxy.lose("responses");
    const send = () => subject.send(client, trial);
    const interrupt = async () => {
      await until(async () => (await subject.authors(trial)).length > 0, "the write is applied");
      await subject.recreate?.(trial);
      await meanwhile(trial);
      trial.proxy.restore();
    };
    const recovery = interrupt();
    // Without a key from its caller, only the client can retry safely.
    await Promise.all([subject.takesKey ? withRetry(send, recovery) : send(), recovery]);
    await assertAuthors(trial, subject.recreate ? [] : [trial.ann]);
  };

  async function whenRenewed(trial, expire) {
    await subject.prepare?.(trial);
    const client = await connected(trial);
    await expire();
    const send = () => subject.send(client, trial);
    await (subject.takesKey ? withRetry(send) : send());
    await assertAuthors(trial, [trial.ann]);
  }

  async function whenLost(trial, expire) {
    await subject.prepare?.(trial);
    const client = await connected(trial);
    await expire();
    await subject.untilDisconnected?.(client, trial);
    let outcome;
    subject.send(client, trial).then(
      () => (outcome = "success"),
      (error) => (outcome = error),
    );
    await until(() => (outcome ??= subject.pauseError?.(client)), "the write fails");
    assert.ok(outcome instanceof TidingsError, outcome);
    await assertAuthors(trial, []);
  }

  /** Resolves to the authors that Ann's write must have, given its outcome. */
  const sendAsAnn = (client, trial) =>
    subject.send(client, trial).then(
      () => [trial.ann],
      (error) => (error instanceof TidingsError ? [] : error),
    );

  async function beforeChangeOfToken(trial) {
    await subject.prepare?.(trial);
    trial.proxy.lose("requests");
    const client = subject.connect(trial);
    const authors = sendAsAnn(client, trial);
    await trial.proxy.untilLost();
    trial.changeUser(client);
    trial.proxy.restore();
    // An offline store rejects Ann's call only when the server has accepted Bob.
    if (subject.transports) await subject.open(client, trial);
    await assertAuthors(trial, await authors);
  }

  /** Bob writes on Ann's connection, while his token is still being obtained. */
  async function duringChangeOfToken(trial) {
    const client = await connected(trial);
    trial.user = trial.bob;
    client.setToken(() => setImmediate(trial.token()));
    await subject.send(client, trial);
    await assertAuthors(trial, [trial.bob]);
  }

  /** Bob signs in from another tab while Ann's write waits for a connection. */
  async function beforeChangeOfCookie(trial) {
    trial.usesCookie = true;
    const client = await connected(trial);
    trial.proxy.restore();
    trial.proxy.lose("requests");
    await subject.untilDisconnected(client, trial);
    const authors = sendAsAnn(client, trial);
    trial.user = trial.bob;
    trial.proxy.restore();
    const expected = await authors;
    await assertAuthors(trial, expected);
  }

  const pageUserCells = {
    before: beforeChangeOfToken,
    during: duringChangeOfToken,
    ...(!subject.needsToken && { cookie: beforeChangeOfCookie }),
  };

  return {
    transports: subject.transports,
    responseLost: withLostResponse(nothing),
    userChanges: subject.transports ? pageUserCells : userCells(subject, beforeChangeOfToken),
    credentialExpires: credentialCells(subject, whenRenewed, whenLost),
    async secondWorker(trial) {
      await subject.prepare?.(trial);
      const clients = [await connected(trial), await connected(trial)];
      await Promise.all(clients.map((client) => subject.send(client, trial)));
      await assertAuthors(trial, subject.takesKey ? [trial.ann] : [trial.ann, trial.ann]);
    },
    serverRestarts: withLostResponse(untilColumnEvent),
    // The write waits on the client's side, and so reaches the next deployment.
    schemaChanges:
      subject.hasNoSchema ??
      (async (trial) => {
        trial.proxy.lose("requests");
        const sent = subject.send(subject.connect(trial), trial);
        await Promise.all([sent, trial.columnEvent().then(() => trial.proxy.restore())]);
        await assertAuthors(trial, [trial.ann]);
      }),
  };
}

/** A read returns the current data of the current user, or fails. */
export function read(subject) {
  const { source } = subject;
  const texts = async (client, trial) =>
    (await subject.read(client, trial)).map(({ text }) => text);

  async function afterFirstRead(trial) {
    await source.add(trial, "first");
    const client = subject.connect(trial);
    assert.deepEqual(await texts(client, trial), ["first"]);
    return client;
  }

  async function seesChangeAfter(trial, meanwhile) {
    const client = await afterFirstRead(trial);
    await meanwhile(trial);
    await source.add(trial, "second");
    assert.deepEqual(await withRetry(() => texts(client, trial)), ["first", "second"]);
    return client;
  }

  return {
    async responseLost(trial) {
      await source.add(trial, "first");
      trial.proxy.lose("responses");
      const client = subject.connect(trial);
      const restored = trial.proxy.untilLost().then(() => trial.proxy.restore());
      const [result] = await Promise.all([
        withRetry(() => texts(client, trial), restored),
        restored,
      ]);
      assert.deepEqual(result, ["first"]);
    },
    userChanges: userCells(subject, async (trial) => {
      const client = await afterFirstRead(trial);
      trial.changeUser(client);
      const result = texts(client, trial);
      if (source.refusesOthers)
        await assert.rejects(result, { code: /^(not-permitted|signed-out)$/ });
      else assert.deepEqual(await result, []);
    }),
    credentialExpires: credentialCells(subject, seesChangeAfter, async (trial, expire) => {
      const client = await afterFirstRead(trial);
      await expire();
      await assert.rejects(texts(client, trial), { code: "unauthorized" });
    }),
    secondWorker: (trial) => seesChangeAfter(trial, nothing),
    serverRestarts: (trial) => seesChangeAfter(trial, untilColumnEvent),
    schemaChanges:
      source.hasNoSchema ??
      (async (trial) => {
        const client = await seesChangeAfter(trial, untilColumnEvent);
        subject.checkDeployed(await subject.read(client, trial));
      }),
  };
}

/** A subscription delivers each change once and in order, and only to its user, or reports why not. */
export function subscription(subject) {
  const { source } = subject;

  async function untilSeen(view, expected) {
    const texts = () => view.items().map(({ text }) => text);
    const isOver = () => texts().includes(expected.at(-1)) || view.failure();
    await until(isOver, `the subscription delivers ${expected}`);
    assert.deepEqual(texts(), expected, view.failure());
  }

  async function subscribed(trial) {
    const client = subject.connect(trial);
    const view = await subject.subscribe(client, trial);
    await source.add(trial, "before");
    await untilSeen(view, ["before"]);
    return { client, view };
  }

  async function continuesAfterLoss(trial, meanwhile) {
    const { view } = await subscribed(trial);
    trial.proxy.lose("responses");
    await source.add(trial, "during");
    await trial.proxy.untilLost();
    await meanwhile(trial);
    trial.proxy.restore();
    await source.add(trial, "after");
    await untilSeen(view, ["before", "during", "after"]);
    return view;
  }

  async function whenRenewed(trial, expire) {
    const { view } = await subscribed(trial);
    await expire();
    await source.add(trial, "after");
    await untilSeen(view, ["before", "after"]);
  }

  async function whenLost(trial, expire) {
    const { view } = await subscribed(trial);
    await expire();
    await until(() => view.failure() || trial.errors.length > 0, "the loss is reported");
  }

  /** The application renews the cookie only after the client has reported its loss. */
  async function whenRenewedLate(trial, expire) {
    const { view } = await subscribed(trial);
    await expire();
    await until(() => view.failure() || trial.errors.length > 0, "the loss is reported");
    trial.credential = "lasting";
    await source.add(trial, "after");
    await until(() => view.items().at(-1)?.text === "after", "the subscription continues");
    const texts = view.items().map(({ text }) => text);
    assert.deepEqual(texts, ["before", "after"].slice(-texts.length));
  }

  return {
    transports: subject.transports,
    responseLost: (trial) => continuesAfterLoss(trial, nothing),
    userChanges: userCells(subject, async (trial) => {
      const { client, view } = await subscribed(trial);
      trial.changeUser(client);
      if (!trial.usesSetToken) trial.proxy.restore();
      // A store removes what it shows at once. Other clients have delivered it already.
      if (subject.holdsItems) await until(() => view.items().length === 0, "Ann's items are gone");
      await until(() => view.failure() || view.isReady?.(), "the server has responded to Bob");
      assert.equal(view.items().length, subject.holdsItems ? 0 : 1);
    }),
    credentialExpires: {
      ...credentialCells(subject, whenRenewed, whenLost),
      ...(subject.transports &&
        !subject.needsToken && { "cookie late": withExpiry(true, "lost", whenRenewedLate) }),
    },
    async secondWorker(trial) {
      const other = await subject.subscribe(subject.connect(trial), trial);
      await subscribed(trial);
      await untilSeen(other, ["before"]);
    },
    serverRestarts: (trial) => continuesAfterLoss(trial, untilColumnEvent),
    schemaChanges:
      source.hasNoSchema ??
      (async (trial) => {
        const view = await continuesAfterLoss(trial, untilColumnEvent);
        subject.checkDeployed(view.items());
      }),
  };
}
