"""Relations that can never be streamed are polled, and their neighbours are still streamed."""

import json
from contextlib import closing
from uuid import uuid4

import pytest
import tidings
from live import Client, only
from recorder import Page, Recorder, add_token
from test_connection import connect, live
from test_handles import Backend, page, rows
from test_recorded_statements import Site, assert_finding, rename
from test_recording_routes import start_dev
from waiting import wait_for

JOIN_TABLE = """
create table labels (id int primary key, name text);
create table task_labels (task int, label int);
insert into labels values (1, 'bug'), (2, 'idea'), (3, 'unused');
insert into task_labels values (1, 1), (2, 2);
"""
TASKS = """
create table tasks (id int primary key, team int, title text);
insert into tasks values (1, 1, 'a'), (2, 1, 'b'), (4, 2, 'd');
"""
LABELLED = """select t.title, l.name from tasks t join task_labels tl on tl.task = t.id
    join labels l on l.id = tl.label where t.team = 1 order by t.id, l.id"""
SUMMARY = """
create materialized view summary as
    select team, count(*) as total from tasks where random() < 2 group by 1;
"""
SEARCH = """
create virtual table search using fts5 (title, body);
insert into search (rowid, title, body) values (1, 'a', 'red fox'), (2, 'b', 'red red hen');
"""
ALL_TABLES = '[live]\ntables = ["*"]\n'
FULL_IDENTITY = 'ALTER TABLE "public"."task_labels" REPLICA IDENTITY FULL;'
POLLED = "a recorded statement is polled"


@pytest.fixture(autouse=True)
def short_interval(app):
    app.env["TIDINGS_DATABASE_POLL_INTERVAL"] = "100ms"


def query(name, sql, refresh=None, policy="true"):
    text = f"[queries.{name}]\nsql = {json.dumps(sql)}\npolicy = {json.dumps(policy)}\n"
    return text + (f'refresh = "{refresh}"\n' if refresh else "")


def start(app, config):
    app.configure(config)
    backend = Backend(app)
    app.start()
    return backend


def receive(client, scope, expected):
    """Waits for these rows, without a request that would hurry a poll."""
    while client.states[scope][-1:] != [expected]:
        client.next("snapshot", "patch")


def published(app):
    return {row["tablename"] for row in app.select("select tablename from pg_publication_tables")}


@only("postgres")
def test_queries_with_refresh_follow_every_kind_of_relation(app):
    app.sql(f"""{TASKS} {JOIN_TABLE} {SUMMARY}
        create unlogged table drafts (id int primary key);
        create view outer_summary as select * from summary;
        create function largest() returns bigint stable return (select max(total) from summary);
        create table remote (id int); create extension postgres_fdw;
        create server here foreign data wrapper postgres_fdw options
            (host '127.0.0.1', port '{app.db.info.port}', dbname '{app.db.info.dbname}');
        create user mapping for current_user server here options (user '{app.db.info.user}');
        create foreign table far (id int) server here options (table_name 'remote')""")
    statements = {
        "summary": "select team, total from summary order by team",
        "outer": "select team, total from outer_summary order by team",
        "largest": "select largest()",
        "labelled": LABELLED,
        "drafts": "select id from drafts",
        "far": "select id from far",
    }
    queries = "".join(query(name, sql, "1s") for name, sql in statements.items())
    backend = start(app, ALL_TABLES + queries)
    client = Client(app, *statements)
    client.settle()
    posted = page(app, backend.live(statements["outer"], refresh="1s"), sub="ann")
    app.sql("""insert into tasks values (5, 1, 'e'); refresh materialized view summary;
        update task_labels set label = 3; insert into drafts values (1);
        insert into remote values (1)""")
    for name, sql in statements.items():
        receive(client, f"query:{name}", app.select(sql))
    receive(posted, *posted.states, app.select(statements["outer"]))
    assert published(app) == {"tasks", "labels"}

    detail = backend.post(LABELLED).json()["error"]["detail"]
    assert "`refresh`" in detail and FULL_IDENTITY in detail, detail
    _, output = app.run("query", "explain", "labelled")
    assert "task_labels: polled every 1 s" in output and FULL_IDENTITY in output, output


@only("postgres")
def test_a_join_table_leaves_the_others_routed_and_is_streamed_once_it_can_be(app):
    app.sql(TASKS + JOIN_TABLE)
    start(app, query("labelled", LABELLED, "24h"))
    client = Client(app, "labelled")
    client.next("snapshot")

    def write(sql):
        app.sql(sql)
        receive(client, "query:labelled", app.select(LABELLED))

    reads = app.metric("queries_reads_total")
    app.sql("update labels set name = 'x' where id = 3; update tasks set title = 'x' where id = 4")
    app.position()
    write("update labels set name = 'defect' where id = 1")
    assert app.metric("queries_reads_total") == reads + 1
    write("update tasks set title = 'c' where id = 2")

    app.migrate("alter table task_labels add primary key (task, label)")
    client.settle()
    write("delete from task_labels where task = 1")
    assert "task_labels" in published(app)

    app.expected_warnings.append("unpublishing a table")
    app.migrate("alter table task_labels drop constraint task_labels_pkey")
    wait_for(lambda: "task_labels" not in published(app))
    app.sql("update task_labels set label = 1")
    assert app.rows("labelled") == app.select(LABELLED)


