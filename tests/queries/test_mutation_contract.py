"""A mutation acts as its caller, has no effect if it is refused, and survives a deployment."""

import json
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread
from typing import Any

import httpx
import pytest
from live import App, Client, only

Json = dict[str, Any]

SCHEMA = """
create table tasks (id integer primary key, owner text, title text, rank float, done integer);
create table log (task integer);
insert into tasks values (1, 'ann', 'tea', 0, 0), (2, 'bob', 'jam', 0, 0);
"""
CHANNEL = """
[queries.tasks]
sql = "select id, done from tasks"
policy = "true"
[channels.team]
params = { org = "string", list = "string" }
policy = "true"
events = ["changed"]
history = 64
"""
PUBLISH = 'publish = [{ channel = "team?org={claims.org}&list=all", event = "changed" }]'
# The event that shows that no earlier one is still to come.
MARK = f'[mutations.mark]\nsql = "select 1"\npolicy = "true"\n{PUBLISH}\n'
ANN = {"sub": "ann", "org": "acme"}
RECEIPTS = Path(__file__).parents[2] / "crates/server/testdata/receipts-call-v1.sql"


class Echo(BaseHTTPRequestHandler):
    """Records the body, and responds with it and a number that no float holds."""

    bodies: list[Json]

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.bodies.append(json.loads(body))
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(b'{"body": %s, "large": 1e999}' % body)


@pytest.fixture
def action() -> Iterator[str]:
    """The `action` line of a mutation that `Echo` serves."""
    Echo.bodies = []
    with HTTPServer(("127.0.0.1", 0), Echo) as server:
        Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        yield f'action = "http://127.0.0.1:{server.server_port}/"'
        server.shutdown()


def mutation(name: str, *lines: str) -> str:
    return "\n".join([f"[mutations.{name}]", 'policy = "true"', *lines, ""])


def sql(*statements: str) -> str:
    return f"sql = {json.dumps(statements)}"


def code(response: httpx.Response) -> str | None:
    return response.json().get("error", {}).get("code")


def is_replayed(response: httpx.Response) -> bool:
    assert response.is_success, response.text
    return "idempotency-replayed" in response.headers


def follow(app: App, org: str = "acme") -> Client:
    client = Client(app)
    client.subscribe(f"channel:team?list=all&org={org}")
    client.next("ack")
    return client


def received(client: Client, org: str = "acme") -> list[Json]:
    """The data of the events since the last call."""
    assert client.app.mutate("mark", {}, org=org).is_success
    data: list[Json] = []
    while {} not in data:
        data += [event["data"] for event in client.next("events")["events"]]
    return data[:-1]


def deploy(app: App, config: str) -> None:
    app.configure(config)
    status, output = app.run("reload", "--admin", app.admin.removeprefix("http://"))
    assert status == 0, output


@only("sqlite")
def test_a_claim_in_a_topic_is_the_callers_own(app: App, action: str) -> None:
    publish = PUBLISH.replace("=all", "={list}")
    app.sql(SCHEMA)
    app.start(
        CHANNEL
        + MARK
        + mutation("sql", sql("insert into log values (1)"), publish)
        + mutation("any", action, publish)
        + mutation("typed", action, 'params = { "claims.org" = "text?" }', publish)
        + mutation("ignoring", action, 'ignored_params = ["claims.org"]', publish)
    )
    acme, globex = follow(app, "acme"), follow(app, "globex")
    plain = {"list": "all"}
    repeated = plain | {"claims.org": "globex"}
    forged = plain | {"claims.org": "acme"}
    for name in ["sql", "any", "typed"]:
        for params, claims, expected in [
            (forged, {"org": "globex"}, "bad-parameter"),
            (repeated, {"org": "globex"}, "bad-parameter"),
            (forged, {"sub": "eve"}, "bad-parameter"),
            (plain, {"sub": "eve"}, "not-permitted"),
            (plain, {}, "not-permitted"),
            (plain, {"org": None}, "not-permitted"),
            (plain, {"org": "globex"}, None),
            ({"list": "all&org=acme"}, {"org": "globex"}, None),
            ({"list": "other"}, {"org": "acme&list=all"}, None),
            (plain, {"org": "%61cme"}, None),
        ]:
            assert code(app.mutate(name, params, **claims)) == expected, (name, params, claims)
        assert received(globex, "globex") == [plain]
    assert code(app.mutate("ignoring", forged, org="globex")) is None
    assert received(globex, "globex") == [plain]
    assert received(acme) == []
    assert (len(app.select("select * from log")), len(Echo.bodies)) == (4, 9)


