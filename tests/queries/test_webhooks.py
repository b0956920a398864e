"""Webhooks of each source, on one server."""

import json
import re
import ssl
import subprocess
import threading
import tomllib

import pytest
from live import Client, bearer, only, patch
from waiting import wait_for
from webhook_receiver import FAILING, SECRET, Receiver

SCHEMA = "create table notes (id int primary key, owner text, title text)"
DECLARATIONS = """
[queries.notes]
sql = "select id, title from notes where id < :below order by id"
policy = "claims.sub != null and owner = claims.sub"
[channels.room]
params = { id = "int" }
policy = "claims.sub != null"
events = ["message"]
history = 100
presence = true
[channels.ticks]
policy = "false"
events = ["message"]
"""
PAID = {"type": "paid"}
AS_ADA = 'claims = { sub = "ada" }\n'
OTHER_SECRET = "whsec_" + "QUJD" * 8
SIGN = """openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out cert -subj /CN=receiver
    -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE"""

sqlite = only("sqlite")


@pytest.fixture
def receiver():
    with Receiver() as receiver:
        yield receiver


class Server:
    """A server outside development mode, whose documents are all protected."""

    def __init__(self, app, webhooks):
        self.app = app
        app.sql(SCHEMA)
        app.configure(DECLARATIONS + webhooks)
        paths = ["/**", "/.channels/*", "/.events*/**", "/.holds/**"]
        permissions = [f"--{flag}={path}" for flag in ["read", "publish"] for path in paths]
        _, output = app.run("token", "add", *permissions, "--console")
        self.headers = {"Authorization": f"Bearer {output.split()[0]}"}
        app.start()
        self.wait_until_subscribed()

    def wait_until_subscribed(self):
        """The server itself waits only briefly."""
        wait_for(lambda: all(report["state"] != "starting" for report in self.reports()))

    def send(self, method, path, **options):
        response = self.app.http.request(method, path, headers=self.headers, **options)
        assert response.is_success, response.text
        return response.json()

    def write(self, path):
        self.send("PUT", f"/v1/documents{path}", content="# Tea")

    def emit(self, topic, data):
        self.send("POST", f"/v1/channels/{topic}", json={"event": "message", "data": data})

    def reload(self, webhooks):
        self.app.configure(DECLARATIONS + webhooks)
        result = self.app.run("reload", "--admin", self.app.admin.removeprefix("http://"))
        self.wait_until_subscribed()
        return result

    def reports(self):
        return self.send("GET", "/v1/console/activity")["webhooks"]

    def failure(self, cause):
        """The report of the first webhook, once that is its last error."""
        wait_for(lambda: (self.reports()[0]["last_error"] or {}).get("cause") == cause)
        return self.reports()[0]

    def restart(self):
        self.app.stop()
        self.app.start()
        self.wait_until_subscribed()


def names(items):
    return [item.get("name", item["op"]) for item in items]


def rows_after(items):
    entries = []
    for item in items:
        if item["op"] == "patch":
            patch(entries, item)
        else:
            entries = [(entry["key"], entry["row"]) for entry in item.get("rows", [])]
    return [row["title"] for _, row in entries]


@sqlite
def test_the_items_are_those_of_a_watch_without_heartbeats(app, receiver):
    scopes = {"notes": "doc:/notes/", "orders": "events:acme", "rooms": "channel:room"}
    server = Server(app, "".join(map(receiver.table, scopes, scopes.values(), strict=True)))
    text = 'two\nlines, "quotes" and \u2028'
    writes = {
        "notes": lambda: [server.write("/other.md"), server.write("/notes/thé.md")],
        "orders": lambda: server.send("POST", "/v1/events/acme/orders/1", json=[{"type": "paid"}]),
        "rooms": lambda: [server.emit("room?id=1", 1), server.emit("room?id=2", text)],
    }
    headers = server.headers | {"Accept": "application/x-ndjson"}
    for name, count in {"notes": 1, "orders": 2, "rooms": 3}.items():
        params = {"scope": scopes[name], "observe": "true"}
        with app.http.stream("GET", "/v1/watch", params=params, headers=headers) as watch:
            writes[name]()
            received = b""
            for chunk in watch.iter_bytes():
                received += chunk
                lines = map(json.loads, received.split(b"\n")[:-1])
                expected = [item for item in lines if item.get("op") != "beat"]
                if len(expected) == count:
                    break
        assert receiver.until(name, **expected[-1]) == expected
    request = receiver.attempts[-1]
    assert request.headers["content-type"] == "application/json"
    assert list(request.message) == ["type", "timestamp", "data"]
    assert re.fullmatch(r"[\d-]{10}T[\d:.]+Z", request.message["timestamp"])


