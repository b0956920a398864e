"""Real libraries on one server, and on two nodes of which the first takes the backend's calls.

To show that an event was not delivered, a test sends a later one along the same path.
"""

import json
from contextlib import ExitStack

import pytest
from pusher_libraries import SHIPPED, NodeBackend, PythonBackend, Tab
from waiting import wait_for

ADDED = "pusher:member_added"
REMOVED = "pusher:member_removed"
ORDER = {"id": 7, "note": 'thé "vert" \\ 🍵\n'}

every_library = pytest.mark.parametrize(
    ("client_library", "server_library"),
    [("pusher-js", "node"), ("echo-reverb", "python"), ("echo-pusher", "node"), ("java", "python")],
)
every_server_library = pytest.mark.parametrize("server_library", ["node", "python"])


@pytest.fixture
def backend(server_library, nodes, node_driver):
    port = nodes[0].port
    return NodeBackend(node_driver, port) if server_library == "node" else PythonBackend(port)


@pytest.fixture
def open_tab(request, client_library, server_library, application):
    driver = request.getfixturevalue("java_driver" if client_library == "java" else "node_driver")
    with ExitStack() as stack:

        def open_tab(node, user="ada"):
            tab = Tab(driver, client_library, node, f"{application.url}/{server_library}/{user}")
            stack.callback(tab.call, "disconnect")
            return tab

        yield open_tab


def until_present(nodes, channel, users):
    wait_for(lambda: all(node.users(channel) == users for node in nodes))


@every_library
@pytest.mark.parametrize("prefix", ["", "private-", "presence-", "private-encrypted-"])
def test_an_event_reaches_all_but_the_excluded_socket(nodes, backend, open_tab, prefix, name):
    channel = prefix + name
    near, far = (open_tab(node).subscribe(channel) for node in nodes)
    backend.trigger(channel, SHIPPED, {"skips": "near"}, near.id)
    backend.trigger(channel, SHIPPED, {"skips": "far"}, far.id)
    backend.trigger(channel, SHIPPED, ORDER)
    near.expect(channel, [SHIPPED, {"skips": "far"}], [SHIPPED, ORDER])
    far.expect(channel, [SHIPPED, {"skips": "near"}], [SHIPPED, ORDER])


@every_library
@pytest.mark.parametrize("prefix", ["", "private-", "presence-", "private-encrypted-"])
def test_a_cache_channel_begins_with_a_miss_or_its_last_event(
    nodes, backend, open_tab, prefix, name
):
    channel = f"{prefix}cache-{name}"
    early = open_tab(nodes[1]).subscribe(channel)
    early.expect(channel, ["pusher:cache_miss", {}])
    backend.trigger(channel, SHIPPED, {"id": 6})
    backend.trigger(channel, SHIPPED, ORDER)
    early.expect(channel, ["pusher:cache_miss", {}], [SHIPPED, {"id": 6}], [SHIPPED, ORDER])
    late = [open_tab(node).subscribe(channel) for node in nodes]
    backend.trigger(channel, SHIPPED, {"id": 8})
    for tab in late:
        tab.expect(channel, [SHIPPED, ORDER], [SHIPPED, {"id": 8}])


@every_library
def test_a_user_with_two_tabs_is_added_and_removed_once(nodes, open_tab, name):
    channel = f"presence-{name}"
    watchers = [open_tab(node, "wes").subscribe(channel) for node in nodes]
    first = open_tab(nodes[0], "ada").subscribe(channel)
    until_present(nodes, channel, ["ada", "wes"])
    second = open_tab(nodes[1], "ada").subscribe(channel)
    # Bob follows each of Ada's steps on its node, so all nodes have seen it when they see his.
    bob = open_tab(nodes[1], "bob").subscribe(channel)
    until_present(nodes, channel, ["ada", "bob", "wes"])
    for tab in [first, second]:
        tab.expect(channel, [ADDED, {"name": "bob"}])
        assert tab.members(channel) == ["ada", "wes"]

    second.call("unsubscribe", channel)
    # The reply shows that the server has read the frame before.
    second.subscribe(name)
    bob.call("disconnect")
    changes = [[ADDED, {"name": "ada"}], [ADDED, {"name": "bob"}], [REMOVED, {"name": "bob"}]]
    for tab in watchers:
        tab.expect(channel, *changes)
    first.call("disconnect")
    for tab in watchers:
        tab.expect(channel, *changes, [REMOVED, {"name": "ada"}])


