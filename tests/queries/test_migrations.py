"""A migration affects only the pages on its tables, and ends no subscription that still fits."""

import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import count

import pytest
from live import App, Client, only
from matrix import further
from read_counts import assert_no_repairs, reads
from test_handles import Backend
from waiting import wait_for

SCHEMA = """
create table customers (id integer primary key, name text);
create table orders (id integer primary key, note text, customer integer, total integer);
create table notes (id integer primary key, body text);
create table tags (id integer primary key, note integer, name text);
insert into customers values (1, 'ann'), (2, 'bob');
insert into orders values (1, 'a', 1, 10), (2, 'b', 2, 20);
insert into notes values (1, 'first');
insert into tags values (1, 1, 'red');
"""
CONFIG = '[live]\ntables = ["*"]\n'
NOTES = "select id, body from notes order by id"
TAGS = "select t.id, t.name, c.name as who from tags t join customers c on c.id = t.note order by 1"
ORDERS = "select o.id, o.total, name from orders o join customers c on c.id = customer order by 1"
ADD_COLUMN = "alter table orders add column discount integer"


class Pages:
    """One client with a page for each statement, which are all declared or all posted."""

    def __init__(self, app: App, statements: list[str], kind: str = "posted") -> None:
        self.app = app
        self.statements = statements
        app.env["TIDINGS_LIMITS_WEB_WATCHES_PER_SOCKET"] = "1000"
        if kind == "declared":
            declarations = (
                f'[queries.q{number}]\nsql = "{sql}"\npolicy = "true"\n'
                for number, sql in enumerate(statements)
            )
            app.start(CONFIG + "".join(declarations))
            scopes = [f"query:q{number}" for number in range(len(statements))]
        else:
            app.configure(CONFIG)
            backend = Backend(app)
            app.start()
            scopes = [f"live:{backend.live(sql)['handle']}" for sql in statements]
        self.client = Client(app, sub="ann")
        for scope in scopes:
            self.client.states[scope] = []
            self.client.subscribe(scope)
            self.client.next("ack")
        self.verify()

    def verify(self) -> None:
        """Compares every page with the database. The client fails if a subscription has ended."""
        wait_for(lambda: self.app.metric("database_connected"))
        assert self.client.settle() == [self.app.select(sql) for sql in self.statements]
        assert_no_repairs(self.app)


@contextmanager
def writing(app: App, statement: str) -> Iterator[None]:
    """Runs `statement` with a new number each time, from before the block until after it."""
    has_written = threading.Event()
    is_done = threading.Event()

    def write() -> None:
        with closing(app.connect()) as db:
            for number in count(100):
                db.execute(statement.format(number))
                has_written.set()
                if is_done.wait(0.01):
                    return

    thread = threading.Thread(target=write)
    thread.start()
    try:
        wait_for(has_written.is_set)
        yield
        assert thread.is_alive()
    finally:
        is_done.set()
        thread.join()


@pytest.mark.parametrize(
    ("app", "kind"),
    [
        ("postgres", "posted"),
        *further(("postgres", "declared"), ("sqlite", "declared"), ("sqlite", "posted")),
    ],
    indirect=["app"],
)
def test_300_statements_wait_for_their_plans_while_other_pages_continue(
    app: App, kind: str
) -> None:
    app.sql(SCHEMA)
    joins = [ORDERS.replace("o.total", f"o.total as total_{number}") for number in range(300)]
    pages = Pages(app, [NOTES, TAGS, *joins], kind)
    before = reads(app)
    with writing(app, "insert into notes values ({}, 'during')"):
        app.migrate(ADD_COLUMN)
        wait_for(lambda: reads(app) >= before + len(joins))
    pages.verify()
    assert reads(app) == before + len(joins)

    app.sql("update orders set total = 11; update tags set name = 'blue'")
    pages.verify()


