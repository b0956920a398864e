"""What the server refuses and keeps apart, as a client without a library sees it."""

import json
from contextlib import suppress

import pytest
from pusher_nodes import BLOG, REFUSED, SHOP, SUBSCRIBED
from waiting import wait_for
from websockets.exceptions import ConnectionClosed

FORGED = SHOP._replace(secret="a guess")
EVENT = {"name": "said", "channel": "orders", "data": "refused"}
CHANNELS = ["orders", *map(str, range(100))]
TO_101_CHANNELS = {"name": "said", "channels": CHANNELS, "data": "refused"}


def table(columns, rows):
    return pytest.mark.parametrize(columns, rows.values(), ids=rows)


@table(
    "app, query, code, cause",
    {
        "unknown key": (SHOP._replace(key="other"), "protocol=7", 4001, "key"),
        "version is no number": (SHOP, "protocol=seven", 4006, "version"),
        "old version": (SHOP, "protocol=4", 4007, "version"),
        "future version": (SHOP, "protocol=8", 4007, "version"),
    },
)
def test_a_refused_connection_gets_an_error_and_a_close(node, connect, app, query, code, cause):
    with node.refusing(cause):
        socket = connect(node, app, query)
        assert (socket.greeting["event"], socket.greeting["data"]["code"]) == ("pusher:error", code)
        assert socket.until_closed() == ([], code)


@pytest.mark.parametrize("query", ["protocol=5", "protocol=6", "protocol=7", ""])
def test_a_page_of_any_origin_connects(node, connect, query):
    socket = connect(node, query=query, origin="https://elsewhere.example")
    assert json.loads(socket.greeting["data"]) == {"socket_id": socket.id, "activity_timeout": 30}
    socket.subscribe("private-orders").subscribe("n" * 200)


def member(**fields):
    return json.dumps({"user_id": "ada"} | fields)


@table(
    "channel, channel_data, changes, status, cause",
    {
        "no signature": ("private-a", None, {"auth": None}, 401, "signature"),
        "wrong signature": ("private-a", None, {"auth": f"shop-key:{'0' * 64}"}, 401, "signature"),
        "signed for another channel": (
            "private-a",
            None,
            {"channel": "private-b"},
            401,
            "signature",
        ),
        "other member": (
            "presence-a",
            member(),
            {"channel_data": member(user_id="bob")},
            401,
            "signature",
        ),
        "space in the name": ("a b", None, {}, 400, "name"),
        "long name": ("n" * 201, None, {}, 400, "name"),
        "no member": ("presence-a", None, {}, 400, "frame"),
        "member is no JSON": ("presence-a", "ada", {}, 400, "frame"),
        "long user ID": ("presence-a", member(user_id="n" * 129), {}, 400, "name"),
        "large user_info": ("presence-a", member(user_info="n" * 4097), {}, 413, "size"),
    },
)
def test_a_refused_subscription_leaves_the_socket_open(
    node, connect, channel, channel_data, changes, status, cause
):
    socket = connect(node)
    with node.refusing(cause):
        reply = socket.try_subscribe(channel, channel_data, changes)
    assert reply["event"] == "pusher:subscription_error"
    assert reply["channel"] == changes.get("channel", channel)
    assert json.loads(reply["data"])["status"] == status
    socket.assert_open()


def test_a_signature_is_valid_for_one_socket_of_one_application(node, connect):
    socket = connect(node)
    of_another_socket = connect(node).auth("private-a")
    of_the_blog = f"{BLOG.key}:{BLOG.sign(f'{socket.id}:private-a')}"
    for auth, cause in [(of_another_socket, "signature"), (of_the_blog, "key")]:
        with node.refusing(cause):
            reply = socket.try_subscribe("private-a", None, {"auth": auth})
        assert json.loads(reply["data"])["status"] == 401


def test_a_socket_has_at_most_1000_channels(node, connect):
    socket = connect(node)
    for number in range(1000):
        socket.subscribe(f"private-{number}")
    with node.refusing("limit"):
        assert json.loads(socket.try_subscribe("another")["data"])["status"] == 429