@every_library
@pytest.mark.parametrize("prefix", ["private-", "presence-"])
def test_a_client_event_reaches_all_but_its_sender(nodes, backend, open_tab, prefix, name):
    channel = prefix + name
    sender, *others = (open_tab(node).subscribe(channel) for node in [nodes[0], *nodes])
    sender.call("whisper", channel, {"draft": "Hello"})
    for tab in others:
        tab.expect(channel, ["client-typing", {"draft": "Hello"}])
    backend.trigger(channel, SHIPPED, ORDER)
    sender.expect(channel, [SHIPPED, ORDER])


@every_library
def test_a_backend_reaches_and_terminates_a_signed_in_user(nodes, backend, open_tab, name):
    ada, bob = f"ada-{name}", f"bob-{name}"
    *adas_tabs, bobs_tab = tabs = [
        *(open_tab(node, ada) for node in nodes),
        open_tab(nodes[1], bob),
    ]
    for tab in tabs:
        tab.call("sign_in")
        tab.until(lambda view: view.get("user"))
        # No library reports its subscription to the user's channel, which precedes this one.
        tab.subscribe(f"private-{name}")
    backend.send_to_user(ada, SHIPPED, ORDER)
    for tab in adas_tabs:
        tab.expect("user", [SHIPPED, ORDER])

    assert backend.terminate_user_connections(ada) == {}
    for tab in adas_tabs:
        tab.until(lambda view: view["state"] == "disconnected")
    backend.send_to_user(bob, SHIPPED, {"id": 8})
    bobs_tab.expect("user", [SHIPPED, {"id": 8}])


@every_server_library
def test_a_backend_triggers_on_several_channels_and_in_batches(nodes, backend, connect, name):
    channels = [name, f"private-{name}"]
    near, far = (connect(node).subscribe(channels[0]).subscribe(channels[1]) for node in nodes)
    assert backend.trigger(channels, "said", "to both") == {}
    for socket in [near, far]:
        assert {socket.receive()["channel"] for _ in channels} == set(channels)
    batch = [{"channel": name, "name": "said", "data": data} for data in ["1", "2", "3"]]
    batch[1]["socket_id"] = far.id
    assert backend.trigger_batch(batch) == {}
    assert [near.receive()["data"] for _ in range(3)] == ["1", "2", "3"]
    assert [far.receive()["data"] for _ in range(2)] == ["1", "3"]


@every_server_library
def test_a_backend_reads_the_state_of_all_nodes(nodes, backend, connect, name):
    room, cached = f"presence-{name}", f"cache-{name}"
    counts = ["user_count", "subscription_count"]
    assert backend.channels_info(room, ["user_count"]) == {"channels": {}}
    assert backend.channel_info(room, counts) == {"occupied": False} | dict.fromkeys(counts, 0)

    for node, user in [(nodes[0], "ada"), (nodes[1], "ada"), (nodes[1], "bob")]:
        connect(node).subscribe(room, user)
    occupied = {"occupied": True, "user_count": 2, "subscription_count": 3}
    wait_for(lambda: backend.channel_info(room, counts) == occupied)
    assert backend.channels_info(room, ["user_count"]) == {"channels": {room: {"user_count": 2}}}
    assert sorted(user["id"] for user in backend.users_info(room)["users"]) == ["ada", "bob"]

    backend.trigger(cached, SHIPPED, ORDER)
    assert json.loads(backend.channel_info(cached, ["cache"])["cache"]["data"]) == ORDER


@every_library
def test_a_refused_subscription_reaches_the_error_handler(node, open_tab):
    with node.refusing("signature"):
        tab = open_tab(node)
        tab.call("subscribe", "private-forged")
        [error] = tab.until(lambda view: view["errors"])
    assert "private-forged" in error and "pusher.shop.secret" in error
    tab.subscribe("private-orders")


@pytest.mark.parametrize(("client_library", "server_library"), [("java", "python")])
def test_a_mobile_client_has_more_than_64_channels(node, open_tab):
    tab = open_tab(node)
    for number in range(70):
        tab.call("subscribe", f"row-{number}")
    tab.until(lambda view: len(view["subscribed"]) == 70)


@pytest.mark.parametrize(("client_library", "server_library"), [("pusher-js", "python")])
def test_paging_through_rows_keeps_exactly_their_channels(running, open_tab):
    pages = [[f"private-row-{page}-{row}" for row in range(60)] for page in range(12)]
    with running(tables={"limits.web": {}}) as (node, _):
        tab = open_tab(node)
        for previous, page in zip([[], *pages], pages, strict=False):
            for channel in previous:
                tab.call("unsubscribe", channel)
            for channel in page:
                tab.call("subscribe", channel)
            tab.until(lambda view, page=page: view["subscribed"].keys() >= set(page))
        assert node.request("/channels").json()["channels"].keys() == set(pages[-1])
        assert tab.call("view")["errors"] == []
