"""When a recording signals its page, for each order of read, write, PUT and subscription.

No test waits for silence. It makes a later write to a marker, waits for that one's signal, and then
looks at what its own page has received.
"""

import re
import threading
from collections import Counter
from contextlib import closing, contextmanager
from itertools import count
from pathlib import Path

import pytest
from live import STREAM_STOPPED, any_database, only
from recorder import Page, Recorder, Socket
from waiting import wait_for

SCHEMA = """
create table teams (id int primary key, name text);
create table tasks (id int primary key, team int, title text, seen int);
insert into teams values (1, 'one'), (2, 'two'), (9, 'marker');
insert into tasks values (1, 1, 'A', 0), (2, 2, 'A', 0), (3, 2, 'A', 0), (9, 9, 'marker', 0);
"""
CONFIG = "[recordings]\nrefetch_budget = 1000\n"
BY_KEY = "select title from tasks where id = ?"
BY_TEAM = "select id, title from tasks where team = ? order by id"
JOINED = "select t.title, m.name from tasks t join teams m on m.id = t.team where m.id = ?"
COUNTED = "select count(*) from tasks where team = ? and title = 'B'"
FORMS = [BY_KEY, BY_TEAM, JOINED, COUNTED]
OTHER_TASKS = range(100, 3000)
NUMBERS = count()
# Only Postgres has a setting for old values.
with_and_without_old_values = pytest.mark.parametrize(
    ("app", "has_old_values"),
    [("sqlite", False), ("postgres", False), ("postgres", True)],
    indirect=["app"],
)


def start(app, config=CONFIG, has_old_values=False):
    """Starts a server that follows both tables."""
    app.sql(SCHEMA)
    if has_old_values:
        app.sql("alter table tasks replica identity full; alter table teams replica identity full")
    recorder = Recorder.start(app, config)
    settle(recorder)
    return recorder


@pytest.fixture
def recorder(app):
    recorder = start(app)
    # At first use, `settle` writes twice, and can return before the second write is judged.
    page = recorder.view("select name from teams where id = ?", 99, duration_ms=0)
    app.sql("insert into teams values (99, 'marker')")
    assert page.last_reason() == "changed"
    page.socket.socket.close()
    return recorder


def settle(recorder):
    """Returns once every commit so far has been judged, and precedes each new recording."""
    page = recorder.view(JOINED, 9, duration_ms=0)
    while True:
        recorder.app.sql(f"update tasks set title = '{next(NUMBERS)}' where id = 9")
        if (reason := page.reason()) != "unsure":
            break
    assert reason == "changed"
    page.socket.socket.close()


def rename(app, task, title):
    app.sql(f"update tasks set title = '{title}' where id = {task}")


def assert_at_rest(recorder, page):
    """Also shows that the page is followed: task 1 must be among its results."""
    settle(recorder)
    assert page.reasons() == []
    recorder.app.sql("delete from tasks where id = 1")
    assert page.reason() == "changed"


@contextmanager
def constant_writes(app):
    """Keeps renaming the tasks of another team.

    Each is renamed once: SQLite cannot tell where a row was between two writes that it has merged.
    """
    rows = ", ".join(f"({task}, 2, 'A', 0)" for task in OTHER_TASKS)
    app.sql(f"insert into tasks values {rows}")
    is_done = threading.Event()

    def write():
        with closing(app.connect()) as connection:
            for task in OTHER_TASKS:
                connection.execute(f"update tasks set title = 'B' where id = {task}")
                # SQLite's lock is not fair, so the other connections need a gap.
                if is_done.wait(0.002):
                    break

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
    finally:
        is_done.set()
        writer.join()


def test_only_a_write_that_changes_a_result_signals(app, recorder):
    page = recorder.view(BY_TEAM, 1)
    rename(app, 2, "of another team")
    rename(app, 1, "A")
    app.sql("update tasks set seen = 1")
    assert_at_rest(recorder, page)