@pytest.mark.parametrize("kind", ["posted", "declared"])
def test_no_write_is_lost_in_a_series_of_migrations(app: App, kind: str) -> None:
    app.sql(SCHEMA)
    columns = "*" if kind == "posted" else "id, customer, total"
    window = f"select {columns} from orders where customer = 1 order by id"
    pages = Pages(app, [NOTES, TAGS, ORDERS, window], kind)
    with (
        writing(app, "insert into notes values ({}, 'during')"),
        writing(app, "insert into tags (id, note, name) values ({}, 2, 'new')"),
        writing(app, "insert into orders (id, customer, total) values ({}, 1, 5)"),
    ):
        # The columns after `note` get other numbers.
        app.migrate("alter table orders drop column note")
        for number in range(4):
            # The stream ends inside this transaction, after its first change.
            app.migrate(f"""
                begin;
                update notes set body = 'before {number}' where id = 1;
                alter table orders add column c{number} integer default 7;
                update orders set total = total + 1;
                update customers set name = 'after {number}' where id = 1;
                commit;
                alter table tags add column c{number} integer;
            """)
    pages.verify()


def test_a_migration_with_writes_reads_only_the_results_of_its_table(app: App) -> None:
    app.sql(SCHEMA)
    pages = Pages(app, [NOTES, TAGS, ORDERS])
    before = reads(app)
    app.migrate(f"""
        begin;
        insert into notes values (2, 'before');
        {ADD_COLUMN};
        update orders set total = 0;
        insert into notes values (3, 'after');
        commit;
    """)
    pages.verify()
    assert reads(app) == before + 1


@only("postgres")
def test_a_new_partition_reads_only_the_results_of_its_table(app: App) -> None:
    app.sql(SCHEMA)
    app.sql("""
        create table events (id integer primary key) partition by range (id);
        create table early partition of events for values from (0) to (10);
    """)
    pages = Pages(app, [NOTES, TAGS, "select id from events order by id"])
    before = reads(app)
    app.migrate("""
        create table late partition of events for values from (10) to (20);
        insert into events values (10);
    """)
    pages.verify()
    app.sql("insert into events values (11); insert into notes values (2, 'second')")
    pages.verify()
    assert reads(app) == before + 1


def test_a_write_that_a_migration_hides_from_the_stream_is_not_missed(app: App) -> None:
    app.sql(SCHEMA)
    pages = Pages(app, [NOTES, ORDERS])
    if app.is_postgres:
        hide = "alter publication tidings drop table notes"
        restore = "alter publication tidings add table notes"
    else:
        hide = "drop trigger _tidings_insert_notes"
        [trigger] = app.select("select sql from sqlite_schema where name = '_tidings_insert_notes'")
        restore = trigger["sql"]
    write = "insert into notes values (2, 'hidden')"
    app.migrate(f"begin; {hide}; {write}; {restore}; {ADD_COLUMN}; commit")
    # The hidden write has no position to wait for.
    app.sql("update orders set total = 0")
    pages.verify()


@only("postgres")
@pytest.mark.parametrize("kind", ["declared", "posted"])
def test_a_new_overload_changes_the_rows_of_an_unchanged_table(app: App, kind: str) -> None:
    app.sql(SCHEMA)
    pages = Pages(app, ["select id, sqrt(id) as root from notes order by id"], kind)
    app.migrate("create function sqrt(integer) returns float8 immutable return 7")
    pages.verify()


@only("postgres")
def test_an_overload_in_a_migration_changes_a_posted_statement(app: App) -> None:
    app.sql(SCHEMA)
    pages = Pages(app, ["select id, sqrt(id) as root from notes order by id", ORDERS])
    overload = "create function sqrt(integer) returns float8 immutable return 7"
    app.migrate(f"begin; {overload}; {ADD_COLUMN}; commit")
    pages.verify()


@only("postgres")
def test_a_function_that_another_calls_is_followed(app: App) -> None:
    inner = "create or replace function inner_step(integer) returns integer immutable return $1 + "
    app.sql(f"""
        {SCHEMA} {inner} 1;
        create function step(integer) returns integer immutable language sql
            as 'select inner_step($1)';
    """)
    pages = Pages(app, ["select id, step(id) as next from notes order by id"])
    app.migrate(f"{inner} 2")
    pages.verify()
