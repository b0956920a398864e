"""Electric's shape protocol, with its real clients and by hand."""

import json
import os
import random
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from live import App, any_database, token
from shape_clients import Log, Node, events
from waiting import PATIENCE_S, wait_for

SCHEMA = """
create table tasks (
    id integer primary key, team integer, title text, rank integer, done boolean, secret text);
create table members (team integer, user_id text, primary key (team, user_id));
insert into members values (1, 'ann'), (2, 'ann'), (3, 'bob');
insert into tasks values (1, 1, 'Buy Tea', 5, false, 's'), (2, 2, '50% é*', null, true, 's'),
    (3, 3, 'hidden', 1, false, 's'), (4, 1, null, 9, null, 's');
"""
CONFIG = """
[entities.task]
table = "tasks"
columns = ["id", "team", "title", "rank", "done"]
shape = "claims.sub != null and team in (select team from members where user_id = claims.sub)"
[mutations.rename]
sql = "update tasks set title = :title where id = :id"
policy = "true"
require_rows = false
"""
ANN, BOB = {"sub": "ann"}, {"sub": "bob"}
TITLES = ["'green tea'", "'Coffee'", "'it''s \"é\"'", "null"]


@pytest.fixture
def tasks(app):
    app.sql(SCHEMA)
    app.start(CONFIG)
    return app


@pytest.fixture
def node():
    node = Node()
    yield node
    node.stop()


def visible(app, condition="true", order="id"):
    rows = app.select(f"""select id, team, title, rank, done from tasks where ({condition})
        and team in (select team from members where user_id = 'ann') order by {order}""")
    for row in rows:
        row["done"] = None if row["done"] is None else bool(row["done"])
    return sorted(rows, key=lambda row: row["id"])


def write(app, rng):
    def statement():
        row, other, team = rng.randint(1, 40), rng.randint(1, 40), rng.randint(1, 3)
        title, rank = rng.choice(TITLES), rng.choice(["null", *range(10)])
        insert = f"insert into tasks values ({row}, {team}, {title}, {rank}, false, '')"
        return rng.choice(
            [
                *[f"{insert} on conflict (id) do update set title = {title}"] * 4,
                f"update tasks set rank = {rank}, done = not done where id % 7 = {row % 7}",
                f"update tasks set team = {team}, secret = '{other}' where id = {row}",
                f"delete from tasks where id = {row}",
                f"delete from tasks where id = {other};"
                f"update tasks set id = {other} where id = {row}",
                f"delete from members where team = {team} and team > 1",
                f"insert into members values ({team}, 'ann') on conflict do nothing",
            ]
        )

    for _ in range(25):
        app.sql(f"begin; {'; '.join(statement() for _ in range(rng.randint(1, 3)))}; commit")


def open_clients(node):
    """Returns the SQL condition and order that each client must agree with."""
    expected, table = {}, {"table": "tasks"}
    where = table | {"where": "rank > $1 and not done", "params": ["2"]}
    on_demand = {"syncMode": "on-demand", "params": table | {"replica": "full"}}
    search = "lower(title) like '%tea%' or coalesce(rank, 99) > 8"
    for kind, options, *sql in [
        ("shape", {"params": table}),
        ("shape", {"params": table | {"where": "title like '%e_'"}}, "title like '%e_'"),
        ("collection", {"params": where}, "rank > 2 and not done"),
        ("collection", {"params": table, "syncMode": "progressive", "query": "search"}, search),
        ("collection", on_demand | {"query": "search", "subsetMethod": "POST"}, search),
        ("collection", on_demand | {"query": "top"}, "not done and team < 3", "id desc limit 5"),
    ]:
        for is_sse in [False, True]:
            name = json.dumps(options | {"liveSse": is_sse})
            node.call(kind, name, json.loads(name) | {"token": token(**ANN)})
            expected[name] = sql
    return expected


def test_the_real_clients_equal_sql_across_restarts(tasks, node):
    rng = random.Random(int(os.environ.get("TIDINGS_SEED", "1")))
    node.call("servers", tasks.url)
    write(tasks, rng)
    expected = open_clients(node)
    for fault in [None, None, "crash", "drain", None]:
        if fault:
            tasks.stop(is_crash=fault == "crash")
            write(tasks, rng)
            tasks.start()
            node.call("servers", tasks.url)
        write(tasks, rng)
        for name, sql in expected.items():
            node.expect(name, visible(tasks, *sql))
    # A subset request with the handle of another server or run gets one 409.
    assert set(node.call("statuses")) <= {409, 503}


