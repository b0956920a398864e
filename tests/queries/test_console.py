"""The console's reports, who may read them, acting as a user, and the API reference."""

import html
import json
import re
import shlex
from http.server import BaseHTTPRequestHandler, HTTPServer
from itertools import pairwise
from threading import Thread
from unittest.mock import ANY
from urllib.parse import quote

import pytest
from live import Client, only, token
from shape_clients import Log
from test_handles import Backend
from waiting import PATIENCE_S
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

SCHEMA = """
create table tasks (id integer primary key, team integer, owner text, title text);
create table notes (id integer primary key, task integer);
create index tasks_team on tasks (team);
insert into tasks values (1, 1, 'ann', 'hunter2'), (2, 1, 'bob', 'tea');
with recursive n(id) as (select 1 union all select id + 1 from n where id < 5000)
insert into notes select id, id from n
"""
BOARD = """select t.id, (select count(*) from notes n where n.task = t.id) as notes
from tasks t where t.team = :team"""
CONFIG = f"""
[live]
tables = ["tasks", "notes"]
[entities.task]
table = "tasks"
shape = "team = 1"
[queries.board]
sql = '''{BOARD}'''
policy = "t.owner = claims.sub"
[mutations.add]
sql = "insert into tasks values (:id, 1, claims.sub, 'new')"
policy = "claims.role = 'editor'"
[channels.room]
policy = "false"
events = ["message"]
history = 5
"""
REPORTS = ["activity", "declarations", "holds", "indexes", "plan?name=board", "query?name=board"]


class Operator:
    def __init__(self, app, config=CONFIG):
        app.sql(SCHEMA)
        app.configure(config)
        self.app = app
        self.backend = Backend(app)
        self.token = self.backend.add_token("--console", "--label", "operator")
        app.start()

    def report(self, kind, **params):
        response = self.app.http.get(
            f"/v1/console/{kind}", params=params, headers=authorization(self.token)
        )
        assert response.is_success, response.text
        assert response.headers["Cache-Control"] == "no-store"
        return response.json()

    def plan(self, name):
        return "\n".join(self.report("plan", name=name))


def authorization(bearer):
    return {"Authorization": f"Bearer {bearer}"} if bearer else {}


def as_user(bearer, **claims):
    return f"as-user:{quote(json.dumps(claims), safe='')}:{bearer}"


def test_a_missing_index_shows_in_the_plan_until_it_is_created(app):
    operator = Operator(app)
    assert operator.plan("board") == ""
    client = Client(app, "board?team=1", sub="ann")
    client.settle()
    app.sql("insert into notes values (0, 1)")
    client.settle()
    operator.backend.live("select id from notes where task = $1 order by id limit 5", 1)
    assert Log(app, where="id = 2").ids() == [2]

    board = operator.report("query", name="board")
    assert (board["declared_sql"], board["policy"]) == (BOARD, "t.owner = claims.sub")
    assert board["explanation"]["plan"] == "re-executed"
    assert board["totals"]["tables"]["notes"]["reads"] == board["recent"]["lag_count"] == 1
    activity = {query["name"]: query for query in operator.report("activity")["queries"]}
    assert (activity["board"]["subscribers"], activity["board"]["recent"]["reads"]) == (1, 2)
    assert operator.report("query", name="shape:task")["policy"] == "team = 1"
    assert "tasks" in operator.plan("shape:task")

    [posted] = [name for name in activity if name.startswith("live:")]
    missing = operator.report("indexes")
    assert missing["board"] == missing[posted]
    assert "notes" in operator.plan(posted)
    scan = "Seq Scan on notes" if app.is_postgres else "SCAN n"
    assert scan in operator.plan("board")
    [index] = missing["board"]
    app.sql(index["statement"])
    app.sql("analyze")
    client.settle(is_reconnecting=True)
    assert "notes_task_idx" in operator.plan("board")
    assert operator.report("indexes")["board"] == []


