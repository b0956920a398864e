"""The console, readiness and the metrics name what is polled or slowed, without failing."""

import json

from live import Client, only
from test_polling import frozen_stream, lag
from test_recording_console import TASKS, Console
from waiting import wait_for

TOTAL = '[queries.total]\nsql = "select count(*) as total from tasks"\npolicy = "true"'
NONE = {"slowed": 0, "behind": 0, "polled": 0}


def lagging(console):
    """The lagging results of `total`, and of each recorded statement."""
    activity = console.get("activity").json()
    [total] = activity["queries"]
    recorded = {entry["title"]: entry["lagging"] for entry in activity["lagging_statements"]}
    return total["lagging"], recorded


def source(console):
    with console.app.http.stream("GET", "/v1/status/stream", headers=console.headers) as response:
        sample = next(line for line in response.iter_lines() if '"worlds"' in line)
    worlds = json.loads(sample.removeprefix("data: "))["worlds"]
    return next(world for world in worlds if world["name"] == "queries")


@only("postgres")
def test_a_late_stream_is_a_warning_until_it_has_caught_up(app):
    app.env["TIDINGS_DATABASE_POLL_INTERVAL"] = "100ms"
    console = Console(app, TOTAL)
    Client(app, "total").settle()
    console.follow(console.recorder.statement(TASKS, 1))
    assert (source(console)["capture"], source(console)["stream_is_late"]) == ("stream", False)

    polled = NONE | {"polled": 1}
    with frozen_stream(app):
        app.sql("update users set visits = 1")
        wait_for(lambda: lagging(console) == (polled, {"query on tasks": polled}))
        wait_for(lambda: app.metric('warning{subject="lag"}') and lag(app) > 0)
        ready = app.http.get(f"{app.admin}/readyz")
        assert ready.is_success and "is behind" in ready.json()["warnings"]["lag"]
        assert source(console)["stream_is_late"] and source(console)["stream_lag_seconds"] > 0
        code, output = app.doctor()
        assert code == 0 and "is behind" in output
    wait_for(lambda: lagging(console) == (NONE, {}))
    wait_for(lambda: not app.metric('warning{subject="lag"}'))


@only("postgres")
def test_configured_polling_is_no_warning_and_what_its_budget_slows_is_named(app):
    settings = {"CAPTURE": "poll", "POLL_INTERVAL": "100ms", "READ_BUDGET": "0.001"}
    app.env |= {f"TIDINGS_DATABASE_{key}": value for key, value in settings.items()}
    console = Console(app, TOTAL)
    Client(app, "total").settle()
    console.follow(console.recorder.statement(TASKS, 1))

    def is_slowed():
        app.sql("update tasks set views = views + 1 where team = 2")
        total, recorded = lagging(console)
        gauges = ['query_slowed_results{query="total"}', "recordings_slowed_results"]
        is_named = total["slowed"] and recorded.get("query on tasks", NONE)["slowed"]
        return is_named and all(app.metric(gauge) == 1 for gauge in gauges)

    wait_for(is_slowed)
    health = console.get("activity").json()["health"]
    assert (health["sources"]["database"]["capture"], health["warnings"]["lag"]) == ("poll", None)
    assert source(console)["capture"] == "poll"
    assert "polled every 0.1 s, not streamed" in app.log()
