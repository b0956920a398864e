"""django-eventstream, unmodified, behind the server: its events, its ids, its journal."""

import json

import pytest


def follow(front, channel, last_id=None):
    return front.follow(f"/events/?channel={channel}", last_id)


def texts(stream, count):
    """The next events of the application, without those of its library."""
    told = []
    while len(told) < count:
        event = next(stream)
        assert event["event"] in ("stream-open", "message"), event
        if event["event"] == "message":
            told.append((event["id"], json.loads(event["data"])["text"]))
    return told


def test_events_come_in_order_with_ids_of_the_application_and_after_a_cut_the_missing_ones(grip):
    with follow(grip, "room") as stream:
        for text in ["a", "b"]:
            grip.ask(f"/send/room?text={text}")
        assert texts(stream, 2) == [("room:1", "a"), ("room:2", "b")]
    for text in ["c", "d"]:
        grip.ask(f"/send/room?text={text}")
    with follow(grip, "room", "room:2") as stream:
        grip.ask("/send/room?text=e")
        assert texts(stream, 3) == [("room:3", "c"), ("room:4", "d"), ("room:5", "e")]


def test_the_application_says_reset_when_its_events_are_gone(grip):
    for text in ["a", "b"]:
        grip.ask(f"/send/short?text={text}")
    grip.ask("/forget/short")
    with follow(grip, "short", "short:1") as stream:
        assert next(stream)["event"] == "stream-open"
        reset = next(stream)
        assert (reset["event"], reset["id"]) == ("stream-reset", "short:2")
        grip.ask("/send/short?text=c")
        assert texts(stream, 1) == [("short:3", "c")]


def test_a_reader_who_is_thrown_out_is_told_and_cannot_come_back(grip):
    with follow(grip, "private") as stream, follow(grip, "public") as other:
        grip.ask("/close/private")
        told = list(stream)
        assert [event["event"] for event in told] == ["stream-open", "stream-error"]
        grip.ask("/send/public?text=still")
        assert texts(other, 1) == [("public:1", "still")]
    with pytest.raises(AssertionError, match="after stream-error"), follow(
        grip, "private", told[-1]["id"]
    ):
        pass


@pytest.mark.parametrize("grip", ["tidings"], indirect=True)
@pytest.mark.parametrize("channel", ["team%20red", "k%C3%B6ln"])
def test_events_arrive_when_the_path_needs_escaping(grip, channel):
    with grip.follow(f"/events/{channel}/") as stream:
        for text in ["a", "b"]:
            grip.ask(f"/send/{channel}?text={text}")
        assert [text for _, text in texts(stream, 2)] == ["a", "b"]
