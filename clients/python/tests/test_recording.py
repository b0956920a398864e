"""The parts of a recorder that do not depend on a framework."""

import json
import logging
import os
import socket
import ssl
import subprocess
import sys
import threading
from contextlib import closing
from functools import partial
from http.client import HTTPException
from pathlib import Path

import pytest
from recordings_mock import RecordingsMock
from tidings.recording import configuration, connection
from tidings.recording.allowance import find_writes
from tidings.recording.calls import classify
from tidings.recording.recorder import PLACEHOLDER, Recorder
from tidings.recording.renewal import InitialSession, is_resent
from tidings.recording.sessions import Session, forget_descriptions
from tidings.recording.spare_cookie import spare_cookie, with_spare_cookies
from tidings.recording.statements import Statements
from tidings.recording.text import Kind, outline, split, write_outline
from waiting import PATIENCE_S, wait_for

BODY_BYTES_MAX = 2 * 1024 * 1024
VECTORS = json.loads((Path(__file__).parents[2] / "sql-vectors.json").read_text("utf-8"))
STATEMENTS = VECTORS["statements"] + VECTORS["mysql"]["statements"]
VARIABLES = json.loads((Path(__file__).parents[2] / "settings-vectors.json").read_text("utf-8"))


def warnings(caplog):
    return [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING]


def wait_until_live(recorder):
    return wait_for(lambda: (found := recorder.start("/").id) != PLACEHOLDER and found)


@pytest.mark.parametrize("vector", STATEMENTS, ids=lambda vector: vector["text"])
def test_statements_are_classified_as_in_every_recorder(vector):
    [part] = classify(vector["text"], vector["dialect"])
    assert part.kind.name.lower() == vector["kind"]
    assert part.changes_session == (vector["effect"] == "changed")
    assert part.ends_transaction == (vector["effect"] == "transaction_end")
    if part.kind is Kind.WRITE:
        sent = write_outline(part.sql, vector["dialect"], vector.get("sql_mode", ""))
        assert sent.split() == vector["outline"].split()


@pytest.mark.parametrize("vector", VECTORS["writes"], ids=lambda vector: vector["text"])
def test_writes_are_found_as_in_every_recorder(vector):
    assert list(map(list, find_writes(vector["text"], vector["dialect"]))) == vector["writes"]


@pytest.mark.parametrize("name", VARIABLES["variables"])
def test_variables_are_read_as_in_every_recorder(name):
    for form in VARIABLES["variables"][name]:
        value, problem = configuration.parse(name, form["text"])
        assert value == form["value"], form
        assert (problem and problem.split()[0]) == (name if form.get("is_wrong") else None), form


@pytest.mark.parametrize("script", VECTORS["scripts"] + VECTORS["mysql"]["scripts"])
def test_a_script_is_split_outside_of_strings_and_comments(script):
    parts = split(script["text"], script["dialect"])
    assert [part.strip() for part in parts] == script["statements"]


@pytest.mark.parametrize(
    "sql, expected",
    [
        ("update t set a = 'it''s', b=-1.5 where c = $7", "update t set a = $1, b=$2 where c = $3"),
        ("update t set a = E'\\'', b = $x$'$x$ -- secret", "update t set a = $1, b = $2  "),
        ("insert into t values ($1, 'a'), (2, NULL), ($2, $3)", "insert into t values ($1, $2)"),
        (
            "select 1 from t where a in ($1::INTEGER, $2::INTEGER)",
            "select 1 from t where a IN ($1)",
        ),
        (
            "select 1 from t where a in (1, 2) or b in $1",
            "select 1 from t where a IN ($1) or b IN ($2)",
        ),
        ("""select "a='b'", a::numeric(8, 2) + interval '1 day' from t""", None),
    ],
)
def test_an_outline_has_no_values(sql, expected):
    assert outline(sql, "postgresql") == (expected or sql)


