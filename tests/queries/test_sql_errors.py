"""A refusal names the limit that was reached and its value, and an error its real cause."""

from concurrent.futures import ThreadPoolExecutor

from live import only
from test_connection import refusal, start
from test_scheduling import SlowReads
from test_scheduling import start as start_with_slow_query
from waiting import wait_for

SCHEMA = "create table notes (id integer primary key, body text);"


def nested(count):
    conditions = "".join(f" or body like '{index}%')" for index in range(1, count))
    return f"select id from notes where {'(' * (count - 1)}id = 0{conditions}"


def test_sql_that_nests_too_deeply_is_refused_with_the_limit(app):
    views = "".join(f"create view v{n + 1} as select id from v{n};" for n in range(1, 17))
    app.sql(f"{SCHEMA} create view v1 as select id from notes; {views}")
    backend = start(app, f'[queries.deep]\nsql = "{nested(60)}"\npolicy = "true"\n')
    app.expected_warnings.append("the parser's limit of 50 levels")
    assert app.rows("deep") == []
    backend.live(nested(40))
    detail = refusal(backend.post(nested(60)))
    assert "the parser's limit of 50 levels" in detail and "syntax" not in detail
    backend.live("select id from v16")
    assert "views nest beyond the limit of 16 levels" in refusal(backend.post("select id from v17"))


@only("sqlite")
def test_a_statement_with_too_many_tables_is_live_and_explained(app):
    def union(source, count):
        return " union all ".join([f"select id from {source}"] * count)

    app.sql(f"{SCHEMA} create view many as {union('notes', 13)}")
    sql = f"{union('many', 15)} where id = "
    start(app, f'[queries.large]\nsql = "{sql}:id"\npolicy = "true"\n').live(f"{sql}?", 1)
    assert "over 200 uses of tables and subqueries" in app.run("query", "explain", "large")[1]


def test_a_result_that_is_too_large_names_the_one_limit_that_it_exceeds(app):
    app.sql(f"{SCHEMA} insert into notes values (1, '{'x' * 80000}'), (2, ''), (3, '')")
    backend = start(app, "[limits.queries]\nresult_rows = 2\nresult_bytes = 70000\n")
    for sql, excess, key in [
        ("select id from notes", "over 2 rows", "result_rows"),
        ("select body from notes where id = 1", "over 70000 bytes", "result_bytes"),
    ]:
        error = backend.post(sql).json()["error"]
        assert error["code"] == "result-too-large"
        assert excess in error["detail"] and error["detail"].endswith(f".{key}`")


@only("postgres")
def test_a_read_that_an_administrator_cancels_is_not_reported_as_a_timeout(app):
    app.expected_warnings.append("canceling statement due to user request")
    start_with_slow_query(app)
    slow = SlowReads(app)
    with ThreadPoolExecutor() as pool:
        request = pool.submit(app.get, "slow?id=1")
        wait_for(slow.running)
        app.sql("""select pg_cancel_backend(pid) from pg_locks
            where locktype = 'advisory' and pid <> pg_backend_pid()
                and database = (select oid from pg_database where datname = current_database())""")
        slow.finish_all()
        assert "timed out" not in request.result().text


@only("postgres")
def test_an_unreachable_foreign_server_is_logged(app):
    app.sql(f"""create extension postgres_fdw;
        create server gone foreign data wrapper postgres_fdw
            options (host '127.0.0.1', port '{app.db.info.port}', dbname 'gone');
        create user mapping for current_user server gone;
        create foreign table far (id int) server gone""")
    app.expected_warnings.append("cannot read a polled relation")
    backend = start(app)
    response = backend.post("select id from far", refresh="1m")
    assert response.json()["error"]["code"] == "database-unavailable"
    wait_for(lambda: 'could not connect to server "gone"' in app.log())


@only("postgres")
def test_doctor_fails_while_the_application_cannot_update_a_published_table(app):
    app.sql(f"{SCHEMA} create table tags (id int); create publication tidings for table tags")
    app.configure("")
    app.env |= {f"TIDINGS_SERVE_{name}": "127.0.0.1:0" for name in ["HTTP", "MARK", "ADMIN"]}
    code, output = app.run("doctor")
    assert code == 1 and "ALTER PUBLICATION tidings DROP TABLE ONLY tags" in output
    app.sql("alter publication tidings drop table tags")
    assert app.run("doctor")[0] == 0
