/** The official MCP client, connected to a real server. */

import { execFile } from "node:child_process";
import { resolve } from "node:path";
import { promisify } from "node:util";

import { Client, StreamableHTTPClientTransport } from "@modelcontextprotocol/client";
import { StdioClientTransport } from "@modelcontextprotocol/client/stdio";

import { until } from "./clock.js";
import { SECRET } from "./tasks.js";
import { freePort, Tidings } from "./tidings.js";

export const [MODERN, LEGACY] = ["2026-07-28", "2025-11-25"];

const CONFIG = `
[auth]
jwt_secret = "${SECRET}"
[database]
url = "sqlite:tasks.db"
[queries.tasks]
sql = "select id, team, owner, likes from tasks order by id"
policy = "true"
[queries.team]
sql = "select id, likes from tasks where team = :team order by id"
policy = "true"
[queries.mine]
sql = "select id from tasks order by id"
policy = "owner = claims.sub"
[mutations.like]
sql = ["update tasks set likes = likes + :by where id = :id"]
policy = "true"
[mutations.reset]
sql = ["update tasks set likes = 0"]
policy = "claims.admin"
`;

const SCHEMA = `
create table tasks (id integer primary key, team integer, owner text, likes integer not null);
insert into tasks values (1, 1, 'ann', 0), (2, 2, 'bob', 0);
`;

/** Starts a server with a database. It stops when test `t` ends. */
export async function startServer(t, { isDev = true, config = "", mark } = {}) {
  const server = new Tidings(config + CONFIG);
  server.isDev = isDev;
  server.admin = `127.0.0.1:${await freePort()}`;
  server.mark = mark ?? server.mark;
  server.metric = async (name) => {
    const text = await (await fetch(`http://${server.admin}/metrics`)).text();
    return Number(text.match(new RegExp(`^tidings_mcp_${name} (\\d+)$`, "m"))[1]);
  };
  server.token = async (...args) => {
    const { stdout } = await run(["token", ...args, "--data", server.data]);
    return stdout.trim();
  };
  t.after(() => server.stop());
  return server.start(SCHEMA);
}

export function run(args) {
  return promisify(execFile)(resolve(process.env.TIDINGS_BIN), args);
}

export class Host {
  /** The URIs that were announced, and `resources` or `tools` for a change of their list. */
  announced = [];

  /** Connects until test `t` ends. */
  static async connect(t, url, { revision = MODERN, via = "http", token, path = "/mcp" } = {}) {
    const host = new Host();
    const mode = revision === MODERN ? { pin: MODERN } : "legacy";
    const client = new Client({ name: "test", version: "1" }, { versionNegotiation: { mode } });
    client.setNotificationHandler("notifications/resources/updated", ({ params }) =>
      host.announced.push(params.uri),
    );
    for (const list of ["resources", "tools"]) {
      const method = `notifications/${list}/list_changed`;
      client.setNotificationHandler(method, () => host.announced.push(list));
    }
    const headers = token ? { Authorization: `Bearer ${token}` } : {};
    const transport =
      via === "http"
        ? new StreamableHTTPClientTransport(new URL(path, url), { requestInit: { headers } })
        : new StdioClientTransport({
            command: resolve(process.env.TIDINGS_BIN),
            args: ["mcp", "--url", url],
            env: token ? { TIDINGS_TOKEN: token } : {},
            stderr: "ignore",
          });
    t.after(() => client.close());
    await client.connect(transport);
    return Object.assign(host, { client, revision, transport });
  }

  /** Returns an object whose `close` unsubscribes. */
  async subscribe(...uris) {
    if (this.revision === MODERN) return this.client.listen({ resourceSubscriptions: uris });
    for (const uri of uris) await this.client.subscribeResource({ uri });
    return {
      close: () => Promise.all(uris.map((uri) => this.client.unsubscribeResource({ uri }))),
    };
  }

  /** Waits until all of `expected` are announced. Returns and forgets every announced URI. */
  async expect(...expected) {
    await until(() => expected.every((it) => this.announced.includes(it)), expected.join(" "));
    return [...new Set(this.announced.splice(0))].filter((it) => it.includes(":")).sort();
  }

  async read(uri) {
    const [{ mimeType, text }] = (await this.client.readResource({ uri })).contents;
    return mimeType === "application/json" ? JSON.parse(text) : text;
  }

  /** Returns the JSON of a tool's result, with `isError` and the `body` of a document. */
  async call(name, args) {
    const { content, isError } = await this.client.callTool({ name, arguments: args });
    return { ...JSON.parse(content[0].text), isError, body: content[1]?.text };
  }

  async toolNames() {
    return (await this.client.listTools()).tools.map((tool) => tool.name);
  }
}

/** Posts one request of revision 2025-11-25 without the client. */
export function post(url, method, params = {}, headers = {}) {
  return fetch(`${url}/mcp`, {
    method: "POST",
    headers: {
      Accept: "application/json, text/event-stream",
      "Content-Type": "application/json",
      "MCP-Protocol-Version": LEGACY,
      ...headers,
    },
    body: JSON.stringify({ jsonrpc: "2.0", id: 1, method, params }),
  });
}

export const INITIALIZE = {
  protocolVersion: LEGACY,
  capabilities: {},
  clientInfo: { name: "test", version: "1" },
};
