"""What the server refuses and keeps apart, as a client without a library sees it."""

import json

import pytest
from pusher_nodes import BLOG, REFUSED, SHOP, SUBSCRIBED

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
        "no version": (SHOP, "client=js", 4008, "version"),
    },
)
def test_a_refused_connection_gets_an_error_and_a_close(node, connect, app, query, code, cause):
    with node.refusing(cause):
        socket = connect(node, app, query)
        assert (socket.greeting["event"], socket.greeting["data"]["code"]) == ("pusher:error", code)
        assert socket.until_closed() == ([], code)


@pytest.mark.parametrize("version", [5, 6, 7])
def test_a_page_of_any_origin_connects(node, connect, version):
    socket = connect(node, query=f"protocol={version}", origin="https://elsewhere.example")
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


def test_a_socket_has_at_most_64_channels(node, connect):
    socket = connect(node)
    for number in range(64):
        socket.subscribe(f"channel-{number}")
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
    response = node.http.get(signed.copy_with(path=f"/realtime{signed.path}"))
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