def collect(executions):
    statements = Statements()
    for execution in [("select 1 from page where id = ?", [7]), *executions]:
        statements.add(partial(tuple, execution), "sqlite", {})
    body = statements.encode({})
    items = json.loads(body)["statements"]
    assert len(body) <= BODY_BYTES_MAX
    assert len(items) <= 1000
    return statements.is_complete, [(item["sql"], item.get("params")) for item in items]


@pytest.mark.parametrize(
    "executions",
    [
        lambda: (("select 1 from t where a IN (?)", [number]) for number in range(5000)),
        lambda: ((f"select 1 from t where a IN ({number})", []) for number in range(5000)),
        lambda: [("select 1 from t where a IN (?)", ["x" * BODY_BYTES_MAX])],
        lambda: [(f"select 1 from t where a IN ({'?, ' * 70_000}?)", ["x" * 32] * 70_001)],
        lambda: [("select 1 from t where a IN (?)", [value]) for value in ["\ud800", object()]],
    ],
    ids=["parameters", "literals", "large value", "long list", "no JSON form"],
)
def test_only_the_form_that_exceeds_a_limit_loses_its_parameters(executions):
    assert collect(executions()) == (
        True,
        [("select 1 from page where id = ?", [7]), ("select 1 from t where a IN (?)", None)],
    )


def test_a_write_keeps_its_rows_when_reads_lose_their_parameters():
    statements = Statements()
    for number in range(1200):
        statements.add_write(f"update t set a = {number}", "sqlite", {}, rows=2)
        statements.add(
            partial(tuple, (f"select 1 from t{number % 600} where a = ?", [number])), "sqlite", {}
        )
    write = json.loads(statements.encode({}))["statements"][0]
    assert write == {"sql": "update t set a = NULL", "connection": 0, "rows": 2400}


@pytest.mark.parametrize(
    "set_cookie, expected",
    [
        ("b=2; Path=/", True),
        ("b=2; Max-Age=60", True),
        ("b=2; Expires=Fri, 01 Jan 2100 00:00:00 GMT", True),
        ("b=3", False),
        ("b=2; Max-Age=0", False),
        ("b=2; Expires=Thu, 01 Jan 1970 00:00:00 GMT", False),
    ],
)
def test_a_cookie_is_resent_unless_it_changes_or_is_deleted(set_cookie, expected):
    assert is_resent(set_cookie, "a=1; b=2") == expected


def test_only_a_later_expiry_is_a_renewal():
    initial = InitialSession({"_session_expiry": "2030-01-02"}, is_dead=False, is_reload=False)
    assert not initial.undo_renewal({"_session_expiry": "2030-01-03"})
    assert initial.undo_renewal({"_session_expiry": "2030-01-01"})


def test_too_many_forms_make_a_recording_incomplete():
    is_complete, items = collect((f"select 1 from t{number}", []) for number in range(1500))
    assert (is_complete, len(items)) == (False, 1000)


@pytest.mark.parametrize(
    "sql, expected",
    [
        ("SET LOCAL app.tenant = 7", True),
        ("select pg_catalog.SET_CONFIG('a.b', 'c', false)", True),
        ("create temporary table t (a int)", True),
        ("PRAGMA case_sensitive_like = 1", True),
        ("PRAGMA  journal_mode = WAL", False),
        ("create  temp view t as select 1", True),
        ("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", False),
        ("update t set a = 1", False),
    ],
)
def test_changes_of_the_session_are_recognised(sql, expected):
    assert classify(sql, "postgresql")[0].changes_session == expected


@pytest.mark.parametrize("sequence", VECTORS["sequences"])
def test_a_sequence_marks_its_connection_as_in_every_recorder(sequence):
    session = Session()
    for part in classify(";".join(sequence["statements"]), "postgresql"):
        part.apply_to(session, None, is_committed=False)
    assert session.describe("sequence", None, dict).get("changed", False) == sequence["changed"]


def test_sessions_with_the_same_history_share_a_description():
    forget_descriptions()
    inspected = []

    def describe(role, is_committed=True):
        session = Session()
        session.note_change("set role %s", [role], is_committed)
        return session.describe("options", None, lambda: inspected.append(role) or {"role": role})

    for role in ["ann", "bob", "ann"]:
        assert describe(role) == {"role": role, "changed": True}
    describe("ann", is_committed=False)
    assert inspected == ["ann", "bob", "ann"]