def test_no_value_or_id_reaches_a_frame_the_log_or_the_metrics(app):
    app.env["TIDINGS_SERVE_LOG"] = "trace"
    recorder = start(app)
    rename(app, 1, "secret-row")
    settle(recorder)
    app.expected_warnings.append("not followed")
    recording_id = recorder.record(
        recorder.statement("select * from tasks where title <> ?", "secret-parameter"),
        recorder.statement("select * from tasks where title <> 'secret-literal'"),
        recorder.statement("select * from tasks where id = ?", "secret-of-another-type"),
        recorder.statement("select 'secret-unknown' from missing"),
        recorder.statement("select 'secret-malformed' from from"),
    )
    page = Page(app, recording_id)
    rename(app, 1, "secret-update")
    assert page.last_reason() == "changed"
    assert "secret-" not in "".join(page.socket.received)
    for text in [app.log(), app.metrics(), app.http.get(f"{app.admin}/queries").text]:
        assert re.findall(f".*(?:secret-|{recording_id}).*", text) == []


@with_and_without_old_values
@pytest.mark.parametrize("is_followed", [False, True])
def test_a_write_between_the_read_and_the_subscription_signals(app, has_old_values, is_followed):
    recorder = start(app, has_old_values=has_old_values)
    socket = Socket(app)
    scripts = [
        ["update tasks set title = 'B' where id = {id}"],
        [
            "update tasks set title = 'B' where id = {id}",
            "update tasks set title = 'A' where id = {id}",
        ],
        ["insert into tasks values (-{id}, {id}, 'B', 0)", "delete from tasks where id = -{id}"],
        [
            "update tasks set team = {id}, title = 'B' where id = 3",
            "update tasks set team = 2, title = 'A' where id = 3",
        ],
    ]
    cases = [(sql, script) for sql in FORMS for script in scripts[: 2 if sql == BY_KEY else None]]
    for number, (sql, script) in enumerate(cases, 10):
        app.sql(f"insert into teams values ({number}, 'team')")
        app.sql(f"insert into tasks values ({number}, {number}, 'A', 0)")
        statement = recorder.statement(sql, number)
        if is_followed:
            Page(app, recorder.record(statement), socket)
        settle(recorder)
        recording_id = recorder.post()
        # One call, so that SQLite's stream merges the transactions.
        separator = "; commit; " if app.is_postgres else "; "
        app.sql(separator.join(script).format(id=number))
        recorder.put(recording_id, statement)
        reason = Page(app, recording_id, socket).reason()
        is_exact = has_old_values and not is_followed
        assert reason in (["changed"] if is_exact else ["changed", "unsure"]), (sql, script)


@any_database
def test_a_subscription_waits_for_its_statements(app, recorder):
    recording_id = recorder.post()
    page = Page(app, recording_id)
    rename(app, 1, "B")
    recorder.put(recording_id, recorder.statement(BY_KEY, 1))
    assert page.reason() in ["changed", "unsure"]


@pytest.mark.parametrize("sql", [BY_KEY, BY_TEAM, JOINED])
@with_and_without_old_values
def test_a_page_comes_to_rest_under_writes_to_other_rows(app, sql, has_old_values):
    recorder = start(app, has_old_values=has_old_values)
    is_exact = sql == BY_KEY or has_old_values
    with constant_writes(app):
        settle(recorder)
        pages = []
        for _ in range(1 if is_exact else 2):
            recording_id = recorder.post()
            rename(app, 2, "in the window")
            recorder.put(recording_id, recorder.statement(sql, 1))
            pages.append(Page(app, recording_id))
            # A refetch follows a signal, and so starts after the first one's reads.
            settle(recorder)
        assert_at_rest(recorder, pages[-1])


@only("postgres")
def test_a_view_without_a_subscriber_runs_no_statement(app, cluster):
    app.sql(f"alter database {app.db.info.dbname} set log_statement = 'all'")
    app.sql(SCHEMA + "create table unwatched (id int primary key)")
    recorder = Recorder.start(app, CONFIG)
    log = Path(cluster.folder) / "log"
    before = log.read_text()
    for number in range(200):
        recorder.record(recorder.statement("select id from unwatched where id = ?", number))
    added = log.read_text()[len(before) :]
    assert "unwatched" not in added
    # An idle server repeats its checks, and how often depends on the machine's speed.
    statements = Counter(re.findall(r"LOG: +((?:statement|execute).{0,50})", added))
    assert max(statements.values(), default=0) < 50, statements
    recorder.view("select id from unwatched")
    assert "unwatched" in log.read_text()[len(before) :]


