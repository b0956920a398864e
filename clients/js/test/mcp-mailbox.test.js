/** The mailbox tools, used through the official MCP client. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { until } from "./support/clock.js";
import { Host, LEGACY, MODERN, run, startServer } from "./support/mcp.js";
import { freePort, noBinary, Tidings } from "./support/tidings.js";

const options = { skip: noBinary };
const holderOf = ({ path, worker, attempt }) => ({ path, worker, attempt });

/** Resolves once `count` calls of the server are waiting. */
function untilWaiting(server, count) {
  return until(async () => (await server.metric("waits")) === count, `${count} waiting calls`);
}

for (const revision of [MODERN, LEGACY]) {
  for (const via of ["http", "stdio"]) {
    test(`${revision} over ${via} delegates a task and gets its result`, options, async (t) => {
      const server = await startServer(t);
      const host = await Host.connect(t, server.url, { revision, via });
      const claim = { agent: "bot", worker: "ann" };
      assert.equal((await host.call("mailbox_claim", claim)).path, null);

      const claiming = host.call("mailbox_claim", { ...claim, wait_seconds: 50 });
      await untilWaiting(server, 1);
      const task = { agent: "bot", text: "\ufeff# Tea\n", sender: "Zoë", max_attempts: 3 };
      const { path } = await host.call("mailbox_send", task);
      const claimed = await claiming;
      assert.deepEqual([claimed.path, claimed.attempt, claimed.body], [path, 1, "# Tea\n"]);
      assert.equal((await host.call("mailbox_wait", { path, wait_seconds: 0 })).state, "claimed");

      const waiting = host.call("mailbox_wait", { path });
      await untilWaiting(server, 1);
      const holder = holderOf(claimed);
      assert.equal((await host.call("mailbox_renew", holder)).version, 3);
      assert.equal((await host.call("mailbox_reply", { ...holder, text: "Done." })).version, 4);
      assert.equal((await host.call("mailbox_close", holder)).version, 5);
      const result = await waiting;
      assert.deepEqual([result.state, result.body], ["closed", "# Tea\n\n## Reply\n\nDone."]);

      const [listed] = (await host.call("mailbox_list", { agent: "bot" })).messages;
      const { state, worker, attempt, max_attempts, sender, title } = listed;
      assert.deepEqual(
        [listed.path, state, worker, attempt, max_attempts, sender, title],
        [path, "closed", "ann", 1, 3, "Zoë", "Tea"],
      );
      assert.match((await host.call("read_document", { path })).fix, /mailbox_wait/);
    });

    test(`${revision} over ${via} claims nothing after a cancellation`, options, async (t) => {
      const server = await startServer(t);
      const host = await Host.connect(t, server.url, { revision, via });
      const cancellation = new AbortController();
      const call = { name: "mailbox_claim", arguments: { agent: "bot", worker: "ann" } };
      call.arguments.wait_seconds = 50;
      const claiming = host.client.callTool(call, { signal: cancellation.signal });
      await untilWaiting(server, 1);
      cancellation.abort();
      await assert.rejects(claiming);
      await untilWaiting(server, 0);
      await host.call("mailbox_send", { agent: "bot", text: "Task." });
      assert.equal((await host.call("mailbox_claim", { agent: "bot", worker: "bob" })).attempt, 1);
    });
  }
}

test("a sender learns of a failure, and a retry fences the earlier claim", options, async (t) => {
  const server = await startServer(t);
  const host = await Host.connect(t, server.url);
  const task = { agent: "bot", text: "Task.", max_attempts: 1 };
  const { path } = await host.call("mailbox_send", task);
  const first = await host.call("mailbox_claim", { agent: "bot", worker: "w", lease_seconds: 1 });
  assert.equal((await host.call("mailbox_wait", { path })).state, "failed");
  assert.equal((await host.call("mailbox_claim", { agent: "bot", worker: "w" })).path, null);
  const failed = await host.call("mailbox_list", { agent: "bot", states: ["failed"] });
  assert.equal(failed.messages[0].path, path);

  await host.call("mailbox_retry", { path });
  assert.equal((await host.call("mailbox_claim", { agent: "bot", worker: "w" })).attempt, 2);
  const late = await host.call("mailbox_close", holderOf(first));
  assert.deepEqual([late.isError, late.code], [true, "condition-failed"]);
  assert.match(`${late.message}; ${late.fix}`, /lease lost.*stop working/);
});

test("tools and commands that race claim each message once", options, async (t) => {
  const server = await startServer(t);
  const host = await Host.connect(t, server.url);
  const sent = [];
  for (let number = 0; number < 12; number++) {
    sent.push((await host.call("mailbox_send", { agent: "bot", text: `Task ${number}` })).path);
  }
  const byTool = async () => {
    return (await host.call("mailbox_claim", { agent: "bot", worker: "same" })).path;
  };
  const byCommand = async () => {
    const { stdout } = await run(["mailbox", "claim", "bot", "--url", server.url]);
    return stdout.split("\n")[0];
  };
  const claimed = await Promise.all(sent.map((_, index) => (index % 4 ? byTool() : byCommand())));
  assert.deepEqual(claimed.sort(), sent.sort());
});