OWN = "id = :id and owner = claims.sub"
FINISH = f"update tasks set done = done + 1 where {OWN}"
LOG = "insert into log values (:id)"
# Each affects a row for the task 1, and has a write that affects none for the task 2.
CONDITIONAL = [
    [FINISH],
    [f"{FINISH} returning id, done"],
    [LOG, "select 1 where 1 = 0", FINISH, LOG],
    [f"insert into log select id from tasks where {OWN}"],
    [f"with replace as (select id from tasks where {OWN}) insert into log select id from replace"],
    [LOG, "delete from log where task = :id and task = 1"],
    [
        "insert into tasks (id) values (:id) on conflict (id) do update set done = tasks.done + 1 "
        "where tasks.owner = claims.sub"
    ],
    ["insert into tasks (id) values (4 - :id) on conflict do nothing"],
    [f"update titles set title = 'new' where {OWN}"],
    # Its trigger writes to the log, and skips the task 2.
    ["update tasks set rank = rank + 1 where id = :id"],
]
SQLITE_CONDITIONAL = [["insert or ignore into tasks (id) values (6 - 2 * :id)"]]
POSTGRES_CONDITIONAL = [
    [f"with done as ({FINISH}) {LOG}"],
    [f"with done as ({FINISH} returning id) select count(*) from done"],
    [f"with done as ({FINISH}) select note(:id) where false"],
    [f"with logged as ({LOG}) {FINISH}"],
    [
        f'with recursive "Logged" (task) as materialized ({LOG} returning task), '
        f"done as (with one as (select 1) {FINISH}) (select note(0))"
    ],
    [
        "merge into tasks using (select cast(:id as int) as wanted) source on id = wanted "
        "when matched and id = 1 then update set done = done + 1"
    ],
    # Row-level security hides the row after its first update.
    [
        "select set_config('role', 'pg_write_all_data', true)",
        "update guarded set id = cast(:id as int)",
        "select set_config('role', 'none', true)",
    ],
]
SQLITE_TRIGGERS = """
create view titles as select id, owner, title from tasks;
create trigger retitle instead of update on titles begin
  update tasks set title = new.title where id = old.id; end;
create trigger skip before update of rank on tasks begin
  insert into log values (old.id); select raise(ignore) where old.id = 2; end;
"""
POSTGRES_TRIGGERS = """
create view titles as select id, owner, title from tasks;
create function skip() returns trigger language plpgsql as $$ begin
  insert into log values (old.id); return case when old.id <> 2 then new end; end $$;
create trigger skip before update of rank on tasks for each row execute function skip();
create function note(id int) returns int language sql as
  'insert into log values (-1) returning task';
create table guarded as select 0 as id;
alter table guarded enable row level security;
create policy unclaimed on guarded using (id = 0) with check (true);
"""


def test_a_write_without_a_row_is_rejected_with_all_its_effects(app: App) -> None:
    cases = CONDITIONAL + (POSTGRES_CONDITIONAL if app.is_postgres else SQLITE_CONDITIONAL)
    app.sql(SCHEMA + (POSTGRES_TRIGGERS if app.is_postgres else SQLITE_TRIGGERS))
    declared = [
        mutation(f"m{number}", sql(*statements), "bypass_row_security = true", PUBLISH)
        for number, statements in enumerate(cases)
    ]
    optional = mutation("optional", sql(FINISH), "require_rows = false", PUBLISH)
    app.start(CHANNEL + MARK + optional + "".join(declared))
    client = follow(app)
    assert app.mutate("optional", {"id": 2}, **ANN).json()["records"] == {}
    assert received(client) == [{"id": 2}]

    def tables() -> list[list[Json]]:
        return [app.select(f"select * from {table} order by 1") for table in ["tasks", "log"]]

    for number, statements in enumerate(cases):
        name = f"m{number}"
        # A rejected call leaves its key unused, and a retry of one that has written succeeds.
        assert not is_replayed(first := app.mutate(name, {"id": 1}, f"own{number}", **ANN))
        before = tables()
        for _ in range(2):
            rejected = app.mutate(name, {"id": 2}, f"other{number}", **ANN)
            assert code(rejected) == "mutation-rejected", statements
            assert "changed no row" in rejected.json()["error"]["detail"]
        assert is_replayed(retry := app.mutate(name, {"id": 1}, f"own{number}", **ANN))
        assert retry.json()["records"] == first.json()["records"]
        if statements[-1].endswith(FINISH):
            assert first.json()["records"]["tasks"][0]["key"] == ["1"]
        assert (tables(), received(client)) == (before, [{"id": 1}]), statements
    assert len(app.select("select * from log where task = -1")) == app.is_postgres
    app.sql("update tasks set owner = 'ann'")
    assert not is_replayed(app.mutate("m0", {"id": 2}, "other0", **ANN))


