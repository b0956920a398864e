"""No caller takes much more than the server's memory budget."""

import json
import re
import socket
from pathlib import Path

import pytest
from live import only
from test_handles import Backend
from waiting import PATIENCE_S

pytestmark = only("sqlite")

MIB = 1 << 20
CONFIG = """
[queries.big]
sql = "select id, body from pages where id > :after"
policy = "true"
[mutations.save]
sql = "select :v"
policy = "true"
[mutations.private]
sql = "select :v"
policy = "claims.admin"
[entities.pages]
shape = "true"
"""


def start(app, budget):
    app.sql("""create table pages (id integer primary key, body text);
        with n(i) as (select 1 union all select i + 1 from n limit 40)
        insert into pages select i, hex(zeroblob(100000)) from n""")
    app.env["TIDINGS_LIMITS_MEMORY_BYTES"] = budget
    app.start(CONFIG)
    if not Path("/proc/self/status").exists():
        pytest.skip("the tests of memory use: run them on Linux")


def memory(app, field):
    status = Path(f"/proc/{app.process.pid}/status").read_text()
    return int(re.search(rf"{field}:\s*(\d+)", status)[1]) * 1024


def peak(app):
    return memory(app, "VmHWM")


def request(app, target):
    """Sends a request, and leaves the response unread."""
    host, port = app.url.removeprefix("http://").split(":")
    connection = socket.socket()
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
    connection.settimeout(PATIENCE_S)
    connection.connect((host, int(port)))
    accept = "Accept: application/x-ndjson"
    connection.sendall(f"GET {target} HTTP/1.1\r\nHost: {host}\r\n{accept}\r\n\r\n".encode())
    return connection.makefile("rb")


def test_large_results_are_refused_once_the_budget_is_spent(app):
    # The server logs these if one of its samples falls on the peak.
    app.expected_warnings += ["limits.memory_bytes exceeded", "limits.memory_bytes is nearly"]
    start(app, "256MiB")
    streams = [request(app, f"/v1/watch?scope=query:big?after=-{n}") for n in range(1, 100)]
    statuses = [stream.readline().split()[1] for stream in streams]
    assert set(statuses) == {b"200", b"503"}
    assert peak(app) < 400 * MIB


def test_readers_of_one_result_share_its_snapshot(app):
    start(app, "4GiB")
    assert len(app.rows("big?after=0")) == 40
    before = peak(app)
    streams = [request(app, "/v1/watch?scope=query:big?after=0") for _ in range(30)]
    for stream in streams:
        while not stream.read(1000).endswith(b"000"):
            pass
    assert peak(app) - before < 100 * MIB
    fresh = request(app, "/v1/watch?scope=query:big?after=0")
    snapshot = next(json.loads(line) for line in fresh if b'"snapshot"' in line)
    assert [len(entry["row"]["body"]) for entry in snapshot["rows"]] == [200000] * 40


def test_unread_responses_are_not_built_beyond_their_budget(app):
    app.env["TIDINGS_LIMITS_WEB_ANSWER_BYTES"] = "16MiB"
    start(app, "4GiB")
    app.rows("big?after=0")
    before = peak(app)
    app.stop()
    app.env["TIDINGS_LIMITS_WEB_REQUEST_TIMEOUT_MS"] = "1000"
    app.start()
    responses = [request(app, "/v1/queries/big?after=0") for _ in range(30)]
    assert {response.readline().split()[1] for response in responses} == {b"200", b"503"}
    assert peak(app) - before < 100 * MIB


def test_a_body_of_many_small_values_is_refused_before_it_is_parsed(app):
    start(app, "256MiB")
    before = peak(app)
    values = ",".join(['{"a":0}'] * 250_000)
    call = '{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"x","arguments":BODY}}'
    headers = {"Content-Type": "application/json", "Accept": "application/json, text/event-stream"}
    for target, body, status in [
        ("/v1/mutations/undeclared", "BODY", 403),
        ("/v1/mutations/private", "BODY", 403),
        ("/v1/mutations/save", "BODY", 413),
        ("/v1/shape?table=pages&offset=-1", '{"params":BODY}', 413),
        ("/mcp", call, 413),
        ("/v1/events/a/b/c", '[{"type":"t","data":BODY}]', 401),
    ]:
        body = body.replace("BODY", f'{{"v":[{values}]}}')
        assert app.http.post(target, content=body, headers=headers).status_code == status, target
    assert peak(app) - before < 64 * MIB
    record = {"title": "x" * 40, "done": False, "owner": "y" * 20}
    records = [{"id": number, **record} for number in range(30_000)]
    assert app.mutate("save", {"v": records}).is_success


@pytest.mark.parametrize(
    "sql",
    [
        "select length(hex(zeroblob(?))) as size from pages limit 1",
        "select zeroblob(?) as body from pages limit 1",
        "select length(group_concat(hex(zeroblob(? / 100)))) as size from pages",
    ],
)
def test_a_statement_cannot_build_values_beyond_the_budget(app, sql):
    app.env["TIDINGS_LIVE_TABLES"] = "pages"
    app.configure(CONFIG)
    backend = Backend(app)
    # A debug build's code alone nearly fills the budget, so we compare only the heap with it.
    (app.folder / "statm").write_text("0 0")
    app.env["TIDINGS_TEST_STATM"] = str(app.folder / "statm")
    start(app, "96MiB")
    assert backend.live(sql, 1000)["rows"]
    before = peak(app)
    app.expected_warnings.append("the statement needs more memory than SQLite may use")
    assert backend.post(sql, 200_000_000).json()["error"]["code"] == "query-failed"
    assert peak(app) - before < 56 * MIB
    assert backend.live(sql, 2000)["rows"]
    assert memory(app, "RssAnon") < 32 * MIB
