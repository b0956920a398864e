"""What passes between clients, the server and a plain Django, and what does not."""

import contextlib
import re
import socket

import pytest
from processes import BackEnd, Tidings, client, events, stop_both


@pytest.fixture(scope="module")
def front(tmp_path_factory):
    folder = tmp_path_factory.mktemp("front")
    back_end = BackEnd("plain:application", folder)
    front = Tidings(folder, back_end, "--replay-frames", "20000")
    front.start()
    back_end.start(TIDINGS_URL=front.api)
    yield front
    stop_both(front, back_end)


def publish(front, channel, texts):
    """Publishes events, as many as fit at a time."""
    for start in range(0, len(texts), 50):
        items = [{"channel": channel, "event": {"data": it}} for it in texts[start : start + 50]]
        client.post(f"{front.door}/publish/", json={"items": items}).raise_for_status()


def test_a_client_can_not_speak_for_the_proxy(front):
    forged = ["Grip-Sig", "Grip-Last", "Grip-Hold", "Grip-Feature", "M0-Channel", "M0-Slot"]
    own = ["Last-Event-Id", "Accept", "Cookie", "Authorization"]
    answer = client.get(f"{front.url}/answer", headers={name: "forged" for name in forged + own})
    seen = answer.json()
    assert {name: seen.get(name) for name in own} == {name: "forged" for name in own}
    assert "forged" not in [seen.get(name) for name in forged]


@pytest.mark.parametrize(
    "fields",
    [
        {"M0-Hold": "strem", "M0-Channel": "a"},
        {"M0-Hold": "stream"},
        {"M0-Hold": "stream", "M0-Channel": ""},
        {"M0-Hold": "stream", "M0-Channel": "a" * 300},
        {"M0-Hold": "stream", "M0-Channel": "a", "status": "201"},
        {"M0-Hold": "stream", "M0-Channel": "a", "status": "404"},
    ],
)
def test_an_answer_that_asks_for_no_hold_of_ours_passes_as_it_is(front, fields):
    front.expected_warnings.append("hold instruction ignored")
    answer = client.get(f"{front.url}/answer", params=fields)
    assert answer.status_code == int(fields.get("status", 200))
    assert answer.json()["Host"] == front.url.removeprefix("http://")
    assert not [name for name in answer.headers if name.startswith("m0-")]


@pytest.mark.parametrize(
    "more", [{"Content-Encoding": "gzip"}, {"Grip-Hold": "stream", "Grip-Channel": "a"}]
)
def test_a_hold_that_means_two_things_is_refused(front, more):
    front.expected_warnings += ["invalid hold instruction", "cannot decompress"]
    fields = {"M0-Hold": "stream", "M0-Channel": "a"} | more
    answer = client.get(f"{front.url}/answer", params=fields)
    assert (answer.status_code, answer.json()["error"]["code"]) == (502, "bad-instruction")


def test_the_head_of_a_stream_keeps_cookies_and_loses_what_is_of_a_whole_answer(front):
    fields = "M0-Hold=Stream&M0-Channel=a&Set-Cookie=a=b&ETag=x&Access-Control-Allow-Origin=*"
    with front.get(f"/answer?{fields}") as answer:
        fields = answer.headers
        assert fields["Content-Type"] == "text/event-stream"
        assert fields["Cache-Control"] == "no-cache, no-transform"
        assert fields["X-Accel-Buffering"] == "no"
        assert (fields["Set-Cookie"], fields["Access-Control-Allow-Origin"]) == ("a=b", "*")
        assert not {"content-length", "etag", "m0-hold"} & set(fields)


def test_whoever_sees_the_head_of_a_stream_is_on_its_channel(front):
    for number in range(100):
        with front.follow("/follow/instant") as stream:
            publish(front, "instant", [str(number)])
            assert next(stream)["data"] == str(number)


def test_what_is_too_large_or_for_nobody_is_refused_and_not_told(front):
    with front.follow("/follow/size") as stream:
        item = {"channel": "size", "event": {"data": "x" * 3_000_000}}
        refused = client.post(f"{front.door}/publish/", json={"items": [item]})
        assert (refused.status_code, "2097152 bytes" in refused.text) == (413, True)
        assert refused.headers["connection"] == "close"
        publish(front, "size", ["small"])
        assert next(stream)["data"] == "small"
    url = f"{front.api}/v1/holds/empty?must_reach=true"
    assert client.post(url, json={"data": "x"}).status_code == 409


def test_a_long_replay_through_small_buffers_comes_whole_and_before_what_is_live(front):
    last = front.ask("/say/long?text=first").json()["id"]
    missed = [f"{number} {'x' * 1000}" for number in range(2_000)]
    publish(front, "long", missed)
    with connected(front, "/follow/long", f"Last-Event-ID: {last}\r\n") as lines:
        stream = events(lines)
        assert next(stream)["data"] == missed[0]
        publish(front, "long", ["live"])
        assert [next(stream)["data"] for _ in missed] == [*missed[1:], "live"]


def test_a_reader_who_stops_misses_nothing_without_being_told(front):
    large = [f"{number} {'x' * 20_000}" for number in range(1_000)]
    with connected(front, "/follow/slow") as lines:
        publish(front, "slow", large)
        told = [event["data"].split()[0] for event in until_gap_or_last(events(lines), "999")]
    whole = [str(number) for number in range(len(told))]
    assert told == whole or told == [*whole[:-1], "gap"]


def until_gap_or_last(stream, last):
    """The events up to `last`, or a gap, or the end of the connection."""
    for event in stream:
        yield event | {"data": "gap"} if event["event"] == "m0-gap" else event
        if event["event"] == "m0-gap" or event["data"].startswith(last):
            return


@contextlib.contextmanager
def connected(front, path, fields=""):
    """The lines of an answer, on a socket that takes little at a time."""
    with socket.socket() as held:
        held.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        host, port = front.url.removeprefix("http://").split(":")
        held.connect((host, int(port)))
        held.sendall(f"GET {path} HTTP/1.1\r\nHost: {host}\r\n{fields}\r\n".encode())
        yield (line.rstrip("\r\n") for line in held.makefile(encoding="utf-8", newline="\n"))


def test_without_a_back_end_a_stream_is_to_come_back_and_others_get_an_error(tmp_path):
    nobody = BackEnd("plain:application", tmp_path)
    nobody.socket.close()
    front = Tidings(tmp_path, nobody)
    front.start()
    front.expected_warnings.append("cannot connect to backend")
    pauses = set()
    for _ in range(20):
        with front.get("/follow/news", Accept="text/event-stream") as answer:
            assert answer.status_code == 200
            pauses.add(int(re.search(r"retry: (\d+)", answer.read().decode())[1]))
    assert len(pauses) > 1
    assert all(1000 <= pause <= 5000 for pause in pauses)
    assert client.get(front.url).status_code == 502
    front.stop()
