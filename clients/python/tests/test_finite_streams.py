"""The producer of a finite stream, as a reader behind the proxy sees it."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from time import monotonic

import httpx
import pytest
import tidings
from contract_situations import LossyProxy
from tidings import ApiError, AsyncClient, Client, HoldMessage
from waiting import PATIENCE_S, wait_for

PROXY = """
[proxy]
listen = "127.0.0.1:0"
to = ["http://127.0.0.1:{port}"]

[holds]
publish_listen = "off"
"""


class ReadingView(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("M0-Hold", "finite")
        self.send_header("M0-Channel", self.path.removeprefix("/"))
        self.send_header("Content-Length", "0")
        self.end_headers()


@pytest.fixture(scope="module")
def server(start_server):
    with ThreadingHTTPServer(("127.0.0.1", 0), ReadingView) as backend:
        Thread(target=backend.serve_forever, args=(0.01,)).start()
        yield start_server(PROXY.format(port=backend.server_port))
        backend.shutdown()


@pytest.fixture(autouse=True)
def no_delay(monkeypatch):
    monkeypatch.setattr(tidings.client, "retry_delay", lambda *_: 0)


def open_reader(server, name):
    return httpx.stream("GET", f"{server.listener('(?i:proxy)')}/{name}", timeout=PATIENCE_S)


def read(server, name):
    """The lines of a closed stream that have an event's name or data."""
    with open_reader(server, name) as response:
        return [line for line in response.iter_lines() if line.startswith(("event:", "data:"))]


def state(server, name):
    return server.client.hold_status(name).state


def test_leaving_the_block_closes_the_stream(server):
    with server.client.stream("whole") as stream:
        stream.publish(None)
        with open_reader(server, "whole"):
            stream.publish_batch([{"n": 1}, HoldMessage("é", event="tick")])
        assert stream.receivers == 1
        stream.keep_alive()
    assert not stream.cancelled
    assert read(server, "whole") == ["data: null", 'data: {"n":1}', "event: tick", "data: é"]


def test_a_crash_before_or_after_a_publication_loses_and_repeats_nothing(server, intercept):
    crashes = {b'"b"': "after", b'"c"': "before", b'"close"': "after"}

    def crash(request, send):
        moment = next((crashes.pop(text) for text in crashes if text in request.content), None)
        if moment is None:
            return send()
        if moment == "after":
            send().close()
        server.restart()
        raise httpx.ReadError("connection reset")

    intercept(crash)
    with server.client.stream("crashes") as stream:
        for text in "abca":
            stream.publish(text)
    assert not crashes
    assert not stream.cancelled
    assert read(server, "crashes") == [f"data: {text}" for text in "abca"]


def test_the_writer_moves_to_the_next_url(server):
    node = LossyProxy(server.url)
    with Client([node.url, server.url], server.token) as client, client.stream("nodes") as stream:
        stream.publish("a")
        node.lose("responses")
        with ThreadPoolExecutor(1) as thread:
            published = thread.submit(stream.publish, "b")
            node.wait_until_lost()
            node.close()
            published.result()
    assert read(server, "nodes") == ["data: a", "data: b"]


def test_an_outage_is_retried_for_the_idle_time(server, intercept, monkeypatch):
    clock_s = monotonic()
    attempts = []

    def refuse(request, _send):
        nonlocal clock_s
        clock_s += 11
        attempts.append(b'"fail"' in request.content)
        raise httpx.ConnectError("connection refused")

    monkeypatch.setattr(tidings.client, "monotonic", lambda: clock_s)
    writer = server.client.stream("outage", idle_ms=100_000)
    with pytest.raises(tidings.ConnectionFailed), writer as stream:
        intercept(refuse)
        stream.publish("a")
    assert attempts == [False] * 10 + [True]


def test_a_cancellation_ends_the_block(server):
    with server.client.stream("stopped") as stream:
        stream.publish("a")
        assert server.client.close_stream("stopped", None, event="stop")
        stream.publish("b")
        pytest.fail("the block continued")
    assert stream.cancelled
    assert read(server, "stopped") == ["data: a", "event: stop", "data: null"]


def test_a_cancellation_before_the_block_ends_it_at_its_first_call(server):
    assert server.client.create_stream("early").state == "open"
    assert server.client.close_stream("early")
    with server.client.stream("early") as stream:
        assert stream.cancelled
        stream.keep_alive()
        pytest.fail("the block continued")
    assert read(server, "early") == []


def test_the_cancellation_of_an_outer_stream_fails_the_inner_one(server):
    with server.client.stream("outer") as outer, server.client.stream("inner") as inner:
        server.client.close_stream("outer")
        outer.publish("a")
    assert (outer.cancelled, inner.cancelled, state(server, "inner")) == (True, False, "failed")


def test_closing_an_ended_or_unknown_stream_returns_false(server):
    with server.client.stream("ended"):
        pass
    assert not server.client.close_stream("ended")
    assert not server.client.close_stream("ended", "last")
    assert not server.client.close_stream("unknown")


def test_an_exception_fails_the_stream_and_propagates(server):
    with pytest.raises(KeyError), server.client.stream("broken") as stream:
        stream.publish("a")
        raise KeyError
    assert not server.client.close_stream("broken")
    assert (stream.cancelled, state(server, "broken")) == (False, "failed")


def test_an_error_while_failing_the_stream_does_not_mask_the_exception(server):
    client = Client(server.url, server.token)
    with pytest.raises(KeyError), client.stream("masked"):
        client.close()
        raise KeyError


@pytest.mark.parametrize("publishes", [True, False])
def test_an_idle_stream_is_an_error_and_no_cancellation(server, publishes):
    name = f"idle-{publishes}"
    writer = server.client.stream(name, idle_ms=1_000)
    with pytest.raises(ApiError, match="stream-closed"), writer as stream:
        wait_for(lambda: state(server, name) == "failed")
        if publishes:
            stream.publish("late")
    assert not writer.cancelled


def test_a_second_producer_leaves_the_stream_alone(server):
    with server.client.stream("taken") as first:
        with pytest.raises(ApiError, match="stream-taken"), server.client.stream("taken"):
            pytest.fail("the second block ran")
        first.publish("a")
    assert read(server, "taken") == ["data: a"]


def test_a_stalled_producer_leaves_a_later_stream_of_that_name_alone(server):
    client = server.client
    with (
        pytest.raises(ApiError, match="not-finite"),
        client.stream("reused", idle_ms=1000, keep_ms=1000) as old,
    ):
        wait_for(lambda: client.hold_status("reused").state is None)
        client.create_stream("reused")
        old.publish("late")
    with client.stream("reused") as new:
        new.publish("new")
    assert read(server, "reused") == ["data: new"]


def test_asyncio_closes_cancels_and_fails_a_stream(server):
    async def produce():
        async with AsyncClient(server.url, server.token) as client:
            async with client.stream("task-whole") as stream:
                await stream.publish("a")
            async with client.stream("task-stopped") as stream:
                await client.close_stream("task-stopped")
                await stream.publish("a")
            assert stream.cancelled
            async with client.stream("task-cancelled"):
                asyncio.current_task().cancel()
                await asyncio.Event().wait()

    with pytest.raises(asyncio.CancelledError):
        asyncio.run(produce())
    assert read(server, "task-whole") == ["data: a"]
    assert state(server, "task-cancelled") == "failed"
