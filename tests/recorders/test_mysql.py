"""What is particular to the recorders on MySQL and MariaDB, beyond the shared scenarios."""

import os
import subprocess
from contextlib import closing

import flask
import pymysql
import pytest
import sqlalchemy as sa
import tools
from applications import ROOT, Application
from harness import RECORD, SCHEMA, TEAMS, running
from recordings_mock import RecordingsMock
from tidings.wsgi import LiveMiddleware
from waiting import PATIENCE_S


@pytest.fixture(scope="module")
def url(mysql_servers):
    server = mysql_servers("mariadb")
    name = server.create_database()
    with closing(server.connect(name)) as connection, connection.cursor() as cursor:
        cursor.execute(SCHEMA)
    return server.url(name)


@pytest.fixture
def connection(url):
    engine = sa.create_engine(url.replace("mysql:", "mysql+pymysql:"), poolclass=sa.NullPool)
    with engine.connect() as connection:
        yield connection


@pytest.fixture
def recorded(monkeypatch):
    """Runs a function in a request, and returns the body of its recording."""
    mock = RecordingsMock()
    monkeypatch.setenv("TIDINGS_URL", mock.url)
    monkeypatch.setenv("TIDINGS_TIMEOUT_S", str(PATIENCE_S))

    def run(work):
        app = flask.Flask(__name__)
        app.testing = True
        app.add_url_rule("/", "view", lambda: [str(work())])
        app.wsgi_app = LiveMiddleware(app.wsgi_app)
        with app.test_client().get("/", headers=RECORD, buffered=True) as response:
            return mock.body(response.headers["Tidings-Recording"])

    yield run
    mock.stop()


def test_mysql2(url):
    tools.need("node")
    command = ["node", ROOT / "clients/js/test/record/mysql2.js"]
    subprocess.run(command, env=os.environ | {"DATABASE_URL": url}, check=True, timeout=PATIENCE_S)


def test_rails_keeps_its_row_count_and_can_record_by_hand(mariadb_backend, tmp_path):
    rails = Application("rails", "inline", "mariadb", ["ruby", "app.rb"], "clients/ruby/test")
    with running(rails, mariadb_backend, tmp_path) as site:
        response, recording_id = site.record(f"/mysql/{TEAMS[0]}")
        assert response.json() == [2]
        body = site.proxy.body(recording_id)
        assert body["statements"][0]["rows"] == 2
        assert body["connections"][0]["settings"]["time_zone"] == "+03:00"
        page = mariadb_backend.subscribe(site.record(f"/manual/{TEAMS[0]}")[1])
        mariadb_backend.change("teams", "name", TEAMS[0])
        assert page.last_reason() == "changed"


def test_a_read_is_sent_as_the_driver_wrote_it(connection, recorded):
    sql = "select '100%%' from teams where id in %s and name = %s"
    body = recorded(lambda: connection.exec_driver_sql(sql, ((1, 2), "it's %s")))
    [read] = body["statements"]
    assert read["sql"] == r"select '100%' from teams where id in (1,2) and name = 'it\'s %s'"
    assert read["params"] == []


def test_an_inspection_disturbs_no_result(connection, recorded, monkeypatch):
    monkeypatch.setattr("tidings.recording.sessions.DESCRIPTION_MAX_AGE_S", -1)
    run = connection.exec_driver_sql

    def work():
        run("select sql_calc_found_rows id from teams limit 1").all()
        assert run("select found_rows()").scalar() == 40
        streamed = run("select id from teams", execution_options={"stream_results": True})
        assert isinstance(streamed.cursor, pymysql.cursors.SSCursor)
        assert len(streamed.all()) == 40

    body = recorded(work)
    assert (len(body["statements"]), len(body["connections"])) == (3, 1)


def test_a_connection_is_described_after_set_and_use(connection, recorded, url):
    script = ["set time_zone = '+03:00'", "select 1", "use mysql", "select 2"]
    body = recorded(lambda: [connection.exec_driver_sql(sql) for sql in script])
    assert [
        (item["search_path"], item["settings"]["time_zone"], item.get("changed"))
        for item in body["connections"]
    ] == [([url.rpartition("/")[2]], "+03:00", None), (["mysql"], "+03:00", True)]


def test_a_write_has_its_rows_and_no_value_in_another_mode(connection, recorded):
    def work():
        connection.exec_driver_sql("set sql_mode = 'NO_BACKSLASH_ESCAPES'")
        connection.exec_driver_sql(r"replace visits values (1, concat('c:\', 'hunter2'))")
        connection.commit()

    [write] = recorded(work)["statements"]
    assert (write["sql"], write["rows"]) == ("replace visits values (NULL, concat(NULL, NULL))", 1)


def test_a_snapshot_from_before_the_request_is_reported(connection, recorded):
    def read():
        return connection.exec_driver_sql("select name from teams").all()

    assert "warnings" not in recorded(read)
    assert "snapshot from before the request" in recorded(read)["warnings"][0]
    connection.rollback()
    assert "warnings" not in recorded(read)