@any_database
def test_a_part_has_its_own_statements_and_the_common_ones(app, recorder):
    recording_id = recorder.record(
        recorder.statement(BY_KEY, 1, part="tasks.get/1"),
        recorder.statement(BY_KEY, 2, part="second"),
        recorder.statement("select name from teams where id = ?", 1),
    )
    socket = Socket(app)
    suffixes = ["", "/tasks.get/1", "/second", "/without statements"]
    whole, first, second, bare = [Page(app, recording_id + end, socket) for end in suffixes]
    rename(app, 1, "B")
    assert [whole.reason(), first.reason()] == ["changed"] * 2
    settle(recorder)
    assert second.reasons() == bare.reasons() == []
    app.sql("update teams set name = 'renamed' where id = 1")
    assert [second.reason(), bare.reason()] == ["changed"] * 2


@any_database
def test_each_subscriber_gets_the_last_item_once(app, recorder):
    recording_id = recorder.record(recorder.statement(BY_KEY, 1))
    pages = [Page(app, recording_id) for _ in range(2)]
    rename(app, 1, "B")
    assert [page.reason() for page in pages] == ["changed"] * 2
    rename(app, 1, "C")
    late = Page(app, recording_id)
    assert late.reason() == "changed"
    settle(recorder)
    assert [page.reasons() for page in [*pages, late]] == [[]] * 3


def test_further_tables_and_statements_without_values_are_followed_whole(app, recorder):
    outline = {"sql": recorder.statement(BY_KEY)["sql"]}
    pages = [Page(app, recorder.record(outline)), Page(app, recorder.record(tables=["tasks"]))]
    rename(app, 2, "B")
    assert [page.reason() for page in pages] == ["changed"] * 2


def test_ignored_tables_and_columns_do_not_signal(app):
    recorder = start(app, CONFIG + 'ignore = ["teams", "tasks.seen"]')
    page = recorder.view("select * from tasks t join teams m on m.id = t.team where t.id = ?", 1)
    app.sql("update tasks set seen = 1; update teams set name = 'renamed'")
    assert_at_rest(recorder, page)


def test_a_table_that_the_request_wrote_makes_its_page_unsure(app, recorder):
    statements = [
        recorder.statement("select seen from tasks where id = ?", 1),
        recorder.statement("select name from teams where id = ?", 1),
        {"sql": recorder.statement("update tasks set seen = seen + 1 where id = ?")["sql"]},
    ]
    page = Page(app, recorder.record(*statements))
    assert app.select("select sum(seen) as total from tasks") == [{"total": 0}]
    app.sql("update tasks set seen = 1")
    assert page.reason() == "unsure"
    app.sql("update tasks set seen = 2; update teams set name = 'renamed'")
    assert page.reason() == "changed"


@any_database
def test_the_shorter_max_age_ends_a_page(app):
    app.sql(SCHEMA)
    recorder = Recorder.start(app, CONFIG)
    assert recorder.view(BY_KEY, 1, max_age_s=0.2).last_reason() == "expired"
    app.stop()
    app.start(CONFIG + 'max_age = "1s"')
    assert recorder.view(BY_KEY, 1, max_age_s=86400).last_reason() == "expired"


def test_a_restart_expires_every_page_and_misses_no_write(app, recorder):
    finished = recorder.record(recorder.statement(BY_KEY, 1))
    Page(app, finished)
    unfinished = recorder.post()
    app.stop()
    rename(app, 1, "B")
    app.start()
    assert Page(app, finished).reason() == "expired"
    recorder.put(unfinished, recorder.statement(BY_KEY, 1))
    Page(app, unfinished).reason()
    settle(recorder)
    assert_at_rest(recorder, recorder.view(BY_KEY, 1))