@only("postgres")
def test_only_an_operator_gets_reports_and_the_databases_message(app):
    broken = """[queries.broken]
        sql = "select id, title::regclass::text as value from tasks where id = 1"
        policy = "true"
        [queries.absent]
        sql = "select id from nowhere"
        policy = "true"
        """
    app.expected_warnings += [
        "queries.absent.sql: unknown table",
        'could not run the query name="broken"',
    ]
    operator = Operator(app, CONFIG + broken)
    assert app.get("broken").status_code == 500
    assert "hunter2" in operator.report("query", name="broken")["database_message"]
    assert "hunter2" not in app.log()
    activity = operator.report("activity")
    assert activity["health"]["sources"]["database"]["problem"] is None
    [problem] = activity["disabled"]
    assert "queries.absent" in problem and "nowhere" in problem

    everything = operator.backend.add_token("--read=/**", "--publish=/**", "--sql", "--relay")
    forged = token(sub="ann", console=True, token="operator")
    acting = as_user(operator.token, token="operator")
    for bearer, status in [(None, 401), (everything, 403), (forged, 403), (acting, 403)]:
        for report in REPORTS:
            response = app.http.get(f"/v1/console/{report}", headers=authorization(bearer))
            assert response.status_code == status, (bearer, report)
    for bearer in ["", everything, forged, acting]:
        headers = authorization(as_user(bearer, sub="ann"))
        assert app.http.get("/v1/queries/board?team=1", headers=headers).status_code == 401


@only("sqlite")
def test_in_development_mode_other_sites_and_host_names_are_refused(app):
    app.env["TIDINGS_SERVE_DEV"] = "true"
    app.sql(SCHEMA)
    app.start(CONFIG)
    app.expected_warnings.append("is not allowed on host")
    ann = authorization(as_user("", sub="ann"))
    for path, headers in [("/v1/console/activity", {}), ("/v1/queries/board?team=1", ann)]:
        assert app.http.get(path, headers=headers).is_success
        for name, value, code in [
            ("Origin", "https://other.example", "foreign-origin"),
            ("Host", "rebound.example", "foreign-host"),
        ]:
            response = app.http.get(path, headers=headers | {name: value})
            assert response.json()["error"]["code"] == code
    assert app.http.get(f"{app.admin}/v1/console/activity").status_code == 404


@only("sqlite")
def test_an_operator_has_exactly_a_users_rights_until_the_permission_ends(app):
    operator = Operator(app)
    ann = as_user(operator.token, sub="ann")
    editor = as_user(operator.token, sub="ann", role="editor")
    for bearer, status in [(ann, 403), (editor, 200)]:
        response = app.http.post("/v1/mutations/add", json={"id": 3}, headers=authorization(bearer))
        assert response.status_code == status, response.text
    for path in ["/v1/channels/room/history", "/v1/events"]:
        assert app.http.get(path, headers=authorization(operator.token)).is_success
        assert app.http.get(path, headers=authorization(ann)).status_code == 403
    for path, body in [
        ("/v1/channels/room", {"event": "message"}),
        ("/v1/events/acme/orders/1", [{"type": "placed"}]),
        ("/v1/live", {"sql": "select id from tasks", "user": "ann"}),
    ]:
        response = app.http.post(path, json=body, headers=authorization(operator.token))
        assert response.status_code == 403, path
    malformed = authorization(f"as-user:[1]:{operator.token}")
    assert "JSON object" in app.http.get("/v1/whoami", headers=malformed).text

    with connect(app.url.replace("http", "ws") + "/v1/socket", legacy=True) as socket:
        socket.send(json.dumps({"t": "hello", "v": 1, "token": ann}))
        socket.send(json.dumps({"t": "subscribe", "id": "1", "scope": "query:board?team=1"}))
        frames = iter(lambda: json.loads(socket.recv(PATIENCE_S)), None)
        snapshot = next(frame for frame in frames if frame["t"] == "snapshot")
        assert [entry["row"]["id"] for entry in snapshot["rows"]] == [1, 3]
        [tokens] = app.folder.rglob("tokens.toml")
        tokens.write_text(tokens.read_text().replace("console = true", "sql = true"))
        with pytest.raises(ConnectionClosed):
            list(frames)


