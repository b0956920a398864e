"""What a refetch may do: bypass caches after a signal, and write without waking its own kind."""

import random

import pytest
from live import any_database, only
from recorder import Page
from test_mysql import MysqlSite
from test_recorded_statements import NOT_FOLLOWED, NUMBERS, Site, assert_finding
from waiting import wait_for

USER = "select name, visits from users where id = ?"
RANKING = "select name, visits from users where visits >= ? order by visits, id"
COUNT_VISIT = "update users set visits = visits + 1 where id = 1"
SAVE_USER = "update users set name = name, visits = visits + 1 where id = 1"
RENAME = "update users set name = name || '!' where id = 1"
LOG_VISIT = "insert into audit select count(*), 'visit' from audit"


class Tab:
    """A page whose request runs `write`, and then `read` with the parameter 1."""

    def __init__(self, site, read=USER, write=COUNT_VISIT, **members):
        self.site = site
        self.read = read
        self.write = write
        self.members = {"name": "/profile", "duration_ms": 0, **members}

    def start(self, is_refetch=True):
        self.is_refetch = is_refetch
        self.id = self.site.recorder.post(name=self.members["name"], refetch=is_refetch)
        self.site.app.sql(self.write)
        self.rows = self.current_rows()

    def finish(self):
        statements = [self.site.statement(self.read, 1), {"sql": self.write, "rows": 1}]
        self.site.recorder.put(self.id, *statements, refetch=self.is_refetch, **self.members)
        self.page = Page(self.site.app, self.id)

    def load(self, is_refetch=True):
        self.start(is_refetch)
        self.finish()
        self.settle()
        return self

    def current_rows(self):
        return self.site.app.select(self.read.replace("?", "1"))

    def settle(self):
        """Returns a page that only reads, once the result has every commit so far."""
        self.site.settle()
        reader = self.site.open(self.site.statement(self.read, 1))
        self.site.settle()
        return reader


def open_tabs(site, count, **options):
    tabs = [Tab(site, **options) for _ in range(count)]
    tabs[0].settle()
    return [tab.load() for tab in tabs]


def report(site, route):
    params = {"name": route}
    return site.app.http.get("/v1/console/route", params=params, headers=site.console).json()


@pytest.fixture
def site(app):
    return Site(app)


@pytest.mark.parametrize(
    ("read", "write"),
    [
        (USER, COUNT_VISIT),
        (RANKING, SAVE_USER),
        ("select count(*) from audit where id <> -1 * ?", LOG_VISIT),
    ],
    ids=["counter", "save", "log"],
)
def test_an_echo_wakes_only_the_pages_that_do_not_write(site, read, write):
    first, second = open_tabs(site, 2, read=read, write=write)
    reader = first.settle()
    first.load()
    assert reader.reason() == "changed"
    assert (first.page.reasons(), second.page.reasons()) == ([], [])

    visitor = Tab(site, read, write).load(is_refetch=False)
    assert (first.page.reason(), second.page.reason()) == ("changed", "changed")
    assert visitor.page.reasons() == []
    site.app.sql(write)
    assert visitor.page.reason() == "changed"


def test_another_column_signals_while_a_refetch_is_running(site):
    idle, running = open_tabs(site, 2)
    running.start()
    idle.settle()
    site.app.sql(RENAME)
    assert idle.page.last_reason() == "changed"

    [advice] = report(site, "/profile")["advice"]
    assert "users.visits" in advice["text"]
    assert "users.name" not in str(advice)


def test_writes_to_other_rows_do_not_hide_an_echo(site):
    idle, running = open_tabs(site, 2)
    running.start()
    site.app.sql("update users set visits = 7 where id = 2")
    running.finish()
    running.settle()
    assert (idle.page.reasons(), running.page.reasons()) == ([], [])


def test_a_refetch_of_another_row_does_not_account_for_an_edit(site):
    [idle] = open_tabs(site, 1)
    other_write = COUNT_VISIT.replace("id = 1", "id = 2")
    [other] = open_tabs(site, 1, read=USER.replace("?", "2 and visits >= ?"), write=other_write)
    other.start()
    site.app.sql("update users set visits = 77 where id = 1")
    other.finish()
    assert idle.page.reason() == "unsure"
    other.settle()
    assert other.page.reasons() == []


