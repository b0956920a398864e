"""What clients and operators see of the declarations: types, OpenAPI, MCP and disabled queries."""

import json
import shutil
import subprocess
import sys

import pytest
from live import DISABLED, any_database, bearer, only
from shape_clients import JS
from waiting import PATIENCE_S, wait_for

TRACKER_SCHEMA = """
create type status as enum ('todo', 'doing', 'done');
create table users (id int primary key, name text not null);
create table members (team_id int, user_id int, primary key (user_id, team_id));
create table projects (id int primary key, team_id int not null, name text not null);
create table labels (id int primary key, name text not null);
create table issues (id int primary key, project_id int not null, assignee_id int,
  title text not null, status status not null, tags text[] not null,
  updated_at timestamptz not null);
create table issue_labels (issue_id int, label_id int, primary key (issue_id, label_id));
create table comments (id bigint primary key, issue_id int not null, author_id int not null,
  body text not null, created_at timestamptz not null);
"""
ACTION_PARAMS = 'params = { id = "uuid", title = "text?", tags = "text[]" }'
TRACKER = f"""
[queries.board]
description = "The latest issues"
sql = '''
select i.id, i.title, i.status, u.name as assignee,
  (select count(*) from comments c where c.issue_id = i.id) as comments,
  (select json_agg(l.name order by l.name) from issue_labels il
    join labels l on l.id = il.label_id where il.issue_id = i.id) as labels
from issues i join projects p on p.id = i.project_id left join users u on u.id = i.assignee_id
where i.project_id = :project order by i.updated_at desc, i.id limit 25'''
policy = "p.team_id in (select team_id from members where user_id = claims.sub)"
key = ["id"]

[queries.thread]
sql = '''
select c.id, c.body, u.name as author from comments c join users u on u.id = c.author_id
where c.issue_id = :issue order by c.created_at desc, c.id limit 50'''
policy = "claims.sub != null"
key = ["id"]

[queries.mine]
sql = '''
select p.name as project, count(*) as open from issues i join projects p on p.id = i.project_id
where i.assignee_id = claims.sub and i.status <> 'done' group by p.name order by p.name'''
policy = "claims.sub != null"
key = ["project"]

[queries.recent]
description = "Only */ text\\n@ts-expect-error"
sql = '''
select i.id, i.tags, (select json_agg(json_build_object('id', c.id, 'body', c.body))
  from comments c where c.issue_id = i.id) as replies
from issues i where i.status = any(:statuses) and i.updated_at > :after order by i.id'''
policy = "true"
key = ["id"]

[mutations.move]
sql = "update issues set status = :status where id = :id"
policy = "true"

[mutations.edit]
description = "Edits an issue"
action = "http://app.invalid/edit"
{ACTION_PARAMS}
policy = "claims.sub != null"
"""
USAGE = """
import type { MutationRef, QueryRef } from "@tidings/client";
import { mutations, queries } from "./generated.js";

declare function read<P, R>(query: QueryRef<P, R>, params: NoInfer<P>): R[];
declare function mutate<P>(mutation: MutationRef<P>, params: NoInfer<P>): void;

for (const issue of read(queries.board, { project: 1 })) {
  const texts: string[] = [issue.title, issue.assignee ?? "", ...(issue.labels ?? [])];
  const count: number = issue.comments;
  mutate(mutations.move, { id: issue.id, status: issue.status });
  // @ts-expect-error: the outer join can give null
  issue.assignee.length;
  // @ts-expect-error: an aggregate of no rows is null
  issue.labels.length;
  // @ts-expect-error: not a label
  issue.status === "opne";
}
read(queries.thread, { issue: 1 }).map((row) => row.id + row.body.length + row.author.length);
read(queries.mine, {}).map((row) => row.project.repeat(row.open));
for (const issue of read(queries.recent, { statuses: ["todo"], after: new Date() })) {
  issue.tags.map((tag) => tag?.length);
  issue.replies?.map((reply) => reply.id + reply.body.length);
}
mutate(mutations.edit, { id: "", tags: ["a"] });
// @ts-expect-error: not a parameter
mutate(mutations.edit, { id: "", tags: [], titel: "" });
// @ts-expect-error: not a label
mutate(mutations.move, { id: 1, status: "opne" });
// @ts-expect-error: not a label
read(queries.recent, { statuses: ["opne"], after: "" });
"""
STATUS = {"type": "string", "enum": ["todo", "doing", "done"]}
JSON = "application/json"