@only("sqlite")
def test_the_report_of_holds_is_bounded_and_names_only_what_the_token_covers(app):
    operator = Operator(app)
    everything = operator.backend.add_token("--console", "--publish=/.holds/**", "--label=all")
    news = operator.backend.add_token("--console", "--read=/.holds/news/**", "--label=news")
    app.stop()
    app.start()
    headers = authorization(everything)
    names = [f"answer-{number:02}" for number in range(51)]
    for name in [*names, "news%2Fdigest"]:
        app.http.put(f"/v1/holds/{name}", headers=headers).raise_for_status()
    app.http.delete(f"/v1/holds/{names[0]}", headers=headers).raise_for_status()

    def report(bearer):
        return app.http.get("/v1/console/holds", headers=authorization(bearer)).json()

    streams = report(everything)["streams"]
    assert ([row["name"] for row in streams["rows"]], streams["total"]) == (names[1:], 52)
    watch = "/v1/watch?scope=hold:news/today"
    with app.http.stream("GET", watch, headers=authorization(news)) as response:
        lines = response.raise_for_status().iter_lines()
        next(lines)
        digest = {"name": "news/digest", "readers": 0, "state": "open", "events": 0, "bytes": ANY}
        assert report(news) == {
            "channels": {"rows": [{"name": "news/today", "readers": 1}], "total": 1},
            "streams": {"rows": [digest], "total": 1},
            "hidden": 51,
        }
        empty = {"rows": [], "total": 0}
        assert report(operator.token) == {"channels": empty, "streams": empty, "hidden": 53}


@only("sqlite")
def test_the_application_never_receives_the_operators_token(app):
    received = []

    class Action(BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            received.append(self.headers["Authorization"])
            self.send_response(204)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Action) as server:
        Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        action = f'action = "http://127.0.0.1:{server.server_port}/"'
        operator = Operator(app, f'[mutations.act]\n{action}\npolicy = "true"')
        headers = authorization(as_user(operator.token, sub="ann"))
        assert app.http.post("/v1/mutations/act", json={}, headers=headers).is_success
        server.shutdown()
    assert received == ["Bearer " + as_user("", sub="ann").removesuffix(":")]


@only("postgres")
def test_every_sample_in_the_api_reference_works(app):
    app.env["TIDINGS_SERVE_DEV"] = "true"
    app.sql("create table tasks (id serial primary key, team integer, title text)")
    app.start("""
        live.tables = ["tasks"]
        recordings.tables = ["tasks"]
        entities.tasks.shape = "true"
        queries.open_tasks = { sql = "select id from tasks where team = :team", policy = "true" }
        [mutations.add_task]
        sql = "insert into tasks (team, title) values (:team, :title)"
        policy = "true"
        [channels.board]
        params = { team = "int" }
        records = ["tasks"]
        policy = "true"
        [channels.room]
        params = { id = "int" }
        events = ["message"]
        policy = "true"
        history = 5
        presence = true
        """)
    assert app.http.put("/v1/documents/notes/tea.md", content="# First").is_success
    assert app.http.put("/v1/documents/notes/pot.md", content="[[tea]]").is_success
    assert app.http.put("/v1/documents/inbox/cup.md", content="# Cup").is_success
    samples = re.findall(r"<pre>(curl .*?)</pre>", app.http.get("/v1/docs").text, re.DOTALL)
    assert len(samples) > 30
    recording_id = app.http.post("/v1/recordings").json()["id"]
    for sample in samples:
        words = shlex.split(html.unescape(sample).replace("\\\n", ""))
        [path] = [word.removeprefix("$URL") for word in words if word.startswith("$URL")]
        path = path.replace("$ID", recording_id)
        options = dict(pairwise(words))
        method = options.get("-X", "POST" if "-d" in options else "GET")
        with app.http.stream(method, path, content=options.get("-d")) as response:
            assert response.is_success, (sample, response.read())
