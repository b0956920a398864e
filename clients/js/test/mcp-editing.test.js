/** The MCP tools for notes, and OAuth sign-in, used through the official client. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { test } from "node:test";

import { auth } from "@modelcontextprotocol/client";

import { Host, post, startServer } from "./support/mcp.js";
import { SECRET, tokenOf } from "./support/tasks.js";
import { noBinary, Tidings } from "./support/tidings.js";

const options = { skip: noBinary };
const TASKS = "## Tasks\n\n- Boil\n\n```\n# not a heading\n```\n\n### C#\n\nLearn it.\n\n";
const PLAN = `---\ntags: [home]\n---\n# Plan\n\n${TASKS}Notes\n-----\n\nSee [[Tea|the tea]], aaa.\n`;
const path = "/notes/plan.md";

test("an agent searches, reads a section and follows links", options, async (t) => {
  const server = await startServer(t);
  await server.write(path, PLAN);
  await server.write("/notes/tea.md", "# Green tea\r\n\r\n## Brewing\r\nTwo minutes.");
  await server.write("/tea.md", "# Other tea");
  const host = await Host.connect(t, server.url);

  const { matches } = await host.call("search_documents", { query: "How many minutes?" });
  assert.deepEqual(
    matches.map((match) => [match.path, match.title, match.importance, match.excerpt]),
    [["/notes/tea.md", "Green tea", "0.50", "Two minutes."]],
  );
  for (const [args, body] of [
    [{ path, section: "tasks" }, TASKS],
    [{ path, section: "C#" }, "### C#\n\nLearn it.\n\n"],
    [{ path: "[[Plan#Plan#Notes]]" }, PLAN.slice(PLAN.indexOf("Notes"))],
    [{ path: "notes/Tea#Brewing" }, "## Brewing\r\nTwo minutes."],
    [{ path: "Plan" }, PLAN],
  ]) {
    assert.equal((await host.call("read_document", args)).body, body);
  }
  const { headings } = await host.call("read_document", { path, section: "Notes#Tasks" });
  assert.deepEqual(headings, ["Plan", "Tasks", "C#", "Notes"]);

  const near = await host.call("resolve_link", { name: "[[tea#Brewing|how]]", from: path });
  assert.deepEqual([near.path, near.heading], ["/notes/tea.md", "Brewing"]);
  assert.equal((await host.call("resolve_link", { name: "Tea" })).path, "/tea.md");
  assert.equal((await host.call("resolve_link", { name: "Coffee" })).code, "not-found");
  const { outgoing } = await host.call("list_links", { path });
  assert.deepEqual(outgoing, [{ path: "/notes/tea.md", title: "Green tea" }]);
  const { backlinks } = await host.call("list_links", { path: "notes/tea.md" });
  assert.deepEqual(backlinks, [{ path, title: "Plan" }]);
});

test("an agent moves a note, by either spelling of its name", options, async (t) => {
  const server = await startServer(t);
  const typed = "/inbox/účel.md";
  await server.write(typed.normalize("NFD"), "One");
  await server.write("/index.md", "[[inbox/účel]] [link](inbox/účel.md)");
  const host = await Host.connect(t, server.url);
  const publish = (expected_version) =>
    host.call("publish_document", { path: typed, body: "Two", expected_version });
  assert.equal((await host.call("read_document", { path: typed })).body, "One");
  assert.equal((await publish(0)).code, "condition-failed");
  assert.equal((await publish(1)).version, 2);

  const moved = await host.call("move_document", { path: typed, to: "projects/" });
  assert.deepEqual([moved.path, moved.version], ["/projects/účel.md", 2]);
  assert.deepEqual([moved.repaired, moved.unrepaired], [["/index.md"], []]);
  const { body } = await host.call("read_document", { path: "/index.md" });
  assert.equal(body, "[[projects/účel]] [link](projects/účel.md)");
});

test("edit_document replaces one passage, or nothing", options, async (t) => {
  const server = await startServer(t);
  const host = await Host.connect(t, server.url);
  const about = { title: "Zoë's plan", tags: ["a", "b"], metadata: { type: "To do, 100%" } };
  await host.call("publish_document", { path, body: PLAN, expected_version: 0, ...about });
  const edit = (old, text, rest) => host.call("edit_document", { path, old, new: text, ...rest });

  for (const [old, detail] of [
    ["Pour", /does not occur/],
    ["aa", /more than once/],
    ["", /append_document/],
    [PLAN, /archive_document/],
  ]) {
    assert.match((await edit(old, "")).detail, detail);
  }
  assert.equal((await edit("Boil", "Pour", { expected_version: 2 })).current_version, 1);
  const lines = ["- 1", "- 2", "- 3", "- 4"];
  await Promise.all(lines.map((line) => edit("- Boil", `- Boil\n${line}`)));
  const { title, tags, metadata, version, body } = await host.call("read_document", { path });
  assert.deepEqual([{ title, tags, metadata }, version], [about, 5]);
  assert.deepEqual(body.match(/- \d/g).sort(), lines);
  assert.equal(body.replace(/- \d\n/g, ""), PLAN);

  await server.write(path, "a\r\nb\r\n");
  await edit("a\nb", "a\nc\nb", { expected_version: 6 });
  assert.equal((await host.call("read_document", { path })).body, "a\r\nc\r\nb\r\n");
});

test("the schema and the reference list the reserved keys", options, async (t) => {
  const host = await Host.connect(t, (await startServer(t)).url);
  const { tools } = await host.client.listTools();
  const { properties } = tools.find((tool) => tool.name === "publish_document").inputSchema;
  const keys = properties.metadata.description.split("names: ")[1].match(/[a-z-]+/g);
  assert.ok(keys.includes("status"));
  const page = (name) => readFile(new URL(`../../../docs/reference/${name}`, import.meta.url));
  const reference = `${await page("documents.md")}${await page("mcp.md")}`;
  for (const key of keys) {
    const args = { path, body: "x", expected_version: 0, metadata: { [key]: "1" } };
    const advice = key === "retention" ? /use another key/ : /choose another name/;
    assert.match((await host.call("publish_document", args)).detail, advice);
    assert.ok(reference.includes(`\`${key}\``), key);
  }
});

/** Starts an OAuth provider that gives Ann a token for the resource that a client asks for. */
async function startIssuer(t) {
  const server = createServer(async (request, response) => {
    const form = new URLSearchParams(Buffer.concat(await request.toArray()).toString());
    const token = tokenOf("ann", { iss: issuer, aud: [form.get("resource"), "shop"] });
    const metadata = {
      issuer,
      authorization_endpoint: `${issuer}/authorize`,
      token_endpoint: `${issuer}/token`,
      response_types_supported: ["code"],
      code_challenge_methods_supported: ["S256"],
    };
    const isToken = request.url === "/token";
    response.setHeader("Content-Type", "application/json");
    response.end(
      JSON.stringify(isToken ? { access_token: token, token_type: "Bearer" } : metadata),
    );
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const issuer = `http://127.0.0.1:${server.address().port}`;
  return issuer;
}

test("a host discovers the issuer and signs in", options, async (t) => {
  const issuer = await startIssuer(t);
  const server = new Tidings(`
    serve = { path_prefix = "/live" }
    auth = { jwt_secret = "${SECRET}", issuer = "${issuer}", audience = "shop" }
    database = { url = "sqlite:app.db" }
    queries.mine = { sql = "select id from tasks order by id", policy = "owner = claims.sub" }
    queries.staff = { sql = "select id from tasks order by id", policy = "claims.staff" }
  `);
  server.isDev = false;
  t.after(() => server.stop());
  await server.start("create table tasks (id integer primary key, owner text)");
  const serverUrl = `${server.url}/live/mcp/private`;
  const metadataUrl = `${server.url}/live/.well-known/oauth-protected-resource/mcp`;
  const challenge = (response) => [response.status, response.headers.get("www-authenticate")];

  const call = { name: "query_staff", arguments: {} };
  assert.deepEqual(challenge(await post(server.url, "tools/list")), [200, null]);
  for (const headers of [{}, { Authorization: `Bearer ${tokenOf("ann")}` }]) {
    const response = await post(server.url, "tools/call", call, headers);
    assert.deepEqual(challenge(response), [401, `Bearer resource_metadata="${metadataUrl}"`]);
  }
  const refused = challenge(await fetch(serverUrl, { method: "POST" }));
  assert.deepEqual(refused, [401, `Bearer resource_metadata="${metadataUrl}/private"`]);
  assert.equal((await (await fetch(`${metadataUrl}/private`)).json()).resource, serverUrl);

  const saved = {};
  const provider = {
    redirectUrl: `${issuer}/callback`,
    clientMetadata: { redirect_uris: [`${issuer}/callback`] },
    clientInformation: () => ({ client_id: "host" }),
    tokens: () => saved.tokens,
    saveTokens: (tokens) => Object.assign(saved, { tokens }),
    codeVerifier: () => saved.verifier,
    saveCodeVerifier: (verifier) => Object.assign(saved, { verifier }),
    discoveryState: () => saved.discovery,
    saveDiscoveryState: (discovery) => Object.assign(saved, { discovery }),
    redirectToAuthorization: (url) => Object.assign(saved, { url }),
  };
  assert.equal(await auth(provider, { serverUrl }), "REDIRECT");
  assert.deepEqual([saved.url.origin, saved.url.searchParams.get("resource")], [issuer, serverUrl]);
  assert.equal(await auth(provider, { serverUrl, authorizationCode: "code" }), "AUTHORIZED");
  const token = saved.tokens.access_token;
  const host = await Host.connect(t, server.url, { token, path: "/live/mcp/private" });
  assert.deepEqual((await host.call("query_mine", {})).rows, []);
  const write = await host.call("publish_document", { path, body: "x", expected_version: 0 });
  assert.equal(write.isError, true, "a JWT cannot write documents");

  const bridge = await Host.connect(t, server.url, { via: "stdio" });
  await assert.rejects(bridge.call(call.name, call.arguments), /token/);
  assert.deepEqual((await bridge.call("search_documents", {})).matches, []);
});

test("without an issuer there is no metadata", options, async (t) => {
  const server = await startServer(t, { isDev: false });
  const metadata = await fetch(`${server.url}/.well-known/oauth-protected-resource`);
  assert.match((await metadata.json()).error.detail, /auth\.issuer/);
  const host = await Host.connect(t, server.url);
  assert.equal((await host.call("mutate_reset", {})).isError, true);
});
