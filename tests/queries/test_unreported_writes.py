"""The sampling check finds a write that the database does not report."""

from live import Client, only
from server_log import REPAIR
from test_handles import Backend, page
from test_shapes import Log
from waiting import wait_for

CONFIG = """
[live]
tables = ["tasks"]
[entities.tasks]
columns = ["id", "title"]
shape = "true"
[queries.tasks]
sql = "select id, title from tasks order by id"
policy = "true"
"""


@only("sqlite")
def test_a_write_without_a_trigger_reaches_queries_handles_and_shapes(app):
    app.sql("create table tasks (id integer primary key, title text)")
    app.sql("insert into tasks values (1, 'old')")
    app.env["TIDINGS_DATABASE_CHECK_INTERVAL"] = "1s"
    app.expected_warnings.append(REPAIR)
    app.configure(CONFIG)
    backend = Backend(app)
    app.start()
    posted = backend.live("select id, lower(title) as title from tasks")
    clients = [Client(app, "tasks"), page(app, posted, sub="ann")]
    for client in clients:
        assert client.settle() == [[{"id": 1, "title": "old"}]]
    shape = Log(app)
    shape.read()

    # Incremental blob I/O fires no trigger.
    with app.db.blobopen("tasks", "title", 1) as blob:
        blob.write(b"new")
    [change] = wait_for(lambda: shape.read(live="true"))
    assert change["value"]["title"] == "new"
    wait_for(lambda: app.metric("queries_repairs_total") == 3)
    for client in clients:
        client.next("patch", "snapshot")
        assert client.settle() == [[{"id": 1, "title": "new"}]]
    assert app.metric("queries_check_bound_seconds") >= 1
