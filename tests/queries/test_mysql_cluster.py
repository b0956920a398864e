"""The nodes of a cluster share one stream of the binary log, so a recording can reach all three."""

import signal
from contextlib import ExitStack

import nats_server
import pytest
from live import STREAM_STOPPED, App
from matrix import further
from recorder import Page, Recorder
from test_mysql import (
    FAILED_READ,
    MIGRATIONS,
    NUMBERS,
    POLLED,
    RETITLE,
    TASKS,
    WRITES,
    MysqlSite,
    log_in,
)
from waiting import wait_for

KINDS_OF_WRITES = ["a cascade of two steps", "truncate", "the statement format", "a rotation"]


@pytest.fixture(scope="module")
def bus_url(tmp_path_factory):
    with nats_server.running(tmp_path_factory.mktemp("nats")) as url:
        yield url


@pytest.fixture
def start_node(app, bus_url):
    """Starts another node with the settings of `app`, and returns its recorder."""
    app.env |= {"TIDINGS_BUS_URL": bus_url, "TIDINGS_BUS_NAME": app.database_name[-12:]}
    # On a busy machine, the lease can also pass to another node by itself.
    app.expected_warnings += [STREAM_STOPPED, FAILED_READ]
    app.env["TIDINGS_HOLDS_PUBLISH_LISTEN"] = "off"

    def start(name):
        (app.folder / name).mkdir()
        node = App(app.folder / name)
        node.db.close()
        node.mysql, node.database, node.env = app.mysql, app.database, app.env
        node.expected_warnings = app.expected_warnings
        nodes.callback(node.stop)
        return Recorder.start(node, "[recordings]\nrefetch_budget = 1000")

    with ExitStack() as nodes:
        yield start


def knows_route(site, route):
    report = site.app.http.get("/v1/console/route", params={"name": route}, headers=site.console)
    return report.is_success


def open_quiet_page(issuer, holder, site, sql):
    """Returns a page without a signal, which takes a start position that both nodes understand."""

    def attempt():
        route = f"/{next(NUMBERS)}"
        recording_id = issuer.post()
        holder.put(recording_id, holder.statement(sql), name=route, duration_ms=0)
        # While a node waits for the statements, it acknowledges a page that it does not follow yet.
        # So a part fetches them first.
        part = Page(site.app, f"{recording_id}/part")
        wait_for(lambda: knows_route(site, route))
        page = Page(site.app, recording_id)
        part.socket.socket.close()
        site.settle()
        if not page.reasons():
            return page
        page.socket.socket.close()
        return None

    return wait_for(attempt)


def leaders(*nodes):
    return [node for node in nodes if node.metric("database_leader")]


@pytest.mark.parametrize("app", ["mysql", *further("mariadb")], indirect=True)
def test_a_page_is_signalled_whichever_nodes_its_calls_reach(app, start_node):
    log_in(app)
    holder = start_node("holder")
    issuer = start_node("issuer")
    site = MysqlSite(app)
    wait_for(lambda: len(leaders(holder.app, issuer.app, app)) == 1)

    for kind in KINDS_OF_WRITES:
        named = site.create()
        page = open_quiet_page(issuer, holder, site, named(TASKS))
        site.write(named(WRITES[kind]))
        assert page.last_reason() == "changed", kind

    # Another node's start position counts: the write precedes the PUT.
    recording_id = issuer.post()
    app.sql(named("update tasks{n} set title = 'd'"))
    holder.put(recording_id, holder.statement(named(TASKS)))
    assert Page(app, recording_id).reason() != "expired"
    assert app.metric("database_changes_total"), "no rows have reached this node"

    page = open_quiet_page(issuer, holder, site, named(TASKS))
    app.migrate(named(MIGRATIONS["a new column"]))
    assert page.reason()
    page = open_quiet_page(issuer, holder, site, named(TASKS))
    app.sql(named("delete from tasks{n}"))
    assert page.last_reason() == "changed"


@pytest.mark.parametrize("app", ["mariadb"], indirect=True)
def test_a_cluster_polls_then_streams_and_outlives_its_leader(app, start_node):
    name = log_in(app, "usage")
    app.expected_warnings += [POLLED]
    app.env["TIDINGS_DATABASE_POLL_INTERVAL"] = "100ms"
    other = start_node("other")
    site = MysqlSite(app, poll_interval="100ms")
    named = site.create()
    page = open_quiet_page(other, other, site, named(TASKS))
    app.sql(named(RETITLE))
    assert page.last_reason() == "changed"
    assert leaders(other.app, app) == []

    # A node that is paused cannot take the first turn.
    app.process.send_signal(signal.SIGSTOP)
    app.sql(f"grant replication slave, replication client on *.* to {name}@'127.0.0.1'")
    wait_for(lambda: leaders(other.app))
    app.process.send_signal(signal.SIGCONT)
    wait_for(lambda: app.metric("database_interruptions_total"))
    wait_for(lambda: app.metric("database_connected"))
    page = open_quiet_page(other, other, site, named(TASKS))

    other.app.stop()
    app.sql(named("update tasks{n} set title = 'd'"))
    assert page.last_reason() == "changed"
    wait_for(lambda: "has begun a new turn" in app.log())
    page = open_quiet_page(site.recorder, site.recorder, site, named(TASKS))
    app.sql(named(RETITLE))
    assert page.last_reason() == "changed"