OUTDATED = """[queries.titles]
sql = "select id, title from tasks order by id"
policy = "true"
[queries.ids]
sql = "select id from tasks order by id"
policy = "true"
"""
TASKS = "create table tasks (id integer primary key, name text); insert into tasks values (1, 'a')"


@pytest.fixture
def tracker(app):
    app.sql(TRACKER_SCHEMA)
    app.configure(TRACKER)
    return app


def interface(app):
    code, output = app.run("check", "--json")
    assert code == 0, output
    return json.loads(output.splitlines()[0])


def breaking_changes(app, old):
    (app.folder / "old.json").write_text(json.dumps(old))
    _, output = app.run("check", "--json", "--against", "old.json")
    return json.loads(output.splitlines()[0])["breaking"]


@only("postgres")
def test_generated_types_need_no_casts(tracker):
    tsc = JS / "node_modules/.bin/tsc"
    if not shutil.which("node") or not tsc.exists():
        pytest.skip("the test of generated types: run npm ci in clients/js")
    tracker.env["TIDINGS_DATABASE_VALUES"] = "json"
    code, module = tracker.run("types")
    assert code == 0, module
    assert "/** The latest issues */\n  board:" in module
    options = {"target": "esnext", "module": "preserve", "types": []}
    options["paths"] = {"@tidings/client": [str(JS / "src/store/refs.ts")]}
    (tracker.folder / "tsconfig.json").write_text(json.dumps({"compilerOptions": options}))
    (tracker.folder / "generated.ts").write_text(module)
    (tracker.folder / "usage.ts").write_text(USAGE)
    command = [tsc, "--strict", "--noEmit", "-p", tracker.folder]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)
    assert done.returncode == 0, done.stdout + module


@only("postgres")
def test_openapi_and_mcp_describe_what_the_caller_may_use(tracker):
    tracker.start()
    user = bearer({"sub": "1"})
    response = tracker.http.get("/v1/openapi.json", headers=user)
    assert "private" in response.headers["Cache-Control"]
    paths = response.json()["paths"]
    public = tracker.http.get("/v1/openapi.json").json()["paths"].keys()
    assert {"/v1/queries/{name}", "/v1/mutations/{name}", "/v1/queries/recent"} <= public
    assert {"/v1/queries/thread", "/v1/mutations/edit"} <= paths.keys() - public

    board = paths["/v1/queries/board"]["get"]
    assert board["description"] == "The latest issues"
    assert board["parameters"] == [
        {"name": "project", "in": "query", "required": True, "schema": {"type": "integer"}}
    ]
    rows = board["responses"]["200"]["content"][JSON]["schema"]["properties"]["rows"]
    assert rows["items"]["properties"]["row"]["properties"]["status"]["enum"] == STATUS["enum"]
    edit = paths["/v1/mutations/edit"]["post"]
    headers = [parameter["name"] for parameter in edit["parameters"]]
    assert headers == ["Idempotency-Key", "Tidings-First-Sent"]

    request = {"jsonrpc": "2.0", "id": 1, "method": "tools/list"}
    headers = user | {"Accept": f"{JSON}, text/event-stream"}
    listed = tracker.http.post("/mcp", json=request, headers=headers).json()["result"]["tools"]
    tools = {tool["name"]: tool for tool in listed}
    assert tools["query_board"]["description"].startswith("The latest issues")
    assert tools["mutate_edit"]["description"].startswith("Edits an issue")
    assert tools["mutate_move"]["inputSchema"]["properties"]["status"] == STATUS
    body = edit["requestBody"]["content"][JSON]["schema"]
    for schema in [body, tools["mutate_edit"]["inputSchema"]]:
        assert sorted(schema["required"]) == ["id", "tags"]
        assert schema["properties"]["tags"] == {"type": "array", "items": {"type": "string"}}
        assert schema["additionalProperties"] is False


