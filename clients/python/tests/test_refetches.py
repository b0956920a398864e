"""Refetches in Flask and FastAPI with real extensions: sessions, caches and other workers."""

from concurrent.futures import InterpreterPoolExecutor, ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from multiprocessing import get_context
from threading import Event
from types import ModuleType

import flask
import flask_login
import gevent.pool
import pytest
import sqlalchemy as sa
from cachelib import SimpleCache
from fastapi import BackgroundTasks, Depends
from fastapi.testclient import TestClient
from flask.views import MethodView
from flask_caching import Cache
from flask_session import Session
from flask_wtf.csrf import CSRFProtect, generate_csrf
from test_middleware import (
    HEADER,
    RECORD,
    REFETCH,
    create_fastapi,
    create_flask,
    flask_client,
    markers,
    read,
    recording,
)
from tidings import asgi, wsgi
from tidings.recording import hooks
from waiting import PATIENCE_S


def serve(app, view):
    app.route("/", methods=["GET", "POST"], endpoint="view")(view)
    return flask_client(app)


def store_sessions(app):
    store = SimpleCache()
    app.config.update(SESSION_TYPE="cachelib", SESSION_CACHELIB=store)
    Session(app)
    return store


@pytest.fixture(params=["cookie", "server"])
def app(request, mock):
    app = create_flask()
    if request.param == "server":
        store_sessions(app)
    return app


def test_flask_wtf_accepts_the_token_that_a_refetch_has_created(app):
    CSRFProtect(app)
    client = serve(app, generate_csrf)
    client.get("/pages/empty")
    token = client.get("/", headers=REFETCH).text
    assert "Set-Cookie" not in client.get("/", headers=REFETCH).headers
    assert client.post("/", data={"csrf_token": token}).status_code == 200
    assert client.post("/").status_code == 400


@pytest.mark.parametrize("session_cookie", ["", "; session=dead"])
def test_a_remembered_user_signs_in_once_and_is_not_remembered_for_longer(app, session_cookie):
    user = flask_login.UserMixin()
    user.id = 7
    app.config["REMEMBER_COOKIE_REFRESH_EACH_REQUEST"] = True
    flask_login.LoginManager(app).user_loader(lambda _user_id: user)
    app.post("/login")(lambda: str(flask_login.login_user(user, remember=True)))
    client = serve(app, lambda: flask_login.current_user.get_id())
    cookie = f"remember_token={client.post('/login').cookies['remember_token']}{session_cookie}"
    sign_ins = []
    with flask_login.user_loaded_from_cookie.connected_to(lambda _app, user: sign_ins.append(user)):
        assert list(client.get("/", headers=REFETCH | {"Cookie": cookie}).cookies) == ["session"]
        assert list(client.get("/", headers=REFETCH).cookies) == []
    assert sign_ins == [user]


def test_a_refetch_that_saves_the_session_keeps_its_messages_and_its_last_activity(app):
    def view():
        earlier = flask.session.get("last_activity")
        flask.session.update(flask.request.args.to_dict())
        return [earlier, flask.session.get("token"), flask.get_flashed_messages()]

    app.post("/flash")(lambda: flask.flash("saved") or "")
    client = serve(app, view)
    client.get("/?last_activity=1")
    client.post("/flash")
    assert "Set-Cookie" not in client.get("/?last_activity=2", headers=REFETCH).headers
    assert client.get("/?last_activity=3&token=b", headers=REFETCH).json() == ["1", "b", []]
    assert client.get("/").json() == ["1", "b", ["saved"]]


def test_a_refetch_does_not_recreate_a_session_that_was_deleted_meanwhile(mock):
    app = create_flask()
    store = store_sessions(app)

    def view():
        flask.session["count"] += 1
        store.clear()
        return ""

    client = serve(app, view)
    client.get("/count")
    for path in ["/", "/count"]:
        assert "Set-Cookie" not in client.get(path, headers=REFETCH).raise_for_status().headers
    assert client.get("/count").json() == [1, False]


@pytest.mark.parametrize("cache_none", [False, True])
def test_a_cached_endpoint_is_renewed_only_for_a_recorded_refetch_with_a_permit(mock, cache_none):
    app = create_flask()
    cache = Cache(app, config={"CACHE_TYPE": "SimpleCache"})
    versions = iter("abc")

    class View(MethodView):
        @cache.cached(query_string=True, cache_none=cache_none)
        def get(self):
            return flask.jsonify(read(next(versions)))

    client = serve(app, View.as_view("view"))
    client.get("/")
    assert client.get("/", headers=RECORD).headers[HEADER] == "unavailable"
    assert recording(mock, client.get("/", headers=REFETCH))["max_age_s"] == 60
    mock.overrides = {"bypass_cache": False}
    assert recording(mock, client.get("/", headers=RECORD | REFETCH))["cache_hits"] == 1
    mock.overrides = {"bypass_cache": True}
    assert markers(mock, client.get("/", headers=RECORD | REFETCH)) == ["b"]
    assert client.get("/").json() == "b"
    assert client.get("/", headers=RECORD | REFETCH | {"Cookie": "user=ann"}).json() == "c"
    assert client.get("/").json() == "b"