def test_a_job_that_a_refetch_happens_to_run_is_no_echo(site):
    idle, running = open_tabs(site, 2)
    running.start()
    site.app.sql(RENAME)
    writes = [{"sql": sql, "rows": 1} for sql in [COUNT_VISIT, RENAME]]
    site.recorder.put(running.id, site.statement(USER, 1), *writes, refetch=True, **running.members)
    assert idle.page.reason() in ["changed", "unsure"]
    assert Page(site.app, running.id).reason() in ["changed", "unsure"]


@only("mysql", "mariadb")
def test_a_column_that_each_update_sets_is_part_of_the_echo(app):
    stamp = "timestamp(6) null on update current_timestamp(6)"
    app.sql(f"create table users (id int primary key, name text, visits int, stamp {stamp})")
    app.sql("insert into users (id, name, visits) values (1, 'ann', 0)")
    first, second = open_tabs(MysqlSite(app), 2, read="select * from users where id = ?")
    first.load()
    assert (first.page.reasons(), second.page.reasons()) == ([], [])
    app.sql("update users set name = 'bob'")
    assert second.page.reason() == "changed"


@any_database
def test_an_echo_is_shown_after_a_delay(site):
    def has_expired_for_echo():
        [tab] = open_tabs(site, 1, max_age_s=1)
        assert tab.page.reason() == "expired"
        return "echo" in [cause["cause"] for cause in report(site, "/profile")["causes"]]

    # On a slow machine, a recording can reach its age before it is judged.
    wait_for(has_expired_for_echo)


@pytest.mark.parametrize("write", [COUNT_VISIT, SAVE_USER], ids=["counter", "save"])
def test_an_edit_among_overlapping_refetches_is_never_taken_for_an_echo(site, write):
    site.app.expected_warnings.append("pages keep refetching")
    generator = random.Random(1)
    idle, *tabs = open_tabs(site, 3, write=write)
    for _ in range(6):
        queues = [[tab.start, tab.finish] for tab in tabs] + [[lambda: site.app.sql(RENAME)]]
        while queues := [queue for queue in queues if queue]:
            generator.choice(queues).pop(0)()
        name = idle.current_rows()[0]["name"]
        for tab in [idle, *tabs]:
            assert tab.rows[0]["name"] == name or tab.page.reason()
        idle.settle()
        idle.load()


def start_polling(app):
    app.env |= {"TIDINGS_DATABASE_CAPTURE": "poll", "TIDINGS_DATABASE_POLL_INTERVAL": "100ms"}
    if not app.is_postgres:
        app.sql("pragma journal_mode = wal")
    rows = """
    with recursive ids (id) as (select 10 union all select id + 1 from ids where id < 6000)
    insert into tasks (id, team, due) select id, 1, '2020-01-01 00:00:00' from ids"""
    return Site(app, schema=rows)


def wait_for_polls(app):
    """Only one result may be followed."""
    polls = app.metric("recordings_reads_total")
    wait_for(lambda: app.metric("recordings_reads_total") > polls + 3)


@pytest.mark.parametrize("team", ["?", "(select id from users where id = ?)"])
def test_a_polled_page_rests_although_its_rows_cannot_be_listed(app, team):
    site = start_polling(app)
    sql = f"select title from tasks where team = {team} order by id limit 20"
    members = {"connections": [{"changed": True}]}
    first = site.recorder.view(sql, 1, **members)
    assert first.reason() == "unsure"
    wait_for_polls(app)
    page = site.recorder.view(sql, 1, **members)
    if app.is_postgres:
        app.sql("update tasks set rank = 0 where id = 1")
    wait_for_polls(app)
    assert page.reasons() == []
    app.sql("update tasks set title = 'new' where id = 1")
    assert page.reason() == "unsure"


def test_a_poll_recognises_an_echo(app):
    site = start_polling(app)
    first = site.recorder.view(USER, 1)
    idle = Tab(site, write="update users set visits = visits where id = 1")
    running = Tab(site)
    for tab in [idle, running]:
        wait_for_polls(app)
        tab.start()
        wait_for_polls(app)
        tab.finish()
    assert first.last_reason() == "changed"
    wait_for_polls(app)
    assert (idle.page.reasons(), running.page.reasons()) == ([], [])
    app.sql(RENAME)
    assert idle.page.reason() == "changed"


