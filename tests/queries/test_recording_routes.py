"""Who can make and watch a recording, what the routes refuse, and how a subscription ends."""

import http.client
import json
import re
import subprocess
from contextlib import closing

import httpx
import pytest
from live import bearer, only
from recorder import Page, Recorder, Socket, add_token
from waiting import PATIENCE_S, wait_for, wait_or_kill
from websockets.exceptions import InvalidStatus

SCHEMA = "create table tasks (id int primary key, title text); insert into tasks values (1, 'a')"
FOREIGN = "http://shop.example"
LOBBY = '[channels.lobby]\npolicy = "true"\nevents = ["message"]\npublish = "true"\n'
SECRET = "hunter2"

pytestmark = only("sqlite")


@pytest.fixture
def recorder(app):
    app.sql(SCHEMA)
    return Recorder.start(app, LOBBY + "[recordings]")


def start_dev(app, *arguments):
    """Runs `tidings dev`, whose addresses are free ports."""
    command = [app.env["TIDINGS_BIN"], "dev", *arguments]
    command += [f"--{name}=127.0.0.1:0" for name in ["http", "mark", "admin"]]
    with (app.folder / "log").open("w") as log:
        app.process = subprocess.Popen(command, cwd=app.folder, stderr=log)
    app.url = wait_for(lambda: re.search(r"API +(http://[\d.:]+)", app.log()))[1]
    app.http = httpx.Client(base_url=app.url, timeout=PATIENCE_S)
    return Recorder(app)


def refusal(response):
    error = response.json()["error"]
    return response.status_code, error["code"], error.get("detail", "")


def test_only_a_token_that_was_created_to_record_can_record(app):
    app.sql(SCHEMA)
    app.configure("[recordings]")
    strongest = add_token(app, "--sql", "--console", "--read", "/**", "--publish", "/**")
    recorder = Recorder.start(app)
    recording_id = recorder.post()
    callers = [({}, 401), (bearer({"sub": "ann"}), 401), (strongest, 403)]
    for headers, status in callers:
        for method, path in [("POST", ""), ("PUT", f"/{recording_id}")]:
            response = app.http.request(
                method, f"/v1/recordings{path}", content="not JSON", headers=headers
            )
            assert response.status_code == status
            assert "tidings token add --record" in response.text
    live = app.http.post("/v1/live", json={"sql": "select 1"}, headers=recorder.headers)
    assert live.status_code == 403
    tokens = json.loads(app.run("token", "list", "--json")[1].splitlines()[0])["tokens"]
    assert sorted((token["sql"], token["record"]) for token in tokens) == [
        (False, True),
        (True, False),
    ]
    assert (app.folder / "tidings-data/.tidings/tokens.toml").read_text().count("record") == 1


def test_a_reload_turns_the_routes_on_and_off(app):
    recorder = Recorder.start(app, "# Nothing is declared.")

    def post():
        return app.http.post("/v1/recordings", headers=recorder.headers)

    def reload(config):
        app.configure(config)
        code, output = app.run("reload", "--admin", app.admin.removeprefix("http://"))
        assert code == 0, output
        assert "restart" not in output

    assert post().status_code == 404
    assert "add `[recordings]`" in post().text
    reload('[recordings]\nmax_age = "10m"\nrefetch_budget = 2')
    assert post().status_code == 201
    reload("[recordings]\ntables = []")
    assert post().status_code == 404


def test_a_printed_configuration_keeps_recordings_as_they_are(app):
    for config, tables in [("", "[]"), ("[recordings]", '["*"]')]:
        app.configure(config)
        printed = app.run("serve", "--print-config")[1]
        (app.folder / "tidings.toml").write_text(printed)
        again = app.run("serve", "--print-config")[1].split("[recordings]\n")[1]
        assert re.search(r"\ntables = (.*)", again)[1] == tables
        assert '\nmax_age = "1h"\n' in again


@pytest.mark.parametrize(
    "line",
    [
        "max_age = 3600",
        'max_age = "10ms"',
        "refetch_budget = 0",
        "refetch_budget = nan",
        'verify_after = "10ms"',
    ],
)
def test_a_setting_that_cannot_work_is_refused(app, line):
    app.configure(f"[recordings]\n{line}")
    code, output = app.run("serve", "--check")
    assert code != 0
    assert f"recordings.{line.split()[0]}" in output


def test_the_doctor_misses_a_token_that_can_record(app):
    app.configure("[recordings]")
    assert "add --record" in app.run("doctor")[1]
    add_token(app, "--record")
    assert "add --record" not in app.run("doctor")[1]