def test_a_cached_page_is_served_with_its_recording_if_the_server_accepts_that(mock):
    app = create_flask()
    cache = Cache(app, config={"CACHE_TYPE": "SimpleCache"})
    client = serve(app, cache.cached()(lambda: read("page") + wsgi.script_tag()))
    first = client.get("/").headers[HEADER]
    headers = REFETCH | {"Tidings-Record": first, "Cookie": "_ga=GA1.1"}
    renewed = client.get("/", headers=headers).headers[HEADER]
    assert renewed != first

    issue = mock.start
    mock.start = lambda members: {"id": members["cached"]} if "cached" in members else issue({})
    assert client.get("/", headers=headers).headers[HEADER] == renewed
    assert (mock.starts[-1]["cached"], mock.starts[-1]["replaces"]) == (renewed, first)


@pytest.mark.parametrize("timeout, ages", [(8, [8, 8]), (None, [300, 300]), (0, [None, None])])
def test_a_cached_function_reports_its_expiry(mock, monkeypatch, timeout, ages):
    monkeypatch.setattr("cachelib.simple.time", lambda: 1000)
    app = create_flask()
    cache = Cache(app, config={"CACHE_TYPE": "SimpleCache"})
    token = cache.cached(timeout, key_prefix="token")(lambda: read("token"))
    client = serve(app, lambda: token() + wsgi.script_tag())
    assert "warnings" not in recording(mock, client.get("/"))
    hits = [recording(mock, client.get("/", headers=headers)) for headers in [{}, REFETCH]]
    assert [hit.get("cache_expires_s") for hit in hits] == ages
    assert all(hit["warnings"] and not hit["statements"] for hit in hits)


@pytest.mark.parametrize("cached", ["helper", "tag", "public"])
def test_a_first_view_and_its_refetch_agree_on_the_user(mock, cached):
    app = create_flask()
    cache = Cache(app, config={"CACHE_TYPE": "SimpleCache"})
    helper = cache.memoize()(lambda: str(wsgi.script_tag()) if cached == "tag" else "")

    def view():
        flask.session["user_id"] = 7
        return helper() or wsgi.script_tag(), {
            "Cache-Control": "public" if cached == "public" else "private"
        }

    client = serve(app, view)
    for headers in [{}, {}, REFETCH]:
        assert ("data-tidings-user" in client.get("/", headers=headers).text) == (
            cached == "helper"
        )


def test_a_page_from_an_unknown_cache_is_reported(mock):
    page = flask_client(create_flask()).get("/pages/a").text
    client = serve(create_flask(), lambda: f"<!doctype html>{page}")
    body = mock.body(client.get("/", headers=REFETCH).headers[HEADER])
    assert body["max_age_s"] == 60
    assert "an earlier request rendered" in body["warnings"][0]


@pytest.mark.parametrize("header", ["HX-Request", "Turbo-Frame"])
def test_a_fragment_can_come_from_a_document_without_the_tag(mock, header):
    client = serve(create_flask(), lambda: f"<html>{read('a')}</html>")
    assert HEADER not in client.get("/", headers=RECORD).headers
    assert markers(mock, client.get("/", headers=RECORD | {header: "true"})) == ["a"]
    assert list(mock.bodies) == ["id-2"]


def test_statements_in_greenlets_are_recorded(mock):
    def view():
        gevent.spawn(lambda: gevent.spawn(read, "nested").get()).get()
        gevent.pool.Pool(2).map(read, ["pool 1", "pool 2"])
        gevent.get_hub().threadpool.apply(read, ["thread"])
        return wsgi.script_tag()

    try:
        response = serve(create_flask(), view).get("/")
    finally:
        gevent.get_hub().threadpool.kill()
    assert markers(mock, response) == ["nested", "pool 1", "pool 2", "thread"]


@pytest.mark.parametrize(
    "create_pool", [partial(ProcessPoolExecutor, 1, get_context("spawn")), InterpreterPoolExecutor]
)
def test_a_job_in_another_process_or_interpreter_is_reported(mock, create_pool):
    with create_pool() as pool:
        client = serve(create_flask(), lambda: [pool.submit(abs, -1).result()])
        body = recording(mock, client.get("/", headers=RECORD))
        assert client.get("/", headers=REFETCH).status_code == 503
    assert (body["max_age_s"], body["effects"]) == (60, ["worker"])
    assert "a pool of processes or interpreters" in body["warnings"][0]


def test_a_hook_that_cannot_attach_is_reported_in_every_recording(mock, monkeypatch, caplog):
    monkeypatch.setattr(hooks, "missing", set())
    hooks.hook(ModuleType("library"), "renamed", print)
    client = flask_client(create_flask())
    for marker in "ab":
        body = recording(mock, client.get(f"/pages/{marker}"))
        assert body["max_age_s"] == 60
        assert "`library.renamed`" in body["warnings"][0]
    assert caplog.messages.count(body["warnings"][0]) == 1