@only("postgres")
def test_shapes_and_channels_need_a_server_that_polls(app):
    app.sql(f"{TASKS} {JOIN_TABLE} create unlogged table drafts (id int primary key)")
    config = f"""{query("labelled", LABELLED)}
        [entities.drafts]
        shape = "true"
        [channels.room]
        records = ["drafts"]
        policy = "exists (select 1 from task_labels)"
        """
    app.configure(config)
    code, output = app.run("check")
    assert code != 0 and output.count("`refresh`") == 1, output
    assert output.count('`database.capture = "poll"`') == 3, output

    app.env["TIDINGS_DATABASE_CAPTURE"] = "poll"
    app.start()
    client = Client(app, "labelled")
    client.settle()
    app.sql("insert into drafts values (7); update task_labels set label = 3")
    receive(client, "query:labelled", app.select(LABELLED))
    assert '"7"' in app.http.get("/v1/shape?table=drafts&offset=-1").text


@only("postgres")
def test_polling_reads_nothing_that_is_not_listed_or_granted(app):
    role = f"tidings_{uuid4().hex}"
    app.sql(f"""{TASKS} {JOIN_TABLE} {SUMMARY}
        create view links as select * from task_labels;
        create role {role} login replication password 'secret';
        grant all on database {app.db.info.dbname} to {role};
        grant select on links, task_labels to {role}""")
    app.database = f"postgres://{role}:secret@{app.database.rpartition('@')[2]}"
    app.expected_warnings.append("cannot read")
    backend = start(app, '[live]\ntables = ["summary"]')
    assert "not in `live.tables`" in backend.post("select * from links", refresh="1s").text
    totals = "select * from summary"
    assert "GRANT SELECT" in backend.post(totals, refresh="1s").text

    app.sql(f"grant select on summary to {role}; create role {role}_app login")
    assert len(rows(backend.live(totals, refresh="1s"))) == 2
    address = app.database.rpartition("@")[2]
    with (
        connect(f"postgres://{role}_app@{address}") as connection,
        pytest.raises(tidings.TidingsError, match="cannot read summary"),
    ):
        live(backend, connection, "select id from (select team as id from summary) s", refresh="1s")


@only("sqlite")
def test_full_text_search_is_polled(app):
    app.sql(
        f"{TASKS} {SEARCH} create view red as select title from search where search match 'red'"
    )
    statements = [
        "select rowid, title from search where search match 'red' order by rank",
        "select title, highlight(search, 1, '[', ']') as body from search('red') order by 1",
        "select snippet(search, 1, '[', ']', '', 2) as text, bm25(search) < 0 as is_hit"
        " from search where body match 'red' order by bm25(search, 2.0, 1.0), rowid",
        "select t.title, s.body from search s join tasks t on t.id = s.rowid"
        " where s.search = 'red' and t.team = 1 order by s.rank",
        "select * from red order by title",
    ]
    declared = "select title from search where search match :words order by rank"
    allowed = "exists (select 1 from tasks where tasks.id = search.rowid)"
    backend = start(app, ALL_TABLES + query("found", declared, "1s", allowed))
    assert "`refresh`" in backend.post(statements[0]).text
    pages = []
    for sql in statements:
        first = backend.live(sql, refresh="1s")
        assert rows(first) == app.select(sql) != []
        pages.append(page(app, first, sub="ann"))
    client = Client(app, "found?words=red")
    assert client.settle() == [[{"title": "b"}, {"title": "a"}]]
    app.sql("""update search set body = 'grey fox' where rowid = 1;
        insert into search (rowid, title, body) values (3, 'no task', 'red')""")
    for sql, posted in zip(statements, pages, strict=True):
        receive(posted, *posted.states, app.select(sql))
    receive(client, "query:found?words=red", [{"title": "b"}])


def polled_site(app):
    """Returns a site, a statement on a relation that is polled, and writes that it ignores and
    that it shows."""
    if app.is_postgres:
        quiet = "insert into task_labels values (4, 1)"
        return Site(app, schema=JOIN_TABLE), LABELLED, quiet, "update task_labels set label = 2"
    sql = """select t.title from search join tasks t on t.id = search.rowid
        where search match 'red' and t.team = 1 order by t.id"""
    quiet = "insert into search (rowid, body) values (3, 'blue')"
    return Site(app, schema=SEARCH), sql, quiet, "delete from search where rowid = 2"


