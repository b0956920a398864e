"""The application's login cookie as claims: against a mock, and against Django."""

import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Event, Thread

import httpx
import pytest
from live import bearer, only
from waiting import PATIENCE_S, wait_for
from websockets.exceptions import InvalidStatus
from websockets.sync.client import connect

ORIGIN = "https://app.example"
SCHEMA = """
create table tasks (id integer primary key, owner integer);
insert into tasks values (1, 1), (2, 2);
"""
CONFIG = """
[serve]
origins = ["{origin}"]
[auth.session]
url = "{url}/session"
cookies = ["sessionid", "team"]
subject = "{subject}"
claims = {{ role = "user.role", staff = "staff" }}
ttl = "{ttl}"
[entities.task]
table = "tasks"
shape = "owner = claims.sub"
[queries.mine]
sql = "select id from tasks order by id"
policy = "owner = claims.sub or claims.role = 'admin'"
[mutations.add]
sql = "insert into tasks values (:id, claims.sub)"
policy = "claims.sub != null"
[mutations.act]
action = "{url}/action"
policy = "claims.sub != null"
[channels.room]
policy = "claims.sub != null"
publish = "claims.sub != null"
events = ["ping"]
[events.policy]
read = "claims.sub != null and params.org == 'acme'"
"""


def user(subject, **members):
    return 200, json.dumps({"user": {"id": subject, **members}})


def cookie(session):
    return {"Cookie": f"sessionid={session}", "Origin": ORIGIN}


ANN = cookie("ann")


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.calls.append(self.headers["Cookie"])
        self.server.last_headers = self.headers
        session = self.headers["Cookie"].split(";")[0].split("=")[1]
        if session.startswith("held"):
            self.server.released.wait(PATIENCE_S)
        self.respond(*self.server.sessions.get(session, (200, "null")))

    def do_POST(self):
        params = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.respond(params.get("status", 200), json.dumps({"cookie": self.headers["Cookie"]}))

    def respond(self, status, body, set_cookie=None):
        if status:
            self.send_response_only(status)
            self.send_header("Location", "/session")
            if set_cookie:
                self.send_header("Set-Cookie", set_cookie)
            self.end_headers()
            self.wfile.write(body.encode())


class Site(ThreadingHTTPServer):
    """Responds with `sessions`. Those named `held…` wait until `released` is set."""

    request_queue_size = 128

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.sessions = {"ann": user(1), "bob": user(2)}
        self.calls = []
        self.released = Event()


@pytest.fixture
def site():
    """A test with a short `ttl` requests this before `app`, so that the server stops first."""
    with Site() as site:
        Thread(target=site.serve_forever, args=[0.01], daemon=True).start()
        yield site
        site.released.set()
        site.shutdown()


def start(app, url, ttl="1h", origin=ORIGIN, subject="user.id"):
    app.sql(SCHEMA)
    app.start(CONFIG.format(url=url, ttl=ttl, origin=origin, subject=subject))


def claims(app, headers):
    return app.http.get("/v1/whoami", headers=headers).json().get("claims")


def ids(result):
    return [entry["row"]["id"] for entry in result["rows"]]


def post(app, mutation, headers, **params):
    return app.http.post(f"/v1/mutations/{mutation}", json=params, headers=headers)


def subscribe(app, headers, since=None):
    url = app.url.replace("http", "ws") + "/v1/socket"
    socket = connect(url, additional_headers=headers, legacy=True)
    socket.send(json.dumps({"t": "hello", "v": 1}))
    socket.send(json.dumps({"t": "subscribe", "id": "1", "scope": "query:mine", "since": since}))
    return socket


def receive(socket, kind):
    while (frame := json.loads(socket.recv(PATIENCE_S)))["t"] != kind:
        assert frame["t"] not in ("error", "reconnect"), frame
    return frame


def mcp(app, method, **params):
    message = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
    accept = {"Accept": "application/json, text/event-stream"}
    return app.http.post("/mcp", json=message, headers=ANN | accept)


