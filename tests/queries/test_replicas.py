"""Pages that read a real standby, whose replay the tests pause and resume."""

import random
from contextlib import closing
from types import SimpleNamespace

import psycopg
import pytest
from live import App
from postgres import Postgres
from recorder import Page
from test_lag_reports import source
from test_recorded_statements import NOT_FOLLOWED, TEAM, Site, assert_finding, rename
from waiting import wait_for

UNREACHABLE = "a replica does not report its position"
READ = f"{TEAM} order by id"


@pytest.fixture(scope="module")
def servers():
    primary = Postgres()
    primary.start()
    standby = Postgres()
    standby.start(primary=primary)
    yield primary, standby
    standby.stop()
    primary.stop()


class Standby:
    """An application that writes to the primary, and reads from its standby."""

    def __init__(self, app, primary, standby):
        self.app = app
        self.server = standby
        self.url = app.database.replace(f":{primary.port}/", f":{standby.port}/")
        self.catch_up()
        self.db = psycopg.connect(self.url, autocommit=True)

    def start(self, *replicas):
        self.app.env["TIDINGS_DATABASE_REPLICAS"] = ",".join(replicas)
        self.site = Site(self.app)
        self.site.open(self.site.statement(READ, 1))
        self.catch_up()

    def pause(self):
        self.db.execute("select pg_wal_replay_pause()")
        state = "select pg_get_wal_replay_pause_state()"
        wait_for(lambda: self.db.execute(state).fetchone() == ("paused",))

    def catch_up(self):
        self.server.ask("select pg_wal_replay_resume()")
        [position] = self.app.db.execute("select pg_current_wal_flush_lsn()::text").fetchone()
        wait_for(lambda: self.server.ask(f"select pg_last_wal_replay_lsn() >= '{position}'") == "t")

    def view(self, team=1):
        """Returns a page, with the `rows` that it shows."""
        site = self.site
        recording_id = site.recorder.post()
        rows = read(self.db, team)
        members = {"name": site.route, "connections": [{"replica": True}], "duration_ms": 0}
        site.recorder.put(recording_id, site.statement(READ, team), **members)
        page = Page(self.app, recording_id)
        page.rows = rows
        return page


def read(connection, team):
    return connection.execute(READ.replace("?", str(team))).fetchall()


@pytest.fixture
def standby(servers, tmp_path):
    app = App(tmp_path, servers[0])
    standby = Standby(app, *servers)
    yield standby
    with closing(app.db), closing(standby.db):
        app.stop()


def test_a_signal_waits_for_the_replica_and_reaches_a_page_that_opened_too_early(standby):
    standby.start(standby.url)
    standby.pause()
    standby.app.sql(rename(1))
    standby.site.settle()
    page = standby.view()
    assert page.rows != read(standby.app.db, 1)
    assert page.reason() == "unsure"
    assert page.reasons() == []
    standby.catch_up()
    assert page.reason() == "changed"

    page = standby.view()
    assert page.rows == read(standby.app.db, 1)
    standby.site.settle()
    assert (page.reasons(), standby.site.findings()) == ([], [])


@pytest.mark.parametrize("listing", ["listed", "unlisted", "unusable"])
def test_no_page_stays_stale(standby, listing):
    app = standby.app
    if listing != "listed":
        app.expected_warnings += [NOT_FOLLOWED, UNREACHABLE]
    urls = {"listed": [standby.url], "unlisted": [], "unusable": [f"{standby.url}_missing"]}
    standby.start(*urls[listing])
    generator = random.Random(1)
    pages = {team: standby.view(team) for team in [1, 2]}
    refetches = 0
    for _ in range(10):
        standby.pause()
        for _ in range(generator.randint(1, 3)):
            task = generator.randint(1, 4)
            move = f"update tasks set team = 3 - team where id = {task}"
            app.sql(generator.choice([rename(task), move]))
            team = generator.choice([1, 2])
            standby.site.settle()
            pages[team] = standby.view(team)
        standby.catch_up()
        for team, page in pages.items():
            if page.rows != read(app.db, team):
                assert page.reason()
                pages[team] = standby.view(team)
                refetches += 1
    assert refetches >= 10
    if listing != "listed":
        assert_finding(standby.site.findings(), "unfollowed", "replica")


def test_a_polled_page_is_unsure_for_as_long_as_the_replica_is_behind(standby):
    def lag():
        console = SimpleNamespace(app=app, headers=standby.site.console)
        return source(console)["replica_lag_seconds"]

    app = standby.app
    app.env |= {"TIDINGS_DATABASE_CAPTURE": "poll", "TIDINGS_DATABASE_POLL_INTERVAL": "100ms"}
    app.env["TIDINGS_DATABASE_REPLICAS"] = standby.url
    standby.site = Site(app)
    standby.catch_up()
    # A view that precedes the replica's first report is logged as not followed.
    wait_for(lambda: lag() is not None)
    pages = [standby.view()]
    standby.pause()
    app.sql(rename(1))
    wait_for(lambda: lag() > 2)
    pages.append(standby.view())
    assert pages[-1].rows != read(app.db, 1)
    assert pages[-1].reason() == "unsure"

    standby.catch_up()
    wait_for(lambda: lag() < 1)
    wait_for(lambda: not standby.view().reasons())


def test_a_server_that_is_no_standby_does_not_count_as_one(standby, cluster):
    standby.app.expected_warnings += [NOT_FOLLOWED, UNREACHABLE]
    standby.start(cluster.url)
    wait_for(lambda: "is not a physical standby" in standby.app.log())


def test_doctor_checks_each_replica(standby, cluster):
    def findings():
        _, output = app.run("doctor")
        return [line for line in output.splitlines() if "the replica" in line and "127." in line]

    app = standby.app
    app.sql("create role observer login")
    standby.catch_up()
    app.configure("[recordings]")
    urls = [standby.url.replace("app@", "observer@"), f"{standby.url}_missing", cluster.url]
    app.env["TIDINGS_DATABASE_REPLICAS"] = ",".join(urls)
    current, missing, foreign = findings()
    assert current.startswith("OK") and f":{standby.server.port} is at most" in current
    assert missing.startswith("WARN") and "does not exist" in missing
    assert foreign.startswith("WARN") and "is not a physical standby" in foreign

    standby.pause()
    app.sql("drop role observer")
    behind = findings()[0]
    standby.catch_up()
    assert behind.startswith("WARN") and "is over 2 s" in behind


def test_the_urls_of_replicas_are_not_printed(standby):
    standby.app.configure("[recordings]")
    for url, is_valid in [(standby.url, True), (f"{standby.url}?colour=red", False)]:
        standby.app.env["TIDINGS_DATABASE_REPLICAS"] = url.replace("app@", "app:hunter2@")
        code, output = standby.app.run("check")
        assert (code == 0) == is_valid, output
        assert is_valid or "database.replicas" in output
        _, config = standby.app.run("serve", "--print-config")
        assert "replicas is set" in config
        assert "hunter2" not in output + config
