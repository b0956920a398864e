"""What the oracle does not see: costs, resuming, errors, limits and other transports."""

import json
import os
import re
import subprocess

import pytest
from httpx_sse import connect_sse
from live import OUTDATED_QUERY, STREAM_STOPPED, Client, any_database, only, seq, token
from waiting import wait_for

SCHEMA = """
create table tasks (id integer primary key, team integer, owner text, rank integer);
insert into tasks values (1, 1, 'a', 10), (2, 1, 'b', 20), (3, 1, 'a', 30), (4, 2, 'a', 40);
"""
CONFIG = """
[queries.top]
sql = "select id, rank from tasks where team = :team order by rank limit :n"
policy = "true"
max_limit = 100
[queries.total]
sql = "select count(*) as n from tasks where team = :team"
policy = "claims.teams contains params.team"
[queries.mine]
sql = "select id, team, owner, rank from tasks"
policy = "claims.sub != null and owner = claims.sub"
[queries.find]
sql = "select id from tasks where id = any(:ids) and (:owner is null or owner = :owner)"
policy = "true"
"""
TOP = "top?n=2&team=1"


def start(app, extra=""):
    app.sql(SCHEMA)
    app.start(CONFIG + extra)


def error(response):
    body = response.json()["error"]
    return response.status_code, body.get("detail", body["code"])


def test_only_affected_results_are_read_again(app):
    start(app)
    clients = [Client(app, TOP, "total?team=2", sub=name, teams=[2]) for name in "abc"]
    for client in clients:
        client.settle()
    app.sql("delete from tasks where id = 1")
    patch = client.next("patch")
    assert (patch["drop"], [(it["key"], it["at"]) for it in patch["set"]]) == (
        [["1"]],
        [(["3"], 1)],
    )
    client.settle()
    assert app.metric("queries_reads_total") == 2
    app.sql("update tasks set team = 3 where id = 4")
    assert client.settle()[1] == [{"n": 0}]
    assert app.metric("queries_reads_total") == 3


def test_a_transaction_over_several_queries_is_followed_by_all_positions(app):
    start(app)
    client = Client(app, TOP, "mine", "top?n=2&team=2", sub="a")
    client.settle()
    app.sql("update tasks set rank = 11 where id = 1")
    patch = client.next("patch")
    assert patch["grouped"]
    assert patch["set"][0]["row"] == {"rank": 11}
    cursors = wait_for(lambda: len(it := client.next("beat")["cursors"]) == 3 and it)
    assert seq(cursors["query:top?n=2&team=2"]) >= seq(patch["cursor"])


def test_a_cursor_gives_a_delta_after_a_restart_unless_the_query_changed(app):
    start(app)
    client = Client(app, TOP)
    client.settle()
    for rank, config, expected in [
        (11, CONFIG, "patch"),
        (12, CONFIG.replace("by rank", "by id"), "gap"),
    ]:
        client.socket.close()
        app.stop(is_crash=False)
        app.sql(f"update tasks set rank = {rank} where id = 1")
        app.start(config)
        client.connect()
        assert client.next("patch", "gap", "snapshot")["t"] == expected
        assert client.settle() == [[{"id": 1, "rank": rank}, {"id": 2, "rank": 20}]]


@only("sqlite")
def test_a_cursor_that_a_rollback_of_the_disk_has_lost_gets_a_gap(app):
    start(app)
    client = Client(app, TOP)
    client.settle()
    app.stop(is_crash=False)
    # The database, and `resume.db`.
    files = [path for path in app.folder.rglob("*.db*") if path.is_file()]
    snapshot = {path: path.read_bytes() for path in files}
    app.start(CONFIG)
    client.connect()
    app.sql("update tasks set rank = 11 where id = 1")
    client.settle()
    client.socket.close()
    app.stop(is_crash=False)
    for path in list(app.folder.rglob("*.db*")):
        path.unlink()
    for path, data in snapshot.items():
        path.write_bytes(data)

    app.start(CONFIG)
    other = Client(app, TOP)
    assert other.settle() == [[{"id": 1, "rank": 10}, {"id": 2, "rank": 20}]]
    for rank in [21, 22, 23]:
        app.sql(f"update tasks set rank = {rank} where id = 2")
        other.settle()
    client.connect()
    assert client.next("patch", "gap", "snapshot")["t"] == "gap"