def test_a_cookie_with_a_numeric_subject_reads_and_writes_like_a_jwt(app, site):
    start(app, site.url)
    with subscribe(app, ANN) as socket:
        assert ids(receive(socket, "snapshot")) == [1]
        key = {"Idempotency-Key": "the-same"}
        assert post(app, "add", cookie("bob") | key, id=3).is_success
        assert post(app, "add", ANN | key, id=4).is_success
        assert [entry["row"] for entry in receive(socket, "patch")["set"]] == [{"id": 4}]
    response = app.http.get("/v1/queries/mine", headers=ANN)
    assert ids(response.json()) == ids(app.get("mine", sub=1).json()) == [1, 4]
    assert "private" in response.headers["Cache-Control"]
    shape = app.http.get("/v1/shape?table=tasks&offset=-1", headers=ANN).json()
    assert [message["value"]["id"] for message in shape if "value" in message] == ["1", "4"]
    assert app.http.post("/v1/channels/room", json={"event": "ping"}, headers=ANN).is_success
    assert app.http.get("/v1/watch?scope=events:other/a/1", headers=ANN).status_code == 403
    assert app.http.get("/v1/webtransport", headers=ANN).status_code == 404
    mcp(app, "tools/call", name="mutate_add", arguments={"id": 5})
    assert app.select("select owner from tasks where id = 5") == [{"owner": 1}]
    assert site.calls == ["sessionid=ann", "sessionid=bob"]


@only("sqlite")
def test_only_listed_cookies_and_members_are_used(app, site):
    site.sessions["ann"] = user("a", role="admin", email="ann@app.example")
    start(app, site.url)
    for name in ["sessionid", "__Secure-sessionid", "__Host-sessionid"]:
        headers = ANN | {"Cookie": f"other=1; {name}=ann; xsessionid=2; __Host-team=7"}
        assert claims(app, headers) == {"sub": "a", "role": "admin"}
        forwarded = post(app, "act", headers).json()["result"]["cookie"]
        assert forwarded == site.calls[-1] == f"{name}=ann; __Host-team=7"
    assert claims(app, {"Cookie": "other=1"}) == {}
    assert claims(app, ANN | bearer({"sub": "b"}))["sub"] == "b"
    assert post(app, "act", ANN | bearer({"sub": "b"})).json()["result"] == {"cookie": None}
    assert len(site.calls) == 3
    assert post(app, "act", ANN, status=401).status_code == 401


@only("sqlite")
def test_a_response_is_a_sign_out_or_a_temporary_failure_and_is_never_logged(app, site):
    app.env["TIDINGS_LOG"] = "trace"
    start(app, site.url)
    body = user(1)[1]
    signed_out = [(status, body) for status in [302, 307, 401, 403]]
    signed_out += [(200, "null"), (200, "{}"), (200, "[]"), (204, "")]
    signed_out += [user(subject) for subject in [None, "", False, {}]]
    failures = [(200, "<p>hunter2"), (200, body[:-1]), (200, body + " " * 2**20), (None, "")]
    failures += [(status, body) for status in [400, 404, 429, 500, 503]]
    app.expected_warnings += ["auth.session.url failed", "no user ID at auth.session.subject"]
    for number, response in enumerate(signed_out + failures):
        site.sessions[f"hunter2-{number}"] = response
        refused = post(app, "add", cookie(f"hunter2-{number}"), id=9)
        expected = (401, "unauthorized") if response in signed_out else (503, "login-unavailable")
        assert (refused.status_code, refused.json()["error"]["code"]) == expected, number
        assert len(site.calls) == number + 1
    assert "auth.session.url failed" in app.log()
    assert app.log().count("no user ID at auth.session.subject") == 1
    assert "hunter2" not in app.log() + app.metrics()


@only("sqlite")
@pytest.mark.parametrize("origin", [ORIGIN, "*"])
@pytest.mark.parametrize("is_dev", [False, True])
def test_a_cookie_is_ignored_from_other_origins(app, site, origin, is_dev):
    app.env["TIDINGS_SERVE_DEV"] = str(is_dev)
    start(app, site.url, origin=origin)
    bare = {"Cookie": ANN["Cookie"]}
    assert claims(app, bare) == claims(app, bare | {"Origin": app.url}) == {"sub": 1}
    assert post(app, "add", bare, id=9).status_code == 401
    for relation in ["cross-site", "same-site"]:
        assert not claims(app, bare | {"Sec-Fetch-Site": relation})
    app.expected_warnings.append("is not allowed on host")
    for other in ["https://other.example", "http://localhost:1", "null"]:
        headers = bare | {"Origin": other, "Content-Type": "text/plain"}
        assert not claims(app, headers)
        assert post(app, "add", headers, id=9).status_code == (403 if is_dev else 401)
        with pytest.raises(InvalidStatus, match="403"):
            subscribe(app, headers)