def test_required_rows_count_although_they_are_too_large_to_return(app: App) -> None:
    app.sql(SCHEMA + f"update tasks set title = '{'x' * 300_000}'")
    statements = sql("select title from tasks", f"{FINISH} returning id, title")
    limit = "[limits.queries]\nresult_bytes = 10000\n"
    app.start(limit + mutation("finish", statements))
    assert app.mutate("finish", {"id": 1}, **ANN).json()["records_omitted"]
    rejected = app.mutate("finish", {"id": 2}, **ANN).json()["error"]
    assert rejected["detail"] == "statement 2 changed no row, so nothing was written"


@only("postgres")
def test_a_bad_declaration_names_its_key_and_the_fix(app: App, action: str) -> None:
    app.sql(SCHEMA + "create type mood as enum ('calm'); alter table tasks add mood mood")
    set_mood = sql("update tasks set mood = :mood")
    cases = [
        ([action, "require_rows = true"], "require_rows: an action has no rows"),
        ([sql("select 1"), "require_rows = true"], "require_rows: only the rows of INSERT"),
        ([sql(f"(with a as ({LOG}) select 1)")], "sql: for `require_rows`"),
        ([sql(LOG), "defaults = { di = 1 }"], "defaults: unknown parameter `di`; expected id"),
        ([sql(LOG), 'defaults = { id = "x" }'], "defaults: `id` must be an integer"),
        ([set_mood, 'defaults = { mood = "x" }'], "defaults: `mood` must be one of: calm"),
        ([sql(LOG), 'ignored_params = ["id"]'], "ignored_params: `id` is still a parameter"),
        ([action, "defaults = { a = 1 }", 'ignored_params = "a"'], "ignored_params: `a` also has"),
        ([sql(LOG), PUBLISH.replace("={", "={id}-{")], "publish: `{id}-{claims.org}` is not one"),
        ([sql(LOG), PUBLISH.replace("={", "=t-{")], "publish: `t-{claims.org}` is not one claim"),
        ([sql(LOG), PUBLISH.replace("=all", "=t-{id}")], "publish: `t-{id}` is not one parameter"),
        ([sql("insert into log values (:claims.org)")], "sql: "),
    ]
    declared = [mutation(f"m{number}", *lines) for number, (lines, _) in enumerate(cases)]
    app.configure(CHANNEL + "".join(declared))
    status, output = app.run("check")
    assert status == 2
    for number, (_, message) in enumerate(cases):
        assert f"mutations.m{number}.{message}" in output
    for value in ["2026-01-31", "[nan]"]:
        app.configure(mutation("m", action, f"defaults = {{ due = {value} }}"))
        assert "that of `due`; write it as a string" in app.run("check")[1]


def deployments(action: str) -> tuple[str, str, str]:
    """A configuration, one that replaces the parameter `rank` with `title`, and its fixed form."""

    def config(column: str, kind: str, *lines: str) -> str:
        insert = f"insert into tasks (id, owner, {column}) values (:id, claims.sub, :{column})"
        params = f'params = {{ id = "int", {column} = "{kind}" }}'
        return (
            CHANNEL
            + MARK
            + mutation("sql", sql(insert), PUBLISH, *lines)
            + mutation("typed", action, params, PUBLISH, *lines)
        )

    fixes = ['defaults = { title = "untitled" }', 'ignored_params = ["rank"]']
    return config("rank", "float"), config("title", "text"), config("title", "text", *fixes)


def test_a_queued_write_has_one_effect_across_deployments(app: App, action: str) -> None:
    old, breaking, fixed = deployments(action)
    app.sql(SCHEMA)
    app.start(old)
    client = follow(app)
    # The server converts this `rank` to 1.0 only while it knows the type.
    applied = [
        (name, {"id": number, "rank": 1}, f"{name}{number}", {"sub": subject, "org": "acme"})
        for number, subject in [(3, "ann"), (4, 7)]
        for name in ["sql", "typed"]
    ]
    responses = [app.mutate(*call, **claims).json() | {"cursor": 0} for *call, claims in applied]
    assert len(received(client)) == len(applied)
    queued = {"id": 5, "rank": 1}
    for config, outcome in [(breaking, "bad-parameter"), (fixed, None)]:
        deploy(app, config)
        for (*call, claims), first in zip(applied, responses, strict=True):
            assert is_replayed(retry := app.mutate(*call, **claims))
            assert retry.json() | {"cursor": 0} == first
        for name in ["sql", "typed"]:
            assert code(app.mutate(name, queued, f"{name}5", **ANN)) == outcome
    resolved = {"id": 5, "title": "untitled"}
    assert (received(client), Echo.bodies[2:]) == ([resolved] * 2, [resolved])
    assert code(app.mutate("sql", {"id": 3, "rank": 2}, "sql3", **ANN)) == "idempotency-key-reused"
    assert code(app.mutate("sql", {"id": 6, "rnak": 2}, **ANN)) == "bad-parameter"
    for number, title in [(6, "given"), (7, None)]:
        assert app.mutate("sql", {"id": number, "title": title}, **ANN).is_success
    added = app.select("select title from tasks where id > 2 order by id")
    assert [row["title"] for row in added] == [None, None, "untitled", "given", None]