@any_database
def test_a_snapshot_is_persistent_if_all_its_source_tables_are(app):
    app.sql("create table members (name text primary key, team integer)")
    queries = """
[queries.guarded]
sql = "select count(*) as n from tasks"
policy = "team in (select team from members where name = claims.sub)"
[queries.joined]
sql = "select t.id, m.name from tasks t join members m on m.team = t.team"
policy = "true"
[queries.members]
sql = "select name from members"
policy = "true"
"""
    start(app, queries + "[entities.tasks]\npersist = true")
    for query, expected in [(TOP, True), ("guarded", True), ("joined", None), ("members", None)]:
        assert Client(app, query, sub="a").next("snapshot").get("persist") is expected, query

    client = Client(app, TOP)
    client.settle()
    client.socket.close()
    app.stop(is_crash=False)
    app.start(CONFIG)
    client.connect()
    assert "persist" not in client.next("snapshot")


def test_rows_follow_the_token(app):
    start(app)
    client = Client(app, "mine", sub="a")
    client.settle()
    client.send(t="token", token=token(sub="b"))
    assert [it["key"] for it in client.next("snapshot")["rows"]] == [["2"]]
    client.socket.close()
    client.connect()
    assert client.next("gap")["reason"] == "epoch"
    assert len(client.next("snapshot")["rows"]) == 3
    client.send(t="token", token=token(role="guest"))
    assert client.next("error")["code"] == "not-permitted"


def test_a_stream_resumes_from_a_read_but_not_from_before_its_snapshot(app):
    start(app)

    def first_two(since):
        with connect_sse(
            app.http, "GET", "/v1/watch", params={"scope": f"query:{TOP}", "since": since}
        ) as source:
            events = source.iter_sse()
            return next(events).id, next(events).json()["op"]

    cursor = app.get(TOP).json()["cursor"]
    app.sql("delete from tasks where id = 1")
    assert first_two(cursor)[1] == "patch"
    opening, op = first_two("")
    assert op == first_two(opening)[1] == "snapshot"


@any_database
def test_a_slow_reader_skips_to_the_current_rows(app):
    start(app, '[queries.one]\nsql = "select owner, rank from tasks limit 1"\npolicy = "true"')
    fast, headers = Client(app, "one"), {"Accept": "application/x-ndjson"}
    with app.http.stream("GET", "/v1/watch?scope=query:one", headers=headers) as slow:
        fast.settle()
        for rank in range(100, 140):
            app.sql(f"update tasks set owner = '{str(rank) * 150_000}', rank = {rank} where id = 1")
            fast.next("patch")
        patches = (it for it in map(json.loads, slow.iter_lines()) if it["op"] == "patch")
        assert next(n for n, it in enumerate(patches) if it["set"][0]["row"]["rank"] == 139) < 39


def test_parameters_are_typed_bound_and_named_in_errors(app):
    start(app)
    assert app.rows("find?ids=[2,3]") == [{"id": 2}, {"id": 3}]
    assert app.rows("find?ids=2,3&owner=a") == [{"id": 3}]
    assert app.rows("find?ids=1&owner=' or ''='") == app.rows("mine", sub="' or ''='") == []
    assert app.rows("top?team=1&n=0") == []
    for query, expected in {
        "top?n=1": (400, "`team` is required"),
        "top?n=1&team=x": (400, "`team` must be an integer"),
        "top?n=101&team=1": (400, "`n` must be from 0 to 100"),
        "top?n=-1&team=1": (400, "`n` must be from 0 to 100"),
        "top?n=1&taem=1": (400, "unknown parameter `taem`; expected team, n"),
        "total?team=2": (403, "not-permitted"),
        "mine?x=1": (403, "not-permitted"),
        "undeclared": (403, "not-permitted"),
    }.items():
        assert error(app.get(query, teams=[1])) == expected
    if app.is_postgres:
        assert error(app.get(f"top?n=1&team={2**40}"))[1].startswith("`team` is invalid")
    assert [it["name"] for it in app.http.get("/v1/queries").json()["queries"]] == [
        "find",
        "top",
        "total",
    ]
    assert app.http.post("/v1/queries", json={"sql": "select 1"}).status_code == 403


def test_a_claim_takes_the_type_of_the_nearest_column(app):
    app.sql("create table users (id text primary key, team int); insert into users values ('7', 2)")
    mask = "8" if app.is_postgres else "0x08"
    start(
        app,
        f"""[queries.q]\nsql = "select id from tasks where rank & {mask} = 8"
                   policy = "team in (select team from users where id = claims.sub)"\n""",
    )
    assert [app.rows("q", sub=sub) for sub in ["7", "007", "x"]] == [[{"id": 4}], [], []]