def open_streams(app, stack):
    """Opens Ann's streams: three watches, a shape and an MCP session."""
    client = {"name": "test", "version": "1"}
    hello = mcp(app, "initialize", protocolVersion="2025-11-25", capabilities={}, clientInfo=client)
    headers = ANN | {"Mcp-Session-Id": hello.headers["Mcp-Session-Id"]}
    shape = app.http.get("/v1/shape?table=tasks&offset=-1", headers=ANN).headers
    position = f"offset={shape['electric-offset']}&handle={shape['electric-handle']}"
    scopes = ["query:mine", "channel:room", "events:acme/a/1"]
    paths = [f"/v1/watch?scope={scope}" for scope in scopes]
    paths += [f"/v1/shape?table=tasks&live=true&live_sse=true&{position}", "/mcp"]
    streams = [stack.enter_context(app.http.stream("GET", path, headers=headers)) for path in paths]
    for stream in streams:
        assert stream.is_success, stream.read()
        assert {"private", "no-store"} & set(stream.headers["Cache-Control"].split(", "))
    return streams


@only("sqlite")
@pytest.mark.parametrize(
    ("response", "reason", "visible"),
    [
        ((401, ""), "signed-out", []),
        (user(1), "login-changed", [1]),
        ((500, ""), "login-unavailable", [1]),
    ],
)
def test_open_connections_end_with_their_login(site, app, response, reason, visible):
    site.sessions["ann"] = user(1, role="admin")
    start(app, site.url, ttl="3s")
    with ExitStack() as stack:
        bob = stack.enter_context(subscribe(app, cookie("bob")))
        ann = stack.enter_context(subscribe(app, ANN))
        assert ids(receive(ann, "snapshot")) == [1, 2]
        streams = open_streams(app, stack)
        if reason == "login-unavailable":
            app.expected_warnings.append("auth.session.url failed")
        site.sessions["ann"] = response
        ended = receive(ann, "reconnect")
        assert ended["reason"] == reason
        bodies = [stream.read().decode() for stream in streams]
        assert all(reason in body for body in bodies[:3]), bodies
        if reason == "login-unavailable":
            refused = app.http.get("/v1/queries/mine", headers=ANN)
            assert (refused.status_code, refused.headers["Retry-After"]) == (503, "1")
            assert app.http.get("/livez", headers=ANN).is_success
            site.sessions["ann"] = user(1)
            wait_for(lambda: claims(app, ANN))
        with subscribe(app, ANN, since=ended["cursors"]["query:mine"]) as resumed:
            assert ids(receive(resumed, "snapshot")) == visible
        app.sql("insert into tasks values (3, 2)")
        receive(bob, "patch")


@only("sqlite")
def test_a_cookie_that_a_lookup_replaces_is_sent_again_only_by_the_browser(site, app):
    start(app, site.url, ttl="2s")
    app.expected_warnings.append("pages must reconnect")
    site.sessions["ann"] = (*user(1), "sessionid=rotated; Path=/")
    for count in [1, 2]:
        with subscribe(app, ANN) as socket:
            assert receive(socket, "hello")["login"] is True
            assert ids(receive(socket, "snapshot")) == [1]
            assert receive(socket, "reconnect")["reason"] == "login-changed"
        assert len(site.calls) == count
    assert app.log().count("pages must reconnect") == 1
    with subscribe(app, cookie("unknown")) as socket:
        assert "login" not in receive(socket, "hello")


@only("sqlite")
def test_lookups_are_marked_and_one_that_extends_the_session_is_reported(site, app):
    site.sessions["bob"] = (*user(2), "csrf=1")
    site.sessions["ann"] = (*user(1), "sessionid=ann; Max-Age=60")
    start(app, site.url, ttl="2s")
    assert claims(app, cookie("bob"))
    assert site.last_headers["Tidings-Lookup"] == "true"
    assert site.last_headers["X-Requested-With"] == "XMLHttpRequest"
    assert "a lookup has set" not in app.log()
    app.expected_warnings.append("keeps an idle session alive")
    with subscribe(app, ANN) as socket:
        wait_for(lambda: site.calls.count("sessionid=ann") >= 3)
        app.sql("insert into tasks values (3, 1)")
        receive(socket, "patch")
    assert app.log().count("keeps an idle session alive") == 1


