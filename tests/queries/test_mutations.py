"""Mutations, and the records and events that they put on channels."""

import json
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

from live import Client, any_database, bearer
from waiting import wait_for

SCHEMA = """
create table tasks (id integer primary key, team int, votes int check (votes >= 0), secret text);
create table members (name text primary key, team integer, spent integer, password text);
insert into tasks values (1, 1, 0, 'hidden');
insert into members values ('a', 1, 0, 'hidden'), ('b', 1, 0, 'hidden');
"""
CONFIG = """
[entities.task]
table = "tasks"
columns = ["id", "team", "votes"]
[mutations.vote]
sql = [
  "update members set spent = spent + :n where name = claims.sub",
  "update tasks set votes = votes + :n where team = :team",
]
policy = "params.team in (select team from members where name = claims.sub)"
publish = [{ channel = "board?team={team}", event = "voted" }]
[mutations.renew]
sql = ["delete from tasks", "insert into tasks (id, secret) values (:id, :secret) returning secret"]
policy = "claims.admin"
allow_columns = ["secret"]
[channels.board]
params = { team = "int" }
policy = "claims.sub != null"
events = ["voted"]
records = ["task"]
history = 16
"""
VOTE = {"n": 1, "team": 1}


def start(app, extra=""):
    app.sql(SCHEMA)
    app.start(CONFIG + extra)


def records(response):
    return {
        kind: [(it["key"], it["row"]) for it in rows]
        for kind, rows in response.json()["records"].items()
    }


def code(response):
    return response.json()["error"]["code"]


def test_a_mutation_is_atomic_and_returns_only_exposed_columns(app):
    start(app)
    assert code(app.mutate("vote", VOTE | {"n": -1}, sub="a")) == "mutation-rejected"
    assert code(app.mutate("vote", VOTE | {"n": "x"}, sub="a")) == "bad-parameter"
    assert code(app.mutate("vote", VOTE, sub="c")) == "not-permitted"
    assert code(app.mutate("renew", {}, admin="yes")) == "not-permitted"
    assert records(app.mutate("vote", VOTE, sub="a")) == {
        "members": [(["a"], {"name": "a", "spent": 1})],
        "task": [(["1"], {"id": 1, "team": 1, "votes": 1})],
    }
    renewed = app.mutate("renew", {"id": 2, "secret": "'); --"}, admin=True)
    deleted, (key, row) = records(renewed)["task"]
    assert (deleted, row) == ((["1"], None), {"secret": "'); --"})
    assert key != ["2"], "RETURNING omits the key"


def test_a_mutation_with_too_many_records_commits_once_without_them(app):
    config = """
[mutations.bulk]
sql = [
  "update tasks set votes = votes + 1 where team = :team returning secret",
  "update tasks set votes = votes + :n where id = 1",
]
policy = "true"
allow_columns = ["secret"]
[limits.queries]
result_bytes = 10000
"""
    start(app, config)
    # Team 2 has many rows, and team 3 has one large row.
    values = ", ".join(f"({number}, 2, 0, '')" for number in range(3, 2000))
    app.sql(f"insert into tasks values {values}, (2, 3, 0, '{'x' * 300_000}')")
    for team in [2, 3]:
        assert code(app.mutate("bulk", {"team": team, "n": -9})) == "mutation-rejected"
        for _ in range(2):
            response = app.mutate("bulk", {"team": team, "n": 1}, f"k{team}", sub="a").json()
            assert (response["records_omitted"], response["records"]) == (True, {})
    assert app.select("select id, votes from tasks where votes <> 1") == [{"id": 1, "votes": 2}]
    assert "records_omitted" not in app.mutate("bulk", VOTE).json()


def test_a_key_writes_once_across_races_and_a_crash(app):
    start(app)
    with ThreadPoolExecutor(8) as pool:
        responses = list(pool.map(lambda _: app.mutate("vote", VOTE, "k", sub="a"), range(8)))
    app.stop()
    app.start()
    responses.append(app.mutate("vote", VOTE, "k", sub="a"))
    assert len({json.dumps(it.json() | {"cursor": None}) for it in responses}) == 1
    assert sum("idempotency-replayed" not in it.headers for it in responses) == 1
    assert code(app.mutate("vote", VOTE | {"n": 2}, "k", sub="a")) == "idempotency-key-reused"
    app.mutate("vote", VOTE, "k", sub="b")
    app.mutate("vote", VOTE, "k", sub="b", tenant=2)
    assert app.select("select votes from tasks") == [{"votes": 3}]