@only("sqlite")
def test_the_interface_has_defaults_and_ignored_parameters(app: App, action: str) -> None:
    old, breaking, fixed = deployments(action)
    app.sql(SCHEMA)
    app.configure(old)
    (app.folder / "old.json").write_text(app.run("check", "--json")[1].splitlines()[0])
    app.configure(breaking)
    status, output = app.run("check", "--against", "old.json")
    assert status == 1
    assert "give `title` a value in `mutations.sql.defaults`" in output
    assert "list `rank` in `mutations.typed.ignored_params` (that discards its value" in output

    app.configure(fixed.replace("select id, done", "select id, done, title"))
    status, output = app.run("check", "--against", "old.json")
    assert (status, output.count("warning: ")) == (0, 1), output
    assert "queries.tasks: column `title` was added" in output
    expected = "{ id: number; title?: string; /** @deprecated Ignored. */ rank?: unknown }"
    assert f'{{ name: "typed" }} as MutationRef<{expected}>' in app.run("types")[1]

    app.start()
    operation = app.http.get("/v1/openapi.json").json()["paths"]["/v1/mutations/typed"]["post"]
    schema = operation["requestBody"]["content"]["application/json"]["schema"]
    assert schema["required"] == ["id"]
    assert schema["properties"]["title"] == {"type": "string", "default": "untitled"}
    assert schema["properties"]["rank"]["deprecated"]


@only("sqlite")
def test_a_stored_response_is_withheld_from_other_claims(app: App, action: str) -> None:
    app.sql(SCHEMA)
    app.start(CHANNEL + MARK + mutation("act", action))
    renewal = {"exp": 2**33, "iat": 5, "jti": "new"}
    for number, (first, retry, is_shown) in enumerate(
        [
            (ANN | {"sid": "a"}, ANN | renewal | {"sid": "b"}, True),
            ({"service": "a"}, {"service": "a"} | renewal, True),
            (ANN, ANN | {"org": "globex"}, False),
            ({"sub": "ann"}, ANN, False),
            (ANN | {"sub": 1}, {"sub": 1, "org": "globex"}, False),
            ({"sid": "a"}, {"sid": "b"}, False),
        ]
    ):
        assert not is_replayed(app.mutate("act", {"secret": 1}, f"k{number}", **first))
        response = app.mutate("act", {"secret": 1}, f"k{number}", **retry)
        assert ("secret" in response.text) == is_shown, number
        assert code(response) == (None if is_shown else "idempotency-key-reused"), number
    assert len(Echo.bodies) == number + 1
    # A retry publishes only the events that its write had.
    deploy(app, CHANNEL + MARK + mutation("act", action, PUBLISH))
    acme, globex = follow(app), follow(app, "globex")
    assert is_replayed(app.mutate("act", {"secret": 1}, "k0", **ANN))
    assert not app.mutate("act", {"secret": 1}, "k0", sub="ann", org="globex").is_success
    assert received(acme) == received(globex, "globex") == []


@only("sqlite")
def test_stored_receipts_are_replayed_after_a_deployment(app: App, action: str) -> None:
    app.sql(SCHEMA + RECEIPTS.read_text())
    app.start(deployments(action)[2])
    # This receipt has one digest of all inputs, which a deployment changes as other claims do.
    released = app.mutate("sql", {"id": 3, "rank": 1.5}, "released", **ANN)
    assert code(released) == "idempotency-key-reused"
    assert app.mutate("sql", {"id": 4, "rank": 1}, "sql", **ANN).json()["records"]["tasks"]
    assert app.mutate("typed", {"id": 4, "rank": 1}, "typed", **ANN).json()["result"]
    assert (len(app.select("select * from tasks")), Echo.bodies) == (2, [])