def test_dev_records_without_a_file_but_not_for_a_foreign_page(app):
    app.sql(SCHEMA)
    recorder = start_dev(app, "--database", app.database)
    assert f"TIDINGS_URL={app.url}" in app.log()
    foreign = {"Origin": FOREIGN}
    recording_id = recorder.record(recorder.statement("select title from tasks"))
    page = Page(app, recording_id, Socket(app, origin=FOREIGN))
    app.sql("update tasks set title = 'b'")
    assert page.last_reason() == "changed"

    app.expected_warnings.append("is not allowed on host")
    attempts = [
        ("POST", "/v1/recordings"),
        ("PUT", f"/v1/recordings/{recording_id}"),
        ("PUT", "/v1/recordings/script.js"),
        ("GET", "/v1/watch?scope=/"),
        ("GET", "/v1/watch?scope=recording:a&scope=/"),
        ("GET", "/v1/documents/v1/watch?scope=recording:a"),
        ("GET", "/v1/documents/v1/socket?only=recordings"),
    ]
    for method, path in attempts:
        response = app.http.request(method, path, headers=foreign)
        assert refusal(response)[:2] == (403, "foreign-origin"), path
        assert "Access-Control-Allow-Origin" not in response.headers
    rebound = app.http.get("/v1/watch?scope=recording:a", headers={"Host": "shop.example"})
    assert refusal(rebound)[:2] == (421, "foreign-host")
    assert page.socket.request("subscribe", scope="doc:/")["code"] == "not-permitted"


def test_dev_leaves_recordings_to_a_file_that_names_the_database(app):
    app.configure("")
    start_dev(app)
    assert app.http.post("/v1/recordings").status_code == 404


def test_dev_keeps_its_keys_out_of_git(app):
    app.sql(SCHEMA)
    start_dev(app, "--database", app.database, "--data", "state")
    git = ["git", "-C", app.folder]
    subprocess.run([*git, "init", "--quiet"], check=True)
    status = subprocess.check_output([*git, "status", "--porcelain", "--ignored"], text=True)
    assert "!! state/" in status.splitlines()


def test_a_socket_of_any_origin_gets_recordings_and_nothing_else(app, recorder):
    ignored = {"Authorization": "Bearer unknown"}
    socket = Socket(app, origin=FOREIGN, additional_headers=ignored)
    assert Page(app, "unavailable", socket).reason() == "expired"
    for frame in [
        {"t": "beat"},
        {"t": "token", "token": bearer({"sub": "a"})["Authorization"][7:]},
    ]:
        socket.send(**frame)
        for scope in ["/", "doc:/", "channel:lobby", "query:a", "live:a", "events:a/b", "hold:a"]:
            assert socket.request("subscribe", scope=scope)["t"] == "error", scope
        refused = socket.request("publish", channel="lobby", event="message", data=1)
        assert "only=recordings" in refused["detail"]

    app.expected_warnings.append("is not allowed on host")
    for query in ["", "?only=other", "?only=recordings&only=other"]:
        with pytest.raises(InvalidStatus, match="403"):
            Socket(app, query, origin=FOREIGN)
    with pytest.raises(InvalidStatus, match="400"):
        Socket(app, "?only=other")


def test_an_event_stream_of_any_origin_ends_after_the_last_item(app, recorder):
    headers = {"Origin": FOREIGN, "Accept": "text/event-stream"}
    response = app.http.get("/v1/watch?scope=recording:unavailable", headers=headers)
    assert response.headers["Access-Control-Allow-Origin"] == "*"
    assert "Access-Control-Allow-Credentials" not in response.headers
    assert re.findall(r"event: (.*)", response.text) == ["beat", "refetch", "closing"]
    assert re.findall(r'"reason":"(\w+)"', response.text) == ["expired", "finished"]


def test_the_last_item_frees_its_slot_and_leaves_the_socket_open(app):
    app.env["TIDINGS_LIMITS_WEB_WATCHES_PER_SOCKET"] = "2"
    Recorder.start(app, LOBBY + "[recordings]")
    socket = Socket(app, "")
    socket.subscribe("channel:lobby")
    for number in range(5):
        assert Page(app, f"unknown{number}", socket).reason() == "expired"
    socket.send(t="publish", id="p", channel="lobby", event="message", data=1)
    while (frame := socket.receive())["t"] != "events":
        assert frame["t"] in ("ack", "beat")