@pytest.mark.parametrize("app", ["postgres"], indirect=True)
def test_the_real_clients_alternate_between_two_servers(tasks, node, tmp_path_factory):
    other, rng = App(tmp_path_factory.mktemp("other"), None), random.Random(2)
    other.database = tasks.database
    try:
        other.start(CONFIG)
        node.call("servers", tasks.url, other.url)
        expected = open_clients(node)
        for _ in range(3):
            for name, sql in expected.items():
                node.expect(name, visible(tasks, *sql))
            write(tasks, rng)
        assert set(node.call("statuses")) <= {409}
    finally:
        other.stop()


@pytest.mark.parametrize("app", ["postgres"], indirect=True)
def test_a_subset_from_an_unrelated_server_does_not_stay_stale(tasks, tmp_path_factory):
    other = App(tmp_path_factory.mktemp("other"), None)
    other.database = tasks.database
    try:
        other.start(CONFIG)
        log = Log(tasks, ANN, log="changes_only", offset="now")
        log.read()
        elsewhere = Log(other, ANN, **log.params)
        assert elsewhere.request(subset__where="id = 1").status_code == 409
        # A concurrent response of the first server arrives last, and sets the handle and offset.
        assert log.ids(subset__where="id = 2") == [2]
        # The policy makes the server read the shape again, so its log can skip states.
        tasks.sql("insert into members values (3, 'ann')")
        assert Log(tasks, ANN, **log.params).changes() == ["insert 3"]
        assert log.changes(expired_handle=log.params["handle"]) == ["must-refetch"]
    finally:
        other.stop()


@pytest.fixture(params=["stream", "poll"])
def capture(app, request):
    if not app.is_postgres:
        app.sql("pragma journal_mode = wal")
    app.env |= {
        "TIDINGS_DATABASE_CAPTURE": request.param,
        "TIDINGS_DATABASE_POLL_INTERVAL": "500ms",
    }


def test_await_txid_resolves_for_every_write(capture, tasks, node):
    node.call("servers", tasks.url)
    for name, options in {
        "poll": {"params": {"table": "tasks"}},
        "sse": {"params": {"table": "tasks"}, "liveSse": True},
        "reread": {"params": {"table": "tasks", "where": "length(title) > 0"}},
    }.items():
        node.call("collection", name, options | {"token": token(**ANN)})
    node.expect("sse", visible(tasks))
    # A visible row; then a hidden one and none, which share the wait for `snapshot-end`.
    for rows in [[1], [3, 99]]:
        txids = [tasks.mutate("rename", {"id": it, "title": "new"}).json()["txid"] for it in rows]
        for name in ["poll", "sse", "reread"]:
            assert all(node.call("awaitTxId", name, it) for it in txids)
            assert {it["id"]: it["title"] for it in node.call("rows", name)}[1] == "new"


def test_values_reach_the_client_with_their_types(app, node):
    common = [
        ("integer", "-7", -7),
        ("bigint", "9007199254740993", "9007199254740993n"),
        ("double precision", "1e300", 1e300),
        ("real", "0.1", 0.1),
        ("boolean", "true", True),
        ("boolean", "false", False),
        ("json", """'{"a": [1]}'""", {"a": [1]}),
        ("text", "'é\n\"'", 'é\n"'),
        ("text", "null", None),
    ]
    sqlite = [
        ("blob", "x'00ff'", "\\x00ff"),
        ("json", "'not json'", "not json"),
        ("json", "9e999", "Infinity"),
        ("bigint", "1.5", None),
        ("bigint not null", "'text'", None),
    ]
    postgres = [
        ("smallint", "1", 1),
        ("positive", "2", 2),
        ("jsonb", "'\"text\"'", "text"),
        ("numeric", "1.50", "1.50"),
        ("bytea", "'\\x00ff'", "\\x00ff"),
        ("timestamptz", "'2027-01-02 04:04:05+01'", "2027-01-02 03:04:05+00"),
        ("interval", "'1 year 2 mons -3 days 04:00:00.5'", "P1Y2M-3DT4H0.5S"),
        ("interval[]", """'{"1 day",-00:10:00,0,NULL}'""", ["P1D", "PT-10M", "PT0S", None]),
        ("int[] not null default '{}'", "'{1,NULL}'", [1, None]),
        ("text[]", """'{{"a,b"},{c}}'""", [["a,b"], ["c"]]),
    ]
    cases = common + (postgres if app.is_postgres else sqlite)
    if app.is_postgres:
        app.sql("create domain positive as int check (value > 0)")
    columns = ", ".join(f'"é{at}" {case[0]}' for at, case in enumerate(cases))
    values = ", ".join(case[1] for case in cases)
    app.sql(f"create table t (id integer primary key, {columns})")
    app.sql(f"insert into t values (1, {values})")
    app.start('[entities.t]\nshape = "true"')
    node.call("servers", app.url)
    node.call("shape", "t", {"params": {"table": "public.t"}})
    row = {f"é{at}": case[2] for at, case in enumerate(cases)}
    node.expect("t", [row | {"id": 1}])
    app.sql(f"insert into t values (2, {values})")
    node.expect("t", [row | {"id": 1}, row | {"id": 2}])