def test_text_that_looks_like_a_number_matches_a_json_member(app):
    app.sql("""create table t (id int primary key, j jsonb);
               insert into t values (1, '{"v":"10115"}'), (2, '{"v":7}'), (3, '{"v":"true"}')""")
    app.start("""[queries.q]\nsql = "select id from t where j->>'v' = :v"\npolicy = "true"\n""")
    assert [app.rows(f"q?v={v}") for v in [10115, 7, "true"]] == [[{"id": n}] for n in [1, 2, 3]]


def test_values_and_names_are_the_same_in_snapshots_and_patches(app):
    blob, data, huge = (
        ("bytea", r"'\x00ff'", "'infinity'") if app.is_postgres else ("blob", "x'00ff'", "9e999")
    )
    app.sql(f"""create table "Order Items" ("select" text primary key, "naïve" bigint, j json,
                b {blob}, f double precision, __proto__ boolean)""")
    sql = 'select "select", "naïve", j, b, f, __proto__ from "Order Items"'
    app.start(f"[queries.all]\nsql = '{sql}'\npolicy = 'true'\n")
    client, big = Client(app, "all"), 2**53 + 1
    client.settle()
    app.sql(f"""insert into "Order Items" values ('"\n', {big}, '[1,\n2]', {data}, {huge}, true)""")
    row = {
        "select": '"\n',
        "naïve": str(big),
        "j": [1, 2],
        "b": r"\x00ff",
        "f": "Infinity",
        "__proto__": True,
    }
    assert json.dumps(client.settle()) == json.dumps([[row]])
    app.stop()
    app.start()
    assert json.dumps(app.rows("all")) == json.dumps([row])


@any_database
def test_limits_end_only_the_subscription_that_exceeds_them(app):
    start(app, "[limits.queries]\nresult_rows = 3\nper_user = 2\nper_tenant = 3\n")
    client = Client(app, TOP, "mine", sub="a", tenant=7)
    client.settle()
    assert "per_user" in Client(app, TOP, sub="a", tenant=7).next("error")["detail"]
    assert "per_tenant" in Client(app, TOP, "mine", sub="b", tenant=7).next("error")["detail"]
    app.sql("insert into tasks values (5, 9, 'a', 0)")
    ended = client.next("error")
    assert (ended["scope"], ended["code"], ended["ended"]) == (
        "query:mine",
        "result-too-large",
        True,
    )
    app.sql("delete from tasks where id = 1")
    assert client.next("patch")["drop"] == [["1"]]
    assert Client(app, "mine", sub="a", tenant=7).next("snapshot")


def test_a_migration_ends_only_the_queries_that_it_breaks(app):
    start(app, '[queries.owner]\nsql = "select id, owner from tasks where id = 2"\npolicy = "true"')
    broken, kept = Client(app, TOP), Client(app, "owner")
    broken.settle()
    kept.settle()
    app.expected_warnings += OUTDATED_QUERY
    app.sql("alter table tasks rename column rank to weight")
    assert broken.next("error")["code"] == "query-failed"
    app.sql("update tasks set owner = 'c' where id = 2")
    assert kept.settle() == [[{"id": 2, "owner": "c"}]]
    app.sql("alter table tasks rename column weight to rank")
    wait_for(lambda: app.get(TOP).is_success)


@pytest.mark.parametrize("app", ["postgres"], indirect=True)
def test_a_migration_does_not_wait_for_open_transactions(app):
    app.sql("create table notes (id int primary key)")
    start(app, '[queries.notes]\nsql = "select id from notes"\npolicy = "true"')
    client = Client(app, "notes", "mine", sub="b")
    app.sql("insert into notes values (1)")
    client.settle()
    with app.connect() as other, other.transaction():
        other.execute("insert into notes values (2)")
        app.sql("alter table tasks add column n int; update tasks set rank = 1")
        client.next("snapshot", "patch")
        assert client.states["query:mine"][-1][0]["rank"] == 1
    app.sql("update tasks set rank = 2")
    notes, mine = client.settle()
    assert (len(notes), mine[0]["rank"], app.metric("database_interruptions_total")) == (2, 2, 1)


