"""Channels through the built server, alike on SSE and WebSocket."""

import json
import random
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import quote

import pytest
from channel_server import ORIGIN, ChannelServer, Refused, Socket, Stream, bearer, jwt, user
from waiting import wait_for
from webhook_receiver import Receiver

EXPIRING_CHANNELS = """
[channels.brief]
policy = "true"
events = ["message"]
history = 20
history_age_ms = "200ms"

[channels.lasting]
policy = "true"
events = ["message"]
history = 20
history_age_ms = "1h"
"""


@pytest.fixture
def server(request, tmp_path):
    server = ChannelServer(tmp_path, *getattr(request, "param", ()))
    yield server
    server.stop()


@pytest.fixture
def expiring(tmp_path):
    server = ChannelServer(tmp_path, extra_config=EXPIRING_CHANNELS)
    yield server
    server.stop()


@pytest.fixture
def receiver():
    with Receiver() as receiver:
        yield receiver


@pytest.fixture
def hooked(receiver, tmp_path):
    """A server whose webhook `rooms` sends every topic of `room` to `receiver`."""
    server = ChannelServer(tmp_path, extra_config=receiver.table("rooms", "channel:room"))
    yield server
    server.stop()


@pytest.fixture(params=[Stream, Socket])
def join(request, server):
    subscribers = []

    def join(topic, headers=None, **options):
        subscribers.append(request.param(server, topic, headers, **options))
        return subscribers[-1]

    yield join
    for subscriber in subscribers:
        subscriber.close()


def test_any_user_id_is_a_param_of_its_own_topic(server, join):
    ids = ["ada+x@example.com", "ada x@example.com", "auth0|abc", "a&id=b", "Zoë/{id}", 42]
    topics = [f"inbox?id={quote(str(it), safe='')}" for it in ids]
    owners = [join(topic, user(it)) for topic, it in zip(topics, ids, strict=True)]
    for topic in topics:
        server.publish(topic, topic)
    assert [it.next("event")["data"] for it in owners] == topics
    with pytest.raises(Refused, match="not-permitted"):
        join(topics[0], user(ids[1]))
    assert join("room?id=a%2Fb%3F", since="x").next("gap")["catch_up"] == "/rooms/a%2Fb%3F"


def test_events_name_their_sender_live_and_replayed(server, join):
    listener = join("room?id=1")
    sender = join("room?id=1", user(42), client="tab", meta={"name": "Bo"})
    member = sender.next("presence")["self"]
    sender.publish("from a page")
    server.publish("room?id=1", "from the backend")
    for subscriber in (listener, join("room?id=1", last=2)):
        page, backend = subscriber.next("event"), subscriber.next("event")
        assert (page["actor"], page["member"]) == ("42", member)
        assert not {"actor", "member"} & backend.keys()

    def entries():
        members = server.call("GET", "channels/room/presence?id=1").json()["members"]
        return [(it["actor"], it["meta"]) for it in members if it["id"] == member]

    assert wait_for(entries) == [("42", {"name": "Bo"})]
    body = {"event": "message", "client": "tab"}
    server.call("POST", "channels/room?id=1", body, user("eve")).raise_for_status()
    impostor = listener.next("event")
    assert (impostor["actor"], impostor.get("member")) == ("eve", None)


def test_an_excluded_client_alone_misses_the_event(server, join):
    start = server.publish("room?id=1", 0)["cursor"]
    ada, bo = join("room?id=1", client="ada"), join("room?id=1", client="bo")
    ada.publish(1, exclude="ada")
    server.publish("room?id=1", 2, exclude="bo")
    ada.publish(3)
    server.publish("room?id=1", "end")
    assert (ada.until("end"), bo.until("end")) == ([2, 3], [1, 3])
    assert join("room?id=1", client="ada", since=start).until("end") == [2, 3]


def test_the_last_events_come_first_unless_the_subscription_resumes(server, join):
    cursors = [server.publish("counter?id=1", n)["cursor"] for n in range(30)]
    cases = [({"last": 1}, 29), ({"last": 500}, 10), ({"last": 1, "since": cursors[24]}, 25)]
    subscribers = [(join("counter?id=1", **options), first) for options, first in cases]
    late = join("counter?id=1", last=2, since=cursors[0])
    assert late.next("gap")["cursor"] == cursors[27]
    server.publish("counter?id=1", "end")
    for subscriber, first in [*subscribers, (late, 28)]:
        assert subscriber.until("end") == list(range(first, 30))
    server.publish("inbox?id=1", "not retained")
    without_history = join("inbox?id=1", user(1), last=1)
    server.publish("inbox?id=1", "end")
    assert without_history.until("end") == []