def test_calls_reuse_a_connection_and_survive_its_loss(mock, caplog):
    recorder = Recorder(mock.url, "", PATIENCE_S)
    assert [recorder.start("/").id, recorder.start(None).id] == ["id-1", "id-2"]
    assert len(mock.sockets) == 1
    mock.close_connections()
    recorder.finish(recorder.start("/").id, "/", lambda: b'{"statements":[]}')
    assert mock.body("id-3") == {"statements": []}
    assert not warnings(caplog)


def test_only_one_request_waits_for_a_server_that_hangs(mock, caplog):
    mock.is_responding.clear()
    recorder = Recorder(mock.url, "")
    assert {recorder.start("/page").id for _ in range(50)} == {PLACEHOLDER}
    assert sum("name" in start for start in mock.starts) <= 1
    [warning] = warnings(caplog)
    assert "did not respond within 0.25 s" in warning
    mock.is_responding.set()
    wait_until_live(recorder)


def test_a_name_lookup_that_hangs_does_not_hold_up_the_request(mock, monkeypatch):
    is_over = threading.Event()
    lookup = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda *args: is_over.wait() and lookup(*args))
    recorder = Recorder(mock.url, "")
    assert recorder.start("/").id == PLACEHOLDER
    is_over.set()
    wait_until_live(recorder)


@pytest.mark.parametrize(
    "status, fix", [(401, "tidings token add --record"), (404, "`[recordings]`")]
)
def test_a_refusal_is_logged_once_with_its_fix(mock, caplog, status, fix):
    mock.refusal = status
    recorder = Recorder(mock.url, "hunter2", PATIENCE_S)
    assert {recorder.start("/").id for _ in range(5)} == {PLACEHOLDER}
    mock.refusal = None
    wait_until_live(recorder)
    [warning] = warnings(caplog)
    assert fix in warning
    assert "hunter2" not in warning


@pytest.mark.parametrize("url, token", [("127.0.0.1:1", ""), ("http://[", ""), (None, "hun\nter2")])
def test_malformed_settings_raise_nothing(mock, caplog, monkeypatch, url, token):
    # The probe would never succeed, and so outlive the test.
    monkeypatch.setattr("tidings.recording.recorder._Link._probe", lambda *_args: None)
    assert Recorder(url or mock.url, token, PATIENCE_S).start("/").id == PLACEHOLDER
    [warning] = warnings(caplog)
    assert "TIDINGS_URL must be" in warning
    assert "ter2" not in warning


def exchange(response):
    """Returns what a connection makes of these bytes, and whether it can be used again."""
    request = connection.Request("POST", "/", b"", {})
    with socket.create_server(("127.0.0.1", 0)) as listener:
        client = connection.connect(*listener.getsockname(), None, PATIENCE_S)
        with closing(client), listener.accept()[0] as server:
            server.sendall(response)
            server.shutdown(socket.SHUT_WR)
            return *connection.exchange(client, request, PATIENCE_S), client.sock is not None


@pytest.mark.parametrize(
    "rest, is_reusable",
    [
        (b"Content-Length: 2\r\n\r\n{}", True),
        (b"transfer-encoding: chunked\r\n\r\n1;x\r\n{\r\n1\r\n}\r\n0\r\nA: b\r\n\r\n", True),
        (b"Connection: Close\r\nContent-Length: 2\r\n\r\n{}", False),
        (b"\r\n{}", False),
    ],
)
def test_each_framing_of_a_response_is_read(rest, is_reusable):
    assert exchange(b"HTTP/1.1 201 Created\r\n" + rest) == (201, b"{}", is_reusable)