@pytest.mark.parametrize("user", [None, "bob", "ad", "adam"])
def test_nobody_subscribes_to_the_channel_of_another_user(node, connect, user):
    channel = "#server-to-user-ada"
    ada = connect(node).sign_in("ada").subscribe(channel)
    other = (connect(node).sign_in(user) if user else connect(node)).subscribe("orders")
    with node.refusing("permission"):
        reply = other.try_subscribe(channel, None, {"auth": other.auth(channel)})
    assert json.loads(reply["data"])["status"] == 403
    node.trigger(channel, "for Ada")
    assert ada.receive()["data"] == "for Ada"
    node.trigger("orders", "for all")
    assert other.receive()["data"] == "for all"


def frame(event, data="refused", **members):
    return json.dumps({"event": event, "data": data, **members})


SIGN_IN = {"auth": f"shop-key:{'0' * 64}", "user_data": '{"id":"ada"}'}


@table(
    "text, code, cause",
    {
        "no JSON": ("hello", None, "frame"),
        "no object": ("[]", None, "frame"),
        "no event": ('{"data":{}}', None, "frame"),
        "unknown event": (frame("said", channel="private-a"), None, "frame"),
        "internal event": (
            frame("pusher_internal:member_added", channel="private-a"),
            None,
            "frame",
        ),
        "subscription without a channel": (frame("pusher:subscribe", {}), None, "frame"),
        "wrong sign-in": (frame("pusher:signin", SIGN_IN), 4009, "signature"),
        "public channel": (frame("client-a", channel="a"), 4009, "permission"),
        "encrypted channel": (frame("client-a", channel="private-encrypted-a"), 4009, "permission"),
        "no subscription": (frame("client-a", channel="private-b"), 4009, "permission"),
        "long event name": (frame("client-" + "n" * 194, channel="private-a"), None, "name"),
        "large data": (frame("client-a", "n" * 10241, channel="private-a"), None, "size"),
    },
)
def test_a_refused_frame_gets_an_error_and_is_not_relayed(node, connect, text, code, cause):
    sender, listener = connect(node), connect(node).subscribe("private-b")
    for channel in ["a", "private-a", "private-encrypted-a"]:
        sender.subscribe(channel)
        listener.subscribe(channel)
    with node.refusing(cause):
        sender.socket.send(text)
        reply = sender.receive()
    assert (reply["event"], reply["data"]["code"]) == ("pusher:error", code)
    sender.send("client-last", {}, channel="private-a")
    assert listener.receive()["event"] == "client-last"


def test_client_events_above_the_rate_get_4301(node, connect):
    node.expected_warnings.append(REFUSED)
    socket = connect(node, BLOG).subscribe("private-a")
    for _ in range(50):
        socket.send("client-a", {}, channel="private-a")
    assert socket.receive()["data"]["code"] == 4301
    node.until_logged("rate")


SLOW_FRAMES = {"limits.web": {"frames_per_second": 20, "frames_burst": 2}}


def test_frames_above_the_rate_wait_for_their_turn(running, connect):
    with running(tables=SLOW_FRAMES) as (node, _):
        socket = connect(node)
        for number in range(40):
            socket.send("pusher:subscribe", {"channel": f"row-{number}"})
            socket.send("pusher:unsubscribe", {"channel": f"row-{number - 1}"})
        socket.send("pusher:ping", {})
        replies = [socket.receive() for _ in range(41)]
        assert [reply["event"] for reply in replies] == [SUBSCRIBED] * 40 + ["pusher:pong"]
        assert node.request("/channels").json() == {"channels": {"row-39": {}}}


def test_a_socket_is_closed_in_place_of_losing_a_frame(running, connect):
    with running(tables=SLOW_FRAMES) as (node, _):
        node.expected_warnings.append(REFUSED)
        socket = connect(node)
        with suppress(ConnectionClosed):
            for _ in range(100):
                socket.send("pusher:unsubscribe", {"channel": "a", "padding": "x" * 50_000})
        assert socket.until_closed() == ([], 4100)


def test_terminating_a_user_closes_their_presence_sockets(nodes, connect, name):
    channel = f"presence-{name}"
    ada = connect(nodes[1]).subscribe(f"private-{name}").subscribe(channel, name)
    namesake = connect(nodes[1], BLOG).subscribe(channel, name)
    nodes[0].request(f"/users/{name}/terminate_connections", {}).raise_for_status()
    nodes[0].trigger(f"private-{name}", "too late")
    events, code = ada.until_closed()
    assert code == 4009 and "too late" not in str(events)
    namesake.assert_open()