test("a token reaches only the inboxes that it could reach as documents", options, async (t) => {
  const server = await startServer(t, { isDev: false });
  const connect = async (...permissions) => {
    return Host.connect(t, server.url, { token: await server.token("add", ...permissions) });
  };
  const [acme, globex] = ["/agents/acme.*/**", "/agents/globex.*/**"];
  const owner = await connect("--read", acme, "--publish", acme);
  const otherTenant = await connect("--read", globex, "--publish", globex);
  const reader = await connect("--read", acme, "--label", "reader");
  const sender = await connect("--publish", acme);
  const agent = "acme.bot";
  const task = { agent, text: "Secret.", id: "a" };
  const { path } = await sender.call("mailbox_send", task);
  const holder = { path, worker: "w", attempt: 1 };
  const reads = { list: { agent }, wait: { path, wait_seconds: 0 } };
  const claim = { agent, worker: "w" };
  const writes = {
    send: { agent, text: "Task." },
    reply: { ...holder, text: "Done." },
    renew: holder,
    close: holder,
  };
  const assertDenied = async (host, calls, code) => {
    for (const [verb, args] of Object.entries(calls)) {
      const result = await host.call(`mailbox_${verb}`, args);
      assert.equal(result.code, code, verb);
      assert.doesNotMatch(JSON.stringify(result), /Secret/);
    }
  };
  await assertDenied(reader, { claim }, "not-permitted");
  assert.equal((await owner.call("mailbox_claim", claim)).version, 2);
  const all = { ...reads, ...writes, claim, retry: { path } };
  await assertDenied(otherTenant, all, "not-permitted");
  await assertDenied(await Host.connect(t, server.url), all, "unauthorized");
  await assertDenied(reader, writes, "not-permitted");
  await assertDenied(sender, { ...reads, claim }, "not-permitted");
  assert.match((await sender.call("mailbox_send", task)).fix, /permission to read/);

  const waiting = reader.call("mailbox_wait", { path });
  await untilWaiting(server, 1);
  await server.token("revoke", "reader");
  await owner.call("mailbox_reply", { ...holder, text: "Secret reply." });
  const ended = await waiting;
  assert.deepEqual([ended.isError, ended.body], [true, undefined]);
});

test("a drain ends a wait, which continues after the restart", options, async (t) => {
  const server = await startServer(t);
  const host = await Host.connect(t, server.url, { via: "stdio" });
  const { path } = await host.call("mailbox_send", { agent: "bot", text: "Task." });
  const holder = holderOf(await host.call("mailbox_claim", { agent: "bot", worker: "w" }));
  const waiting = host.call("mailbox_wait", { path });
  await untilWaiting(server, 1);
  await server.kill("SIGTERM");
  assert.equal((await waiting).state, "claimed");
  await server.restart();
  await host.call("mailbox_close", holder);
  assert.equal((await host.call("mailbox_wait", { path })).state, "closed");
});

test("a relay lists and waits, but has no tools that write", options, async (t) => {
  const mark = `127.0.0.1:${await freePort()}`;
  const origin = await Host.connect(t, (await startServer(t, { mark })).url);
  const relay = new Tidings();
  relay.command = ["relay", "--upstream", `mark://${mark}`, "--insecure"];
  relay.isDev = false;
  t.after(() => relay.stop());
  const { path } = await origin.call("mailbox_send", { agent: "bot", text: "Task." });
  const host = await Host.connect(t, (await relay.start()).url);
  const tools = (await host.toolNames()).filter((name) => name.startsWith("mailbox_"));
  assert.deepEqual(tools, ["mailbox_list", "mailbox_wait"]);
  const claim = await host.call("mailbox_claim", { agent: "bot", worker: "w" });
  assert.equal(claim.code, "read-only");

  assert.equal((await host.call("mailbox_list", { agent: "bot" })).messages[0].state, "waiting");
  const waiting = host.call("mailbox_wait", { path });
  await origin.call("mailbox_close", { path });
  assert.equal((await waiting).state, "closed");
  assert.equal((await host.call("mailbox_list", { agent: "bot" })).messages[0].state, "closed");
});

test("bad arguments are named, and unneeded ones may be empty", options, async (t) => {
  const host = await Host.connect(t, (await startServer(t)).url);
  const unneeded = { id: "", sender: "", max_attempts: 0 };
  const { path } = await host.call("mailbox_send", { agent: "bot", text: "Task.", ...unneeded });
  for (const [verb, args, detail] of [
    ["send", { agent: "../bot", text: "Task." }, /invalid name/],
    ["send", { agent: "bot", text: "" }, /`text` is empty/],
    ["send", { agent: "bot", text: "x".repeat(2 ** 20 + 1) }, /too large/],
    ["send", { agent: "bot", text: "Task.", sender: "x".repeat(900) }, /metadata too large/],
    ["claim", { agent: "bot", worker: "w", wait_seconds: 51 }, /at most 50/],
    ["list", { agent: "bot", states: ["done"] }, /expected one of `waiting`/],
    ["wait", { path: "/notes/tea.md" }, /is not a message/],
    ["close", { path, worker: "w" }, /both `worker` and `attempt`/],
  ]) {
    assert.match((await host.call(`mailbox_${verb}`, args)).detail, detail);
  }
  const missing = await host.call("mailbox_wait", { path: "/agents/bot/inbox/none.md" });
  assert.equal(missing.code, "not-found");
  assert.equal((await host.call("mailbox_close", { path, worker: "", attempt: 0 })).version, 2);
});