@pytest.mark.parametrize(
    "response",
    [b"", b"SSH-2.0\r\n", b"HTTP/1.1 200 OK\r\n" + b"A: b\r\n" * 200 + b"\r\n"]
    + [b"HTTP/1.1 200 OK\r\nContent-Length: %b\r\n\r\n{}" % n for n in [b"3", b"9" * 20]],
)
def test_a_malformed_response_is_a_connection_error(response):
    with pytest.raises(HTTPException):
        exchange(response)


def test_tls_needs_a_trusted_certificate(mock, caplog, monkeypatch, tmp_path):
    pem = tmp_path / "server.pem"
    command = ["openssl", "req", "-x509", "-nodes", "-subj", "/CN=tidings", "-newkey", "ed25519"]
    command += ["-addext", "subjectAltName=IP:127.0.0.1", "-keyout", "-"]
    pem.write_bytes(subprocess.run(command, check=True, capture_output=True).stdout)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(pem)
    accept = mock.get_request
    mock.get_request = lambda: (tls.wrap_socket(accept()[0], server_side=True), None)
    url = mock.url.replace("http", "https")
    monkeypatch.setattr("tidings.recording.recorder._Link._probe", lambda *_args: None)
    assert Recorder(url, "", PATIENCE_S).start("/").id == PLACEHOLDER
    assert "certificate verify failed" in warnings(caplog)[0]
    monkeypatch.setenv("SSL_CERT_FILE", str(pem))
    assert Recorder(url, "", PATIENCE_S).start("/").id == "id-1"


def test_the_next_node_takes_over(mock):
    failed = RecordingsMock()
    failed.refusal = 503
    wait_until_live(Recorder(f"{failed.url}, {mock.url}", "", PATIENCE_S))
    failed.stop()


def test_a_child_process_has_its_own_connections_threads_and_breaker(mock):
    recorder = Recorder(mock.url, "", PATIENCE_S)
    recorder.finish(recorder.start("/").id, "/", lambda: b"1")
    assert mock.body("id-1") == 1
    reader, writer = os.pipe()
    mock.refusal = 401
    assert recorder.start("/").id == PLACEHOLDER
    mock.refusal = None
    if not (child := os.fork()):
        try:
            recorder.finish(recorder.start("/").id, "/", lambda: b"2")
            os.read(reader, 1)
        finally:
            os._exit(0)
    try:
        wait_for(lambda: b"2" in mock.bodies.copy().values())
    finally:
        os.write(writer, b"x")
        os.waitpid(child, 0)
    wait_until_live(recorder)


def test_an_unexpected_error_and_a_failing_log_handler_do_not_reach_the_request(mock, monkeypatch):
    def fail(*_args):
        raise ZeroDivisionError

    recorder = Recorder(mock.url, "secret", PATIENCE_S)
    with monkeypatch.context() as patch:
        patch.setattr("tidings.recording.recorder.exchange", fail)
        patch.setattr(logging.getLogger("tidings"), "handle", fail)
        assert recorder.start("/").id == PLACEHOLDER
    wait_until_live(recorder)


def test_the_system_check_of_django_names_a_wrong_variable():
    code = (
        "import django; from django.conf import settings; from django.core import checks;"
        "settings.configure(INSTALLED_APPS=['tidings.django'], TIDINGS_PUBLIC_URL='wss://a');"
        "django.setup(); print(*checks.run_checks())"
    )
    source = Path(__file__).parents[1] / "src"
    output = subprocess.check_output([sys.executable, "-c", code], cwd=source, text=True)
    assert "(tidings.W004) TIDINGS_PUBLIC_URL" in output


@pytest.mark.parametrize(
    ("seen", "in_browser"),
    [("FIRST", "DEAD"), ("LATER", "LATER")],
    ids=["the spare session has ended", "a later session has ended"],
)
def test_a_second_spare_cookie_counts_beside_the_cookie_that_the_browser_has(seen, in_browser):
    name, first = spare_cookie("session", "FIRST", "session=DEAD")
    _, second = spare_cookie("session", "SECOND", f"session={seen}; {name}={first}")
    cookies = with_spare_cookies(f"session={in_browser}; {name}={second}")
    assert cookies == f"session=SECOND; {name}={second}"
