"""Callers, queries and tables take turns at the database, and every wait has a bound."""

from concurrent.futures import ThreadPoolExecutor, as_completed
from itertools import islice

import pytest
from live import Client, any_database, only
from read_counts import assert_no_repairs, reads
from shape_clients import Log
from waiting import PATIENCE_S, wait_for

TASKS = range(1, 41)
SCHEMA = f"""
create table tasks (id integer primary key, label integer, title text);
create table labels (id integer primary key, name text);
create table notes (id integer primary key, task integer);
insert into labels values (1, 'old');
insert into tasks values {", ".join(f"({task}, 1, 'task {task}')" for task in TASKS)}
"""
CONFIG = """
[queries.thread]
sql = "select count(*) as total from notes where task = :id"
policy = "true"
[queries.all_notes]
sql = "select id, task from notes"
policy = "true"
[queries.title]
sql = "select upper(title) as title from tasks where id = :id"
policy = "true"
[queries.total]
sql = "select count(*) as total from tasks where id > :id"
policy = "true"
[queries.overflow]
sql = '''select l.name, abs(-9223372036854775807 - cast(t.id = length(l.name) as integer))
    as size from tasks t join labels l on l.id = t.label where t.id = :id'''
policy = "true"
[entities.task]
table = "tasks"
columns = ["id", "title"]
shape = "true"
"""
SLOW_QUERY = """
[queries.slow]
sql = '''select pause(t.id) as id, l.name
    from tasks t left join labels l on l.id = t.label where t.id = :id'''
policy = "true"
"""
# It polls, so that the server sees a slow statement and not one that waits for a lock.
PAUSE = """
create function pause(task integer) returns integer immutable strict language plpgsql as $$
begin
    perform pg_advisory_lock_shared(1, task);
    while not pg_try_advisory_lock_shared(0, task) loop perform pg_sleep(0.005); end loop;
    perform pg_advisory_unlock_all();
    return task;
end $$
"""


def start(app, **settings):
    """No timeout expires unless a test sets it."""
    never = PATIENCE_S * 2000
    settings = {"database_timeout_ms": never, "limits_web_request_timeout_ms": never} | settings
    app.env |= {f"TIDINGS_{name.upper()}": str(value) for name, value in settings.items()}
    app.sql(SCHEMA)
    if app.is_postgres:
        app.sql(PAUSE)
    app.start(CONFIG + SLOW_QUERY * app.is_postgres)


class SlowReads:
    """Keeps each read of the query `slow` running until the test lets it finish."""

    def __init__(self, app):
        self.app = app
        self.finished = []
        app.sql("select pg_advisory_lock(0, id) from tasks")

    def running(self):
        locks = self.app.db.execute("""select objid from pg_locks join pg_stat_activity using (pid)
            where locktype = 'advisory' and classid = 1 and datname = current_database()
            order by query_start""")
        return [task for (task,) in locks if task not in self.finished]

    def finish_one(self):
        self.finished.append(wait_for(self.running)[0])
        self.app.sql(f"select pg_advisory_unlock(0, {self.finished[-1]})")

    def finish_all(self):
        self.app.sql("select pg_advisory_unlock_all()")


@pytest.fixture
def pool():
    pool = ThreadPoolExecutor(len(TASKS))
    yield pool
    pool.shutdown(wait=False)


def code(response):
    return response.json().get("error", {}).get("code")


def request_slow_reads(app, pool, tasks, user):
    return [pool.submit(app.get, f"slow?id={task}", sub=user) for task in tasks]


def wait_for_results(app, count):
    wait_for(lambda: app.metric("queries_results") >= count)


@only("postgres")
def test_callers_take_turns_within_the_connection_limit(app, pool):
    start(app, database_connections=4)
    slow = SlowReads(app)
    requests = request_slow_reads(app, pool, TASKS[:-1], "ann")
    wait_for_results(app, len(requests))
    requests += request_slow_reads(app, pool, TASKS[-1:], "bob")
    wait_for_results(app, len(requests))
    while TASKS[-1] not in slow.finished:
        assert len(slow.running()) <= 4
        slow.finish_one()
    slow.finish_all()
    assert all(request.result().is_success for request in requests)
    assert len(slow.finished) <= len(TASKS) / 2, slow.finished


@only("postgres")
def test_the_waiting_reads_of_a_user_are_bounded(app, pool):
    start(app, limits_queries_per_user=5)
    slow = SlowReads(app)
    requests = request_slow_reads(app, pool, TASKS[:15], "ann")
    refused = islice(as_completed(requests, PATIENCE_S), 10)
    assert {code(request.result()) for request in refused} == {"busy"}
    assert app.rows("thread?id=1", sub="bob") == [{"total": 0}]
    slow.finish_all()
    assert sum(request.result().is_success for request in requests) == 5
    assert app.rows("slow?id=20", sub="ann") == [{"id": 20, "name": "old"}]