@pytest.mark.parametrize("is_in_window", [False, True])
@pytest.mark.parametrize("change", ["truncate", "replace the column", "replace the table"])
def test_a_change_without_row_events_signals(app, recorder, change, is_in_window):
    app.expected_warnings += [STREAM_STOPPED, "not followed"]
    recording_id = recorder.record(recorder.statement(BY_KEY, 1))
    page = None if is_in_window else Page(app, recording_id)
    script = {
        "truncate": "truncate tasks" if app.is_postgres else "delete from tasks",
        "replace the column": "alter table tasks rename column title to old; "
        "alter table tasks add column title text default 'new'",
        "replace the table": "drop table tasks; create table tasks (id int primary key, title int)",
    }[change]
    app.sql(f"begin; {script}; commit")
    (page or Page(app, recording_id)).reason()


@any_database
def test_signals_wait_for_the_budget(app):
    recorder = start(app, "[recordings]\nrefetch_budget = 0.01")
    socket = Socket(app)
    statement = recorder.statement(BY_KEY, 1)
    slow = {"name": "/slow", "duration_ms": 5000}
    pages = [Page(app, recorder.record(statement, **slow), socket) for _ in range(10)]
    rename(app, 1, "B")
    wait_for(lambda: app.metric("recordings_waiting_signals") == 9)
    assert sum(len(page.reasons()) for page in pages) == 1


@only("sqlite")
def test_a_sign_out_and_another_result_pass_a_crowd_of_their_route(app):
    app.sql(
        "create table django_session (session_key text primary key, session_data text, "
        "expire_date timestamp); insert into django_session values ('k', '', '2100-01-01')"
    )
    recorder = start(app, "[recordings]\nrefetch_budget = 0.1")
    session = recorder.statement("select * from django_session where session_key = ?", "k")
    Page(app, recorder.record(session, duration_ms=0))
    socket = Socket(app)

    def view(statement):
        return Page(app, recorder.record(statement, name="/board", duration_ms=30), socket)

    crowd = [view(recorder.statement(BY_KEY, 1)) for _ in range(50)]
    single, signed_in = view(recorder.statement(BY_KEY, 2)), view(session)
    rename(app, 1, "B")
    wait_for(lambda: app.metric("recordings_waiting_signals"))
    app.sql("begin; update tasks set title = 'B' where id = 2; delete from django_session; commit")
    assert [single.reason(), signed_in.reason()] == ["changed"] * 2
    assert sum(len(page.reasons()) for page in crowd) < 50


@any_database
def test_the_limit_drops_recordings_without_a_subscriber_first(app):
    app.sql(SCHEMA)
    recorder = Recorder.start(app, CONFIG + "[limits.queries]\nrecordings = 2")
    socket = Socket(app)
    first, second, third = [recorder.record(recorder.statement(BY_KEY, 1)) for _ in range(3)]
    kept, left = Page(app, first, socket), Page(app, second, socket)
    refused = socket.request("subscribe", scope=f"recording:{third}")
    assert (refused["code"], refused["retry"]) == ("subscription-limit", True)
    assert "limits.queries.recordings" in refused["fix"]
    socket.request("unsubscribe", scope=left.scope)
    added = Page(app, third, socket)
    rename(app, 1, "B")
    assert [kept.last_reason(), added.last_reason()] == ["changed"] * 2


@any_database
def test_a_page_cannot_fill_the_limit_with_parts(app, recorder):
    recording_id = recorder.record()
    sockets = [Socket(app) for _ in range(4)]
    for part in range(256):
        sockets[part % 4].subscribe(f"recording:{recording_id}/{part}")
    refusal = sockets[0].request("subscribe", scope=f"recording:{recording_id}/more")
    assert refusal["code"] == "subscription-limit"
    sockets[0].subscribe(f"recording:{recorder.record()}/more")


@any_database
def test_a_reload_that_turns_recordings_off_ends_their_pages(app, recorder):
    page = recorder.view(BY_KEY, 1)
    app.configure("")
    assert app.run("reload", "--admin", app.admin.removeprefix("http://"))[0] == 0
    assert page.reason() == "expired"
