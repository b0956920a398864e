"""The first use of a table adds it to the running stream, unnoticed by other subscribers."""

import contextlib
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from live import Client, only
from test_handles import Backend, page, rows
from waiting import wait_for

COLUMNS = "(id integer primary key, n integer)"
SCHEMA = f"create table old {COLUMNS}; create table fresh {COLUMNS}; insert into old values (1, 1)"
CONFIG = """
[live]
tables = ["*"]
[queries.old]
sql = "select sum(n) as total from old"
policy = "true"
"""
FRESH = "select id, n from fresh order by id"


@pytest.fixture
def backend(app):
    app.sql(SCHEMA)
    app.configure(CONFIG)
    backend = Backend(app)
    app.start()
    return backend


def watch(backend, sql):
    return page(backend.app, backend.live(sql), sub="ann")


@contextlib.contextmanager
def writers(app, table):
    """Two connections insert rows, so that no later write can cover up a missed one."""
    is_done = threading.Event()
    ids = itertools.count()

    def write():
        with contextlib.closing(app.connect()) as db:
            while not is_done.wait(0.005):
                db.execute("begin")
                for _ in range(2):
                    db.execute(f"insert into {table} values ({next(ids)}, 1)")
                db.execute("commit")

    with ThreadPoolExecutor() as pool:
        running = [pool.submit(write) for _ in range(2)]
        try:
            yield
        finally:
            is_done.set()
        for writer in running:
            writer.result()


def test_first_use_under_writers_misses_nothing_and_disturbs_nobody(app, backend):
    bystander = Client(app, "old")
    bystander.settle()
    before = app.metric("queries_reads_total")
    app.sql(f"create table idle {COLUMNS}")
    backend.live("select id from idle")
    bystander.settle()
    assert app.metric("queries_reads_total") == before + 1

    app.sql(f"create table later {COLUMNS}; create table shared {COLUMNS}")
    tables = ["fresh", "later"]
    if app.is_postgres:
        # The stream has already described this table, with other columns.
        app.sql("alter table shared add gone text; alter publication tidings add table shared")
        app.sql("insert into shared values (-1, 1)")
        app.sql("alter table shared drop gone")
        tables.append("shared")
    for table in tables:
        sql = f"select id, n from {table} order by id desc limit 900"
        with writers(app, table):
            client = watch(backend, sql)
            client.next("patch")
        assert client.settle() == [app.select(sql)]
    app.sql("update old set n = 2")
    assert bystander.settle() == [[{"total": 2}]]
    assert app.metric("database_interruptions_total") == 0


def test_a_write_that_was_open_at_the_first_use_is_not_missed(app, backend):
    with contextlib.closing(app.connect()) as db:
        db.execute("begin")
        db.execute("insert into fresh values (1, 1)")
        if app.is_postgres:
            assert rows(backend.live(FRESH)) == []
            wait_for(lambda: "the first use of fresh must wait for the open" in app.log())
            assert rows(backend.live("select n from old")) == [{"n": 1}]
            db.execute("insert into fresh values (2, 2); commit")
            # A later writer does not prolong the wait, except on releases that need a second one.
            major, minor = divmod(db.info.server_version, 10000)
            if minor >= {15: 13, 16: 9, 17: 5}.get(major, 0):
                db.execute("begin; insert into fresh values (3, 3)")
            wait_for(lambda: "polling has ended" in app.log())
        client = watch(backend, FRESH)
        db.commit()
    app.sql("insert into fresh values (4, 4)")
    assert client.settle() == [app.select(FRESH)]
    assert app.metric("database_interruptions_total") == 0

    app.sql(f"begin; drop table fresh; create table fresh {COLUMNS}; commit")
    wait_for(lambda: app.metric("database_interruptions_total"))
    app.sql("insert into fresh values (5, 5)")
    assert client.settle() == [[{"id": 5, "n": 5}]]


@only("postgres")
def test_only_writes_from_before_the_publication_are_waited_for(app, backend):
    with app.connect() as db, db.transaction():
        db.execute("select * from fresh; insert into old values (2, 2)")
        client = watch(backend, FRESH)
        db.execute("insert into fresh values (1, 1)")

        # The next stream continues the slot, and knows that it has all of `fresh`.
        app.sql("create schema other; create table other.old ()")
        wait_for(lambda: app.metric("database_interruptions_total"))
        assert rows(backend.live(FRESH)) == []
    assert client.settle() == [[{"id": 1, "n": 1}]]


@only("sqlite")
def test_a_second_server_on_the_file_is_not_interrupted(app, backend, tmp_path_factory):
    other = type(app)(tmp_path_factory.mktemp("other"), None)
    other.database = app.database
    other.configure(CONFIG)
    other_backend = Backend(other)
    other.start()
    try:
        clients = [watch(server, FRESH) for server in (backend, other_backend)]
        app.sql("insert into fresh values (1, 1)")
        for client in clients:
            assert client.settle() == [[{"id": 1, "n": 1}]]
            assert client.app.metric("database_interruptions_total") == 0
    finally:
        other.stop()
        other.db.close()


@only("sqlite")
def test_a_caller_in_a_transaction_is_served_without_triggers_until_it_ends(app, backend):
    queries = [FRESH, "select id, n from old order by id"]

    def has_triggers():
        return app.select("select 1 from sqlite_schema where name = '_tidings_insert_fresh'")

    def compare_through_writes():
        for table in ["fresh", "old", "fresh"]:
            app.sql(f"insert into {table} (n) values (7)")
            for client, sql in zip(clients, queries, strict=True):
                assert client.settle() == [app.select(sql)]

    with contextlib.closing(app.connect()) as db:
        db.executescript("begin; select * from old")
        clients = [watch(backend, sql) for sql in queries]
        compare_through_writes()
        assert not has_triggers()
    wait_for(has_triggers)
    compare_through_writes()
    assert app.metric("database_interruptions_total") == 0