@sqlite
def test_joins_and_leaves_name_the_user_and_the_topic(app, receiver):
    Server(app, receiver.table("rooms", "channel:room"))
    client = Client(app, sub="ada")
    client.subscribe("channel:room?id=7")
    assert client.next("presence")["total"] == 1
    receiver.until("rooms", kind="join")
    client.socket.close()
    items = receiver.until("rooms", kind="leave")
    assert [item["kind"] for item in items] == ["sync", "join", "leave"]
    assert items[-1]["topic"] == "channel:room?id=7"
    assert items[-1]["members"][0]["actor"] == "ada"


def test_a_query_has_the_rows_of_its_claims_across_a_crash(app, receiver):
    table = receiver.table("notes", "query:notes?below=9")
    server = Server(app, table + AS_ADA)
    receiver.until("notes", op="snapshot")
    app.sql("insert into notes values (1, 'ada', 'a'), (2, 'bob', 'private'), (3, 'ada', 'b')")
    wait_for(lambda: rows_after(receiver.items("notes")) == ["a", "b"])
    app.stop()
    app.sql("delete from notes where id = 1; insert into notes values (4, 'ada', 'c')")
    app.start()
    wait_for(lambda: rows_after(receiver.items("notes")) == ["b", "c"])
    assert not any(b"private" in request.body for request in receiver.attempts)

    receiver.accepted.clear()
    assert server.reload(table + 'claims = { sub = "bob" }')[0] == 0
    items = receiver.until("notes", op="snapshot")
    assert (names(items), rows_after(items)) == (["gap", "snapshot"], ["private"])
    # The webhook's permissions are its own.
    assert app.http.get("/v1/documents/", headers=bearer({"sub": "ada"})).status_code == 403


@sqlite
def test_a_retry_keeps_its_id_across_a_crash_and_delays_no_other_webhook(app, receiver):
    app.expected_warnings.append(FAILING)
    release = threading.Event()
    with Receiver() as hanging, Receiver() as healthy:
        hanging.respond = lambda request: release.wait() and None
        receiver.always(500)
        tables = [receiver.table("a", "/"), hanging.table("b", "/"), healthy.table("c", "/")]
        server = Server(app, "".join(tables))
        server.write("/1.md")
        server.failure("500")
        server.write("/2.md")
        healthy.until("c", name="/2.md")
        app.stop()
        release.set()
        receiver.always(200)
        app.start()
        assert names(receiver.until("a", name="/2.md")) == ["/1.md", "/2.md"]
    assert len({request.id for request in receiver.attempts}) == 2


@sqlite
def test_what_cannot_be_replayed_is_a_gap(app, receiver):
    app.expected_warnings.append(FAILING)
    app.env["TIDINGS_DOCUMENTS_RING_LEN"] = "16"
    server = Server(app, receiver.table("docs", "/") + receiver.table("ticks", "channel:ticks"))
    receiver.always(503)
    server.write("/first.md")
    server.failure("503")
    for number in range(20):
        server.write(f"/{number}.md")
    receiver.always(200)
    receiver.until("docs", op="gap")
    server.write("/last.md")
    assert names(receiver.until("docs", name="/last.md"))[:2] == ["/first.md", "gap"]
    assert app.metric('webhook_gaps_total{webhook="docs"}') == 1

    assert receiver.items("ticks") == []
    server.restart()
    server.emit("ticks", 1)
    assert receiver.until("ticks", data=1)[0]["op"] == "gap"


@sqlite
def test_a_quiet_scope_resumes_without_a_gap_and_a_restore_gives_one(app, receiver):
    app.env["TIDINGS_DOCUMENTS_RING_LEN"] = "16"
    server = Server(app, receiver.table("quiet", "/quiet/"))
    for number in range(20):
        cursor = server.send("PUT", f"/v1/documents/{number}.md", content="a")["cursor"]
    stored = app.folder / "tidings-data/.tidings/webhooks/quiet"
    wait_for(lambda: f'"{cursor}"' in stored.read_text())
    server.restart()
    server.write("/quiet/a.md")
    assert names(receiver.until("quiet", op="publish")) == ["/quiet/a.md"]

    assert app.run("backup", "copy.tar", "--skip-database")[0] == 0
    app.stop()
    app.env["TIDINGS_SERVE_DATA"] = "restored"
    assert app.run("restore", "copy.tar", "--skip-database")[0] == 0
    app.start()
    assert names(receiver.until("quiet", reason="epoch")) == ["/quiet/a.md", "gap"]


