"""SQLite without triggers: by choice, or while a transaction prevents their installation."""

from contextlib import closing

from live import Client, only, seq
from test_handles import rows
from test_polling import NOTES, SCHEMA, compare_after, is_polling, start, view_at_rest
from waiting import wait_for

pytestmark = only("sqlite")

MUTATION = """
[mutations.rename]
sql = "update notes set body = :body where id = 1"
policy = "true"
"""
OBJECTS = "select name from sqlite_schema where type <> 'index' and name glob '_tidings_*'"


def test_polling_installs_only_receipts_and_a_cursor_survives_each_change_of_capture(app):
    app.sql(f"pragma journal_mode = wal; {SCHEMA}")
    backend, recorder = start(app, capture="poll")
    client = Client(app, "notes?team=1", "total", sub="ann")
    removed = Client(app, "notes?team=1", sub="bob")
    removed.settle()
    app.migrate("alter table notes add due date")
    assert rows(backend.live("select id from fresh")) == []
    viewed = view_at_rest(recorder)
    app.sql("delete from members where name = 'bob'")
    compare_after(app, client, "update notes set body = 'secret'")
    assert viewed.reason() == "changed"
    assert removed.settle() == [[]]
    assert "secret" not in str(removed.states)
    assert app.select(OBJECTS) == []

    backend.reload((app.folder / "tidings.toml").read_text().split("[auth]")[0] + MUTATION)
    first, second = (app.mutate("rename", {"body": "b"}, "key", sub="ann").json() for _ in "12")
    assert 0 < first["txid"] == second["txid"] <= seq(first["cursor"])
    assert client.settle()[0] == [{"id": 1, "body": "b"}]
    assert app.select(OBJECTS) == [{"name": "_tidings_mutations"}]

    for number, capture in enumerate(["poll", "stream", "poll"], 3):
        app.stop()
        app.sql(f"insert into notes (id, team) values ({number}, 1)")
        app.env["TIDINGS_DATABASE_CAPTURE"] = capture
        app.start()
        client.connect()
        compare_after(app, client, "select 1", f"update notes set body = '{number}'")
    assert "tidings uninstall --unused" in app.doctor()[1]


def test_a_first_start_does_not_wait_for_an_open_transaction(app):
    app.sql(SCHEMA)
    with closing(app.connect()) as batch:
        batch.executescript("begin; insert into notes values (3, 1, 'c')")
        start(app)
        client = Client(app, "notes?team=1", "total", sub="ann")
        assert app.rows("notes?team=1", sub="ann") == app.select(NOTES)
        wait_for(lambda: is_polling(app))
        batch.commit()
    wait_for(lambda: app.select(OBJECTS))
    compare_after(app, client, "select 1", "update notes set body = 'streamed'")
