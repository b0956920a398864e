"""Who counts as the same caller, for idempotency keys, handles and quotas."""

import json
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread

import pytest
from live import Client, bearer, only, token
from test_handles import Backend, page

SCHEMA = "create table carts (org text, owner text, item text, primary key (org, owner, item));"
CONFIG = """
[live]
tables = ["carts"]
[limits.queries]
per_user = 1
[limits.channels]
topics_per_user = 1
[queries.items]
sql = "select org, owner, item from carts order by org, owner, item"
policy = "true"
unfiltered_tables = ["carts"]
[mutations.add]
sql = "insert into carts values (claims.org, claims.sub, :item) returning org, owner, item"
policy = "claims.sub != null"
[mutations.renew]
action = "{action}"
policy = "true"
[channels.room]
params = {{ id = "int" }}
policy = "true"
publish = "true"
shared_by_tenants = true
events = ["ping"]
history = 10
[events.policy]
shared_by_tenants = true
append = "true"
read = "true"
"""
CALLERS = [
    {"sub": 1, "org": "a"},
    {"sub": 2, "org": "a"},
    {"sub": "1", "org": "b"},
    {"sub": "1", "org": 3},
]
# The same callers, with their IDs in the other form.
ALIASES = [
    {"sub": "1", "org": "a"},
    {"sub": "2", "org": "a"},
    {"sub": 1, "org": "b"},
    {"sub": 1, "org": "3"},
]
ITEM = {"item": "tea"}
RECEIPTS = Path(__file__).parents[2] / "crates/server/testdata/receipts-448cdbb.sql"


class Action(BaseHTTPRequestHandler):
    """Responds with the number of the call."""

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.server.calls += 1
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(json.dumps({"call": self.server.calls}).encode())


@pytest.fixture
def action(app):
    """Configures `app`, with the tenant in the claim `org`."""
    with HTTPServer(("127.0.0.1", 0), Action) as server:
        server.calls = 0
        Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        app.sql(SCHEMA)
        app.env["TIDINGS_AUTH_TENANT_CLAIM"] = "org"
        app.configure(CONFIG.format(action=f"http://127.0.0.1:{server.server_port}/"))
        yield server
        server.shutdown()


def is_replayed(response):
    assert response.is_success, response.text
    return "idempotency-replayed" in response.headers


def publish(app, claims, data=0):
    headers = bearer(claims) | {"Idempotency-Key": "k"}
    body = {"event": "ping", "data": data}
    return app.http.post("/v1/channels/room?id=1", json=body, headers=headers)


def append(app, claims, data=0, key="till:1"):
    headers = bearer(claims) | {"Idempotency-Key": key}
    return app.http.post("/v1/events/a/b/1", json=[{"type": "t", "data": data}], headers=headers)


def test_each_caller_has_its_own_keys_for_mutations(app, action):
    app.start()
    for is_retry in [False, True]:
        for number, caller in enumerate(CALLERS, 1):
            renewed = app.mutate("renew", {"plan": "pro"}, "renew", **caller)
            assert (is_replayed(renewed), renewed.json()["result"]) == (is_retry, {"call": number})
            added = app.mutate("add", ITEM, "add", **caller)
            assert is_replayed(added) == is_retry
            [record] = added.json()["records"]["carts"]
            assert record["key"] == [str(caller["org"]), str(caller["sub"]), "tea"]


@only("sqlite")
@pytest.mark.parametrize("send", [publish, append])
def test_each_caller_has_its_own_keys_for_publications_and_appends(app, action, send):
    app.start()
    assert not any(is_replayed(send(app, caller)) for caller in CALLERS)
    assert all(is_replayed(send(app, caller)) for caller in CALLERS + ALIASES)
    assert send(app, CALLERS[0], data=1).json()["error"]["code"] == "idempotency-key-reused"


@only("sqlite")
def test_a_key_that_other_claims_have_used_is_refused_and_names_the_setting(app, action):
    del app.env["TIDINGS_AUTH_TENANT_CLAIM"]
    app.start()
    first = app.mutate("add", ITEM, "k", sub="1", org="a").json()
    retry = app.mutate("add", ITEM, "k", sub="1", org="a", unused=1).json()
    assert retry["records"] == first["records"] != {}
    error = app.mutate("add", ITEM, "k", sub="1", org="b").json()["error"]
    assert error["code"] == "idempotency-key-reused"
    assert "set `auth.tenant_claim`" in error["detail"]


@only("sqlite")
def test_the_receipts_of_a_release_still_prevent_a_second_write(app, action):
    app.sql(RECEIPTS.read_text())
    app.start()
    for number, caller in enumerate([{"sub": 1}, {"sub": "1", "org": "a"}], 1):
        renewed = app.mutate("renew", {"plan": "pro"}, "renew", **caller)
        assert (is_replayed(renewed), renewed.json()["result"]) == (True, {"call": number})
    assert is_replayed(app.mutate("add", ITEM, "add", sub=1, org="a"))
    assert not is_replayed(app.mutate("add", ITEM, "add", sub=2, org="a"))
    assert action.calls == 0
    # New receipts of callers without `sub` are in the same place, and are not the user's.
    assert not is_replayed(app.mutate("renew", {}, "new", service="billing"))
    assert not is_replayed(app.mutate("renew", {}, "new", sub=1))