@pytest.mark.parametrize("app", ["postgres"], indirect=True)
def test_a_table_that_cannot_be_published_stops_only_its_queries(app):
    app.sql("create table notes (id int primary key)")
    start(app, '[queries.notes]\nsql = "select id from notes"\npolicy = "true"')
    app.sql("create role limited login replication in role pg_read_all_data, pg_write_all_data")
    app.stop()
    app.database = app.database.replace("app@", "limited@")
    app.start(CONFIG + '[queries.notes]\nsql = "select id from notes"\npolicy = "true"')
    client = Client(app, "notes", TOP)
    client.settle()
    app.expected_warnings += [STREAM_STOPPED, *OUTDATED_QUERY]
    app.sql("drop table notes; create table notes (id int primary key)")
    assert client.next("error")["code"] == "query-failed"
    app.sql("delete from tasks where id = 1")
    assert client.next("patch")["drop"] == [["1"]]
    app.sql("alter publication tidings add table notes")
    wait_for(lambda: app.get("notes").is_success)


@pytest.mark.parametrize("app", ["postgres"], indirect=True)
def test_doctor_prints_what_a_role_lacks_for_posted_sql(app):
    app.sql("""create table notes (id int primary key); create table tags (id int primary key);
        create role poster login replication; grant select on notes to poster""")
    config = '[live]\ntables = ["notes", "tags"]'
    app.start(config)
    app.stop()
    app.sql("grant usage on schema _tidings to poster; grant all on _tidings.receipts_v1 to poster")
    app.database = app.database.replace("app@", "poster@")
    app.configure(config)
    for missing in [["GRANT SELECT ON.*tags", "ADD TABLE.*notes"], ["ADD TABLE.*tags"]]:
        _, report = app.doctor()
        assert all(re.search(pattern, report) for pattern in missing), report
        app.sql("".join(re.findall(r"(?:GRANT|ALTER PUBLICATION) [^;]+;", report)))
    assert "live.tables" not in app.doctor()[1]


@pytest.mark.parametrize("app", ["postgres"], indirect=True)
def test_doctor_prints_every_grant_that_a_query_lacks(app):
    app.sql("""create table notes (id int primary key); create table tags (id int primary key);
        create role joiner login replication""")
    config = '[queries.both]\nsql = "select id from notes join tags using (id)"\npolicy = "true"'
    app.start(config)
    app.stop()
    app.database = app.database.replace("app@", "joiner@")
    app.configure(config)
    _, report = app.doctor()
    assert re.findall(r'GRANT SELECT ON \S*"(\w+)" TO', report) == ["notes", "tags"], report


def test_sql_that_cannot_be_kept_live_stops_start_up(app):
    app.sql(SCHEMA + "create view shuffled as select id from tasks order by random()")
    cases = [
        ("select rnak from tasks", "true", "did you mean `rank`?"),
        ("select id from taks", "true", "did you mean `tasks`?"),
        ("select id from tasks", "ownr = claims.sub", "did you mean `owner`?"),
        ("select id from tasks", "", "a policy is required"),
        ("select id from tasks", "claims.a || claims.b", "write `or`"),
        ("select id from tasks", "owner = claims.sub && tasks.id > 1", "write `and`"),
        ("select id from tasks", r"claims.sub != \"owner\"", "is ambiguous"),
        ("select current_timestamp", "true", "pass the value as a parameter"),
        ("select date('now')", "true", "pass the value as a parameter"),
        ("select id from shuffled", "true", "in the view `shuffled`: `random()`"),
        ("select id from tasks where id = $1", "true", "name the parameter"),
        ("select 1" + " + 1" * 3000, "true", "chains over 100 operators"),
        ("select 1; select 2", "true", "one statement"),
        ("delete from tasks", "true", "[mutations]"),
    ]
    app.configure(
        "".join(
            f'[queries.q{n}]\nsql = "{sql}"\npolicy = "{policy}"\n'
            for n, (sql, policy, _) in enumerate(cases)
        )
    )
    command = [os.environ["TIDINGS_BIN"], "serve", "--admin=127.0.0.1:0"]
    result = subprocess.run(command, cwd=app.folder, capture_output=True, text=True)
    assert result.returncode != 0
    for n, (_, policy, expected) in enumerate(cases):
        location = f"tidings.toml:{3 * n + 2 + (policy != 'true')}:"
        assert any(location in it and expected in it for it in result.stderr.splitlines()), (
            result.stderr
        )
