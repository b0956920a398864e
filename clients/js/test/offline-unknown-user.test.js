/** An offline store whose token function cannot say who the user is, in the model browser. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { Application } from "./model/application.js";
import { installPageGlobals } from "./model/browser.js";

installPageGlobals();
// Edits that are made while no rows are shown match nothing, and each would log that.
process.env.NODE_ENV = "production";

/** Longer than two deadlines of the token function. */
const PATIENCE_MS = 11_000;
const UNKNOWN = ["pending", "not-stored", "waiting", 0];
const FAILURES = {
  throws: () => Promise.reject(new TypeError("offline")),
  "never resolves": () => new Promise(() => {}),
};

async function start(options) {
  const app = new Application({
    kind: "offline",
    credential: "function",
    transport: "socket",
    ...options,
  });
  const tab = app.open();
  await app.run(PATIENCE_MS, 500);
  return { app, tab };
}

/** Makes the token function call `failure`, until the returned function is called. */
function breakTokens(app, failure) {
  app.server.issue = failure;
  return () => delete app.server.issue;
}

function stateOf(app, tab) {
  return [
    app.view(tab),
    tab.queries.stable.get().error?.code,
    tab.client.connection().get().phase,
    tab.client.queue().get().pending.length,
  ];
}

/** The value of `promise` if it resolves without any time passing. */
async function atOnce(app, promise) {
  return Promise.race([promise, app.browser.advance(0).then(() => "unresolved")]);
}

for (const [name, failure] of Object.entries(FAILURES)) {
  test(`a token function that ${name} after setToken hides the previous user`, async () => {
    const { app, tab } = await start();
    const repair = breakTokens(app, failure);
    const annsWrite = app.mutate(tab);
    app.signIn("bob");
    const early = app.mutate(tab);
    await app.run(PATIENCE_MS, 500);
    assert.deepEqual([early.outcome, annsWrite.outcome], ["token-renewal-failed", undefined]);

    const checkUnknown = async (page) => {
      assert.deepEqual(stateOf(app, page), UNKNOWN);
      const write = app.mutate(page);
      assert.equal(await atOnce(app, page.client.countPendingWrites()), 1);
      assert.equal(await atOnce(app, page.client.settled()), undefined);
      assert.equal(write.outcome, "token-renewal-failed");
    };
    await checkUnknown(tab);
    const reloaded = app.reload(tab);
    await app.run(PATIENCE_MS, 500);
    await checkUnknown(reloaded);

    repair();
    await app.run(2 * PATIENCE_MS, 500);
    assert.deepEqual(stateOf(app, reloaded), ["ready 0", undefined, "live", 0]);
    assert.deepEqual(app.server.effects, []);
    app.signIn("ann");
    await app.run(PATIENCE_MS, 500);
    const effects = app.server.effects.map(({ tag, actor }) => [tag, actor]);
    assert.deepEqual([effects, app.violations], [[["write1", "ann"]], []]);
  });

  test(`another tab whose token function ${name} hides the previous user too`, async () => {
    const { app, tab } = await start();
    const other = app.open();
    await app.run(PATIENCE_MS, 500);
    assert.equal(app.view(other), "ready 0");
    const repair = breakTokens(app, failure);
    // The page navigates at once, so it never learns that its own function fails.
    tab.run(() => tab.client.setToken(failure));
    await app.browser.advance(0);
    tab.crash();
    await app.run(2 * PATIENCE_MS, 500);
    assert.deepEqual(stateOf(app, other), UNKNOWN);

    app.user = "bob";
    repair();
    await app.run(2 * PATIENCE_MS, 500);
    assert.deepEqual([app.view(other), app.violations], ["ready 0", []]);
  });

  test(`a first visit refuses writes while the token function ${name}`, async () => {
    const app = new Application({ kind: "offline", credential: "function", transport: "socket" });
    breakTokens(app, failure);
    const tab = app.open();
    const write = app.mutate(tab);
    await app.run(PATIENCE_MS, 500);
    assert.deepEqual([write.outcome, stateOf(app, tab)], ["token-renewal-failed", UNKNOWN]);
  });
}

test("the same user gets the stored rows and the queue back with any token of theirs", async () => {
  const { app, tab } = await start();
  const token = app.server.issue("ann");
  breakTokens(app, FAILURES.throws);
  const write = app.mutate(tab);
  app.signIn("ann");
  await app.run(PATIENCE_MS, 500);
  assert.deepEqual(stateOf(app, tab), UNKNOWN);

  // No frame is delivered from here on, so the rows are the stored ones.
  app.server.issue = () => token;
  await app.browser.advance(PATIENCE_MS);
  assert.equal(app.view(tab), "stale 1");
  breakTokens(app, FAILURES.throws);
  const reloaded = app.reload(tab);
  await app.browser.advance(PATIENCE_MS);
  assert.equal(app.view(reloaded), "stale 1");
  assert.notEqual(write.outcome, "signed-out");
});

test("tabs that start together without a token both assume the last user", async () => {
  const { app, tab } = await start();
  breakTokens(app, FAILURES.throws);
  const tabs = [app.reload(tab), app.open()];
  await app.run(PATIENCE_MS, 500);
  assert.deepEqual([app.view(tabs[0]), app.view(tabs[1])], ["stale 0", "stale 0"]);
});

test("a `userOf` that throws after setToken leaves the user unknown", async () => {
  const { app, tab } = await start({ credential: "cookie" });
  tab.run(() => tab.client.setToken(() => "token"));
  Object.defineProperty(app, "user", { get: () => assert.fail("no session") });
  await app.browser.advance(PATIENCE_MS);
  assert.deepEqual(stateOf(app, tab), UNKNOWN);
});

test("a hidden write that exists only in memory is counted, and sent later", async () => {
  const { app, tab } = await start();
  app.browser.storage.setItem = () => Promise.reject(new Error("disk full"));
  const repair = breakTokens(app, FAILURES.throws);
  const write = app.mutate(tab);
  app.signIn("ann");
  await app.run(PATIENCE_MS, 500);
  assert.equal(await atOnce(app, tab.client.countPendingWrites()), 1);
  repair();
  await app.run(PATIENCE_MS, 500);
  assert.equal(write.outcome, "ok");
});

test("a store without storage fails a write if it gets no token after setToken", async () => {
  const { app, tab } = await start({ kind: "store" });
  breakTokens(app, FAILURES.throws);
  app.signIn("bob");
  const write = app.mutate(tab);
  await app.run(10 * PATIENCE_MS, 2_000);
  assert.deepEqual([app.view(tab), app.server.effects], ["pending", []]);
  assert.ok(write.outcome && write.outcome !== "ok");
});