@pytest.mark.parametrize("is_same_socket", [True, False])
def test_a_user_who_returns_with_other_info_leaves_and_joins(nodes, connect, name, is_same_socket):
    channel = f"presence-{name}"
    bob = connect(nodes[1]).subscribe(channel, "bob")
    wait_for(lambda: nodes[0].users(channel) == ["bob"])
    ada, other = connect(nodes[0]), connect(nodes[0])
    ada.try_subscribe(channel, member(user_info="old"))
    assert bob.receive()["event"] == "pusher_internal:member_added"
    ada.send("pusher:unsubscribe", {"channel": channel})
    ada.send("pusher:ping", {})
    while ada.receive()["event"] != "pusher:pong":
        pass
    (ada if is_same_socket else other).try_subscribe(channel, member(user_info="new"))
    assert bob.receive()["event"] == "pusher_internal:member_removed"
    assert json.loads(bob.receive()["data"]) == {"user_id": "ada", "user_info": "new"}


def test_a_member_is_announced_before_their_first_event(nodes, connect, name):
    channel = f"presence-{name}"
    bob = connect(nodes[1]).subscribe(channel, "bob")
    for number in range(5):
        connect(nodes[0]).subscribe(channel, str(number)).send("client-hi", {}, channel=channel)
        events = [bob.receive()["event"], bob.receive()["event"]]
        assert events == ["pusher_internal:member_added", "client-hi"]


def test_a_client_event_can_end_in_half_an_emoji(nodes, connect, name):
    sender, listener = (connect(node).subscribe(f"private-{name}") for node in nodes)
    sender.send("client-typing", {"text": "a\ud83c"}, channel=f"private-{name}")
    assert listener.receive()["data"] == {"text": "a\ud83c"}


def test_data_bytes_alone_limits_an_event(running, is_cluster, connect, monkeypatch):
    monkeypatch.setenv("TIDINGS_PUSHER_SHOP_DATA_BYTES", "1MiB")
    data = "é" * (1 << 19)
    with running(is_cluster) as (near, far):
        for channel in ["orders", "cache-orders"]:
            socket = connect(far, max_size=None).subscribe(channel)
            near.trigger(channel, data)
            while (event := socket.receive())["event"] != "said":
                pass
            assert event["data"] == data
        with near.refusing("size"):
            assert near.request("/events", EVENT | {"data": data + "x"}).status_code == 413


def batch(*events):
    return {"batch": [EVENT, *events]}


@table(
    "path, body, options, status, cause",
    {
        "unknown ID": ("/events", EVENT, {"app": SHOP._replace(id="9")}, 401, "key"),
        "key of another application": (
            "/events",
            EVENT,
            {"app": BLOG._replace(id="1")},
            401,
            "key",
        ),
        "wrong secret": ("/events", EVENT, {"app": FORGED}, 401, "signature"),
        "wrong secret in a GET": ("/channels", None, {"app": FORGED}, 401, "signature"),
        "empty signature": ("/events", EVENT, {"auth_signature": ""}, 401, "signature"),
        "clock behind": ("/events", EVENT, {"skew_s": -700}, 401, "clock"),
        "clock ahead": ("/events", EVENT, {"skew_s": 700}, 401, "clock"),
        "wrong body_md5": ("/events", EVENT, {"body_md5": "0" * 32}, 401, "signature"),
        "no body_md5": ("/events", EVENT, {"body_md5": None}, 401, "signature"),
        "no JSON": ("/events", "hello", {}, 400, "frame"),
        "no channel": ("/events", {"name": "said", "data": ""}, {}, 400, "frame"),
        "space in a channel": ("/events", EVENT | {"channel": "a b"}, {}, 400, "name"),
        "long channel": ("/events", EVENT | {"channel": "n" * 201}, {}, 400, "name"),
        "long event name": ("/events", EVENT | {"name": "n" * 201}, {}, 400, "name"),
        "reserved event": ("/events", EVENT | {"name": "pusher:error"}, {}, 400, "name"),
        "internal event": ("/events", EVENT | {"name": SUBSCRIBED}, {}, 400, "name"),
        "large data": ("/events", EVENT | {"data": "é" * 5121}, {}, 413, "size"),
        "101 channels": ("/events", TO_101_CHANNELS, {}, 400, "frame"),
        "11 events": ("/batch_events", batch(*[EVENT] * 10), {}, 400, "frame"),
        "one bad event": ("/batch_events", batch(EVENT | {"channel": "a b"}), {}, 400, "name"),
        "users without presence": ("/channels/orders/users", None, {}, 400, "name"),
        "user_count without presence": ("/channels", None, {"info": "user_count"}, 400, "name"),
    },
)
def test_a_refused_request_publishes_nothing(node, connect, path, body, options, status, cause):
    socket = connect(node).subscribe("orders")
    with node.refusing(cause):
        response = node.request(path, body, **options)
        assert response.status_code == status, response.text
    assert response.json()["error"]["message"]
    assert SHOP.secret not in response.text + node.log()
    node.trigger("orders", "last")
    assert socket.receive()["data"] == "last"