@sqlite
def test_a_restore_gives_one_gap_although_the_event_log_accepts_the_old_cursor(app, receiver):
    def append(name):
        server.send("POST", "/v1/events", json={"appends": [{"name": name, "events": [PAID]}]})
        return names(receiver.until("orders", name=name))

    server = Server(app, receiver.table("orders", "events:acme/orders;op=write"))
    cursor = server.send("GET", "/v1/events/acme/orders")["cursor"]
    stored = app.folder / "tidings-data/.tidings/webhooks/orders"
    wait_for(lambda: stored.exists() and f'"{cursor}"' in stored.read_text())
    assert app.run("backup", "copy.tar", "--skip-database")[0] == 0
    append("acme/orders/lost")
    app.stop()
    app.env["TIDINGS_SERVE_DATA"] = "restored"
    assert app.run("restore", "copy.tar", "--skip-database")[0] == 0
    app.start()
    assert append("acme/orders/1") == ["acme/orders/lost", "gap", "acme/orders/1"]
    server.restart()
    assert append("acme/orders/2").count("gap") == 1


@sqlite
def test_responses_decide_the_next_attempt_and_no_report_has_a_secret(app, receiver):
    app.expected_warnings.append(FAILING)
    table = receiver.table("docs", "/").replace("/hook", "/hook?key=hunter2")
    server = Server(app, table)
    receiver.always(307, {"location": "/elsewhere"})
    server.write("/a.md")
    assert "redirects are not followed" in server.failure("307")["last_error"]["message"]

    receiver.always(429, {"retry-after": "3600"})
    assert server.failure("429")["last_error"]["delay_seconds"] == 3600
    receiver.always(410)
    server.reload(table)
    report = server.failure("410")
    assert (report["state"], report["last_error"]["delay_seconds"]) == ("stopped", None)
    assert report["lag_seconds"] > 0
    assert "docs is failing: the receiver responded with 410" in app.doctor()[1]
    assert app.metric('webhook_last_error_timestamp_seconds{webhook="docs",cause="410"}')

    receiver.always(200, {"content-length": 1 << 40})
    server.reload(table)
    wait_for(lambda: server.reports()[0]["lag_seconds"] == 0)
    assert app.metric('webhook_items_total{webhook="docs"}') == 1
    assert {request.path for request in receiver.attempts} == {"/hook?key=hunter2"}
    printed = app.run("serve", "--print-config")[1]
    assert tomllib.loads(printed)["webhooks"]["docs"]["scope"] == "/"
    shown = json.dumps(report) + app.log() + app.metrics() + printed
    assert "hunter2" not in shown
    assert SECRET.removeprefix("whsec_") not in shown


@sqlite
def test_large_results_fit_a_receivers_limit_also_after_a_crash_between_parts(app, receiver):
    def respond(request):
        if len(request.body) > 100 << 10:
            return 413, {}
        return (503 if len(receiver.accepted) == accepted_max else 204), {}

    def assert_copied(ids):
        wait_for(lambda: rows_after(receiver.items("notes")) == [f"{id:0>900}" for id in ids])
        assert "partial" not in receiver.items("notes")[-1]

    app.expected_warnings.append(FAILING)
    accepted_max = 2
    receiver.respond = respond
    server = Server(app, receiver.table("notes", "query:notes?below=999") + AS_ADA)
    receiver.until("notes", op="snapshot")
    rows = ", ".join(f"({id}, 'ada', printf('%0900d', {id}))" for id in range(400))
    app.sql(f"insert into notes values {rows}")
    server.failure("503")
    app.stop()
    accepted_max = None
    app.start()
    receiver.until("notes", op="gap")
    assert_copied(range(400))
    app.sql("update notes set id = -id where id >= 250")
    assert_copied([*range(399, 249, -1), *range(250)])


@sqlite
def test_a_roster_has_more_members_than_a_client_gets(app, receiver):
    server = Server(app, receiver.table("joins", "channel:room"))
    users = {f"{number:0>200}" for number in range(300)}
    clients = [Client(app, sub=user) for user in users]
    for client in clients:
        client.subscribe("channel:room?id=1")

    def users_in(name):
        return {member["actor"] for item in receiver.items(name) for member in item["members"]}

    wait_for(lambda: users_in("joins") == users)
    server.reload(
        receiver.table("one", "channel:room?id=1") + receiver.table("all", "channel:room")
    )
    wait_for(lambda: users_in("one") == users_in("all") == users)
    assert [item["kind"] for item in receiver.items("one")] == ["sync", "join"]


