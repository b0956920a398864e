"""Streams that a synchronous Django has held: what was missed is replayed, or told."""

import json

import pytest
from processes import Http2BackEnd


def data(stream, count):
    return [next(stream)["data"] for _ in range(count)]


@pytest.mark.parametrize("is_killed", [False, True], ids=["running", "killed"])
def test_missed_events_come_ahead_of_a_live_one_and_those_of_others_do_not(plain, is_killed):
    front = plain("--replay-frames", "64")
    with front.follow("/follow/news") as stream:
        front.ask("/say/news?text=one")
        last = next(stream)
    for channel, text in [("news", "two"), ("sport", "a goal"), ("news", "three")]:
        front.ask(f"/say/{channel}?text={text}")
    if is_killed:
        front.kill()
        front.start()
    with front.follow("/follow/news", last["id"]) as stream:
        front.ask("/say/news?text=four")
        assert data(stream, 3) == ["two", "three", "four"]


def test_a_back_end_over_http2_is_asked_and_holds_like_any(plain):
    front = plain(served_by=Http2BackEnd)
    with front.follow("/follow/news") as stream:
        for text in ["one", "two"]:
            front.ask(f"/say/news?text={text}")
        assert data(stream, 2) == ["one", "two"]
    assert front.ask("/answer").json()["Host"] == front.url.removeprefix("http://")


def test_who_is_pushed_past_the_journal_is_told_and_served_nothing_of_it(plain):
    front = plain("--replay-frames", "4")
    with front.follow("/follow/news") as stream, front.follow("/follow/quiet") as quiet:
        front.ask("/say/quiet?text=one")
        front.ask("/say/news?text=one")
        last, last_quiet = next(stream)["id"], next(quiet)["id"]
    missed = [front.ask(f"/say/news?text={number}").json()["id"] for number in range(5)]
    with front.follow("/follow/news", last) as stream:
        front.ask("/say/news?text=live")
        gap, live = next(stream), next(stream)
    assert (gap["event"], gap["id"]) == ("m0-gap", missed[-1])
    told = {"last_event_id": last, "head": missed[-1], "reason": "too-old"}
    assert json.loads(gap["data"]) == told
    assert live["data"] == "live"
    with front.follow("/follow/quiet", last_quiet) as quiet:
        front.ask("/say/quiet?text=two")
        assert data(quiet, 1) == ["two"]


def test_a_stale_position_is_told_and_not_starved(plain):
    front = plain("--replay-frames", "64", HOLDS_JOURNAL="false")
    ids = [front.ask(f"/say/news?text={number}").json()["id"] for number in range(9)]
    front.kill()
    front.start()
    for stale, reason in [(ids[-1], "epoch"), ("5000", "malformed")]:
        with front.follow("/follow/news", stale) as stream:
            front.ask("/say/news?text=live")
            assert json.loads(next(stream)["data"])["reason"] == reason
            assert data(stream, 1) == ["live"]


def test_a_session_that_is_ended_ends_alone(plain):
    front = plain()
    theirs, others = (front.follow(f"/follow/news?user={user}") for user in (42, 7))
    with theirs as ended, others as other:
        front.ask("/say/news?text=before")
        assert front.end("news", user=42) == 200
        front.ask("/say/news?text=after")
        assert [event["data"] for event in ended] == ["before"]
        assert data(other, 2) == ["before", "after"]


def test_a_view_may_hold_a_stream_on_documents(plain):
    front = plain()
    with front.follow("/notes") as stream:
        start = next(stream)["id"]
    for name in ["tea", "milk"]:
        front.write(f"/notes/{name}.md")
    with front.follow("/notes", start) as stream:
        written = (event for event in stream if event["event"] == "publish")
        names = [json.loads(next(written)["data"])["name"] for _ in range(2)]
    assert names == ["/notes/tea.md", "/notes/milk.md"]