def test_messages_and_options(tasks):
    plain, full = Log(tasks, ANN), Log(tasks, ANN, replica="full", columns='"id",title')
    later = [Log(tasks, ANN, offset="now"), Log(tasks, ANN, log="changes_only", offset="now")]
    assert [it.ids() for it in [plain, full, *later]] == [[1, 2, 4], [1, 2, 4], [], []]
    headers = plain.response.headers
    assert "no-store" in headers["cache-control"] and "electric-cursor" not in headers
    sent = {it for it in headers if it.startswith("electric-")}
    assert sent < set(headers["access-control-expose-headers"].split(", "))

    txid = tasks.mutate("rename", {"id": 1, "title": "new"}).json()["txid"]
    tasks.sql("update tasks set secret = 'x'; update tasks set team = 3 where id = 2")
    update, delete = plain.read()
    assert (update["value"], delete["value"]) == ({"id": "1", "title": "new"}, {"id": "2"})
    assert update["headers"]["txids"] == [txid] and update["key"].endswith('"tasks"/"1"')
    update, delete = full.read()
    assert update["old_value"] == {"title": "Buy Tea"}
    assert delete["value"] == {"id": "2", "title": "50% é*"}
    assert [it.changes(live="true") for it in later] == [["update 1", "delete 2"]] * 2
    assert (tasks.metric("queries_reads_total"), tasks.metric("shapes_open")) == (2, 2)

    # An offset survives a restart for as long as the rows are the same.
    tasks.sql("update tasks set rank = 0 where id = 1")
    tasks.stop()
    tasks.start()
    assert (full.changes(), plain.changes()) == ([], ["must-refetch", "insert 1", "insert 4"])

    tasks.expected_warnings.append("could not run the query")
    tasks.sql("alter table tasks rename rank to old; alter table tasks add rank text")
    tasks.position()
    while (response := plain.request(live="true")).status_code != 409:
        assert response.status_code in (200, 503), response.text
    assert response.headers["electric-handle"] != plain.params["handle"]


def test_a_subset_is_kept_up_to_date_or_refetched(tasks):
    log = Log(tasks, ANN, log="changes_only", offset="now")
    page = {"subset__order_by": "rank desc", "subset__limit": 2, "subset__offset": 1}
    assert (log.ids(**page), log.changes(), log.ids(**page)) == ([4, 1], ["must-refetch"], [4, 1])
    tasks.sql("insert into tasks (id, team) values (5, 1)")
    assert log.ids(subset__where="id > $1", subset__params='{"1":"4"}') == [5]
    before = dict(log.params)
    assert log.changes() == ["insert 5"]
    # The shape returns to its rows at the offset, but the client has the subset's.
    tasks.stop()
    tasks.sql("delete from tasks where id = 5")
    tasks.start()
    log.params = before
    assert log.changes() == ["must-refetch"]


def test_first_subsets_that_overlap_miss_no_change_between_them(tasks):
    first, second = (Log(tasks, ANN, log="changes_only", offset="now") for _ in range(2))
    assert first.ids(subset__where="id = 1") == [1]
    tasks.sql("update tasks set title = 'between' where id = 1")
    assert second.ids(subset__where="id = 2") == [2]
    assert second.changes() == ["must-refetch"]


@pytest.mark.parametrize("has_subset", [False, True])
def test_a_client_that_starts_again_with_its_rows_is_told_to_drop_them(tasks, has_subset):
    log = Log(tasks, ANN, log="changes_only")
    if has_subset:
        log.read(subset__where="id = 1")
    assert log.changes() == ["must-refetch"]
    log.params["offset"] = "-1"
    assert log.changes() == [], "after a 409, it has a handle and no rows"