def test_conflation_keeps_each_senders_latest_and_every_other_event(server, join):
    start = server.publish("room?id=1", 0)["cursor"]
    ada, bo = join("room?id=1", client="ada"), join("room?id=1", client="bo")
    for n in range(3):
        ada.publish(f"ada {n}", "pointer")
        bo.publish(f"bo {n}", "pointer")
        ada.publish(f"text {n}")
    server.publish("room?id=1", "end")
    expected = ["text 0", "text 1", "ada 2", "bo 2", "text 2"]
    assert join("room?id=1", since=start).until("end") == expected


def test_a_throttled_subscriber_keeps_its_events_while_other_topics_lap_the_ring(server, join):
    subscriber = join("ticker", min_gap_ms=1500)
    server.publish("ticker", "text")
    server.publish("ticker", "the backend's", "price")
    for price in ("a page's", "another page's"):
        server.call("POST", "channels/ticker", {"event": "price", "data": price}, {})
    for n in range(200):
        server.publish("counter?id=1", n)
    server.publish("ticker", "end")
    assert subscriber.until("end") == ["text", "the backend's", "a page's", "another page's"]


def test_a_subscriber_that_leaves_its_throttled_cohort_keeps_its_events(server, join):
    """One has joined within the batch, and the batch has an event that another must not get."""
    first = join("ticker", min_gap_ms=1500)
    excluded = join("ticker", min_gap_ms=1500, client="ada")
    server.publish("ticker", "early")
    late = join("ticker", min_gap_ms=1500)
    server.publish("ticker", "private", exclude="ada")
    server.publish("ticker", "public")
    lap_the_ring(server)
    server.publish("ticker", "end")
    assert first.until("end") == ["early", "private", "public"]
    assert late.until("end") == ["private", "public"]
    assert excluded.until("end") == ["early", "public"]


def lap_the_ring(server):
    """Single events leave the readers time to keep up, so that no overflow is kept for them."""
    for number in range(70):
        server.publish("counter?id=1", number)


def test_a_throttled_subscriber_receives_the_events_before_its_disconnect(server, join):
    subscriber = join("ticker", user(7), min_gap_ms=60_000)
    server.publish("ticker", "last")
    lap_the_ring(server)
    server.call("POST", "disconnect", {"user": 7})
    server.publish("ticker", "later")
    assert subscriber.next("event")["data"] == "last"
    assert subscriber.next("ended")["code"] == "disconnected"


def test_a_ban_applies_to_a_subscription_that_is_being_authorised(server, join):
    def ban():
        server.application.logins.clear()
        server.call("POST", "disconnect", {"user": 42})

    server.application.logins["Bearer opaque"] = 42
    server.application.before_responding = ban
    for code in ("policy-undecided", "not-permitted"):
        with pytest.raises(Refused, match=code):
            join("club", bearer("opaque"))


def test_a_denied_stream_asks_about_few_of_its_topics(server):
    with pytest.raises(Refused, match="not-permitted"):
        Stream(server, [f"guest?id={n}" for n in range(64)], server.backend)
    assert len(server.application.requests) <= 4


def test_a_disconnect_with_a_tenant_spares_that_user_id_in_the_others(server, join):
    named = join("room?id=1", user(7, tenant=2))
    others = [join("room?id=1", user(7, tenant=tenant)) for tenant in ["1", "20"]]
    others += [join("room?id=1", user(7)), join("room?id=1", user(8, tenant=2))]
    assert server.call("POST", "disconnect", {"user": 7, "tenant": ""}).status_code == 400
    assert server.call("POST", "disconnect", {"user": 7, "tenant": "2"}).json() == {"count": 1}
    assert named.next("ended")["code"] == "disconnected"
    server.publish("room?id=1", "end")
    assert [other.until("end") for other in others] == [[]] * 4
    assert server.call("POST", "disconnect", {"user": 7, "tenant": 1}).json() == {"count": 1}
    assert server.call("POST", "disconnect", {"user": 7}).json() == {"count": 2}


