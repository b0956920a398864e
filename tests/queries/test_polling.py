"""Pages keep changing while the stream is late, behind or absent, and then return to it."""

import os
import re
import signal
from contextlib import closing, contextmanager
from itertools import count

import pytest
from channel_member import Member
from live import App, Client, only
from postgres import Postgres
from recorder import Recorder, add_token
from test_handles import Backend, page, rows
from waiting import wait_for

SCHEMA = """
create table notes (id int primary key, team int, body text);
create table members (team int, name text, primary key (team, name));
create table audit (id int);
create table fresh (id int primary key);
insert into notes values (1, 1, 'a'), (2, 2, 'b');
insert into members values (1, 'ann'), (1, 'bob');
"""
NOTES = "select id, body from notes where team = 1 order by id"
TOTAL = "select count(*) as total from notes"
CONFIG = f"""
[live]
tables = ["*"]
[recordings]
refetch_budget = 1000
[queries.notes]
sql = "select id, body from notes where team = :team order by id"
policy = "exists (select 1 from members where team = :team and name = claims.sub)"
[channels.chat]
params = {{ team = "int" }}
policy = "params.team in (select team from members where name = claims.sub)"
publish = "true"
events = ["note"]
[queries.total]
sql = "{TOTAL}"
policy = "true"
"""
NUMBERS = count()


def start(app, **settings):
    """Returns the backend and the recorder of a server that polls ten times a second."""
    app.configure(CONFIG)
    settings = {"poll_interval": "100ms"} | settings
    app.env |= {f"TIDINGS_DATABASE_{key.upper()}": value for key, value in settings.items()}
    backend = Backend(app)
    recorder = Recorder(app, add_token(app, "--record"))
    app.start()
    return backend, recorder


def lag(app):
    return float(re.search(r"\ntidings_queries_stream_lag_seconds (\S+)", app.metrics())[1])


def is_polling(app):
    """True if that is what the log says last."""
    log = app.log()
    return log.rfind("meanwhile, results are polled") > log.rfind("polling has ended")


def compare_after(app, client, *writes):
    for write in writes:
        app.sql(write)
        assert client.settle() == [app.select(NOTES), app.select(TOTAL)], write


def view_at_rest(recorder):
    """Returns a page that no poll has signalled, as one is after its first refetch."""
    statement = ("select id, body from notes where team = 1 and id > ?", -next(NUMBERS))
    earlier = recorder.view(*statement)
    viewed = recorder.view(*statement)
    assert viewed.reasons() == []
    earlier.socket.socket.close()
    return viewed


@contextmanager
def frozen_stream(app):
    """Stops the WAL sender, as decoding a large transaction does."""
    slots = "select active_pid from pg_replication_slots where database = current_database()"
    [slot] = app.select(slots)
    os.kill(slot["active_pid"], signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(slot["active_pid"], signal.SIGCONT)


@only("postgres")
def test_a_start_does_not_wait_for_an_open_transaction(app):
    app.sql(SCHEMA)
    with closing(app.connect()) as batch:
        batch.execute("begin; insert into audit values (1); insert into notes values (3, 1, 'c')")
        backend, recorder = start(app)
        assert app.http.get(f"{app.admin}/readyz").status_code == 200
        client = Client(app, "notes?team=1", "total", sub="ann")
        compare_after(app, client, "select", "insert into notes values (4, 1, 'd')")
        posted = page(app, backend.live("select id from fresh"), sub="ann")
        viewed = view_at_rest(recorder)
        wait_for(lambda: f"pid {batch.info.backend_pid}" in app.log() and lag(app) > 0)
        batch.execute("insert into fresh values (1); commit")
    wait_for(lambda: not is_polling(app))
    assert viewed.last_reason() == "changed"
    assert posted.settle() == [[{"id": 1}]]
    compare_after(app, client, "update notes set body = 'streamed'")
    posted.settle()
    # Only a result that follows the stream moves on without a read.
    reads = app.metric("queries_reads_total")
    compare_after(app, client, "insert into audit values (2)")
    assert app.metric("queries_reads_total") == reads
    assert app.metric("database_interruptions_total") == 0


@only("postgres")
def test_pages_are_polled_while_the_stream_is_behind(app):
    app.sql(SCHEMA)
    backend, recorder = start(app)
    client = Client(app, "notes?team=1", "total", sub="ann")
    removed = Client(app, "notes?team=1", sub="bob")
    removed.settle()
    viewed = view_at_rest(recorder)
    for number in [3, 4]:
        with frozen_stream(app):
            app.sql("delete from members where name = 'bob'")
            compare_after(app, client, f"insert into notes values ({number}, 1, 'secret')")
            assert viewed.last_reason() == "changed"
            assert rows(backend.live(NOTES)) == app.select(NOTES)
            compare_after(app, client, "update notes set team = 3 - team where id < 3")
            wait_for(lambda: lag(app) >= 1 and is_polling(app))
            viewed = view_at_rest(recorder)
        wait_for(lambda: not is_polling(app) and lag(app) == 0)
        compare_after(app, client, "select")
    assert viewed.reasons() == []
    assert removed.settle() == [[]]
    assert "secret" not in str(removed.states)
    assert app.metric("queries_gaps_total") == app.metric("database_interruptions_total") == 0


@pytest.fixture
def app_without_replication(tmp_path):
    postgres = Postgres()
    postgres.start("wal_level=minimal", "max_wal_senders=0")
    app = App(tmp_path, postgres)
    yield app
    with closing(app.db):
        app.stop()
    postgres.stop()


def test_polling_needs_no_replication(app_without_replication):
    app = app_without_replication
    app.sql(SCHEMA)
    backend, recorder = start(app, capture="poll")
    client = Client(app, "notes?team=1", "total", sub="ann")
    compare_after(app, client, "select", "update notes set team = 1", "truncate notes")
    app.migrate("alter table notes add due date")
    compare_after(app, client, "insert into notes values (1, 1, 'a')")
    assert rows(backend.live("select due from notes")) == [{"due": None}]
    viewed = view_at_rest(recorder)
    compare_after(app, client, "update notes set body = 'changed'")
    assert viewed.reason() == "changed"
    assert app.select("select from pg_publication") == []
    assert not is_polling(app) and lag(app) == 0


@only("postgres")
def test_a_request_does_not_wait_for_the_next_poll(app):
    app.sql(SCHEMA)
    start(app, capture="poll", poll_interval="1h")
    for total in [2, 3, 4]:
        assert app.rows("total") == [{"total": total}]
        app.sql(f"insert into notes values ({total + 1}, 1, '')")


@only("postgres")
def test_an_event_neither_waits_for_the_next_poll_nor_overtakes_a_revocation(app):
    app.sql(SCHEMA)
    start(app, capture="poll", poll_interval="1h")
    ann, bob = (Member(app, "chat?team=1", sub=name) for name in ["ann", "bob"])
    assert ann.join() == bob.join() == "ack"
    headers = add_token(app, "--publish", "/.channels/chat")
    app.sql("delete from members where name = 'bob'")
    event = {"event": "note", "data": "secret"}
    assert app.http.post("/v1/channels/chat?team=1", json=event, headers=headers).is_success
    assert ann.next("events")["events"][0]["data"] == "secret"
    assert bob.next("error")["code"] == "not-permitted"
    assert bob.events == []