@any_database
def test_quick_lookups_keep_the_first_row_current(tasks, node):
    node.call("servers", tasks.url)
    options = {"params": {"table": "tasks"}, "token": token(**ANN), "syncMode": "on-demand"}
    node.call("collection", "first", options | {"query": "first"})
    node.expect("first", visible(tasks, "id = 1"))
    tasks.sql("update tasks set title = 'later' where id = 1")
    node.call("look_up", "first", list(range(2, 14)))
    node.expect("first", visible(tasks, "id = 1"))


@pytest.mark.parametrize("app", ["postgres"], indirect=True)
def test_an_array_with_another_delimiter_stays_text(app, node):
    boxes = "{(2,2),(0,0);(9,9),(5,5)}"
    app.sql("create table plans (id int primary key, rooms box[])")
    app.sql(f"insert into plans values (1, '{boxes}')")
    app.start('[entities.plan]\ntable = "plans"\ncolumns = ["id", "rooms"]\nshape = "true"')
    node.call("servers", app.url)
    node.call("shape", "plans", {"params": {"table": "plans"}})
    node.expect("plans", [{"id": 1, "rooms": boxes}])


@pytest.mark.parametrize("is_concurrent", [False, True])
def test_a_row_that_changes_back_between_subsets_is_not_stale(tasks, is_concurrent):
    log = Log(tasks, ANN, log="changes_only", offset="now")
    log.read()
    before = dict(log.params)
    tasks.sql("update tasks set title = 'for a moment' where id = 1")
    assert log.read(subset__where="id = 1")[0]["value"]["title"] == "for a moment"
    tasks.sql("update tasks set title = 'Buy Tea' where id = 1")
    if is_concurrent:
        log.params = before
    assert log.ids(subset__where="id = 2") == [2]
    before = dict(log.params)
    assert log.changes() == ["update 1", "update 1"]
    # The new log has the offset's rows, and not the state between the subsets.
    tasks.stop()
    tasks.start()
    log.params = before
    assert log.changes() == ["must-refetch"]


# Holds each read of a subset, after its snapshot, until the sequence `released` advances. It polls,
# because the server cancels a read that waits for a lock.
HOLD_SUBSETS = """
create sequence released;
select nextval('released');
create function hold(task integer) returns boolean immutable strict language plpgsql as $$
declare turn bigint := (select last_value from released);
begin
    if task = 1 and current_query() ~ 'OFFSET \\d+$' then
        perform pg_advisory_xact_lock_shared(turn);
        while turn = (select last_value from released) loop perform pg_sleep(0.005); end loop;
    end if;
    return true;
end $$
"""
HELD_SUBSETS = """select from pg_locks join pg_stat_activity using (pid), released
    where locktype = 'advisory' and objid = last_value and datname = current_database()"""


@pytest.mark.parametrize("app", ["postgres"], indirect=True)
def test_a_subset_has_rows_that_were_hidden_only_while_it_was_read(app: App) -> None:
    app.sql(f"{SCHEMA} insert into tasks (id, team) values (5, 1); {HOLD_SUBSETS}")
    app.start(CONFIG.replace("and team in", "and hold(id) and team in"))
    log = Log(app, ANN, log="changes_only", offset="now")
    log.read()
    hide = "delete from members where team = 2"
    show = "insert into members values (2, 'ann')"

    def ids(first: str, *during_reads: str, **subset: object) -> list[int]:
        app.sql(first)
        with ThreadPoolExecutor(1) as pool:
            response = pool.submit(log.ids, subset__order_by="id", **subset)
            for statement in during_reads:
                wait_for(lambda: response.done() or app.select(HELD_SUBSETS))
                app.sql(statement)
                app.sql("select nextval('released')")
            return sorted(response.result())

    # The second read of the keys is undisturbed.
    assert ids(hide, show, "select", "select", subset__where="id < 5") == [1, 2, 4]
    # Every read is disturbed, including that of the whole shape.
    assert ids(hide, show, hide, show, subset__where="id < 5") == [1, 2, 4]
    # The next row replaces one that has left the page.
    assert ids("select", hide, show, hide, subset__limit=1, subset__offset=1) == [4]