def test_a_disconnect_ends_only_the_named_subscriptions_after_their_last_events(server, join):
    tabs = [join("room?id=1", user(7)), join("room?id=1", user("7"))]
    elsewhere, other = join("room?id=2", user(7)), join("room?id=1", user(70))
    server.publish("room?id=1", "last")
    assert server.call("POST", "disconnect", {"user": 7}, user(7)).status_code == 403
    ended = server.call("POST", "disconnect", {"user": 7, "channel": "room?id=1"})
    assert ended.json() == {"count": 2}
    server.publish("room?id=1", "end")
    server.publish("room?id=2", "end")
    for tab in tabs:
        assert tab.next("event")["data"] == "last"
        assert tab.next("ended")["code"] == "disconnected"
    assert (other.until("end"), elsewhere.until("end")) == (["last"], [])
    assert server.call("POST", "disconnect", {"user": "7"}).json() == {"count": 1}
    assert elsewhere.next("ended")["scope"] == "channel:room?id=2"


@pytest.mark.parametrize(
    ("headers", "forwarded"),
    [
        ({"Cookie": "theme=dark; sid=s3", "Origin": ORIGIN}, "sid=s3"),
        (bearer("opaque"), "Bearer opaque"),
    ],
)
def test_the_application_authenticates_by_its_own_credential(server, join, headers, forwarded):
    application = server.application
    application.logins[forwarded] = 42
    member = join("club", headers, client="tab")
    assert [it["actor"] for it in member.next("presence")["members"]] == ["42"]
    member.publish("hello")
    assert member.next("event")["actor"] == "42"
    for stranger in ({}, {"Cookie": "sid=other"}, bearer("other")):
        with pytest.raises(Refused, match="not-permitted"):
            join("club", stranger)
    with pytest.raises(Refused, match="not-permitted"):
        join("guest?id=1", headers)
    assert application.requests[-1] is None

    # A ban applies at once, although the earlier decision is still cached.
    del application.logins[forwarded]
    assert server.call("POST", "disconnect", {"user": 42}).json() == {"count": 1}
    assert member.next("ended")["code"] == "disconnected"
    with pytest.raises(Refused, match="not-permitted"):
        join("club", headers)


def test_an_endpoint_written_for_centrifugo_denies_and_names_the_user(server):
    server.application.logins["sid=bo"] = {"result": {"user": "bo"}}
    server.application.logins["sid=eve"] = {"error": {"code": 403, "message": "no"}}
    roster = Stream(server, "club", {"Cookie": "sid=bo"}).next("presence")
    assert [it["actor"] for it in roster["members"]] == ["bo"]
    with pytest.raises(Refused, match="not-permitted"):
        Stream(server, "club", {"Cookie": "sid=eve"})
    with pytest.raises(Refused, match="a backend subscribes with `observe`"):
        Stream(server, "club", server.backend)


@pytest.mark.parametrize("path", ["/v1/disconnect", "/v1/channels/inbox?id=1", "/v1/nowhere"])
def test_a_connection_outlives_a_refusal_that_precedes_the_body(server, path):
    with closing(HTTPConnection(server.url.removeprefix("http://"))) as connection:
        connection.request("POST", path, headers={"Content-Length": "2"})
        assert b"error" in connection.getresponse().read()
        connection.send(b"{}")
        connection.request("GET", "/livez")
        assert connection.getresponse().status == 200


def test_an_applications_credential_opens_nothing_else(server):
    server.application.logins["sid=s3"] = 42
    server.expected_warnings.append("is not allowed on host")
    for headers in ({"Origin": "https://other.example"}, {"Sec-Fetch-Site": "cross-site"}):
        with pytest.raises(Refused, match="not-permitted"):
            Stream(server, "club", {"Cookie": "sid=s3", **headers})
    for path in ("watch?scope=/", "documents/"):
        assert server.call("GET", path, headers=bearer("opaque")).status_code == 401
    with pytest.raises(Refused, match="unauthorized"):
        Stream(server, "club", bearer(jwt(exp=1)))
    socket = Socket(server, "counter?id=1")
    socket.request(t="subscribe", scope="doc:/")
    socket.socket.send(json.dumps({"t": "token", "token": "opaque"}))
    ended = socket.next("ended")
    assert (ended["scope"], ended["code"]) == ("doc:/", "unauthorized")
    socket.close()


