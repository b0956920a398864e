"""Publishing to channels and to held streams."""

import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from time import monotonic

import httpx
import pytest
import tidings
from waiting import PATIENCE_S

CHANNEL = """
[channels.room]
params = { id = "int" }
policy = "true"
events = ["message"]
history = 10
"""

PROXY = """
[proxy]
listen = "127.0.0.1:0"
to = ["http://127.0.0.1:{port}"]

[holds]
publish_listen = "off"
"""


class HoldingView(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("M0-Hold", "stream")
        self.send_header("M0-Channel", "news")
        self.send_header("Tidings-Session", 'user="42"')
        self.send_header("Content-Length", "0")
        self.end_headers()


@pytest.fixture
def backend_port():
    with ThreadingHTTPServer(("127.0.0.1", 0), HoldingView) as backend:
        Thread(target=backend.serve_forever, args=(0.01,)).start()
        yield backend.server_port
        backend.shutdown()


@pytest.fixture(scope="module")
def server(start_server):
    return start_server(CHANNEL)


def test_publish_on_a_channel(server):
    url = f"{server.url}/v1/watch?scope=channel:room%3Fid%3D42"
    headers = {"Accept": "application/x-ndjson"}
    with httpx.stream("GET", url, headers=headers, timeout=PATIENCE_S) as response:
        cursor = server.client.publish("room", "message", {"text": "é"}, params={"id": 42})
        event = next(it for it in map(json.loads, response.iter_lines()) if "event" in it)
    assert (event["data"], event["cursor"]) == ({"text": "é"}, cursor)
    with pytest.raises(tidings.ApiError, match="undeclared-event"):
        server.client.publish("room", "typing", params={"id": 42})


def test_only_a_publication_with_a_key_is_retried(server, intercept, monkeypatch):
    monkeypatch.setattr(tidings.client, "retry_delay", lambda *_: 0)
    losses = []

    def lose_response(request, send):
        response = send()
        if request.method == "POST" and losses:
            response.close()
            losses.pop()()
            raise httpx.ReadError("connection reset")
        return response

    def publish(data, **options):
        return server.client.publish("room", "message", data, params={"id": 7}, **options)

    def let_the_key_expire():
        monkeypatch.setattr(tidings.client, "monotonic", lambda: monotonic() + 300)

    intercept(lose_response)
    losses.append(server.restart)
    cursor = publish("retried", idempotency_key="a")
    assert publish("retried", idempotency_key="a") == cursor
    with pytest.raises(tidings.IdempotencyKeyReused):
        publish("other", idempotency_key="a")
    for data, options, on_loss in [
        ("no key", {}, lambda: None),
        ("no retries", {"idempotency_key": "b", "retries": 0}, lambda: None),
        ("too late", {"idempotency_key": "c"}, let_the_key_expire),
    ]:
        losses.append(on_loss)
        with pytest.raises(tidings.ConnectionFailed):
            publish(data, **options)
    history = httpx.get(f"{server.url}/v1/channels/room/history?id=7").json()["events"]
    assert [event["data"] for event in history] == ["retried", "no key", "no retries", "too late"]


def test_a_batch_for_channels_is_published_whole_or_not_at_all(server):
    def message(room, event, data):
        return tidings.ChannelMessage("room", event, data, params={"id": room})

    def history(room):
        events = httpx.get(f"{server.url}/v1/channels/room/history?id={room}").json()["events"]
        return [(event["data"], event["cursor"]) for event in events]

    with pytest.raises(tidings.ApiError, match="undeclared-event"):
        server.client.publish_batch([message(1, "message", "a"), message(1, "typing", "b")])
    cursors = server.client.publish_batch([message(1, "message", "c"), message(2, "message", None)])
    assert history(1) + history(2) == list(zip(["c", None], cursors, strict=True))


@pytest.mark.parametrize(
    "send",
    [
        lambda client, **options: client.publish_hold("retries", "a", **options),
        lambda client, **options: client.publish_hold_batch("retries", ["a", "b"], **options),
        lambda client, **options: client.end_holds("retries", **options),
    ],
)
def test_a_hold_request_is_retried_only_while_its_key_is_kept(server, intercept, monkeypatch, send):
    monkeypatch.setattr(tidings.client, "retry_delay", lambda *_: 0)
    replays = []
    outages_s = []

    def lose_response(_request, forward):
        response = forward()
        replays.append("Idempotency-Replayed" in response.headers)
        if outages_s:
            response.close()
            outage_s = outages_s.pop()
            monkeypatch.setattr(tidings.client, "monotonic", lambda: monotonic() + outage_s)
            raise httpx.ReadError("connection reset")
        return response

    intercept(lose_response)
    outages_s.append(0)
    send(server.client, idempotency_key="a")
    assert replays == [False, True]
    for outage_s, key in [(0, None), (60, "b")]:
        outages_s.append(outage_s)
        with pytest.raises(tidings.ConnectionFailed):
            send(server.client, idempotency_key=key)


def test_a_batch_for_holds_has_a_result_for_each_message(server):
    first = tidings.HoldMessage("a", event="tick", id="1")
    results = server.client.publish_hold_batch("batch", [first, None, first])
    assert [result.repeated for result in results] == [False, False, True]
    assert server.client.hold_status("batch") == tidings.HoldStatus(results[1].id, 0, None)
    with pytest.raises(TypeError, match="expected a list"):
        server.client.publish_hold_batch("batch", "text")


def test_publish_to_held_streams_and_end_them(start_server, backend_port):
    server = start_server(PROXY.format(port=backend_port))
    client = server.client
    with pytest.raises(tidings.ApiError, match="nobody-listens"):
        client.publish_hold("news", "unheard", must_reach=True)
    since = client.hold_position("news")
    client.publish_hold("news", "early")
    url = server.listener("(?i:proxy)")
    with httpx.stream("GET", url, params={"since": since}, timeout=PATIENCE_S) as response:
        client.end_holds("news", {"user": 7})
        published = client.publish_hold("other", {"n": 1}, event="tick", id="a", also=["news"])
        assert isinstance(published, tidings.HoldPublished)
        assert (published.receivers, published.repeated) == (1, False)
        assert client.publish_hold("other", {"n": 1}, id="a", also=["news"]).repeated
        client.end_holds("news", {"user": 42})
        lines = list(response.iter_lines())
    assert [it for it in lines if it.startswith("data: ")] == ["data: early", 'data: {"n":1}']
    assert {"event: tick", f"id: {published.id}"} <= set(lines)