def test_the_watch_command_exits_after_the_last_item(app, recorder):
    recording_id = recorder.record(recorder.statement("select title from tasks"))
    command = [app.env["TIDINGS_BIN"], "watch", "--url", app.url, f"recording:{recording_id}"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as watch:
        assert b"watching" in watch.stderr.readline()
        app.sql("update tasks set title = 'b'")
        assert wait_or_kill(watch) == 0
        assert watch.stdout.read().split()[-2:] == [b"refetch", b"changed"]


def test_an_invalid_body_is_refused_without_repeating_its_values(app, recorder):
    def of(*statements, **members):
        return json.dumps({"statements": statements, **members}, separators=(",", ":"))

    one = {"sql": f"select '{SECRET}'"}
    cases = [
        ("", 400, "EOF"),
        (f'"{SECRET}"', 400, "expected an object with `statements`"),
        ("{}", 400, "missing field `statements`"),
        (of(one["sql"]), 400, "expected an object with `sql`"),
        (of(one | {"params": f"{SECRET}, expected {SECRET}"}), 400, "expected a sequence"),
        (of(one | {"connection": -1}), 400, "column"),
        (of(one, one | {"connection": 1}), 400, "statements[1].connection"),
        (of(one | {"connection": 2}, connections=[{}, {}]), 400, "has 2 entries"),
        (of(one | {"part": ""}), 400, "statements[0].part"),
        (of(one | {"part": SECRET * 100}), 400, "statements[0].part"),
        (of(name=f"{SECRET}\n"), 400, "`name`"),
        (of(name=SECRET * 200), 400, "`name`"),
        (of(max_age_s=0), 400, "`max_age_s`"),
        (of(duration_ms=-1), 400, "`duration_ms`"),
        (of(one | {"params": "deep"}).replace('"deep"', "[" * 5000 + "]" * 5000), 400, "recursion"),
        (of(*[one] * 1001), 413, "1001 entries"),
        (of(tables=["a"] * 1001), 413, "`tables`"),
        (of(one | {"params": [0] * 1_000_000}), 413, "without `params`"),
        (of(connections=[{}] * 600_000), 413, "without `params`"),
    ]
    path = f"/v1/recordings/{recorder.post()}"
    for body, status, expected in cases:
        response = app.http.put(path, content=body, headers=recorder.headers)
        assert response.status_code == status, body[:80]
        assert expected in refusal(response)[2]
        assert SECRET not in response.text
    assert recorder.try_put("unavailable").status_code == 404
    bad_name = app.http.post("/v1/recordings", json={"name": 7}, headers=recorder.headers)
    assert refusal(bad_name)[:2] == (400, "bad-body")

    largest = "\ufeff" + of(*[one] * 1000, max_age_s=1e300, duration_ms=1e300, later_member=1)
    for _ in range(2):
        assert app.http.put(path, content=largest, headers=recorder.headers).status_code == 204
    assert app.http.put(path, content=of(), headers=recorder.headers).status_code == 400


def test_a_body_that_is_too_long_is_refused_before_it_is_sent(app, recorder):
    connection = http.client.HTTPConnection(app.url.removeprefix("http://"), timeout=PATIENCE_S)
    with closing(connection):
        headers = recorder.headers | {"Content-Length": str((2 << 20) + 1)}
        connection.request("PUT", f"/v1/recordings/{recorder.post()}", headers=headers)
        assert connection.getresponse().status == 413


def test_a_malformed_scope_is_refused(app, recorder):
    socket = Socket(app)
    for target in ["", "a b", "a/", "a/\n", "a" * 129, "a/" + "b" * 201]:
        assert socket.request("subscribe", scope=f"recording:{target}")["code"] == "bad-scope"


@pytest.mark.parametrize("is_dev", [False, True])
def test_only_a_development_server_names_what_it_does_not_follow(app, is_dev):
    app.sql(SCHEMA)
    app.expected_warnings.append("not followed")
    recorder = start_dev(app, "--database", app.database) if is_dev else Recorder.start(app)
    page = recorder.view(f"select '{SECRET}' from missing")
    page.socket.drain()
    frames = [frame for frame in page.socket.received if json.loads(frame)["t"] == "warnings"]
    assert len(frames) == is_dev
    assert all("missing" in frame and SECRET not in frame for frame in frames)


@pytest.mark.parametrize("first_statements", [[], ["select * from tasks"]])
def test_the_log_reports_a_recorder_that_sees_no_statement(app, recorder, first_statements):
    recorder.record(*map(recorder.statement, first_statements))
    for _ in range(20):
        recorder.record()
    app.stop()
    assert app.log().count("call `record`") == (0 if first_statements else 1)