def test_the_policy_applies_throughout(tasks):
    ann, bob = Log(tasks, ANN), Log(tasks, BOB, where="team = 1 or true")
    assert (ann.ids(), bob.ids(), bob.ids(subset__where="id > 0")) == ([1, 2, 4], [3], [3])
    assert Log(tasks, BOB, **ann.params).request().status_code == 409
    stolen = Log(tasks, BOB, **bob.params | {"offset": ann.params["offset"]})
    assert stolen.changes() == ["must-refetch", "insert 3"]
    for log in [Log(tasks), Log(tasks, ANN, table="members")]:
        assert log.request().status_code == 403

    with ann.stream() as response:
        assert response.headers["electric-offset"] == ann.params["offset"]
        tasks.sql("begin; delete from members where team = 2; update tasks set rank = 7; commit")
        stream = events(response)
        assert [next(stream) for _ in range(3)] == ["delete 2", "update 1", "update 4"]

    # Tokens are accepted for 30 s after `exp`.
    ann.read()
    ann.headers = {"Authorization": f"Bearer {token(**ANN, exp=int(time.time()) - 28)}"}
    with ThreadPoolExecutor() as pool, ann.stream() as response:
        poll = pool.submit(ann.request, live="true")
        assert response.status_code == 401 or list(events(response)) == []
        tasks.sql("update tasks set title = 'too late'")
        assert "too late" not in poll.result().text
    assert ann.request(live="true").status_code == 401


def test_filters_mean_the_same_on_both_databases(app, monkeypatch):
    # The largest filters must leave a quarter of the default stack unused, even in a debug build.
    monkeypatch.setenv("RUST_MIN_STACK", str(1536 << 10))
    app.sql(SCHEMA)
    app.start(CONFIG)
    deep = "(id = 0 or id > 0 and " * 3 + "not id <> 1" + " and id = 1" * 57 + ")" * 3
    for where, params, ids in [
        ("TRUE = true and 1 <> 2", [], [1, 2, 4]),
        ("id in (1, $1, null) and \"done\" = 'f'", ["2"], [1]),
        ("not (id = any($1)) or title = any($2)", ["{1,2}", '{"50% é*", "a\\"b"}'], [2, 4]),
        ("rank not between -1 and 5 or done is true", [], [2, 4]),
        ("done is not false and title is not null", [], [2]),
        ("title like 'buy%' or title like '%\\%__*'", [], [2]),
        ("title ilike 'bUY _ea' and rank > team", [], [1]),
        ("length(upper(concat(title, id, $1))) = 9", ["x"], [1]),
        ("coalesce(title, 'none') = lower('NONE')", [], [4]),
        ("title = $1", ["' or 1=1 --"], []),
        (deep, [], [1]),
        ("not " * 7 + "id = 1", [], [2, 4]),
        ("lower(" * 7 + "title" + ")" * 7 + " = 'buy tea'", [], [1]),
        ("done = (" * 8 + "done" + ")" * 8, [], [2]),
        ("(" * 12 + "id = 1" + " and id > 0)" * 12, [], [1]),
        (" or ".join(["id = 2"] * 64), [], [2]),
    ]:
        numbered = dict(enumerate(params, 1))
        shape = Log(app, ANN, where=where, **{f"params[{n}]": it for n, it in numbered.items()})
        subset = {"subset__where": where, "subset__params": json.dumps(numbered)}
        assert (shape.ids(), sorted(Log(app, ANN).ids(**subset))) == (ids, ids), where

    for params, message in [
        ({"where": "secret = 's'"}, "unknown column `secret`"),
        ({"columns": "id,secret"}, "unknown column `secret`"),
        ({"subset__order_by": "secret"}, "unknown column `secret`"),
        ({"queryable_columns": "id", "subset__where": "done"}, "unknown column `done`"),
        ({"columns": "title"}, "primary key"),
        ({"where": "1 / (rank - 1) = 0"}, "`/`"),
        ({"where": "title::int = 1"}, "cast"),
        ({"where": "id in (select team from members)"}, "subquery"),
        ({"where": "abs(id) = 1"}, "`abs`"),
        ({"where": "title like 'hid\\'"}, "cannot end with"),
        ({"where": "'a' like title"}, "expected a value"),
        ({"where": "id = 1; drop table tasks"}, "`;`"),
        ({"where": "id = $1"}, "`$1` has no value"),
        ({"where": "id = 'one'"}, "must be an integer"),
        ({"where": "done = (done or done and " * 12 + "done" + ")" * 12}, "more than 8 levels"),
        ({"subset__order_by": "lower(" * 9 + "title" + ")" * 9}, "more than 8 levels"),
        ({"where": "(" * 5000}, "nested"),
        ({"where": "not " * 1000 + "done"}, "nested"),
        ({"where": "done or " * 64 + "done"}, "more than 63"),
        ({"where": "concat(" + "id," * 200 + "id) = ''"}, "more than 128"),
        ({"offset": "7_0"}, "`handle`"),
        ({"replica": "all"}, "`replica`"),
    ]:
        response = Log(app, ANN, **params).request()
        assert response.status_code == 400 and message in response.json()["error"]["detail"], params