@only("sqlite")
@pytest.mark.parametrize("capture", ["stream", "poll"])
@pytest.mark.parametrize("limit", ["", "limit 1"])
def test_a_recorded_search_in_the_order_of_its_rank_rests(app, capture, limit):
    def wait_for_polls():
        reads = app.metric("recordings_reads_total")
        wait_for(lambda: app.metric("recordings_reads_total") > reads + 3)

    app.env["TIDINGS_DATABASE_CAPTURE"] = capture
    app.expected_warnings.append(POLLED)
    app.sql("pragma journal_mode = wal")
    recorder = Site(app, schema=SEARCH).recorder
    sql = f"select title from search where search match 'red' order by rank {limit}"
    first = recorder.view(sql)
    assert first.reason() == "unsure"
    wait_for_polls()
    page = recorder.view(sql)
    wait_for_polls()
    assert page.reasons() == []
    # Our rows stay the same, but the application may have broken a new tie the other way.
    app.sql("update search set body = 'red red fox' where rowid = 1")
    assert page.reason()


def test_a_recording_compares_the_rows_of_its_polls(app):
    site, sql, quiet, loud = polled_site(app)
    statement = site.statement(sql)
    current = site.open(statement)
    app.sql(quiet)
    reads = app.metric("recordings_reads_total")
    wait_for(lambda: app.metric("recordings_reads_total") >= reads + 2)
    site.settle()
    assert current.reasons() == []
    app.sql(loud)
    assert current.reason() == "changed"
    assert_finding(site.findings(), "polled", "task_labels" if app.is_postgres else "virtual")
    report = app.http.get("/v1/console/route", params={"name": site.route}, headers=site.console)
    assert "Results are polled" in [advice["title"] for advice in report.json()["advice"]]
    site.check(statement, loud=rename(1))
    assert app.log().count(POLLED) == 1

    without_values = site.statement(f"{sql} limit ?")
    del without_values["params"]
    page = site.open(without_values)
    # On SQLite, two such polls count as equal until anything in the database is written.
    site.settle()
    assert page.reason() == "unsure"
    assert [finding.partition(":")[0] for finding in site.findings()] == ["polled", "tables"]


@only("postgres")
def test_rows_without_a_key_are_compared_when_the_statement_is_not_run(app):
    site = Site(app, schema=JOIN_TABLE)
    locking = site.statement("select task, label from task_labels for update")
    current = site.open(locking)
    reads = app.metric("recordings_reads_total")
    wait_for(lambda: app.metric("recordings_reads_total") >= reads + 2)
    assert current.reasons() == []
    app.sql("update task_labels set label = 3 - label")
    assert current.reason() == "changed"

    app.migrate("alter table task_labels replica identity full")
    site.check(site.statement(LABELLED), loud="delete from task_labels")
    assert site.findings() == []


@only("postgres")
def test_a_table_that_may_not_be_published_is_polled_behind_a_function(app):
    role = f"tidings_{uuid4().hex}"
    schema = f"""create role {role} login replication password 'secret';
    grant all on database {app.db.info.dbname} to {role};
    grant select on all tables in schema public to {role};
    alter table marker owner to {role};
    create function first_name() returns text stable return (select min(name) from users)"""
    app.database = f"postgres://{role}:secret@{app.database.rpartition('@')[2]}"
    site = Site(app, schema=schema)
    assert site.open(site.statement("select first_name()")).reason() == "unsure"
    assert site.findings()[0].startswith("polled")
    names = site.statement("select name from users order by id")
    findings = site.check(names, loud="update users set name = 'cy'")
    assert_finding(findings, "polled", "`users` cannot be captured")


@only("postgres")
def test_the_refresh_of_a_materialized_view_delays_only_its_own_pages(app):
    site = Site(app, schema=SUMMARY)
    totals = site.open(site.statement("select * from summary order by team"))
    with closing(app.connect()) as job, job.transaction():
        job.execute("delete from tasks where id = 4; refresh materialized view summary")
        for name in ["cy", "di"]:
            names = site.statement("select name from users")
            site.check(names, loud=f"update users set name = '{name}'")
        assert totals.reasons() == []
    assert totals.reason() == "changed"


@only("postgres")
def test_a_server_that_polls_everything_reports_that_once(app):
    app.env["TIDINGS_DATABASE_CAPTURE"] = "poll"
    app.sql(TASKS + JOIN_TABLE)
    recorder = Recorder.start(app)
    statements = [recorder.statement(LABELLED), recorder.statement("select * from labels")]
    Page(app, recorder.record(*statements, name="/"))
    console = add_token(app, "--console")

    def report():
        return app.http.get("/v1/console/route?name=/", headers=console).json().get("statements")

    [finding] = wait_for(report)
    assert finding["precision"] == "polled" and "`database.capture`" in finding["cause"]


@only("sqlite")
def test_a_development_server_warns_the_page(app):
    app.sql(SEARCH)
    recorder = start_dev(app, "--database", app.database)
    socket = recorder.view("select title from search('hunter2')").socket
    socket.drain()
    [frame] = [frame for frame in socket.received if json.loads(frame)["t"] == "warnings"]
    [warning] = json.loads(frame)["warnings"]
    statement, advice = warning.splitlines()
    assert "from search(" in statement.lower() and advice.startswith("it is polled")
    assert "hunter2" not in frame + app.log()