@sqlite
def test_a_receivers_certificate_is_verified(app):
    app.expected_warnings.append(FAILING)
    subprocess.run(SIGN.split(), cwd=app.folder, check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(app.folder / "cert", app.folder / "key")
    with Receiver(tls) as receiver:
        server = Server(app, receiver.table("docs", "/"))
        server.write("/a.md")
        assert "certificate" in server.failure("connection")["last_error"]["message"]
        app.env["SSL_CERT_FILE"] = str(app.folder / "cert")
        server.restart()
        receiver.until("docs", name="/a.md")


@sqlite
def test_a_rejected_large_request_is_reported_with_its_size(app, receiver):
    app.expected_warnings.append(FAILING)
    server = Server(app, receiver.table("notes", "query:notes?below=9") + AS_ADA)
    receiver.until("notes", op="snapshot")
    receiver.always(400)
    title = "x" * (300 << 10)
    app.sql(f"insert into notes values (1, 'ada', '{title}')")
    assert "a body of 300 KiB" in server.failure("400")["last_error"]["message"]
    # It is too large to be stored, so the query starts again.
    app.stop()
    receiver.always(200)
    app.start()
    receiver.until("notes", op="gap")
    wait_for(lambda: rows_after(receiver.items("notes")) == [title])


@sqlite
def test_a_reload_adds_pauses_and_rotates_without_a_loss(app, receiver):
    server = Server(app, "")
    ticks = receiver.table("ticks", "channel:ticks")
    docs = receiver.table("docs", "/")
    assert "webhooks.ticks" in server.reload(ticks + docs)[1]
    ticks = ticks.replace(SECRET, f"{OTHER_SECRET}, {SECRET}")
    server.reload(ticks)
    assert [report["name"] for report in server.reports()] == ["ticks"]
    server.write("/paused.md")
    for number, receiver.secret in enumerate([OTHER_SECRET, SECRET]):
        server.emit("ticks", number)
        assert len(receiver.until("ticks", data=number)) == number + 1

    assert server.reload(ticks + docs.replace("http", "ftp"))[0] == 2
    app.expected_warnings.append("reload failed")
    assert receiver.items("docs") == []
    server.reload(ticks + docs)
    assert names(receiver.until("docs", op="publish")) == ["/paused.md"]


@sqlite
def test_check_names_each_mistake(app, receiver):
    app.sql(SCHEMA)
    valid = receiver.table("my-hook", "channel:room")
    for old, new, message in [
        ("channel:room", "channel:rom", ":2: webhooks.my-hook.scope: the configuration has no ["),
        ("channel:room", "channel:room?number=1", "the param `id` is missing"),
        ("channel:room", "hold:room", "a scope starts with"),
        ("channel:room", "doc:/a/../b", "webhooks.my-hook.scope"),
        ("channel:room", "events:acme;op=nothing", "webhooks.my-hook.scope"),
        ("channel:room", "query:note", "no [queries.note]"),
        ("channel:room", "query:notes?above=1", "above"),
        ("channel:room", "query:notes?below=1", "give it the claims"),
        ("url =", AS_ADA + "url =", "remove the claims"),
        ("http://", "", ":3: webhooks.my-hook.url: expected an http"),
        ("http://", "http://ada:hunter2@", "remove the user name"),
        (SECRET, "hunter2", ":4: webhooks.my-hook.secret: expected `whsec_`"),
        (SECRET, "whsec_hunter22", "at least 24 bytes"),
        ("secret =", "secrets =", "unknown key"),
        (".my-hook", "", "give the webhook a name"),
        ("my-hook", '"../up"', "letters, digits"),
        ("secret =", "#", "TIDINGS_WEBHOOKS_MY_HOOK_SECRET"),
    ]:
        app.configure(valid.replace(old, new) + DECLARATIONS)
        status, output = app.run("check")
        assert (status, message in output, "hunter2" in output) == (2, True, False), output
    assert app.run("token", "add", "--console")[0] == 0
    app.env["TIDINGS_WEBHOOKS_MY_HOOK_SECRET"] = SECRET + "\r\n"
    status, output = app.run("check")
    assert (status, "webhooks: 1" in output) == (0, True), output