@pytest.mark.parametrize("app", ["postgres"], indirect=True)
def test_enum_casts_and_array_filters_equal_sql(app):
    def expected(where):
        sql = f"select id from tasks where {where} order by id".replace("$1", "'red'")
        return [row["id"] for row in app.select(sql)]

    app.sql("""create type state as enum ('open', 'late', 'done');
        create table tasks (id int primary key, state state, tags varchar[], sizes int[],
            past state[], days date[], notes json[]);
        insert into tasks values (1, 'open', '{red,"a,b"}', '{1,2}', '{late}', '{2027-01-02}'),
            (2, 'done', '{}', '{{3},{NULL}}', '{}', '{}'), (3, null, null, null, null, null)""")
    app.start('entities.tasks.shape = "true"')
    shapes = {}
    for where in [
        "state::text in ('open', 'late', 'unknown')",
        "cast(state as text) = 'open'",
        "state::text > 'late'",
        "state::text like 'o___'",
        '$1 = ANY("tags")',
        "not (4 = any(sizes))",
        "'2027-01-02' = any(days)",
        "'late' = any(past::text[])",
        "sizes @> array[2, 1]",
        "sizes && '{2,3}'",
        """tags <@ '{red,blue,"a,b"}'""",
        "'{red}' <@ tags",
    ]:
        shapes[where] = Log(app, where=where, **{"params[1]": "red"})
        subset = Log(app).ids(subset__where=where, subset__params='{"1":"red"}')
        assert shapes[where].ids() == sorted(subset) == expected(where), where
    app.sql("insert into tasks select 4, state, tags, sizes, past, days from tasks where id = 1")
    for where, shape in shapes.items():
        assert shape.changes() == ["insert 4"], where

    for where, message in [
        ("notes @> '{1}'", "type json"),
        ("tags && tags", "expected a value"),
        ("1 = any(id)", "array column"),
        ("tags::int[] @> '{1}'", "cast"),
        ("days && '{today}'", "fixed time"),
    ]:
        response = Log(app, where=where).request()
        assert response.status_code == 400 and message in response.json()["error"]["detail"], where


def test_a_large_table_is_read_once(app):
    app.sql("""create table tasks (id integer primary key, title text);
        with recursive n (i) as (select 1 union all select i + 1 from n where i < 5000)
        insert into tasks select i, 'task ' || i from n""")
    # Both limits of ordinary results are below this table's size.
    limits = "[limits.queries]\nresult_bytes = 70000\nresult_rows = 1000"
    app.start(f'entities.tasks.shape = "true"\n{limits}')
    log = Log(app)
    assert log.ids() == list(range(1, 5001))
    app.sql("update tasks set title = 'new' where id in (1, 5000)")
    assert log.changes() == ["update 1", "update 5000"]
    assert app.metric("queries_reads_total") == 1


@pytest.mark.parametrize("app", ["sqlite"], indirect=True)
def test_limits_and_drain(app):
    app.sql(SCHEMA)
    app.start(CONFIG + "[limits.queries]\nshapes = 1\nshape_rows = 2")
    assert "shape_rows" in Log(app, ANN).request().json()["error"]["detail"]
    bob = Log(app, BOB)
    bob.read()
    with bob.stream() as response:
        # An event stream in place of this status would stop the client for good.
        with Log(app, ANN).stream() as refused:
            assert refused.status_code == 429
        app.process.terminate()
        assert list(events(response)) == []
    assert app.process.wait(PATIENCE_S) == 0


@any_database
def test_check_reports_invalid_policies(app):
    app.sql(
        SCHEMA + "create table log (line text); create table t (id integer primary key, a text)"
    )
    app.configure("""
        entities.tasks.shape = "taem = 1"
        entities.members.shape = "team = :team"
        entities.log.shape = "true"
        entities.t = { shape = "true", columns = ["a"] }""")
    command = [os.environ["TIDINGS_BIN"], "check"]
    result = subprocess.run(command, cwd=app.folder, capture_output=True, text=True)
    assert result.returncode != 0
    for text in ["tasks.shape", "did you mean `team`", "no parameter", "a primary key", "`id`"]:
        assert text in result.stdout + result.stderr
