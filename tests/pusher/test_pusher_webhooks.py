"""Webhooks. The receiver accepts only those that both server libraries find valid."""

import json

from pusher_nodes import LOST_EVENTS
from waiting import wait_for
from webhook_receiver import FAILING


def by_name(events):
    return sorted(events, key=lambda event: event["name"])


def test_each_kind_of_event_is_reported_once(nodes, application, connect, name):
    channel = f"presence-cache-{name}"
    draft = {"text": "thé"}
    ada = connect(nodes[1]).subscribe(channel, "ada")
    ada.send("client-typing", draft, channel=channel)
    for arrival in ["channel_occupied", "member_added"]:
        application.webhooks(channel, until=arrival)
    ada.socket.close()
    application.webhooks(channel, until="member_removed")
    typing = {"event": "client-typing", "data": json.dumps(draft), "socket_id": ada.id}
    events = by_name(application.webhooks(channel, until="channel_vacated"))
    assert events == [
        {"channel": channel, "name": "cache_miss"},
        {"channel": channel, "name": "channel_occupied"},
        {"channel": channel, "name": "channel_vacated"},
        {"channel": channel, "name": "client_event", "user_id": "ada", **typing},
        {"channel": channel, "name": "member_added", "user_id": "ada"},
        {"channel": channel, "name": "member_removed", "user_id": "ada"},
    ]


def test_a_receiver_that_fails_and_recovers_loses_nothing(nodes, application, connect, name):
    channel = f"private-{name}"
    for node in nodes:
        node.expected_warnings.append(FAILING)
    sender, listener = (connect(node).subscribe(channel) for node in nodes)
    application.webhooks(channel, until="channel_occupied")
    names = [f"client-{number}" for number in range(5)]
    application.failing_channel, application.failures = channel, 0
    for event in names:
        sender.send(event, {}, channel=channel)
        assert listener.receive()["event"] == event
        wait_for(lambda: application.failures > 0)
    wait_for(lambda: application.failures > 2)
    application.failing_channel = None
    sender.socket.close()
    listener.socket.close()
    events = application.webhooks(channel, until="channel_vacated")
    reported = [event.get("event", event["name"]) for event in events]
    assert reported == ["channel_occupied", *names, "channel_vacated"]


def test_a_crash_is_a_gap_and_its_departures_are_reported(
    running, is_cluster, application, connect, name, monkeypatch
):
    channel = f"presence-{name}"
    monkeypatch.setattr(application, "gaps", [])
    with running(is_cluster) as (node, other):
        node.stop(is_crash=False)
        node.launch()
        connect(node).subscribe(channel, "ada")
        for arrival in ["channel_occupied", "member_added"]:
            application.webhooks(channel, until=arrival)
        assert not application.gaps, "a clean stop loses nothing"
        for each in [node, other]:
            each.expected_warnings.append(LOST_EVENTS)
        node.stop(is_crash=True)
        # In a cluster, the other node notices the crash by itself.
        if not is_cluster:
            node.launch()
        wait_for(lambda: application.gaps)
        application.webhooks(channel, until="channel_vacated")
        events = application.webhooks(channel, until="member_removed")
    assert {"channel": channel, "name": "member_removed", "user_id": "ada"} in events
    assert {event["name"] for event in events[-2:]} == {"member_removed", "channel_vacated"}


def test_an_event_that_its_escapes_make_too_large_is_a_gap(
    running, application, connect, name, monkeypatch
):
    channel = f"private-{name}"
    monkeypatch.setenv("TIDINGS_PUSHER_SHOP_DATA_BYTES", "65536")
    monkeypatch.setattr(application, "gaps", [])
    with running() as (node, _):
        node.expected_warnings += ["too large for a webhook", LOST_EVENTS]
        socket = connect(node).subscribe(channel)
        application.webhooks(channel, until="channel_occupied")
        socket.send("client-quotes", ['"' * 20_000], channel=channel)
        wait_for(lambda: application.gaps)


def test_a_rejected_event_becomes_a_gap(running, application, connect, name, monkeypatch):
    channel = f"private-{name}"
    monkeypatch.setenv("TIDINGS_PUSHER_SHOP_WEBHOOK_HEADERS_AUTHORIZATION", "Bearer abc")
    monkeypatch.setattr(application, "body_len_max", 2000)
    monkeypatch.setattr(application, "gaps", [])
    with running() as (node, _):
        node.expected_warnings += [FAILING, "a gap replaces", LOST_EVENTS]
        socket = connect(node).subscribe(channel)
        application.webhooks(channel, until="channel_occupied")
        socket.send("client-large", "x" * 3000, channel=channel)
        wait_for(lambda: application.gaps)

        application.failing_channel, application.failures = channel, 0
        socket.send("client-skipped", {}, channel=channel)
        wait_for(lambda: application.failures > 1)
        admin = node.admin.removeprefix("http://")
        assert node.run("webhooks", "skip", "pusher.shop", "--admin", admin)[0] == 0
        wait_for(lambda: len(application.gaps) > 1)
        application.failing_channel = None
        socket.send("client-last", {}, channel=channel)
        events = application.webhooks(channel, until="client_event")
    assert [event.get("event") for event in events[:2]] == [None, "client-last"]
    assert [headers["authorization"] for headers in application.gaps] == ["Bearer abc"] * 2


def test_an_event_of_an_encrypted_channel_does_not_hold_up_the_others(
    running, application, connect, name, monkeypatch
):
    monkeypatch.setattr(application, "gaps", [])
    with running() as (node, _):
        node.expected_warnings += [FAILING, "a gap replaces", LOST_EVENTS]
        socket = connect(node).subscribe(f"private-{name}").subscribe("private-encrypted-php")
        socket.subscribe(f"presence-{name}", "ada")
        application.webhooks(f"private-{name}", until="channel_occupied")
        application.webhooks(f"presence-{name}", until="member_added")
        wait_for(lambda: application.gaps)