@only("sqlite")
def test_a_login_names_its_tenant(app, site):
    site.sessions |= {"a": user(1, role="a"), "b": user(1, role="b")}
    app.env["TIDINGS_AUTH_TENANT_CLAIM"] = "role"
    start(app, site.url)
    for session in "ab":
        response = post(app, "act", cookie(session) | {"Idempotency-Key": "k"})
        assert response.json()["result"] == {"cookie": f"sessionid={session}"}


@only("sqlite")
def test_lookups_are_shared_and_unknown_cookies_do_not_delay_refreshes(site, app):
    site.sessions["held0"] = user(2)
    start(app, site.url, ttl="2s")

    def held_calls():
        return [call for call in site.calls if "held" in call]

    sessions = ["held0"] * 20 + [f"held{number}" for number in range(1, 40)]
    with subscribe(app, ANN), ThreadPoolExecutor(len(sessions)) as pool:
        results = pool.map(lambda session: claims(app, cookie(session)), sessions)
        wait_for(lambda: len(held_calls()) >= 16 and site.calls[-1] == "sessionid=ann")
        assert len(held_calls()) == 16
        site.released.set()
        assert list(results) == [{"sub": 2}] * 20 + [{}] * 39
    assert len(held_calls()) == 40


@only("sqlite")
@pytest.mark.parametrize("is_dev", [False, True])
def test_dev_user_tokens_work_only_in_development_mode(app, site, is_dev):
    app.env["TIDINGS_SERVE_DEV"] = str(is_dev)
    start(app, site.url)
    for name in ["ann", "ann.lee@app.example", ""]:
        expected = {"sub": name} if is_dev and name else None
        assert claims(app, {"Authorization": f"Bearer dev-user:{name}"}) == expected


@only("sqlite")
def test_invalid_settings_name_their_key(app):
    valid = {"url": '"http://127.0.0.1:1/"', "cookies": '["sid"]'}
    for key, values in {
        "url": ['"/session"', '"localhost:3000"', '"http://a:b@localhost/"'],
        "cookies": ["[]", '["sid=1"]', '["sid*"]'],
        "subject": ['"user."'],
        "claims": ['["role"]', "{ role = 1 }", '{ role = "" }', '{ sub = "id" }'],
        "ttl": ["600", '"0s"', '"2d"'],
    }.items():
        for value in values:
            lines = [f"{name} = {text}" for name, text in (valid | {key: value}).items()]
            app.configure("\n".join(["[auth.session]", *lines]))
            status, output = app.run("serve", "--print-config")
            assert status != 0, value
            assert f"auth.session.{key}" in output


@pytest.fixture
def django_url(app):
    command = [sys.executable, Path(__file__).with_name("login_site.py"), app.folder / "app.db"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        try:
            yield f"http://127.0.0.1:{int(process.stdout.readline())}"
        finally:
            process.kill()


@only("sqlite")
def test_django_login(app, django_url):
    # Django stops first, perhaps during a refresh.
    app.expected_warnings.append("auth.session.url failed")
    start(app, django_url, ttl="3s", subject="sub")
    with httpx.Client(base_url=django_url, timeout=PATIENCE_S) as browser:
        csrf = {"Cookie": f"csrftoken={'a' * 32}", "X-CSRFToken": "a" * 32}
        form = {"username": "ann", "password": "secret"}
        browser.post("/accounts/login/", data=form, headers=csrf)
        headers = cookie(browser.cookies["sessionid"])
        expiry = app.select("select expire_date from django_session")
        assert claims(app, headers) == {"sub": 1, "staff": False}
        assert app.select("select expire_date from django_session") == expiry
        assert post(app, "act", headers).json()["result"] == {"user": "ann"}
        with subscribe(app, headers) as socket:
            assert ids(receive(socket, "snapshot")) == [1]
            browser.post("/accounts/logout/", headers={"X-CSRFToken": browser.cookies["csrftoken"]})
            assert receive(socket, "reconnect")["reason"] == "signed-out"
    assert post(app, "add", headers, id=9).status_code == 401