UNLISTED_READS = {
    "cross-join": "select users.id, name, visits, title from tasks, users where tasks.id = ?",
    "many-rows": "select name, visits, (select max(title) from tasks where team = users.id)"
    " from users where id = ?",
}
# These need checksums, which SQLite lacks.
CHECKSUMMED_READS = {
    "ties": "select name, visits, title from tasks, users where tasks.id = ?"
    " order by tasks.id limit 1",
    "never-run": "select name, visits, title from tasks, users where tasks.id = ? for update",
}


@pytest.mark.parametrize(
    ("app", "name"),
    [("sqlite", name) for name in UNLISTED_READS]
    + [("postgres", name) for name in UNLISTED_READS | CHECKSUMMED_READS],
    indirect=["app"],
)
def test_a_poll_recognises_an_echo_although_its_rows_cannot_be_listed(app, name):
    read = (UNLISTED_READS | CHECKSUMMED_READS)[name]
    site = start_polling(app)
    assert site.recorder.view(read, 1).reason() == "unsure"
    idle = Tab(site, read)
    running = Tab(site, read)
    for edit in [RENAME, "update tasks set title = 'new' where id = 1"]:
        for tab in [idle, running]:
            wait_for_polls(app)
            tab.start()
            tab.finish()
        wait_for_polls(app)
        # Postgres now returns the other user last.
        app.sql("update users set visits = visits where id = 2")
        wait_for_polls(app)
        assert (idle.page.reasons(), running.page.reasons()) == ([], [])
        # One transaction has both, so that no poll finds the edit alone.
        editor = Tab(site, read, f"begin; {COUNT_VISIT}; {edit}; commit")
        editor.start()
        editor.write = COUNT_VISIT
        editor.finish()
        assert idle.page.reason()


@only("postgres")
def test_an_echo_is_recognised_in_a_join_with_a_polled_table(app):
    site = Site(app, schema="create table tags (owner int); insert into tags values (1)")
    tabs = open_tabs(site, 2, read="select visits from users join tags on owner = id where id = ?")
    assert [tab.page.reasons() for tab in tabs] == [[], []]
    app.sql("delete from users")
    assert tabs[0].page.reason()


@any_database
def test_a_signal_permits_its_refetch_to_bypass_caches(site):
    def may_bypass(**body):
        body = {"name": site.route, "refetch": True, **body}
        response = site.app.http.post("/v1/recordings", json=body, headers=site.recorder.headers)
        return response.json().get("bypass_cache")

    page = site.open(site.statement(USER, 1))
    recording_id = page.scope.removeprefix("recording:")
    viewers = [Page(site.app, recording_id) for _ in range(10)]
    assert may_bypass(refetch=False) is None
    assert may_bypass(replaces=recording_id) is False
    site.app.sql(RENAME)
    assert {viewer.reason() for viewer in viewers} == {"changed"}
    assert not all(may_bypass(replaces=f"id-{next(NUMBERS)}") for _ in range(20))
    assert all(may_bypass(replaces=recording_id) for _ in viewers)
    assert not all(may_bypass(replaces=recording_id) for _ in range(20))


@any_database
def test_a_refetch_that_a_cache_has_answered_is_repeated(site):
    assert site.open(site.statement(USER, 1), refetch=True, cache_hits=1).reason() == "unsure"


@any_database
def test_an_expired_value_causes_one_refetch(site):
    def refetch(**members):
        recording_id = site.recorder.post(refetch=True, **members)
        site.recorder.put(recording_id, refetch=True, cache_expires_s=0, duration_ms=0)
        return recording_id

    first = refetch()
    assert Page(site.app, first).reason() == "expired"
    page = Page(site.app, refetch(replaces=first))
    site.settle()
    assert page.reasons() == []


@any_database
def test_a_warning_of_the_recorder_reaches_the_console(site):
    site.app.expected_warnings.append(NOT_FOLLOWED)
    site.open(warnings=["a \x1bhook is missing; upgrade the driver"])
    assert_finding(site.findings(), "unfollowed", "a hook is missing")