@any_database
def test_an_action_gets_the_token_and_the_key(app):
    calls, traces = [], []

    class Action(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            calls.append((self.headers["Idempotency-Key"], self.headers["Authorization"][:7]))
            traces.append(self.headers["traceparent"])
            self.send_response(json.loads(body)["status"])
            self.end_headers()
            self.wfile.write(body)

    with HTTPServer(("127.0.0.1", 0), Action) as server:
        Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        start(
            app,
            f"""[mutations.act]\naction = "http://127.0.0.1:{server.server_port}/"
                       policy = "claims.sub in (select name from members)"\n""",
        )
        assert code(app.mutate("act", {"status": 200}, "k", sub="c")) == "not-permitted"
        app.expected_warnings.append("a mutation's action failed")
        trace = f"00-{'1' * 32}-{'2' * 16}-01"
        headers = bearer({"sub": "a"}) | {"Idempotency-Key": "k", "traceparent": trace}
        failed = app.http.post("/v1/mutations/act", json={"status": 500}, headers=headers)
        assert (code(failed), failed.json()["error"]["retry"]) == ("mutation-failed", True)
        assert traces == [trace]
        assert code(app.mutate("act", {"status": 422}, "k", sub="a")) == "mutation-rejected"
        assert code(app.mutate("act", {"status": 503}, "k", sub="a")) == "action-unavailable"
        for _ in range(2):
            assert app.mutate("act", {"status": 201}, "k", sub="a").json()["result"] == {
                "status": 201
            }
        server.shutdown()
    assert calls == [("k", "Bearer ")] * 4
    refused = app.mutate("act", {"status": 200}, "other", sub="a")
    assert (refused.status_code, code(refused)) == (503, "action-unavailable")


@any_database
def test_a_refused_write_has_its_status_whatever_the_client_accepts(app):
    start(app, '[mutations.down]\naction = "http://127.0.0.1:1/"\npolicy = "true"\n')
    app.expected_warnings.append("a mutation's action failed")
    accept = {"Accept": "text/event-stream, text/html, application/json"}
    assert app.http.post("/v1/mutations/down", headers=accept).status_code == 503


def test_events_that_were_committed_but_not_published_are_recovered(app):
    table = "_tidings.receipts_v1" if app.is_postgres else "_tidings_mutations"
    outbox = f"select * from {table} where digest = 'outbox'"
    start(app)
    client = Client(app, sub="a")
    client.subscribe("channel:board?team=1")
    client.next("gap")
    # An entry whose key the channel has not seen is what a crash after the commit leaves.
    keep = "insert into kept select * from {} where digest = 'outbox'"
    app.sql(f"create table kept as {outbox}")
    if app.is_postgres:
        app.sql(f"""create function keep() returns trigger language plpgsql as
            $$ begin {keep.format(table)}; return null; end $$;
            create trigger keep after insert on {table} execute function keep()""")
    else:
        app.sql(f"create trigger keep after insert on {table} begin {keep.format(table)}; end")
    app.mutate("vote", VOTE, sub="a")
    assert client.next("events")["events"][0]["data"] == VOTE
    wait_for(lambda: not app.select(outbox))
    for change, expected in [
        ("""replace(response, '"key":"', '"key":"unpublished ')""", "events"),
        ("""replace(response, '"secs_since_epoch":1', '"secs_since_epoch":')""", "gap"),
    ]:
        app.stop()
        app.sql(f"update kept set response = {change}")
        app.sql(f"insert into {table} select * from kept limit 1")
        app.start()
        wait_for(lambda: not app.select(outbox))
        client.connect()
        frame = client.next("events", "gap")
        assert frame["t"] == expected


def test_a_channel_carries_records_and_events(app):
    start(app)
    client = Client(app, sub="a")
    for team in [2, 1]:
        client.subscribe(f"channel:board?team={team}")
        catch_up = client.next("gap")["catch_up"]
    assert app.http.get(catch_up).status_code == 403
    read = app.http.get(catch_up, headers=bearer({"sub": "a"}))
    assert records(read) == {"task": [(["1"], {"id": 1, "team": 1, "votes": 0})]}

    app.mutate("vote", VOTE, sub="a")
    frames = {(it := client.next("records", "events"))["t"]: it for _ in range(2)}
    assert frames["events"]["events"][0]["data"] == VOTE
    assert frames["records"]["adopt"][0]["row"] == {"id": 1, "team": 1, "votes": 1}
    assert frames["records"]["version"] > read.json()["versions"]["task"]

    client.socket.close()
    app.sql("update tasks set team = 2")
    client.connect()
    frames = {(it := client.next("records", "gap"))["scope"][-1]: it for _ in range(2)}
    assert frames["1"]["remove"] == [frames["2"]["adopt"][0]["key"]] == [["1"]]


def test_a_channel_resumes_with_all_records_after_a_failure(app):
    start(app, "[limits.queries]\nresult_rows = 1\n")
    first, second = Client(app, sub="a"), Client(app, sub="b")
    first.subscribe("channel:board?team=1")
    first.next("gap")
    first.socket.close()
    app.sql("insert into tasks (id, team) values (2, 1)")
    wait_for(lambda: app.metric("queries_failures_total"))
    app.sql("delete from tasks where id = 1")
    second.subscribe("channel:board?team=1")
    second.next("gap")
    first.connect()
    frame = first.next("records", "gap")
    assert (frame["reset"], [it["key"] for it in frame["adopt"]]) == (True, [["2"]])