def test_writes_after_the_response_are_recorded(mock, monkeypatch):
    monkeypatch.setattr(asgi, "_LATE_WRITES_WAIT_S", PATIENCE_S)
    options = {"poolclass": sa.StaticPool, "connect_args": {"check_same_thread": False}}
    engine = sa.create_engine("sqlite://", **options)

    def run(sql="insert into views values (1), (2)"):
        with engine.begin() as connection:
            connection.exec_driver_sql(sql)

    def dependency():
        yield
        run()

    run("create table views (id integer)")
    mock.overrides = {"allow_writes": [["*", "views", "*"]]}
    app = create_fastapi()

    @app.get("/", dependencies=[Depends(dependency)])
    def view(tasks: BackgroundTasks):
        tasks.add_task(run)

    [write] = recording(mock, TestClient(app).get("/", headers=REFETCH))["statements"]
    assert (write["sql"], write["rows"]) == ("insert into views values (NULL)", 4)
    engine.dispose()


def test_a_write_after_the_recording_is_logged_once_for_each_route(mock, caplog):
    options = {"poolclass": sa.StaticPool, "connect_args": {"check_same_thread": False}}
    engine = sa.create_engine("sqlite://", **options)
    is_sent = Event()

    def run(sql):
        with engine.begin() as connection:
            connection.exec_driver_sql(sql)

    def outlive_request(execute, sql):
        assert is_sent.wait(PATIENCE_S)
        execute(sql)

    def view():
        jobs.append(pool.submit(outlive_request, *late_calls[flask.request.path]))
        return []

    run("create table views (id integer)")
    late_calls = {
        "/read": (run, "select * from views"),
        "/engine": (run, "delete from views"),
        "/own": (wsgi.record, "delete from views"),
    }
    app = create_flask()
    for path in late_calls:
        app.add_url_rule(path, path, view)
    client = flask_client(app)
    jobs = []
    with ThreadPoolExecutor(1) as pool:
        for path in [*late_calls] * 2:
            recording(mock, client.get(path, headers=RECORD))
        is_sent.set()
    assert [job.result() for job in jobs] == [None] * 6
    late = [message.split()[0] for message in caplog.messages if "after its recording" in message]
    assert late == ["/engine", "/own"]
    engine.dispose()


def test_a_count_that_could_be_too_high_is_omitted(mock):
    def view():
        with engine.connect() as connection:
            run = connection.exec_driver_sql
            run("pragma foreign_keys = on")
            run("create table t (id primary key, up references t deferrable initially deferred)")
            run("insert into t values (1, 1) returning id").all()
            run("update t set id = 2 where id = 0 returning id").all()
            run("with none as (select 0) delete from t where id in none")
            if flask.request.args:
                run("update t set up = 2")
            with suppress(sa.exc.IntegrityError):
                connection.commit()
        engine.dispose()
        return []

    engine = sa.create_engine("sqlite://")
    client = serve(create_flask(), view)
    for path, counts in [("/", [1]), ("/?fail=1", [])]:
        writes = recording(mock, client.get(path, headers=RECORD))["statements"]
        assert [write["rows"] for write in writes if write.get("rows")] == counts


def test_flask_records_only_the_listed_routes(mock):
    app = create_flask()
    app.wsgi_app = wsgi.LiveMiddleware(app.wsgi_app.app, routes=["/pages/[a]*"])
    client = flask_client(app)
    assert client.get("/pages/a", headers=REFETCH).text == "a"
    assert client.get("/count", headers=REFETCH).json() == [1, False]
    assert [start["unrecorded"] for start in mock.starts] == [True]
    assert markers(mock, client.get("/pages/[a]b")) == ["[a]b"]
    with pytest.raises(ValueError, match="must begin with /"):
        wsgi.LiveMiddleware(app, routes=["pages"])


@pytest.mark.parametrize("runner", ["pytest", "unittest"])
def test_the_tests_of_an_application_do_not_call_the_default_server(mock, monkeypatch, runner):
    monkeypatch.delenv("TIDINGS_URL")
    monkeypatch.setattr("tidings.recording.configuration.DEFAULT_URL", mock.url)
    app = create_flask()
    if runner == "unittest":
        monkeypatch.delenv("PYTEST_CURRENT_TEST")
        app.testing = True
        app.wsgi_app = wsgi.LiveMiddleware(flask.Flask.wsgi_app.__get__(app))
    clients = [flask_client(app), TestClient(create_fastapi())]
    assert all('content="unavailable"' in client.get("/pages/a").text for client in clients)
    assert mock.starts == []
    assert all(client.get("/count", headers=REFETCH).json()[1] for client in clients)


def test_a_background_task_that_outlasts_the_wait_has_unknown_writes(mock, monkeypatch):
    monkeypatch.setattr(asgi, "_LATE_WRITES_WAIT_S", 0)
    app = create_fastapi()

    @app.get("/")
    def view(tasks: BackgroundTasks) -> None:
        tasks.add_task(mock.body, "id-1")

    body = recording(mock, TestClient(app).get("/", headers=REFETCH))
    assert body["unknown_writes"]
    assert "background task" in body["warnings"][0]