def test_an_observer_sees_members_without_being_one(server, join):
    server.application.logins["Bearer opaque"] = "ada"
    observer = join("club", server.add_token("--read", "/.channels/club"), observe=True)
    roster = observer.next("presence")
    assert (roster["total"], "self" in roster) == (0, False)
    member = join("club", bearer("opaque"))
    assert member.next("presence")["total"] == 1
    assert [it["actor"] for it in observer.next("presence")["members"]] == ["ada"]
    for headers in (user("ada"), server.add_token("--read", "/**", "--publish", "/*/*")):
        with pytest.raises(Refused, match="`observe` needs a token"):
            join("club", headers, observe=True)


def connections(count, **members):
    """The `users` of a roster or a change in which Ada has `count` connections."""
    return [{"actor": "ada", "connections": count, **members}]


def test_a_user_with_two_tabs_arrives_and_departs_once(server, join):
    def change():
        frame = guest.next("presence")
        return frame["kind"], frame.get("users")

    guest = join("room?id=1")
    roster = guest.next("presence")
    assert (roster["total"], "users" in roster) == (1, False)
    first = join("room?id=1", user("ada"))
    assert change() == ("join", connections(1, arrived=True))
    second = join("room?id=1", user("ada"))
    assert change() == ("join", connections(2))

    observer = join("room?id=1", server.backend, observe=True)
    response = server.call("GET", "channels/room/presence?id=1").json()
    for roster in (observer.next("presence"), response):
        assert (roster["total"], roster["total_users"]) == (3, 1)
        assert roster["users"] == connections(2)

    first.close()
    assert change() == ("leave", connections(1))
    second.close()
    assert change() == ("leave", connections(0))


def test_a_webhook_reports_a_users_connections(hooked, receiver):
    receiver.until("rooms", kind="sync")
    with closing(Socket(hooked, "room?id=1", user("ada"))):
        receiver.until("rooms", users=connections(1, arrived=True))
        with closing(Stream(hooked, "room?id=1", user("ada"))):
            receiver.until("rooms", users=connections(2))
        receiver.until("rooms", users=connections(1))
    items = receiver.until("rooms", users=connections(0))
    changes = [(item["kind"], item["topic"], item["users"]) for item in items if "users" in item]
    assert changes == [
        ("join", "channel:room?id=1", connections(1, arrived=True)),
        ("join", "channel:room?id=1", connections(2)),
        ("leave", "channel:room?id=1", connections(1)),
        ("leave", "channel:room?id=1", connections(0)),
    ]


def test_an_observer_of_a_whole_channel_learns_the_topic_of_each_notice(server, join):
    def presence():
        notice = observer.next("presence")
        assert notice.get("scope", "channel:room") == "channel:room"
        return notice["kind"], notice["topic"], [member["actor"] for member in notice["members"]]

    ada = join("room?id=a", user("ada"))
    observer = join("room", server.add_token("--read", "/.channels/room"), observe=True)
    assert presence() == ("sync", "channel:room", [])
    assert presence() == ("sync", "channel:room?id=a", ["ada"])
    bo = join("room?id=b%2F%3F", user("bo"))
    assert presence() == ("join", "channel:room?id=b%2F%3F", ["bo"])
    bo.close()
    assert presence() == ("leave", "channel:room?id=b%2F%3F", ["bo"])
    assert server.call("GET", "channels").json()["topics"] == [
        {"scope": "channel:room?id=a", "subscriptions": 1}
    ]

    # Events of different topics do not replace each other.
    events = [{"channel": f"room?id={number}", "event": "pointer"} for number in "ac"]
    server.publish("counter?id=1", "another channel")
    server.call("POST", "channels", {"events": events}).raise_for_status()
    topics = [observer.next("event")["topic"] for _ in events]
    assert topics == ["channel:room?id=a", "channel:room?id=c"]
    assert "topic" not in ada.next("event")


def test_an_observer_of_a_whole_channel_resumes_or_gets_a_gap(server, join):
    since = server.publish("counter?id=1", 0)["cursor"]
    for number in range(1, 10):
        server.publish(f"counter?id={number % 3}", number)
    assert join("counter", server.backend, observe=True, since=since).until(9) == [*range(1, 9)]
    assert join("counter", server.backend, observe=True, last=1).until(9) == [7, 8]
    for number in range(21):
        server.publish("counter?id=5", number)
    late = join("counter", server.backend, observe=True, since=since)
    assert late.next("gap")["reason"] == "too-old"