def test_a_request_at_the_limits_is_accepted(node, connect):
    socket = connect(node).subscribe("orders")
    event = {"name": "n" * 200, "channels": CHANNELS[:100], "data": "é" * 5120}
    node.request("/events", event, skew_s=-500).raise_for_status()
    assert socket.receive() == {"event": event["name"], "channel": "orders", "data": event["data"]}
    node.request("/batch_events", batch(*[EVENT] * 9)).raise_for_status()


def test_applications_with_equal_names_share_nothing(nodes, connect, name):
    near, far = nodes
    room, cached, inbox = f"presence-{name}", f"cache-{name}", "#server-to-user-ada"
    shop, blog = (connect(far, app).sign_in("ada") for app in [SHOP, BLOG])
    for socket in [shop, blog]:
        socket.subscribe("news").subscribe(inbox).subscribe(room, "ada")
    with far.http.stream("GET", "/v1/watch?scope=channel:news") as declared:
        bob = connect(near).subscribe(room, "bob")
        assert shop.receive()["event"] == "pusher_internal:member_added"
        bob.send("client-typing", {}, channel=room)
        assert shop.receive() == {
            "event": "client-typing",
            "channel": room,
            "data": {},
            "user_id": "bob",
        }
        for channel in [cached, "news", inbox]:
            near.trigger(channel, "of the shop")
        assert [shop.receive()["channel"] for _ in range(2)] == ["news", inbox]

        event = {"event": "said", "data": "declared"}
        near.http.post("/v1/channels/news", json=event).raise_for_status()
        first = next(line for line in declared.iter_lines() if '"said"' in line)
        assert json.loads(first.removeprefix("data: "))["data"] == "declared"

    assert far.users(room, BLOG) == ["ada"]
    near.request("/users/ada/terminate_connections", {}).raise_for_status()
    assert shop.until_closed() == ([], 4009)
    near.trigger("news", "of the blog", BLOG)
    assert blog.receive()["data"] == "of the blog"
    assert blog.subscribe(cached).receive()["event"] == "pusher:cache_miss"


def test_php_escapes_the_commas_that_it_signed_plainly(node):
    response = node.request("/channels/presence-a,b", info="user_count,subscription_count")
    assert b"user_count%2Csubscription_count" in response.url.query
    assert response.json() == {"occupied": False, "user_count": 0, "subscription_count": 0}


def test_php_does_not_sign_the_prefix_of_its_path(node):
    signed = node.request("/channels", filter_by_prefix="unused").url
    response = node.http.get(signed.copy_with(path=f"/apps/realtime{signed.path}"))
    assert response.json() == {"channels": {}}


@table(
    "path, body, expected",
    {
        "trigger": ("/events", EVENT, {}),
        "batch": ("/batch_events", batch(), {}),
        "terminate": ("/users/nobody/terminate_connections", {}, {}),
        "trigger with info": (
            "/events",
            EVENT | {"info": "subscription_count"},
            {"channels": {"orders": {"subscription_count": 0}}},
        ),
        "batch with info": (
            "/batch_events",
            {"batch": [EVENT | {"info": "subscription_count"}]},
            {"batch": [{"subscription_count": 0}]},
        ),
        "no channels": ("/channels", None, {"channels": {}}),
    },
)
def test_php_gets_status_200_and_an_object(node, path, body, expected):
    response = node.request(path, body, app=BLOG, filter_by_prefix=None if body else "unused")
    assert (response.status_code, response.json()) == (200, expected)


def test_php_members_are_verified_as_they_were_encoded(node, connect, name):
    channel_data = r'{"user_id":7,"user_info":{"url":"\/th\u00e9","roles":[]}}'
    reply = connect(node).try_subscribe(f"presence-{name}", channel_data)
    presence = {"ids": ["7"], "hash": {"7": {"url": "/thé", "roles": []}}, "count": 1}
    assert json.loads(reply["data"]) == {"presence": presence}
