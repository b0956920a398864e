"""Stopped writes in Flask and FastAPI, beyond the scenarios that every recorder passes."""

import smtplib
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import flask
import pytest
import sqlalchemy as sa
from fastapi.testclient import TestClient
from flask_session import Session
from flask_sqlalchemy import SQLAlchemy
from test_middleware import RECORD, REFETCH, create_fastapi, create_flask, flask_client, recording
from test_refetches import serve
from tidings import wsgi
from tidings.recording import guard
from tidings.recording.context import WriteStopped
from waiting import PATIENCE_S

LOOKUP = {"Tidings-Lookup": "true"}
STOPPED = "Tidings-Stopped"


class Views:
    """A table whose rows count the writes that have reached the database."""

    def __init__(self, engine):
        self._engine = engine
        self._run("create table views (id integer)")

    def add(self):
        self._run("insert into views values (1)")
        return []

    def count(self):
        with self._engine.connect() as connection:
            return connection.scalar(sa.text("select count(*) from views"))

    def _run(self, sql):
        with self._engine.begin() as connection:
            connection.exec_driver_sql(sql)


@pytest.fixture
def views(tmp_path):
    return Views(sa.create_engine(f"sqlite:///{tmp_path}/app.db", poolclass=sa.NullPool))


def test_a_write_in_a_teardown_is_stopped_without_an_error_report(mock, views):
    app = create_flask()
    app.teardown_request(lambda _error: views.add())
    reported = []
    with flask.got_request_exception.connected_to(lambda *_app, **error: reported.append(error)):
        responses = [serve(app, views.add).get("/", headers=REFETCH)]
        responses.append(flask_client(app).get("/pages/a", headers=REFETCH))
    assert [mock.body(response.headers[STOPPED])["stopped"] for response in responses] == [True] * 2
    assert (views.count(), reported) == (0, [])


def test_a_page_of_another_origin_can_read_the_stop(mock, views):
    app = create_fastapi()
    app.get("/")(views.add)
    response = TestClient(app).get("/", headers=REFETCH | {"Origin": "https://a.example"})
    assert response.headers["Access-Control-Allow-Origin"] == "https://a.example"
    assert STOPPED in response.headers["Access-Control-Expose-Headers"]


def test_a_lookup_may_write_only_if_the_server_has_no_recordings(mock, views):
    client = serve(create_flask(), views.add)
    assert client.get("/", headers=LOOKUP).status_code == 503
    mock.refusal = 404
    statuses = [client.get("/", headers=sent).status_code for sent in [LOOKUP, LOOKUP, REFETCH]]
    assert (statuses, views.count()) == ([200, 200, 503], 2)


def test_mail_is_stopped_before_its_server_is_used(mock):
    client = serve(create_flask(), lambda: smtplib.SMTP().sendmail("a@a.example", [], ""))
    assert mock.body(client.get("/", headers=REFETCH).headers[STOPPED])["effects"] == ["mail"]


@pytest.mark.parametrize("is_expired", [False, True])
def test_a_thread_is_read_only_for_a_while_after_its_refetch(mock, views, monkeypatch, is_expired):
    monkeypatch.setattr(guard, "_AFTER_CLOSE_S", 0 if is_expired else PATIENCE_S)
    has_responded = Event()
    jobs = []

    def view():
        jobs.append(pool.submit(lambda: has_responded.wait(PATIENCE_S) and views.add()))
        return []

    with ThreadPoolExecutor(1) as pool:
        recording(mock, serve(create_flask(), view).get("/", headers=REFETCH))
        has_responded.set()
    assert isinstance(jobs[0].exception(), WriteStopped) != is_expired
    assert views.count() == is_expired


def test_the_table_of_flask_session_needs_no_entry(mock, tmp_path):
    app = create_flask()
    app.wsgi_app = wsgi.LiveMiddleware(app.wsgi_app.app)
    app.config["SQLALCHEMY_DATABASE_URI"] = f"sqlite:///{tmp_path}/app.db"
    db = SQLAlchemy(app, engine_options={"poolclass": sa.NullPool})
    app.config.update(
        SESSION_TYPE="sqlalchemy", SESSION_SQLALCHEMY=db, SESSION_SQLALCHEMY_TABLE="logins"
    )
    Session(app)
    client = flask_client(app)
    for headers in [RECORD, REFETCH]:
        statements = recording(mock, client.get("/count", headers=headers))["statements"]
        assert [entry["routine"] for entry in statements if "params" not in entry] == [True]