def test_only_a_token_for_the_channel_observes_all_of_it(server, join):
    patterns = ["/**", "/.channels/room", "/.channels/inbox/1"]
    tokens = [server.add_token("--read", pattern) for pattern in patterns]
    for headers in ({}, user("ada"), *tokens):
        with pytest.raises(Refused, match="`observe` needs a token"):
            join("inbox", headers, observe=True)
    with pytest.raises(Refused, match="not-permitted"):
        join("inbox", server.backend)
    with pytest.raises(Refused, match="observes its whole channel"):
        Stream(server, ["inbox", "inbox?id=1"], server.backend, observe=True)


def test_a_token_is_limited_to_its_channels(server, join):
    token = server.add_token("--publish", "/.channels/counter")
    backend = join("counter?id=1", token)
    backend.publish(1)
    with pytest.raises(Refused, match="no `publish` policy"):
        join("counter?id=1").publish(2)
    mixed = ["counter?id=1", "counter?id=2", "room?id=1"]
    for method, path, body in [
        ("POST", "channels/inbox?id=1", {"event": "message"}),
        ("POST", "channels", {"events": [{"channel": "room?id=1", "event": "message"}]}),
        ("POST", "channels", {"events": [{"channel": mixed, "event": "message"}]}),
        ("POST", "disconnect", {"user": 1, "channel": "room"}),
        ("DELETE", "channels/room/history?id=1", None),
        ("GET", "channels/club/presence", None),
        ("GET", "channels?channel=room", None),
    ]:
        assert server.call(method, path, body, token).status_code == 403, path
    join("room?id=1", user(1))
    assert server.call("POST", "disconnect", {"user": 1}, token).json() == {"count": 0}
    topics = server.call("GET", "channels", headers=token).json()
    assert topics == {"topics": [{"scope": "channel:counter?id=1", "subscriptions": 2}]}


@pytest.mark.parametrize("server", [["--dev"]], indirect=True)
def test_development_mode_needs_no_publish_policy(server, join):
    page = join("counter?id=1")
    page.publish(1)
    assert page.next("event")["data"] == 1


@pytest.mark.parametrize("headers", [{}, user("ada")], ids=["anonymous", "user"])
def test_one_caller_cannot_fill_the_topic_table(server, join, headers):
    first, *_ = [join(f"counter?id={n}", headers) for n in range(6)]
    with pytest.raises(Refused, match="at most 6 topics per .*topics_per_user"):
        join("counter?id=6", headers)
    join("counter?id=5", headers)
    join("counter?id=6", user("bo"))
    server.application.logins["sid=s3"] = "cy"
    join("club", {"Cookie": "sid=s3"})
    for n in range(10, 17):
        join(f"counter?id={n}", server.backend)
    first.close()
    wait_for(lambda: "id=0" not in server.call("GET", "channels").text)
    join("counter?id=6", headers)


def test_a_batch_is_published_in_order_or_not_at_all(server, join):
    one, two = join("room?id=1"), join("counter?id=2")
    events = [
        {"channel": ["room?id=1", "channel:counter?id=2"], "event": "message", "data": "both"},
        {"channel": "room?id=1", "event": "message", "data": "one"},
    ]
    for invalid, cause in [
        ({"channel": "counter?id=x", "event": "message"}, "the param `id` must be an integer"),
        ({"channel": "counter", "event": "message"}, "the param `id` is missing"),
        ({"channel": "hall", "event": "message"}, "the configuration has no [channels.hall]"),
        ({"channel": "room?id=1", "event": "Message"}, '"Message" is not among the channel'),
    ]:
        error = server.call("POST", "channels", {"events": [*events, invalid]}).json()["error"]
        assert error["detail"].startswith(f"events[2]: {cause}")
    large = {"channel": ["room?id=1"] * 100, "event": "message", "data": "a" * 60_000}
    assert server.call("POST", "channels", {"events": [large]}).status_code == 413
    results = server.call("POST", "channels", {"events": events}).json()["results"]
    assert [one.next("event")["cursor"] for _ in range(2)] == [it["cursor"] for it in results[::2]]
    assert two.next("event")["cursor"] == results[1]["cursor"]


