"""Subscribers and single reads learn whether a result lags, on every transport."""

import json
from contextlib import ExitStack

from live import Client, only
from test_handles import page
from test_polling import SCHEMA, TOTAL, frozen_stream, start


def watch(stack, app, accept, since=None):
    """The records of an SSE or NDJSON stream of the query `total`."""
    params = {"scope": "query:total"} | ({"since": since} if since else {})
    request = app.http.stream("GET", "/v1/watch", params=params, headers={"Accept": accept})
    lines = (line.removeprefix("data: ") for line in stack.enter_context(request).iter_lines())
    return (json.loads(line) for line in lines if line.startswith("{"))


def next_report(records):
    """The kind and the flag of the next record that reports one."""
    record = next(record for record in records if record["op"] != "beat" or "lagging" in record)
    return record["op"], record.get("lagging")


@only("postgres")
def test_every_transport_reports_when_a_result_begins_and_ceases_to_lag(app):
    app.sql(SCHEMA)
    backend, _ = start(app)
    client = Client(app, "total")
    client.settle()
    client.until_lagging(False)
    formats = ["text/event-stream", "application/x-ndjson"]
    with ExitStack() as stack:
        streams = [watch(stack, app, accept) for accept in formats]
        assert [next_report(stream) for stream in streams] == [("snapshot", None)] * 2
        with frozen_stream(app):
            app.sql("update notes set body = 'the count stays'")
            client.until_lagging()
            assert [next_report(stream) for stream in streams] == [("beat", True)] * 2
            read = app.get("total").json()
            posted = backend.live(TOTAL)
            assert read["lagging"] and posted["lagging"]
            resumed = watch(stack, app, formats[1], read["cursor"])
            assert next_report(resumed) == ("beat", True)
            assert next_report(watch(stack, app, formats[0])) == ("snapshot", True)
        client.until_lagging(False)
        assert [next_report(stream) for stream in [*streams, resumed]] == [("beat", False)] * 3
    assert "lagging" not in app.get("total").json()
    assert client.states["query:total"] == [[{"total": 2}]]
    # This page was rendered while the result lagged, and subscribes only after a restart.
    app.stop(is_crash=False)
    app.start()
    assert page(app, posted, sub="ann").next("beat", "gap").get("lagging") is False
