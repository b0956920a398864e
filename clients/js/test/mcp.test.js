/** The server's MCP endpoint and `tidings mcp`, used through the official client. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:http2";
import { test } from "node:test";

import { until } from "./support/clock.js";
import { Host, INITIALIZE, LEGACY, MODERN, post, run, startServer } from "./support/mcp.js";
import { tokenOf } from "./support/tasks.js";
import { freePort, noBinary, Tidings } from "./support/tidings.js";

const options = { skip: noBinary };
const doc = (path) => `tidings://documents${path}`;
const [PLAN, NOTES, TEAM] = [
  doc("/notes/plan.md"),
  doc("/notes/"),
  "tidings://queries/team?team=1",
];
const publish = (host, path, body, version = 0, rest = {}) =>
  host.call("publish_document", { path, body, expected_version: version, ...rest });

for (const revision of [MODERN, LEGACY]) {
  for (const via of ["http", "stdio"]) {
    test(`${revision} over ${via} announces writes and gaps`, options, async (t) => {
      const server = await startServer(t);
      const host = await Host.connect(t, server.url, { revision, via });
      assert.equal(host.client.getNegotiatedProtocolVersion(), revision);
      const subscription = await host.subscribe(PLAN, TEAM);

      await server.write("/other.md", "# Other");
      for (const body of ["# One", "# Two"]) {
        await server.write("/notes/plan.md", body);
        assert.deepEqual(await host.expect(PLAN), [PLAN]);
        assert.equal(await host.read(PLAN), body);
      }

      await host.call("mutate_like", { id: 2, by: 1 });
      await host.call("mutate_like", { id: 1, by: 5 });
      assert.deepEqual(await host.expect(TEAM), [TEAM]);
      assert.deepEqual((await host.read(TEAM)).rows[0].row, { id: 1, likes: 5 });

      // A query whose columns change starts a new epoch.
      await host.subscribe(doc("/unchanged.md"), "tidings://queries/tasks");
      await subscription.close();
      await server.sql("alter table tasks drop column owner; alter table tasks add owner integer");
      await host.expect(doc("/unchanged.md"), "tidings://queries/tasks");
      assert.ok((await server.metric("gaps_total")) > 0);

      await until(async () => (await server.metric("subscriptions")) === 2);
      await host.client.close();
      await until(async () => (await server.metric("streams")) === 0);
    });
  }

  test(`${revision} over stdio survives a crash and a drain`, options, async (t) => {
    const server = await startServer(t);
    const host = await Host.connect(t, server.url, { revision, via: "stdio" });
    await host.subscribe(PLAN, TEAM);
    for (const signal of ["SIGKILL", "SIGTERM"]) {
      await server.kill(signal);
      await server.restart();
      await host.expect(PLAN, TEAM);
      await server.write("/notes/plan.md", signal);
      await host.expect(PLAN);
      assert.equal(await host.read(PLAN), signal);
    }
  });

  test(`${revision} checks permissions at first and during delivery`, options, async (t) => {
    const server = await startServer(t, { isDev: false });
    const token = await server.token("add", "--publish", "/**", "--read", "/private/**");
    const writer = await Host.connect(t, server.url, { token });
    const host = await Host.connect(t, server.url, { revision });
    const [secret, search] = [doc("/private/a.md"), "tidings://search?q=secret"];
    await host.subscribe(doc("/"), search, PLAN, TEAM);

    await publish(writer, "/private/a.md", "# Secret");
    await host.call("mutate_like", { id: 1, by: 1 });
    assert.deepEqual(await host.expect(TEAM), [TEAM]);
    await assert.rejects(host.subscribe(secret), /configure this MCP server with a token/);
    await assert.rejects(host.read(secret), /token is missing or invalid/);
    assert.deepEqual((await host.read(search)).matches, []);
    assert.doesNotMatch(JSON.stringify((await host.client.listResources()).resources), /private/);
    assert.equal((await publish(host, "/a.md", "text")).code, "unauthorized");
    assert.equal((await host.call("mutate_reset", {})).code, "not-permitted");
    assert.ok(!(await host.toolNames()).includes("mutate_reset"));

    // Losing and regaining a path are both announced.
    await server.token("add", "--read", "/notes/**", "--label", "notes");
    await host.expect(PLAN);
    await assert.rejects(host.read(PLAN), /token is missing or invalid/);
    await publish(writer, "/notes/plan.md", "# Hidden");
    await host.call("mutate_like", { id: 1, by: 1 });
    assert.ok(!(await host.expect(TEAM)).includes(PLAN));
    await server.token("revoke", "notes");
    await server.token("open", "/notes/**");
    await host.expect(PLAN);
    assert.equal(await host.read(PLAN), "# Hidden");
  });

  test(`${revision} ends a stream when its token is revoked`, options, async (t) => {
    const server = await startServer(t, { isDev: false });
    const token = await server.token("add", "--read", "/private/**", "--label", "reader");
    const host = await Host.connect(t, server.url, { revision, token });
    await host.subscribe(TEAM);
    await until(async () => (await server.metric("streams")) === 1);
    await server.token("revoke", "reader");
    await assert.rejects(host.read(TEAM), /"code":"unauthorized"/);
    await until(async () => (await server.metric("streams")) === 0);
    assert.deepEqual(await host.expect(), []);
  });
}

test("a JWT selects its rows, and its expiry ends the stream", options, async (t) => {
  const server = await startServer(t, { isDev: false });
  const admin = await Host.connect(t, server.url, { token: tokenOf("bob", { admin: true }) });
  assert.deepEqual((await admin.call("query_mine", {})).rows[0].row, { id: 2 });
  assert.ok((await admin.toolNames()).includes("mutate_reset"));

  server.log.expect("JWTs were all rejected");
  // Tokens last 30 s beyond `exp`. A loaded machine may need longer to connect in time.
  for (let seconds = 2; ; seconds *= 2) {
    const token = tokenOf("ann", { exp: Math.floor(Date.now() / 1_000) - 30 + seconds });
    const subscription = await Host.connect(t, server.url, { token })
      .then((host) => host.subscribe("tidings://queries/mine"))
      .catch((error) => assert.ok(seconds < 30, error));
    if (subscription) return assert.equal(await subscription.closed, "graceful");
  }
});

test("the document tools edit safely, and their errors name the fix", options, async (t) => {
  const host = await Host.connect(t, (await startServer(t)).url);
  const path = "/notes/Tea & café?.md";
  const extra = { owner: "Zoë, 100%", type: "Recipe" };
  const about = { title: "Tea", tags: ["drinks", "hot"], metadata: extra };
  assert.equal((await publish(host, path, "# Tea\n", 0, about)).outcome, "created");
  const { title, tags, metadata, version, body } = await host.call("read_document", { path });
  assert.deepEqual([{ title, tags, metadata }, version, body], [about, 1, "# Tea\n"]);

  for (const rest of [{}, { idempotency_key: "stale" }]) {
    const conflict = await publish(host, path, "stale", 0, rest);
    assert.deepEqual([conflict.isError, conflict.current_version], [true, 1]);
    assert.match(conflict.fix, /call read_document/);
  }
  const append = () => host.call("append_document", { path, text: "Hot.", idempotency_key: "k" });
  assert.deepEqual(await append(), await append());
  const pruning = await publish(host, path, "# Tea", 2, { metadata: { Retention: "1" } });
  assert.match(pruning.detail, /would permanently delete earlier versions/);
  assert.equal((await host.call("list_versions", { path })).total, 2);
  assert.equal((await host.call("read_document", { path, version: 1 })).body, "# Tea\n");
  const found = await host.call("search_documents", { tags: ["hot"], folder: "notes" });
  assert.equal(found.matches[0].path, path);

  await host.call("archive_document", { path });
  assert.match((await host.call("read_document", { path })).fix, /restore_document/);
  const listing = await host.call("list_documents", { folder: "/notes", archived: true });
  assert.equal(listing.entries[0].archived, true);
  assert.equal((await host.call("restore_document", { path })).outcome, "unarchived");

  for (const [args, detail] of [
    [{}, /missing field `path`/],
    [{ path, version: "one" }, /`version`: invalid type/],
    [{ path, pth: 1 }, /unknown field `pth`/],
    [{ path: "/notes/" }, /list_documents/],
  ]) {
    assert.match((await host.call("read_document", args)).detail, detail);
  }
  assert.equal((await host.call("read_document", { path: "/../whoami" })).code, "not-found");
  assert.equal((await publish(host, "/big.md", "x".repeat(2 ** 20 + 1))).code, "too-large");
  assert.equal((await publish(host, "/big.md", "x".repeat(2 ** 20))).outcome, "created");
  await assert.rejects(host.call("delete_everything", {}), /unknown tool/);
});

test("a mutation has a typed schema and runs once per key", options, async (t) => {
  const host = await Host.connect(t, (await startServer(t)).url);
  const { inputSchema, annotations } = (await host.client.listTools()).tools.find(
    (tool) => tool.name === "mutate_like",
  );
  assert.deepEqual(inputSchema.properties.id, { type: "integer" });
  assert.deepEqual([inputSchema.required.sort(), annotations.readOnlyHint], [["by", "id"], false]);
  for (const _ of [1, 2]) await host.call("mutate_like", { id: 1, by: 3, idempotency_key: "k" });
  assert.equal((await host.call("query_team", { team: 1 })).rows[0].row.likes, 3);
  assert.match((await host.call("mutate_like", { id: "x", by: 1 })).detail, /`id`.*integer/);
});

test("folders, searches and the lists are live", options, async (t) => {
  const server = await startServer(t);
  const host = await Host.connect(t, server.url);
  const search = "tidings://search?tag=urgent&in=/notes";
  const { honoredFilter } = await host.client.listen({
    resourceSubscriptions: [NOTES, "file:///a", search],
    toolsListChanged: true,
  });
  assert.deepEqual(honoredFilter.resourceSubscriptions, [NOTES, search]);
  await publish(host, "/notes/plan.md", "# Plan", 0, { tags: ["urgent"] });
  await host.expect(NOTES, search);
  assert.equal((await host.read(search)).matches[0].title, "Plan");
  assert.equal((await host.read(NOTES)).entries[0].name, "plan.md");

  await host.client.listen({ resourcesListChanged: true });
  await host.call("archive_document", { path: "/notes/plan.md" });
  await host.expect(NOTES, search, "resources");
  await host.call("restore_document", { path: "/notes/plan.md" });
  await host.expect(NOTES, search, "resources");
  await server.sql("alter table tasks add column note text");
  await host.expect("tools");
});

test("a search is announced when two writes restore its order", options, async (t) => {
  const server = await startServer(t);
  const [host, search] = [await Host.connect(t, server.url), "tidings://search?q=tea"];
  const writeBoth = async (body) => {
    for (const path of ["/a.md", "/b.md"]) await server.write(path, `# Tea\n${body}`);
  };
  await writeBoth("one");
  await host.subscribe(search);
  // A read between the two writes returns the other order.
  await writeBoth("two");
  await host.expect(search);
});

test("a committed write is not reported as busy", options, async (t) => {
  const config = "[limits.web]\nanswer_bytes = 4194304\nrequest_timeout_ms = 2000\n";
  const server = await startServer(t, { config });
  await server.write("/log.md", "# Log");
  await server.write("/big.md", "x".repeat(2 ** 19));
  // With a window of zero, these responses stay in the server and use up the caller's share.
  const stalled = connect(server.url, { settings: { initialWindowSize: 0 } }).on("error", () => {});
  t.after(() => stalled.destroy());
  for (let eighths = 0; eighths < 7; eighths++) {
    const request = stalled.request({ ":path": "/v1/documents/big.md" }).on("error", () => {});
    await once(request, "response");
  }
  const call = (name, args) => post(server.url, "tools/call", { name, arguments: args });
  const responses = await Promise.all([
    call("append_document", { path: "/log.md", text: "Once." }),
    call("mutate_like", { id: 1, by: 1 }),
    post(server.url, "ping"),
  ]);
  assert.deepEqual(
    responses.map((it) => it.status),
    [200, 200, 503],
  );
});

test("the pages of the resource list contain every path once", options, async (t) => {
  const server = await startServer(t);
  const folders = Array.from({ length: 130 }, (_, index) => `/a b/${index}`);
  await Promise.all(folders.map((it) => server.write(`${it}/%23/x.md`, "# X")));
  const pages = [];
  do {
    const response = await post(server.url, "resources/list", { cursor: pages.at(-1)?.nextCursor });
    pages.push((await response.json()).result);
  } while (pages.at(-1).nextCursor);
  const resources = pages.flatMap((page) => page.resources);
  const paths = folders.flatMap((it) => [`${it}/`, `${it}/#/`, `${it}/#/x.md`]);
  assert.equal(pages.length, 2);
  assert.deepEqual(
    resources.map((it) => it.name).sort(),
    ["mine", "tasks", "/a b/", ...paths].sort(),
  );

  const host = await Host.connect(t, server.url);
  assert.equal(await host.read(resources.at(-1).uri), "# X");
  const { resourceTemplates } = await host.client.listResourceTemplates();
  assert.equal(resourceTemplates.at(-1).uriTemplate, "tidings://queries/team{?team}");
});

test("a session belongs to its caller, and outlasts its streams", options, async (t) => {
  const server = await startServer(t, { isDev: false });
  const owner = { Authorization: `Bearer ${tokenOf("ann")}` };
  const started = await post(server.url, "initialize", INITIALIZE, owner);
  const session = { "Mcp-Session-Id": started.headers.get("Mcp-Session-Id") };
  const headers = { ...owner, ...session };
  const status = async (headers) => (await post(server.url, "ping", {}, headers)).status;
  assert.equal(await status(session), 404);
  assert.equal(await status({ ...session, Authorization: `Bearer ${tokenOf("bob")}` }), 404);
  server.log.expect("is not allowed on host");
  assert.equal(await status({ ...headers, Origin: "https://other.example" }), 403);

  await post(server.url, "resources/subscribe", { uri: TEAM }, headers);
  await server.sql("update tasks set likes = 1");
  // The first stream delivers the change. The second cannot know that it arrived.
  for (const _ of [1, 2]) {
    let text = "";
    for await (const chunk of (await fetch(`${server.url}/mcp`, { headers })).body) {
      text += Buffer.from(chunk);
      if (text.includes(TEAM)) break;
    }
    assert.match(text, /notifications\/resources\/updated/);
  }
  await fetch(`${server.url}/mcp`, { method: "DELETE", headers });
  assert.equal(await status(headers), 404);
  await until(async () => (await server.metric("subscriptions")) === 0);
});

test("the listener's limits apply, and a drain ends the streams", options, async (t) => {
  const config = "[limits.web]\nwatches_per_socket = 2\nrate_per_second = 1\nrate_burst = 20\n";
  const server = await startServer(t, { config });
  for (const revision of [MODERN, LEGACY]) {
    const host = await Host.connect(t, server.url, { revision });
    await assert.rejects(host.subscribe(PLAN, NOTES, TEAM), /watches_per_socket/);
  }
  const subscription = await (await Host.connect(t, server.url)).subscribe(PLAN);
  await until(async () => (await post(server.url, "ping")).status === 429);
  // A refused write never has status 200, even if the client accepts an event stream.
  const write = { method: "POST", headers: { Accept: "text/event-stream" } };
  await until(async () => (await fetch(`${server.url}/v1/mutations/reset`, write)).status === 429);
  await server.kill("SIGTERM");
  assert.equal(await subscription.closed, "graceful");
});

test("a relay serves reads and notifications", options, async (t) => {
  const mark = `127.0.0.1:${await freePort()}`;
  const origin = await startServer(t, { mark });
  const relay = new Tidings();
  relay.command = ["relay", "--upstream", `mark://${mark}`, "--insecure"];
  relay.isDev = false;
  t.after(() => relay.stop());
  const host = await Host.connect(t, (await relay.start()).url);
  await host.subscribe(PLAN, "tidings://search?q=plan");
  await origin.write("/notes/plan.md", "# Plan");
  await host.expect(PLAN, "tidings://search?q=plan");
  assert.equal(await host.read(PLAN), "# Plan");
  assert.equal((await host.client.listResources()).resources.at(-1).uri, PLAN);
  assert.ok(!(await host.toolNames()).includes("publish_document"));
  assert.equal((await publish(host, "/a.md", "text")).code, "read-only");
});

test("the bridge explains a missing server and invalid input", options, async () => {
  const running = run(["mcp", "--url", `http://127.0.0.1:${await freePort()}`]);
  const request = { jsonrpc: "2.0", id: 1, method: "initialize", params: INITIALIZE };
  running.child.stdin.end(`hello\n\n[]\n\ufeff${JSON.stringify(request)}\r\n`);
  const errors = (await running).stdout.match(/.+/g).map((line) => JSON.parse(line).error);
  assert.deepEqual(
    errors.map((error) => error.code),
    [-32700, -32600, -32603],
  );
  assert.match(errors[2].message, /start a server with `tidings serve` or check --url/);
});

test("the bridge explains a URL that already ends in /mcp", options, async (t) => {
  const running = run(["mcp", "--url", `${(await startServer(t)).url}/mcp`]);
  const request = { jsonrpc: "2.0", id: 1, method: "initialize", params: INITIALIZE };
  running.child.stdin.end(JSON.stringify(request));
  assert.match(JSON.parse((await running).stdout).error.message, /without \/mcp/);
});

test("an edit keeps the title, tags and metadata that it omits", options, async (t) => {
  const server = await startServer(t);
  const host = await Host.connect(t, server.url);
  const kept = async () => {
    const { headers } = await fetch(`${server.url}/v1/documents/trip.md`);
    return ["title", "tags", "owner"].map((key) => headers.get(`tidings-meta-${key}`));
  };
  const all = { title: "A trip", tags: ["travel", "2026"], metadata: { owner: "ada" } };
  await publish(host, "/trip.md", "one", 0, all);
  await publish(host, "/trip.md", "two", 1);
  assert.deepEqual(await kept(), ["A%20trip", "travel,2026", "ada"]);
  await publish(host, "/trip.md", "three", 2, { tags: [] });
  assert.deepEqual(await kept(), ["A%20trip", null, "ada"]);
  await publish(host, "/trip.md", "four", 3, { title: "", metadata: {} });
  assert.deepEqual(await kept(), [null, null, null]);
});