def test_concurrent_batches_do_not_overtake_delivery(server):
    subscriber = Socket(server, "ticker")
    # Each batch fills half the ring, and all together fit the subscriber's socket buffer.
    body = json.dumps({"events": [{"channel": ["ticker"] * 32, "event": "message"}]}).encode()
    publishers = [HTTPConnection(server.url.removeprefix("http://")) for _ in range(24)]
    headers = server.backend | {"Content-Length": len(body)}
    for publisher in publishers:
        publisher.request("POST", "/v1/channels", body[:-1], headers)
    for publisher in publishers:
        publisher.send(body[-1:])
    for publisher in publishers:
        assert publisher.getresponse().status == 200
        publisher.close()
    server.publish("ticker", "end")
    assert len(subscriber.until("end")) == 24 * 32
    subscriber.close()


def test_a_burst_over_websockets_arrives_whole_on_every_topic(server, join):
    busy = join("ticker")
    quiet = join("room?id=quiet", user("reader"))
    publishers = [Socket(server, "counter?id=1") for _ in range(25)]
    for sender, publisher in enumerate(publishers):
        for number in range(200):
            topic = "ticker" if number else "room?id=quiet"
            frame = {"t": "publish", "id": str(number), "channel": topic, "event": "message"}
            publisher.socket.send(json.dumps(frame | {"data": [sender, number]}))
    for publisher in publishers:
        for _ in range(200):
            while (frame := publisher.receive())["t"] == "beat":
                pass
            assert frame["t"] == "ack"
        publisher.close()
    for subscriber, numbers in [(busy, range(1, 200)), (quiet, [0])]:
        server.publish(subscriber.topic, "end")
        received = sorted(subscriber.until("end"), key=lambda data: data[0])
        assert received == [[sender, number] for sender in range(25) for number in numbers]


def test_a_subscriber_that_loses_events_without_history_gets_a_gap(server):
    stalled = Stream(server, "ticker")
    # It is more than the overflow and the socket's buffers hold.
    event = {"channel": ["ticker"] * 16, "event": "message", "data": "x" * 60_000}
    for _ in range(80):
        server.call("POST", "channels", {"events": [event]}).raise_for_status()
    while (item := stalled.read())[0] == "event":
        pass
    assert (item[0], item[1]["reason"]) == ("gap", "lapped")
    server.publish("ticker", "end")
    stalled.until("end")
    stalled.close()


def test_a_body_is_read_as_people_save_it(server):
    def post(text):
        return server.http.post("/v1/channels/room?id=1", content=text, headers=server.backend)

    assert post('\ufeff{"event":"message","data":1,"id":7}\r\n').status_code == 200
    assert "unknown key `text`" in post('{"event":"message","text":1}').json()["error"]["detail"]


def test_a_history_can_be_read_and_cleared(server):
    cursors = [server.publish("room?id=1", n)["cursor"] for n in range(3)]
    history = server.call("GET", "channels/room/history?id=1&last=2", headers={}).json()
    assert ([it["data"] for it in history["events"]], history["cursor"]) == ([1, 2], cursors[2])
    banned = user("eve", banned=True)
    assert server.call("GET", "channels/room/history?id=1", headers=banned).status_code == 403
    assert server.call("DELETE", "channels/room/history?id=1").json() == {"count": 3}
    assert server.call("GET", "channels/room/history?id=1").json()["events"] == []
    assert Stream(server, "room?id=1", since=cursors[1]).next("gap")["reason"] == "too-old"


def history_of(server, channel):
    events = server.call("GET", f"channels/{channel}/history").raise_for_status().json()["events"]
    return [event["data"] for event in events]


@pytest.mark.parametrize("restart", ["never", "before expiry", "after expiry"])
def test_an_event_older_than_history_age_ms_is_not_replayed(expiring, restart):
    def restart_if(moment):
        if restart == moment:
            expiring.kill()
            expiring.start()

    kept = [expiring.publish("lasting", number)["cursor"] for number in range(2)]
    expired = [expiring.publish("brief", number)["cursor"] for number in range(2)]
    restart_if("before expiry")
    wait_for(lambda: history_of(expiring, "brief") == [])
    restart_if("after expiry")
    assert (history_of(expiring, "brief"), history_of(expiring, "lasting")) == ([], [0, 1])

    with closing(Stream(expiring, "brief", since=expired[0])) as behind:
        assert behind.next("gap")["reason"] == "too-old"
    # A subscriber that has received the last expired event has missed nothing, and gets no gap.
    for channel, since, replayed in [("brief", expired[1], []), ("lasting", kept[0], [1])]:
        with closing(Socket(expiring, channel, since=since)) as subscriber:
            expiring.publish(channel, "end")
            assert subscriber.until("end") == replayed