@only("postgres")
def test_a_first_read_that_waits_too_long_is_refused(app, pool):
    start(app, database_connections=1, limits_web_request_timeout_ms=500)
    slow = SlowReads(app)
    request_slow_reads(app, pool, [1], "ann")
    wait_for(slow.running)
    client = Client(app, "slow?id=2", sub="bob")
    assert code(app.get("slow?id=3", sub="bob")) == "busy"
    assert client.next("error")["code"] == "busy"
    slow.finish_all()
    wait_for(lambda: app.get("slow?id=3", sub="bob").is_success)


@only("postgres")
def test_reads_for_a_caller_who_has_left_are_dropped(app):
    start(app)
    slow = SlowReads(app)
    client = Client(app, sub="ann")
    for task in TASKS:
        client.subscribe(f"query:slow?id={task}")
        wait_for(slow.running)
    wait_for_results(app, len(TASKS))
    client.socket.close()
    assert app.rows("thread?id=1") == [{"total": 0}]
    slow.finish_all()
    wait_for(lambda: app.metric("queries_stale") == 0)
    assert reads(app) <= len(TASKS) / 2


@any_database
def test_a_shape_that_nobody_polls_is_read_when_it_is_requested(app):
    start(app)
    shapes = [Log(app, where=f"title like '%task {task}'") for task in TASKS]
    assert [shape.ids() for shape in shapes] == [[task] for task in TASKS]
    before = reads(app)
    app.sql("update tasks set title = 'new ' || title")
    for task in [40, 20, 1]:
        assert shapes[task - 1].ids(live="true") == [task]
    assert reads(app) - before <= 3


@only("postgres")
def test_a_popular_row_does_not_delay_another_query(app):
    start(app)
    boards = Client(app, *(f"slow?id={task}" for task in TASKS))
    thread = Client(app, "thread?id=1")
    boards.settle()
    thread.settle()
    slow = SlowReads(app)
    app.sql("update labels set name = 'new'")
    # A round of several results ends by itself. Reads that run alone keep their connections.
    wait_for(lambda: len(slow.running()) >= 2)
    app.sql("insert into notes values (1, 1)")
    assert thread.settle() == [[{"total": 1}]]
    slow.finish_all()
    assert boards.settle() == [[{"id": task, "name": "new"}] for task in TASKS]


@only("postgres")
def test_commits_during_a_read_are_routed_by_its_read_set(app):
    start(app)
    slow = SlowReads(app)
    with app.connect() as earlier:
        earlier.execute("begin; insert into labels values (2, 'began earlier')")
        app.sql("update tasks set label = 2 where id = 2")
        clients = []
        for task, connection, write in [
            (1, app.db, "update labels set name = 'began later'"),
            (2, earlier, "commit"),
        ]:
            app.position()
            clients.append(Client(app, f"slow?id={task}"))
            wait_for(slow.running)
            connection.execute(write)
            app.position()
            slow.finish_one()
    assert [client.settle()[0][0]["name"] for client in clients] == ["began later", "began earlier"]
    assert_no_repairs(app)


def test_an_error_ends_only_the_result_that_caused_it(app):
    start(app)
    clients = {task: Client(app, f"overflow?id={task}", sub=f"u{task}") for task in TASKS[3:12]}
    for client in clients.values():
        client.settle()
    app.expected_warnings.append('could not run the query name="overflow"')
    app.sql("update labels set name = 'renamed'")
    assert clients.pop(len("renamed")).next("error")["code"] == "query-failed"
    assert {client.settle()[0][0]["name"] for client in clients.values()} == {"renamed"}


def request_locked_table(app, pool):
    return [
        pool.submit(app.get, f"{query}?id={task}", sub=f"u{task}")
        for query in ["title", "total"]
        for task in TASKS[:12]
    ]


@only("postgres")
@pytest.mark.parametrize("is_planning", [False, True])
def test_a_lock_delays_only_the_queries_on_its_table(app, pool, is_planning):
    start(app)
    thread = Client(app, "thread?id=1")
    thread.settle()
    with app.connect() as migration:
        migration.execute("begin; lock table tasks")
        requests = request_locked_table(app, pool)
        wait_for_results(app, len(requests) + 1)
        if is_planning:
            app.sql("alter table notes add added_column integer")
        app.sql("insert into notes (id, task) values (1, 1)")
        if is_planning:
            wait_for(lambda: app.get("all_notes").json().get("rows"))
        assert thread.settle(is_reconnecting=is_planning) == [[{"total": 1}]]
        assert app.rows("thread?id=2") == [{"total": 0}]
    allowed = {None, "database-unavailable"} if is_planning else {None}
    assert {code(request.result()) for request in requests} <= allowed
    wait_for(lambda: app.get("title?id=1").is_success)


@only("postgres")
def test_the_callers_of_a_locked_table_do_not_time_out_one_after_another(app, pool):
    # In turn, they would need 24 timeouts, and the later ones would get `busy`.
    start(
        app, database_timeout_ms=1000, database_connections=1, limits_web_request_timeout_ms=10000
    )
    with app.connect() as migration:
        migration.execute("begin; lock table tasks")
        requests = request_locked_table(app, pool)
        assert {code(request.result()) for request in requests} == {"database-unavailable"}
    wait_for(lambda: app.get("title?id=1").is_success)