@only("postgres")
def test_check_reports_changed_structure_labels_and_action_parameters(tracker):
    old = interface(tracker)
    assert breaking_changes(tracker, old) == []
    for before, after, change in [
        (", 'body', c.body", "", "column `replies` element member `body` was removed"),
        ('"uuid"', '"int"', "parameter `id` changed from uuid to int"),
        ('"text?"', '"text"', "parameter `title` is now required"),
    ]:
        tracker.configure(TRACKER.replace(before, after))
        [reported] = breaking_changes(tracker, old)
        assert reported.endswith(change)
    tracker.configure(TRACKER.replace(ACTION_PARAMS, ""))
    assert breaking_changes(tracker, old) == []
    old = interface(tracker)
    tracker.configure(TRACKER)
    tracker.sql("alter type status rename value 'todo' to 'open'")
    tracker.env["TIDINGS_DATABASE_VALUES"] = "json"
    assert set(breaking_changes(tracker, old)) >= {
        "mutations.edit: undeclared parameters are now refused",
        "mutations.move: parameter `status` no longer accepts `todo`",
        "queries.recent: column `tags` changed from string to array",
    }


@only("postgres")
def test_check_accepts_more_precise_types_than_an_older_release_wrote(tracker):
    old = interface(tracker)
    for query in old["queries"]:
        for column in query["columns"]:
            del column["schema"]
            if column["type"] != "array":
                column.update(type="any", nullable=True)
        for param in query["params"]:
            if param["list"]:
                param["type"] = "any"
    assert breaking_changes(tracker, old) == []
    tracker.env["TIDINGS_DATABASE_VALUES"] = "json"
    assert breaking_changes(tracker, old) == [
        "queries.recent: column `tags` changed from string to array"
    ]


@only("sqlite")
def test_init_selects_json_values(app):
    app.sql(TASKS)
    assert app.run("init")[0] == 0
    assert 'values = "json"' in app.run("serve", "--print-config")[1]
    app.env["TIDINGS_DATABASE_VALUES"] = "xml"
    assert 'database.values must be "text" or "json"' in app.run("check")[1]


@only("postgres")
def test_init_writes_no_query_for_a_table_with_row_security(app):
    app.sql("""create table open (id int primary key);
        create table closed (id int primary key) partition by range (id);
        create table closed_part partition of closed default;
        create view shown as select * from closed;
        alter table closed enable row level security""")
    code, output = app.run("init", "--database", app.database, "--json")
    assert code == 0, output
    report = json.loads(output)
    assert report["queries"] == ["open"]
    assert any(
        "row-level security: closed, closed_part;" in warning for warning in report["warnings"]
    )
    assert "closed: has row-level security" in (app.folder / "tidings.toml").read_text()


def test_an_outdated_query_is_disabled_until_the_schema_matches(app):
    app.sql(TASKS)
    app.expected_warnings.append(DISABLED)
    app.start(OUTDATED)
    assert app.rows("ids") == [{"id": 1}]
    assert app.get("titles").json()["error"]["code"] == "query-failed"
    assert "tidings.toml:2: queries.titles" in app.log()
    assert app.log().count("queries.titles") == 1
    assert app.metric("queries_disabled") == 1
    readiness = f"{app.admin}/readyz/database"
    wait_for(lambda: app.http.get(readiness).is_success)
    assert app.http.get(readiness).json()["disabled"] == ["queries.titles"]
    assert app.http.get(readiness, headers={"Via": "1.1 proxy"}).text == "ready\n"
    with app.http.stream("GET", "/v1/status/stream") as stream:
        sample = next(line for line in stream.iter_lines() if line.startswith("data:"))
    assert '"disabled":["queries.titles"]' in sample

    assert app.run("query", "explain", "ids")[0] == 0
    commands = ["check", "types", "uninstall --unused", "query explain titles"]
    if sys.platform == "linux":
        commands.append("serve --take-over --admin=127.0.0.1:0")
    for command in commands:
        code, output = app.run(*command.split())
        assert code == 2, (command, output)
        assert "tidings.toml:2: " in output

    app.sql("alter table tasks rename column name to title")
    wait_for(lambda: app.get("titles").is_success)
    assert app.metric("queries_disabled") == 0
    assert app.http.get(readiness).json()["disabled"] == []


@any_database
def test_a_fatal_problem_prevents_the_start_and_all_problems_are_reported(app):
    app.sql(TASKS)
    app.configure(OUTDATED.removesuffix('policy = "true"\n'))
    code, output = app.run("serve", "--admin=127.0.0.1:0")
    assert code == 2, output
    assert "queries.titles.sql" in output
    assert "queries.ids.policy" in output