def test_a_stream_of_several_topics_has_each_roster_and_names_the_topic_that_ends(server):
    topics = ["room?id=1", "inbox?id=ada", "room?id=2"]
    stream = Stream(server, topics, user("ada"), since="x")
    urls = {"channel:room?id=1": "/rooms/1", "channel:room?id=2": "/rooms/2"}
    assert stream.next("gap")["catch_ups"] == urls
    assert [stream.next("presence")["scope"] for _ in urls] == list(urls)
    for topic in topics:
        server.publish(topic, topic)
    assert [stream.next("event")["scope"] for _ in topics] == [f"channel:{it}" for it in topics]
    server.call("POST", "disconnect", {"user": "ada", "channel": "inbox"})
    assert stream.next("ended")["scope"] == "channel:inbox?id=ada"
    assert stream.next("closing")["reason"] == "revoked"
    with pytest.raises(Refused, match="`channel:inbox.id=ada`"):
        Stream(server, topics, user("bo"))


def test_a_missed_event_without_history_is_a_gap_for_its_topic_alone(server, join):
    since = server.publish("counter?id=1", 0)["cursor"]
    server.publish("inbox?id=ada", "missed")
    server.publish("counter?id=1", 1)
    missed, quiet = (join(it, user("ada"), since=since) for it in ["inbox?id=ada", "ticker"])
    assert missed.next("gap")["reason"] == "too-old"
    assert join("inbox", server.backend, observe=True, since=since).next("gap")
    topics = ["counter?id=1", "inbox?id=ada", "ticker"]
    with closing(Stream(server, topics, user("ada"), since=since)) as stream:
        gap = stream.next("gap")
        assert (gap["scope"], gap["cursor"]) == ("channel:inbox?id=ada", since)
        server.publish("ticker", "end")
        assert (stream.until("end"), quiet.until("end")) == ([1], [])


@pytest.mark.parametrize("seed", range(4))
def test_a_stream_of_several_topics_delivers_each_event_once_or_reports_a_gap(server, seed):
    """Bursts exceed the ring and the histories, while the client reconnects at random."""
    rng, topics = random.Random(seed), ["counter?id=1", "counter?id=2", "room?id=1"]
    stream, owed = Stream(server, topics, client="me"), []
    counts = {"event": 0, "gap": 0}
    for _ in range(40):
        events = [
            {
                "channel": rng.choice([*topics, "counter?id=3"]),
                "event": "message",
                "exclude": rng.choice(["me", "other", None, None]),
            }
            for _ in range(rng.choice([1, 5, 30, 70, 150]))
        ]
        results = server.call("POST", "channels", {"events": events}).json()["results"]
        for event, result in zip(events, results, strict=True):
            if event["channel"] in topics and event["exclude"] != "me":
                owed.append((sequence(result), f"channel:{event['channel']}"))
        for _ in range(rng.choice([3, 1000])):
            if not owed:
                break
            kind, item = stream.read()
            if kind == "event":
                assert (sequence(item), item["scope"]) == owed.pop(0)
            elif kind == "gap":
                owed = [it for it in owed if it[0] > sequence(item)]
            counts[kind] = counts.get(kind, 0) + 1
        if stream.id and rng.random() < 0.4:
            stream.close()
            stream = Stream(server, topics, client="me", since=stream.id)
    stream.close()
    assert counts["event"] > 50 and counts["gap"] > 0, counts


def sequence(item):
    return int(item["cursor"].rpartition(":")[2])


def test_a_cookie_that_the_endpoint_has_replaced_is_not_replayed(server):
    server.application.logins |= {"sid=a": 1, "sid=b": 2}
    server.application.set_cookie = "sid=rotated"
    server.expected_warnings.append("pages must reconnect")
    stream = Stream(server, "club", {"Cookie": "sid=a"})
    socket = Socket(server, "club", {"Cookie": "sid=b"})
    with closing(stream), closing(socket):
        # A change of the tokens makes the server check every subscriber again.
        server.add_token("--read", "/other/**")
        assert stream.next("closing")["reason"] == "login-changed"
        while (frame := socket.receive())["t"] != "reconnect":
            pass
        assert frame["reason"] == "login-changed"
    assert server.application.requests == ["sid=a", "sid=b"]
