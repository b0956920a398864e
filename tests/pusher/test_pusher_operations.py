"""Reloads, restarts and slow readers, each on servers of its own."""

from socket import SO_RCVBUF, SOL_SOCKET

import pytest
from pusher_nodes import BLOG, LOST_EVENTS, SHOP
from waiting import wait_or_kill

ROTATED = SHOP._replace(secret="the next secret")


@pytest.fixture
def node(running):
    """It has no webhook, since the receiver knows only the original secret."""
    with running(tables={"pusher.shop": SHOP._asdict() | {"client_events": True}}) as (node, _):
        yield node


def test_a_rotation_closes_only_sockets_that_signed_with_the_removed_secret(node, connect):
    old_subscriber = connect(node).subscribe("private-a")
    old_user = connect(node).sign_in("ada")
    unsigned = connect(node).subscribe("a")
    former = connect(node).subscribe("private-a")
    former.send("pusher:unsubscribe", {"channel": "private-a"})
    former.assert_open()

    node.tables["pusher.shop"]["secret"] = f"{ROTATED.secret}, {SHOP.secret}"
    node.reload()
    new = connect(node, ROTATED).sign_in("ada").subscribe("private-a")
    late = connect(node).subscribe("private-a")
    for app in [SHOP, ROTATED]:
        node.trigger("private-a", app.secret, app)
        for socket in [old_subscriber, new, late]:
            assert socket.receive()["data"] == app.secret
    old_user.assert_open()

    node.tables["pusher.shop"]["secret"] = ROTATED.secret
    node.reload()
    for socket in [old_subscriber, old_user, late]:
        assert socket.until_closed() == ([], 4200)
    for socket in [new, unsigned, former]:
        socket.assert_open()
    with node.refusing("signature"):
        assert node.request("/channels").status_code == 401
    with node.refusing("signature"):
        assert unsigned.try_subscribe("private-a")["event"] == "pusher:subscription_error"


def test_removing_an_application_closes_only_its_sockets(node, connect):
    shop, blog = (connect(node, app).subscribe("private-a") for app in [SHOP, BLOG])
    del node.tables["pusher.blog"]
    node.reload()
    assert blog.until_closed() == ([], 4001)
    with node.refusing("key"):
        assert connect(node, BLOG).until_closed() == ([], 4001)
    node.trigger("private-a", "still served")
    assert shop.receive()["data"] == "still served"


def test_client_events_are_switched_for_open_sockets(node, connect):
    sender, listener = (connect(node).subscribe("private-a") for _ in range(2))
    node.tables["pusher.shop"]["client_events"] = False
    node.reload()
    with node.refusing("permission"):
        sender.send("client-refused", {}, channel="private-a")
        assert sender.receive()["data"]["code"] == 4009
    node.tables["pusher.shop"]["client_events"] = True
    node.reload()
    sender.send("client-relayed", {}, channel="private-a")
    assert listener.receive()["event"] == "client-relayed"


def test_a_drain_closes_with_4200(node, connect):
    opened = [connect(node), connect(node).subscribe("presence-a", "ada")]
    node.process.terminate()
    for socket in opened:
        assert socket.until_closed() == ([], 4200)
    assert wait_or_kill(node.process) == 0


def test_a_full_server_asks_a_new_socket_to_try_again(running, connect):
    with running(tables={"limits.web": {"streams": 1}}) as (node, _):
        first = connect(node)
        second = connect(node)
        assert second.greeting["data"]["code"] == 4100
        assert "limits.web.streams" in second.greeting["data"]["message"]
        assert second.until_closed() == ([], 4100)
        first.assert_open()


def test_a_slow_reader_gets_a_prefix_without_gaps_and_then_a_close(running, connect):
    limits = {
        "limits.channels": {"ring_len": 16, "overflow_bytes": 65536},
        "limits.web": {"write_stall_ms": 600_000},
    }
    with running(tables=limits) as (node, _):
        # The client stops reading while it has an unread frame.
        slow = connect(node, max_queue=1).subscribe("a")
        slow.socket.socket.setsockopt(SOL_SOCKET, SO_RCVBUF, 65536)
        # 15 MB is several times what the kernel buffers.
        events = [
            {"channel": "a", "name": str(number), "data": "n" * 10_000} for number in range(1500)
        ]
        for start in range(0, len(events), 10):
            node.request("/batch_events", {"batch": events[start : start + 10]}).raise_for_status()
        frames, code = slow.until_closed()
        assert code == 4100
        assert 0 < len(frames) < len(events)
        assert [int(frame["event"]) for frame in frames] == list(range(len(frames)))
        assert node.metric('pusher_lost_total{app="shop"}') == 1


def test_the_cached_event_survives_a_crash(running, is_cluster, connect):
    with running(is_cluster) as nodes:
        nodes[0].trigger("cache-a", "earlier")
        nodes[0].trigger("cache-a", "last")
        for node in set(nodes):
            node.stop(is_crash=True)
            node.expected_warnings.append(LOST_EVENTS)
        nodes[1].launch()
        assert connect(nodes[1]).subscribe("cache-a").receive()["data"] == "last"