@only("sqlite")
@pytest.mark.parametrize("send", [publish, append])
def test_a_key_that_was_stored_without_the_tenant_still_prevents_a_second_write(app, action, send):
    del app.env["TIDINGS_AUTH_TENANT_CLAIM"]
    app.start()
    first = send(app, {"sub": "1", "org": "a"})
    app.stop()
    app.env["TIDINGS_AUTH_TENANT_CLAIM"] = "org"
    app.start()
    retry = send(app, {"sub": "1", "org": "a"})
    assert is_replayed(retry)
    assert retry.json()["cursor"] == first.json()["cursor"]
    assert not is_replayed(send(app, {"sub": "1", "org": "b"}, data=1))


@only("sqlite")
def test_clients_learn_the_tenant_claim_and_the_causes_of_refused_writes(app, action):
    app.env["TIDINGS_AUTH_COOKIE"] = "user"
    app.start()
    assert app.http.get("/v1/whoami").json()["tenant_claim"] == "org"
    client = Client(app, **CALLERS[0])
    with client.open_socket(app.url.replace("http", "ws") + "/v1/socket") as socket:
        socket.send(json.dumps({"t": "hello", "v": 1}))
        assert json.loads(socket.recv())["tenant_claim"] == "org"

    cookie = {"Cookie": f"user={token(**CALLERS[0])}"}
    refused = app.http.post("/v1/mutations/add", json=ITEM, headers=cookie)
    assert (refused.status_code, "`auth.cookie`" in refused.text) == (403, True)

    append(app, CALLERS[0]).raise_for_status()
    event = [{"type": "t", "data": 1}]
    stale = app.http.post("/v1/events/a/b/1?incarnation=2", json=event, headers=bearer(CALLERS[0]))
    assert "do not repeat this write" in stale.json()["error"]["fix"]


@only("sqlite")
def test_a_handle_is_bound_to_the_tenant_that_it_names(app, action):
    backend = Backend(app)
    app.start()
    sql = "select item from carts"
    bound, other = (backend.live(sql, user=1, tenant=tenant) for tenant in [3, "b"])
    assert bound["id"] != other["id"]
    assert backend.post(sql, tenant="").status_code == 400
    for claims in [{"sub": 1, "org": "b"}, {"sub": 1}, {"sub": 2, "org": 3}]:
        assert page(app, bound, **claims).next("error")["code"] == "not-permitted"
    client = page(app, bound, sub="1", org="3")
    client.next("ack")
    client.send(t="token", token=token(sub="1", org="b"))
    assert client.next("error")["code"] == "not-permitted"

    shared = backend.live(sql, user=None, public=True, tenant=3)
    assert page(app, shared, sub=2, org=3).next("ack")
    assert page(app, shared, sub=2, org=4).next("error")["code"] == "not-permitted"

    unbound = backend.live(sql, user=1)
    assert "pass `tenant`" in page(app, unbound, sub=1, org="c").next("error")["detail"]
    client = page(app, unbound, sub=1)
    client.next("ack")
    client.send(t="token", token=token(sub=1, org="c"))
    assert client.next("error")["code"] == "not-permitted"
    assert page(app, backend.live(sql, user=None, public=True), sub=1, org="c").next("ack")


@only("sqlite")
def test_each_caller_has_its_own_quotas(app, action):
    app.start()

    def subscribe(claims, scope):
        client = Client(app, **claims)
        client.subscribe(scope)
        return client, client.next("ack", "error").get("code")

    for scope in ["query:items", "channel:room?id={}"]:
        held = [subscribe(caller, scope.format(number)) for number, caller in enumerate(CALLERS)]
        assert [code for _, code in held] == [None] * len(CALLERS)
        for alias in ALIASES:
            assert subscribe(alias, scope.format(9))[1] == "subscription-limit"


@only("sqlite")
def test_a_quoted_key_is_opaque(app, action):
    app.start()
    ann = {"sub": "ann"}
    later, earlier = "meter-7@2026-03-01T10:00:30", "meter-7@2026-03-01T10:00:10"
    assert not is_replayed(append(app, ann, 1, later))
    error = append(app, ann, 2, earlier).json()["error"]
    assert (error["code"], error["sequence"]) == ("idempotency-key-superseded", 30)
    assert "ends in `:10`" in error["detail"] and "double quotes" in error["fix"]

    longest = f'"{"a" * 253}:1"'
    for is_retry in [False, True]:
        for key in [f'"{earlier}"', '"payment:1002"', '"payment:1001"', longest, '"', '""']:
            assert is_replayed(append(app, ann, 2, key)) == is_retry, key
        assert is_replayed(app.mutate("renew", {}, longest, **ann)) == is_retry
        headers = bearer(ann) | {"Idempotency-Key": longest}
        event = app.http.post("/v1/channels/room?id=1", json={"event": "ping"}, headers=headers)
        assert is_replayed(event) == is_retry
    for key in ["a" * 256, f'"{"a" * 256}"']:
        assert append(app, ann, 3, key).json()["error"]["code"] == "bad-idempotency-key"
