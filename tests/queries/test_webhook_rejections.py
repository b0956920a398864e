"""No value and no response of a receiver stops a webhook for good."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from live import Client, only
from test_webhooks import AS_ADA, Server, rows_after, sqlite
from waiting import PATIENCE_S, wait_for
from webhook_receiver import FAILING, Receiver

REPLACED = "a gap replaces a webhook's request"
OUTBOX_GUIDE = Path(__file__).resolve().parents[2] / "docs/guide/outbox.md"
DECODE = "json_decode(file_get_contents('php://stdin'), false, 512, JSON_THROW_ON_ERROR);"


@pytest.fixture
def receiver(app):
    app.expected_warnings += [FAILING, REPLACED]
    with Receiver() as receiver:
        yield receiver


def limit_to(bytes_max):
    return lambda request: (413 if len(request.body) > bytes_max else 204, {})


def reject(text):
    return lambda request: (500 if text in request.body else 204, {})


def skip(app, name):
    return app.run("webhooks", "skip", name, "--admin", app.admin.removeprefix("http://"))


def data_or_reasons(items):
    return [item.get("data") or item["reason"] for item in items if "members" not in item]


@sqlite
def test_a_large_request_is_divided_and_its_parts_survive_a_crash(app, receiver):
    def respond(request):
        return (503, {}) if len(receiver.items("one")) > 4 else limit_to(5000)(request)

    server = Server(app, receiver.table("one", "channel:room?id=1"))
    receiver.until("one", kind="sync")
    receiver.always(429)
    texts = [f"{number:0>1000}" for number in range(20)]
    texts[12] = "x" * 6000
    for text in texts:
        server.emit("room?id=1", text)
    receiver.respond = respond
    server.failure("503")
    app.stop()
    receiver.respond = limit_to(5000)
    app.start()
    texts[12] = "too-large"
    assert data_or_reasons(receiver.until("one", data=texts[-1])) == texts
    assert app.metric('webhook_gaps_total{webhook="one"}') == 1
    assert REPLACED in app.log()


@sqlite
def test_a_row_that_is_too_large_lacks_a_column_until_it_fits(app, receiver):
    def copied():
        return rows_after(with_titles(receiver.items("notes")))

    def with_titles(items):
        for item in items:
            for entry in item.get("rows", []) + item.get("set", []):
                entry["row"] |= dict.fromkeys(entry.get("omitted", []), "omitted")
        return items

    receiver.respond = limit_to(100 << 10)
    Server(app, receiver.table("notes", "query:notes?below=9") + AS_ADA)
    receiver.until("notes", op="snapshot")
    large = "x" * 150_000
    app.sql(f"insert into notes values (1, 'ada', 'a'), (2, 'ada', '{large}'), (3, 'ada', 'c')")
    receiver.until("notes", op="gap", reason="too-large")
    wait_for(lambda: copied() == ["a", "omitted", "c"], copied)
    app.sql("insert into notes values (4, 'ada', 'd')")
    wait_for(lambda: copied() == ["a", "omitted", "c", "d"], copied)
    app.sql("update notes set title = 'b' where id = 2")
    wait_for(lambda: copied() == ["a", "b", "c", "d"], copied)
    assert app.metric('webhook_gaps_total{webhook="notes"}') == 1

    # The next one has a gap of its own.
    app.sql(f"update notes set title = '{large}' where id = 1")
    wait_for(lambda: copied() == ["omitted", "b", "c", "d"], copied)
    assert app.metric('webhook_gaps_total{webhook="notes"}') == 2


@sqlite
def test_the_operator_skips_one_request_but_never_its_gap(app, receiver):
    server = Server(app, receiver.table("ticks", "channel:ticks"))
    for name, problem in [("ticks", "no request of it is failing"), ("tick", "no such webhook")]:
        status, output = skip(app, name)
        assert (status, problem in output) == (1, True), output
    receiver.always(422, {"retry-after": "3600"})
    server.emit("ticks", "poison")
    server.failure("422")
    server.emit("ticks", "later")
    assert "tidings webhooks skip ticks" in app.doctor()[1]
    forwarded = app.http.put(f"{app.admin}/webhooks/ticks/skip", headers={"Via": "1.1 proxy"})
    assert not forwarded.is_success

    receiver.always(500)
    status, output = skip(app, "ticks")
    assert (status, receiver.attempts[0].id in output) == (0, True), output
    server.failure("500")
    assert "only a gap" in skip(app, "ticks")[1]
    receiver.always(204)
    assert data_or_reasons(receiver.until("ticks", data="later")) == ["skipped", "later"]


@sqlite
def test_the_roster_follows_a_skipped_join(app, receiver):
    server = Server(app, receiver.table("rooms", "channel:room"))
    receiver.until("rooms", kind="sync")
    receiver.respond = reject(b'"join"')
    client = Client(app, sub="ada")
    client.subscribe("channel:room?id=7")
    server.failure("500")
    assert skip(app, "rooms")[0] == 0
    items = receiver.until("rooms", kind="sync", topic="channel:room?id=7")
    assert (items[1]["op"], items[-1]["members"][0]["actor"]) == ("gap", "ada")
    client.socket.close()
    receiver.until("rooms", kind="leave")


@sqlite
def test_the_snapshot_after_a_skip_omits_only_the_rejected_row(app, receiver):
    receiver.respond = reject(b"poison")
    server = Server(app, receiver.table("notes", "query:notes?below=9") + AS_ADA)
    receiver.until("notes", op="snapshot")
    app.sql("insert into notes values (1, 'ada', 'a'), (2, 'ada', 'b'), (8, 'ada', 'poison')")
    server.failure("500")
    assert skip(app, "notes")[0] == 0
    receiver.until("notes", op="gap", reason="skipped")
    assert rows_after(receiver.until("notes", altered=True)) == ["a", "b"]
    app.sql("insert into notes values (3, 'ada', 'c')")
    wait_for(lambda: rows_after(receiver.items("notes")) == ["a", "b", "c"])


@only("postgres")
def test_php_parses_every_value_of_a_json_column(app, receiver):
    if not shutil.which("php"):
        pytest.skip("the test of a webhook's values: apt-get install php-cli")
    deep = "[" * 600 + "]" * 600
    texts = [r'{"t":"cut \ud83d"}', r'{"\u0000":1}', deep, "9" * 5000, '{"a":\n[1]}']
    app.sql("create table things (id int primary key, value json)")
    query = '[queries.things]\nsql = "select id, value from things order by id"\npolicy = "true"\n'
    Server(app, query + receiver.table("things", "query:things"))
    receiver.until("things", op="snapshot")
    rows = ", ".join(f"({id}, '{text}')" for id, text in enumerate(texts))
    app.sql(f"insert into things values {rows}")
    patch = receiver.until("things", op="patch")[-1]
    values = [entry["row"]["value"] for entry in patch["set"]]
    assert json.dumps(values.pop(2)).replace('"', "") == deep
    assert values == [{"t": "cut \ufffd"}, {"\ufffd": 1}, texts[3], {"a": [1]}]
    assert patch["altered"]
    body = receiver.attempts[-1].body
    subprocess.run(["php", "-r", DECODE], input=body, check=True, timeout=PATIENCE_S)


@only("postgres")
def test_the_outbox_of_the_guide_yields_every_change_in_order(app, receiver):
    def respond(request):
        with app.connect() as db, db.transaction():
            for id, order_id, status in db.execute(next_batch).fetchall():
                handled.append((order_id, status))
                db.execute("delete from outbox where id = %s", [id])
        return 204, {}

    guide = OUTBOX_GUIDE.read_text()
    *_, schema, next_batch = re.findall(r"(?s)```sql\n(.*?)```", guide)
    query = re.search(r"(?s)\[queries.*?\n\n", guide)[0]
    claims = re.search(r"claims = .*\n", guide)[0]
    app.sql("create table orders (id int primary key, status text);" + schema)
    handled = []
    receiver.always(503)
    server = Server(app, query + receiver.table("outbox", "query:outbox") + claims)
    server.failure("503")
    with app.connect() as slow, slow.transaction():
        slow.execute("insert into orders values (0, 'late')")
        app.sql("insert into orders select id, 'new' from generate_series(1, 250) id")
        app.sql("update orders set status = 'paid' where id = 1; delete from orders where id = 1")
        receiver.respond = respond
        wait_for(lambda: len(handled) >= 252)
    wait_for(lambda: len(handled) >= 253)
    inserts = [(id, "new") for id in range(1, 251)]
    assert handled == [*inserts, (1, "paid"), (1, None), (0, "late")]
