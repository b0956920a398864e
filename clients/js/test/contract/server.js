/** The server that all cells share, with two versions of its application. */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";

import { SECRET } from "../support/tasks.js";
import { Tidings } from "../support/tidings.js";

const COMMON = `
[auth]
jwt_secret = "${SECRET}"
cookie = "session"
[limits.web]
rate_per_second = 0
[database]
url = "sqlite:notes.db"
[live]
tables = ["notes"]
[entities.note]
table = "notes"
persist = true
[queries.authors]
sql = "select id, owner from notes where topic = :topic order by id"
policy = "true"
[mutations.remove]
sql = "delete from notes where topic = :topic"
policy = "claims.sub != null"
[mutations.rename]
sql = "update notes set text = :text where topic = :topic"
policy = "claims.sub != null"
[channels.chat]
params = { topic = "string" }
policy = "claims.sub != null"
publish = "claims.sub != null"
events = ["message"]
history = 10
[channels.inbox]
params = { owner = "string" }
policy = "claims.sub == params.owner"
events = ["message"]
history = 10
[events.policy]
read = "claims.sub == params.org"
append = "claims.sub != null"
trim = "claims.sub != null"
delete = "claims.sub != null"
`;

const queries = (columns) => `
[queries.notes]
sql = "select ${columns} from notes order by id"
policy = "owner = claims.sub"
[queries.paged]
sql = """select ${columns} from notes
  where (:after_id is null or id > :after_id) and (:through_id is null or id <= :through_id)
  order by id limit :limit"""
policy = "owner = claims.sub"
`;

const FIRST = `${COMMON}${queries("id, text")}
[mutations.add]
sql = "insert into notes (topic, owner, text, colour) values (:topic, claims.sub, :text, :colour)"
policy = "claims.sub != null"
`;

const SCHEMA =
  "create table notes (id integer primary key autoincrement, topic text, owner text, text text, colour text)";

/** It replaces the column `colour` with `label`, in the table, the queries and the mutation. */
const SECOND = `${COMMON}${queries("id, text, label")}
[mutations.add]
sql = "insert into notes (topic, owner, text, label) values (:topic, claims.sub, :text, :label)"
policy = "claims.sub != null"
defaults = { label = "new" }
ignored_params = ["colour"]
`;

const MIGRATION = [
  "alter table notes add column label text not null default 'new'",
  "alter table notes drop column colour",
];

export class SharedServer extends Tidings {
  isDev = false;

  constructor() {
    super(FIRST);
  }

  async start() {
    await super.start(SCHEMA);
    this.log.expect("JWTs were all rejected");
    const paths = ["/**", "/.events*/**", "/.holds/**"];
    const permissions = paths.flatMap((path) => ["--read", path, "--publish", path]);
    this.backendToken = this.#addToken("--sql", "--publish", "/.channels/*", ...permissions);
  }

  /** A change of the tokens file does at once what each connection's next heartbeat would. */
  async checkCredentials() {
    await this.call("GET", "whoami", undefined, this.#addToken("--sql"));
  }

  #addToken(...permissions) {
    const command = ["token", "add", "--data", this.data, ...permissions];
    const options = { cwd: dirname(this.data), encoding: "utf8", stdio: "pipe" };
    return execFileSync(resolve(process.env.TIDINGS_BIN), command, options).trim();
  }

  async crash() {
    await this.kill();
    await this.restart();
  }

  async deploy() {
    for (const statement of MIGRATION) await this.sql(statement);
    await this.kill();
    await writeFile(join(dirname(this.data), "tidings.toml"), SECOND);
    await this.restart();
  }

  /** Calls a route without any client, by default as a backend. */
  async call(method, path, json, token = this.backendToken) {
    const type = typeof json === "string" ? "text/markdown" : "application/json";
    const response = await fetch(`${this.url}/v1/${path}`, {
      method,
      // A pooled connection would not survive a restart.
      headers: { Authorization: `Bearer ${token}`, "Content-Type": type, Connection: "close" },
      body: typeof json === "string" ? json : JSON.stringify(json),
    });
    const text = await response.text();
    assert.ok(response.ok, `${method} ${path}: ${text}`);
    return JSON.parse(text);
  }
}
