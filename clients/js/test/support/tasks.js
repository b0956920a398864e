/** A real server with a SQLite database of tasks. */

import { createHmac } from "node:crypto";
import { Tidings } from "./tidings.js";

export const SECRET = "a secret that only these tests use";

const CONFIG = `
[auth]
jwt_secret = "${SECRET}"
[database]
url = "sqlite:tasks.db"
[entities.task]
table = "tasks"
[queries.page]
sql = "select id, likes from tasks order by id limit :n"
policy = "true"
[queries.some]
sql = "select id from tasks where owner = any(:owners) order by id"
policy = "true"
[queries.mine]
sql = "select id, owner from tasks order by id"
policy = "owner = claims.sub"
[queries.total]
sql = "select team, sum(likes) as likes from tasks group by team order by team"
key = ["team"]
policy = "true"
[mutations.like]
sql = ["update tasks set likes = likes + :by where id = :id"]
policy = "true"
[channels.team]
params = { team = "int" }
policy = "true"
publish = "true"
events = ["ping"]
presence = true
records = ["task"]
[channels.log]
params = { team = "int" }
policy = "true"
publish = "true"
events = ["ping"]
history = 100
records = ["task"]
[channels.chat]
policy = "true"
publish = "true"
events = ["ping"]
history = 100
[channels.typing]
presence = true
policy = "true"
`;

export const SCHEMA = `
create table tasks (id integer primary key, team integer, owner text, likes integer check (likes >= 0));
insert into tasks values (1, 1, 'one', 2), (2, 1, 'two', 0), (3, 2, 'a&b (é)!', 0);
`;

/** A server to be started with `SCHEMA`. */
export function createTasks(config = "") {
  return new Tidings(config + CONFIG);
}

/** Starts a server that stops when test `t` ends. */
export function startTasks(t, config = "") {
  const server = createTasks(config);
  t.after(() => server.stop());
  return server.start(SCHEMA);
}

export function tokenOf(sub, claims = {}) {
  const exp = Math.floor(Date.now() / 1_000) + 3_600;
  const parts = [{ alg: "HS256" }, { sub, exp, ...claims }];
  const body = parts
    .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
    .join(".");
  return `${body}.${createHmac("sha256", SECRET).update(body).digest("base64url")}`;
}
